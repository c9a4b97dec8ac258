//! Routes under `/config`. The handlers of the single resources run on a copy of the state, and
//! their commands are then proposed as one transaction.

mod items;
mod plan;
mod read;
#[cfg(test)]
mod tests;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::config::{
    self as endpoints, ApplyRequest, ApplyResponse, CheckResponse, ConfigResponse, ManagedSections,
    SECTIONS, TailnetConfig,
};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, SetManagingFile, Transaction};
use hydrascale_state::rights::Rights;
use hydrascale_state::{ConfigSection, section_area};
use serde_json::json;

use self::plan::{Mode, Plan};
use crate::body::checked_text;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Maximum number of changed items that the audit record names.
const NAMED_MAX: usize = 5;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_CONFIG, get)
        .serve(endpoints::LIST_MANAGED_SECTIONS, list_managed)
        .serve(endpoints::CHECK_CONFIG, check)
        .serve(endpoints::APPLY_CONFIG, apply)
}

fn may_read(call: &Call, section: ConfigSection) -> bool {
    call.caller().rights().covers(Rights::read(section_area(section)))
}

async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ConfigResponse> {
    let (readable, unreadable): (Vec<_>, Vec<_>) =
        SECTIONS.into_iter().partition(|(section, _)| may_read(&call, *section));
    let sections = Vec::from_iter(readable.into_iter().map(|(section, _)| section));
    let mut config = read::config(&call.on_unlimited_copy().await, &call.state(), &sections)?;
    let secrets = read::take_secrets(&mut config);
    Ok(ConfigResponse {
        config,
        secrets,
        unreadable: unreadable.into_iter().map(|(_, key)| key.to_owned()).collect(),
    })
}

async fn list_managed(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ManagedSections> {
    let state = call.state();
    let readable = SECTIONS.into_iter().filter(|(section, _)| may_read(&call, *section));
    Ok(ManagedSections {
        files: readable
            .filter_map(|(section, key)| {
                Some((key.to_owned(), state.managing_file(section)?.to_owned()))
            })
            .collect(),
    })
}

/// Returns the sections of a document, which the caller must be able to read.
fn sections(call: &Call, config: &TailnetConfig) -> ApiResult<Vec<ConfigSection>> {
    let document = json!(config);
    let mut sections = Vec::new();
    for (section, key) in SECTIONS.into_iter().filter(|(_, key)| !document[key].is_null()) {
        call.caller()
            .require(Rights::read(section_area(section)), &format!("the section {key}"))?;
        sections.push(section);
    }
    if sections.is_empty() {
        return Err(ApiError::bad_request(
            "the document has no section: start from `apply --print`",
        )
        .at("body"));
    }
    Ok(sections)
}

async fn check(call: Call, _: Path<0>, mut config: TailnetConfig) -> ApiResult<CheckResponse> {
    let sections = sections(&call, &config)?;
    // A reader must not be able to test guesses.
    read::drop_credentials(&mut config);
    let unlimited = call.on_unlimited_copy().await;
    let plan = Box::pin(Plan::new(&unlimited, &unlimited, config, &sections, Mode::Check)).await?;
    Ok(CheckResponse { changes: plan.changes })
}

async fn apply(mut call: Call, _: Path<0>, body: ApplyRequest) -> ApiResult<ApplyResponse> {
    let sections = sections(&call, &body.config)?;
    let file = checked_text(Some(body.file), "body.file")?;
    call.set_target(if file.is_empty() { "a file".to_owned() } else { file.clone() });
    // The plan is valid only for this state.
    let state = call.state();
    let reader = call.on_unlimited_copy().await;
    let mode = if body.prune { Mode::Prune } else { Mode::Keep };
    let Plan { mut commands, changes, unlisted, mut secrets, warnings } =
        Box::pin(Plan::new(&call, &reader, body.config, &sections, mode)).await?;
    for section in sections
        .iter()
        .filter(|section| file.is_empty() && state.managing_file(**section).is_some())
    {
        call.caller().require(Rights::write(section_area(*section)), "releasing a section")?;
    }
    let is_remarked = |section: &ConfigSection| {
        state.managing_file(*section).unwrap_or_default() != file
            && call.caller().rights().covers(Rights::write(section_area(*section)))
    };
    commands.extend(
        sections.into_iter().filter(is_remarked).map(|section| {
            Op::from(SetManagingFile { section: section.into(), file: file.clone() })
        }),
    );
    for change in changes.iter().take(NAMED_MAX) {
        call.extend_target(&format!("{} {}", change.action, change.item));
    }
    if changes.len() > NAMED_MAX {
        call.extend_target(&format!("and {} more", changes.len() - NAMED_MAX));
    }
    if !commands.is_empty() {
        call.propose(Transaction {
            commands: commands.into_iter().map(|op| Command { op: Some(op) }).collect(),
        })
        .await?;
    }
    if call.is_dry_run() {
        secrets.clear();
    }
    Ok(ApplyResponse { changes, unlisted, secrets, warnings })
}
