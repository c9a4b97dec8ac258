//! Routes under `/audit`.

mod actors;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::audit::{self as endpoints, AuditRecord, AuditResult, RecordsResponse};
use hydrascale_proto::state::v1::AuditRow;
use hydrascale_state::{AuditHistory, State};
use hydrascale_types::Timestamp;

use super::actor::Actor;
use crate::blocking::run_blocking;
use crate::body::Params;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Default number of records in a page.
const LIMIT: usize = 100;
/// Maximum number of records in a page, which then usually has less than 1 MB.
const LIMIT_MAX: usize = 1000;

/// Actors of scheduled work.
const ROUTINE_ACTORS: [&str; 2] = ["backup schedule", "retention"];

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_AUDIT_RECORDS, list)
        .serve(endpoints::LIST_AUDIT_ACTORS, actors::list)
}

/// Lists records, the newest first; with `after`, the oldest first.
async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<RecordsResponse> {
    let state = call.state();
    let params = call.params()?;
    run_blocking(move || build_page(&state, &params)).await?
}

fn build_page(state: &State, params: &Params) -> ApiResult<RecordsResponse> {
    let limit = params.parsed("limit", "a whole number")?.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        let detail = format!("invalid limit {limit}: must be between 1 and {LIMIT_MAX}");
        return Err(ApiError::bad_request(detail).at("query.limit"));
    }
    let log = state.audit_log();
    let before = params.id("before")?.unwrap_or(u64::MAX);
    let rows: Box<dyn Iterator<Item = &AuditRow>> = match params.parsed("after", "an id")? {
        Some(after) => Box::new(log.after(after).take_while(|row| row.id < before)),
        None => Box::new(log.before(before)),
    };
    let by_actor = rows.filter(build_actor_filter(state, params)?);
    let about_object = by_actor.filter(build_object_filter(state, params));
    let mut found = about_object.map(AuditRecord::new).filter(build_filter(params)?);
    let records: Vec<AuditRecord> = found.by_ref().take(limit).collect();
    let last = records.last().filter(|_| found.next().is_some());
    let next = last.map(|record| record.id.clone());
    Ok(RecordsResponse { records, next, object: params.text("object").map(str::to_owned) })
}

/// Returns the condition `actor`. A person matches under all of their names. Another text also
/// matches as a substring, so a display name that someone has chosen hides no record.
fn build_actor_filter(state: &State, params: &Params) -> ApiResult<impl Fn(&&AuditRow) -> bool> {
    let text = params.text("actor").map(str::trim);
    let (actors, part) = match text.map(|text| (text, Actor::find(state, text))) {
        None => (Vec::new(), Some("")),
        Some((_, Ok(person @ Actor::Person { .. }))) => (vec![person], None),
        Some((text, Ok(named))) => (vec![named], Some(text)),
        Some((text, Err(error))) if error.kind() == ErrorKind::NotFound => {
            (Actor::with_display_name(state, text), Some(text))
        }
        Some((_, Err(error))) => return Err(error.at("query.actor")),
    };
    Ok(move |row: &&AuditRow| {
        let recorded = row.entry.as_ref().map_or("", |entry| &entry.actor);
        part.is_some_and(|part| recorded.contains(part))
            || actors.iter().any(|actor| actor.matches(recorded))
    })
}

/// Returns the conditions `object` and `target`, which need the search index of the stored rows.
fn build_object_filter(state: &State, params: &Params) -> impl Fn(&&AuditRow) -> bool {
    let object = params.text("object").map(|name| AuditHistory::of(state, name));
    let target = params.text("target").map(|part| (part, AuditHistory::of(state, part)));
    move |row: &&AuditRow| {
        let text = row.entry.as_ref().map_or("", |entry| &entry.target);
        object.as_ref().is_none_or(|history| history.contains(row))
            && target
                .as_ref()
                .is_none_or(|(part, history)| text.contains(*part) || history.contains(row))
    }
}

/// Returns the other conditions of the query. `action` matches a substring.
fn build_filter(params: &Params) -> ApiResult<impl Fn(&AuditRecord) -> bool> {
    let result = match params.text("result") {
        None => None,
        Some("done") => Some(AuditResult::Done),
        Some("requested") => Some(AuditResult::Requested),
        Some("refused") => Some(AuditResult::Refused),
        Some(_) => {
            let detail = "result must be done, requested or refused";
            return Err(ApiError::bad_request(detail).at("query.result"));
        }
    };
    let since: Option<Timestamp> = params.parsed("since", "a time in RFC 3339")?;
    let until: Option<Timestamp> = params.parsed("until", "a time in RFC 3339")?;
    let shows_routine = params.optional_flag("routine")?.unwrap_or(true);
    Ok(move |record: &AuditRecord| {
        let is_routine =
            record.result != AuditResult::Refused && ROUTINE_ACTORS.contains(&&*record.actor);
        (shows_routine || !is_routine)
            && Some(record.time) >= since
            && until.is_none_or(|until| record.time <= until)
            && result.is_none_or(|result| record.result == result)
            && params.text("source").is_none_or(|source| record.source == source)
            && params.text("action").is_none_or(|part| record.action.contains(part))
    })
}
