//! Tailnets that programs create and delete.

use hydrascale_api_types::v2::tailnets::{
    self as endpoints, CreatedTailnet, NewTailnet, TailnetClient, TailnetJson, TailnetList,
};
use hydrascale_api_types::{Empty, NoBody, tailnets as v1};
use hydrascale_proto::state::v1::{self as pb, Quota};
use hydrascale_state::secret::SecretKind;
use hydrascale_state::{FIRST_TAILNET_NAME, State, free_label, label_of};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::Timestamp;

use crate::call::Call;
use crate::credential::new_secret;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::tailnets::{create_tailnet, default_domain};

/// ID of the only organization.
const ORGANIZATION: &str = "1";

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_TAILNETS, list)
        .serve(endpoints::CREATE_TAILNET, create)
        .serve(endpoints::DELETE_TAILNET, delete)
}

async fn list(call: Call, [organization]: Path<1>, _: NoBody) -> ApiResult<TailnetList> {
    check_organization(&organization)?;
    let all = call.tailnets();
    let tailnets = all
        .iter()
        .filter(|tailnet| !tailnet.is_deleted())
        .map(|tailnet| describe(tailnet))
        .collect();
    Ok(TailnetList { tailnets })
}

/// Creates the tailnet and then its client. A repeated request completes one that was interrupted.
async fn create(
    mut call: Call,
    [organization]: Path<1>,
    NewTailnet { display_name }: NewTailnet,
) -> ApiResult<CreatedTailnet> {
    check_organization(&organization)?;
    if display_name.trim().is_empty() {
        return Err(ApiError::bad_request("the tailnet needs a display name"));
    }
    let all = call.tailnets();
    let has_name =
        |state: &State| state.entry().is_some_and(|entry| entry.display_name == display_name);
    let old = all.iter().find(|tailnet| has_name(tailnet) && !tailnet.is_deleted()).cloned();
    let already_exists = old.is_some();
    let state = match old {
        Some(state) => state,
        None => {
            let name = name_of(&display_name, &all);
            create_tailnet(
                &mut call,
                v1::NewTailnet { name, display_name, ..v1::NewTailnet::default() },
            )
            .await?
        }
    };
    let is_unused = [Quota::Keys, Quota::Users, Quota::Nodes]
        .iter()
        .all(|quota| state.usage(*quota) == Some(0));
    Ok(CreatedTailnet {
        tailnet: describe(&state),
        already_exists,
        oauth_client: match is_unused {
            true => Some(create_client(&mut call, &state).await?),
            false => None,
        },
    })
}

/// Returns a name that is free, also as the start of a default base domain.
fn name_of(display_name: &str, all: &Tailnets) -> String {
    let label = match display_name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        true => label_of(display_name),
        false => label_of(&format!("tailnet-{display_name}")),
    };
    free_label(&label, |candidate| {
        all.first().is_tailnet_name_reserved(candidate)
            || all.find(candidate).or_else(|| all.find(&default_domain(candidate))).is_some()
    })
}

async fn create_client(call: &mut Call, state: &State) -> ApiResult<TailnetClient> {
    let (secret, secret_hash) = new_secret(SecretKind::OauthClient, state)?;
    let op = pb::CreateOauthClient {
        id: secret.prefix().to_owned(),
        secret_hash,
        scopes: vec!["all".to_owned()],
        description: "created with the tailnet".to_owned(),
        ..pb::CreateOauthClient::default()
    };
    call.set_target(format!("OAuth client {}", op.id));
    call.create_first_client(state.id(), op).await?;
    Ok(TailnetClient { id: secret.prefix().to_owned(), secret: secret.expose().to_string() })
}

async fn delete(call: Call, _: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.delete_own_tailnet().await?;
    Ok(Empty {})
}

fn check_organization(text: &str) -> ApiResult<()> {
    match ["-", ORGANIZATION].contains(&text) {
        true => Ok(()),
        false => Err(ApiError::not_found("organization not found; use \"-\"")),
    }
}

fn describe(state: &State) -> TailnetJson {
    let entry = state.entry();
    let name = entry
        .map(|entry| if entry.display_name.is_empty() { &entry.name } else { &entry.display_name });
    TailnetJson {
        id: state.id().to_string(),
        display_name: name.map_or(FIRST_TAILNET_NAME, String::as_str).to_owned(),
        org_id: ORGANIZATION.to_owned(),
        dns_name: state.base_domain().to_owned(),
        created_at: entry
            .map_or(Timestamp::GO_ZERO, |entry| Timestamp::from_unix_ms(entry.created_at_ms)),
    }
}
