//! Requests to `/Users`.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hydrascale_cluster::ProposeError;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{PutScimUser, ScimIdentity, ScimLoginRow, ScimUserRow};
use hydrascale_state::{Part, ScimKey, provider_id};
use serde_json::{Map, Value};

use super::call::{Call, new_id, parse_id};
use super::error::ScimError;
use super::limits::{Limit, USER_OPERATIONS_MAX};
use super::patch::{deactivates, parse};
use super::schema::{ACTIVE, canonical, member, prune};

pub(super) fn list(call: &Call) -> Response {
    let state = call.cluster.state();
    let query = &call.query;
    let directory = call.directory(&state);
    let mut users = match ["id", "userName", "externalId"].map(|name| query.required(name)) {
        [Some(id), ..] => Vec::from_iter(parse_id(id).and_then(|id| directory.user(id))),
        [_, Some(name), _] => {
            Vec::from_iter(directory.users_with(ScimKey::Name(name.to_lowercase())))
        }
        [.., Some(id)] => Vec::from_iter(directory.users_with(ScimKey::Subject(id.to_owned()))),
        _ => directory.users().collect(),
    };
    if let Some(filter) = &query.filter {
        users.retain(|user| filter.matches(&render(call, user)));
    }
    query.page(users, |user| render(call, user))
}

pub(super) fn show(call: &Call, id: u64, status: StatusCode) -> Result<Response, ScimError> {
    Ok(call.respond(status, render(call, &stored(call, id)?)))
}

pub(super) async fn create(call: &Call, body: &Map<String, Value>) -> Result<Response, ScimError> {
    let blank = ScimUserRow { id: new_id(), active: true, ..ScimUserRow::default() };
    let user = with_attributes(&blank, canonical(call.resource.attributes(), body)?.into())?;
    store(call, &user, "scim.user.create").await?;
    show(call, user.id, StatusCode::CREATED)
}

pub(super) async fn replace(
    call: &Call,
    id: u64,
    body: &Map<String, Value>,
) -> Result<Response, ScimError> {
    let edit = |old: &ScimUserRow| {
        with_attributes(old, canonical(call.resource.attributes(), body)?.into())
    };
    let active = member(body, ACTIVE.name).and_then(|member| ACTIVE.canonical(member).ok());
    update(call, id, edit, active == Some(Value::Bool(false))).await
}

pub(super) async fn patch(
    call: &Call,
    id: u64,
    body: &Map<String, Value>,
) -> Result<Response, ScimError> {
    let edit = |old: &ScimUserRow| {
        let operations = parse(call.resource, body)?;
        if operations.len() > USER_OPERATIONS_MAX {
            let detail = format!("Operations has more than {USER_OPERATIONS_MAX} entries");
            return Err(ScimError::Limit(Limit::Operations, detail));
        }
        let mut attributes = attributes(old);
        for operation in operations {
            operation.apply(&mut attributes)?;
            prune(&mut attributes);
        }
        with_attributes(old, attributes)
    };
    update(call, id, edit, deactivates(body)).await
}

/// Changes a user and responds with the stored one. A deactivation keeps the old profile if the new
/// one is refused: users edit their profiles, and could otherwise prevent it.
async fn update(
    call: &Call,
    id: u64,
    edit: impl Fn(&ScimUserRow) -> Result<ScimUserRow, ScimError>,
    is_deactivation: bool,
) -> Result<Response, ScimError> {
    if let Err(error) = change(call, id, edit).await {
        let (status, _) = error.kind();
        if !(is_deactivation && status.is_client_error() && stored(call, id)?.active) {
            return Err(error);
        }
        let deactivate = |old: &ScimUserRow| Ok(ScimUserRow { active: false, ..old.clone() });
        change(call, id, deactivate).await?;
        let reason = format!("the user was deactivated with the old profile: {error}");
        call.cluster.audit_refusal(call.event.clone(), &reason);
    }
    show(call, id, StatusCode::OK)
}

pub(super) async fn delete(call: &Call, id: u64) -> Result<Response, ScimError> {
    let edit = |old: &ScimUserRow| {
        Ok(ScimUserRow { deleted: true, attributes_json: String::new(), ..old.clone() })
    };
    change(call, id, edit).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Stores the result of `edit`, and starts again if another request changed the user first.
async fn change(
    call: &Call,
    id: u64,
    edit: impl Fn(&ScimUserRow) -> Result<ScimUserRow, ScimError>,
) -> Result<(), ScimError> {
    loop {
        let old = stored(call, id)?;
        let new = edit(&old)?;
        if new == old {
            return Ok(());
        }
        let action = match (new.deleted, old.active, new.active) {
            (true, ..) => "scim.user.delete",
            (_, true, false) => "scim.user.deactivate",
            (_, false, true) => "scim.user.activate",
            _ => "scim.user.update",
        };
        match store(call, &new, action).await {
            Err(ProposeError::Refused(_)) if stored(call, id)?.version != old.version => {}
            result => return Ok(result?),
        }
    }
}

async fn store(call: &Call, user: &ScimUserRow, action: &str) -> Result<(), ProposeError> {
    let op = Op::PutScimUser(PutScimUser {
        provider: Some(call.provider.scim_provider()),
        user: Some(user.clone()),
        imported: imported(call, user),
    });
    call.propose(op, action, format!("user {}", user.name)).await
}

/// Returns the matching users of the provider who have never logged in at this cluster.
fn imported(call: &Call, user: &ScimUserRow) -> Vec<ScimLoginRow> {
    let prefix = provider_id(&call.provider.issuer, "");
    let exact = provider_id(&call.provider.issuer, &user.external_id);
    let state =
        call.cluster.state_for([Part::Account(exact.clone()), Part::Email(user.name.clone())]);
    let by_subject = state
        .user_by_provider_id(&exact)
        .map(|account| account.id)
        .or_else(|| Some(state.imported_user(&exact, &user.name)?.id));
    // The issuer of another provider can start with this one.
    let is_own = |id: &str| {
        let issuers = call.issuers.iter().map(|issuer| provider_id(issuer, ""));
        let containing = issuers.filter(|start| id.starts_with(start.as_str()));
        containing.max_by_key(String::len).as_ref() == Some(&prefix)
    };
    let matching = state.users().filter(|account| {
        (Some(account.id) == by_subject || account.email.eq_ignore_ascii_case(&user.name))
            && is_own(&account.provider_id)
            && call.directory(&state).login(&account.provider_id).is_none()
    });
    let logins = matching.map(|account| ScimLoginRow {
        provider_id: account.provider_id.clone(),
        identity: Some(ScimIdentity {
            subjects: vec![match account.provider_id.strip_prefix(&prefix) {
                Some(subject) if Some(account.id) != by_subject => subject.to_owned(),
                _ => user.external_id.clone(),
            }],
            names: vec![account.email.to_ascii_lowercase()],
        }),
        ..ScimLoginRow::default()
    });
    logins.collect()
}

fn stored(call: &Call, id: u64) -> Result<ScimUserRow, ScimError> {
    let state = call.cluster.state_for([Part::ScimUser(call.scim_id(id))]);
    let user = call.directory(&state).user(id).cloned();
    user.ok_or_else(|| call.not_found(id))
}

/// Returns the user with other attributes. If they lack `active`, it keeps its value.
fn with_attributes(old: &ScimUserRow, mut attributes: Value) -> Result<ScimUserRow, ScimError> {
    let active = attributes["active"].take().as_bool();
    prune(&mut attributes);
    let text = |name: &str| attributes[name].as_str().unwrap_or_default();
    if text("userName").is_empty() {
        return Err(ScimError::Value("userName is missing".to_owned()));
    }
    Ok(ScimUserRow {
        name: text("userName").to_lowercase(),
        external_id: text("externalId").to_owned(),
        active: active.unwrap_or(old.active),
        attributes_json: attributes.to_string(),
        ..old.clone()
    })
}

fn attributes(user: &ScimUserRow) -> Value {
    let mut attributes =
        Value::Object(serde_json::from_str(&user.attributes_json).unwrap_or_default());
    attributes["active"] = user.active.into();
    attributes
}

fn render(call: &Call, user: &ScimUserRow) -> Value {
    let times = [user.created_at_ms, user.modified_at_ms];
    call.complete(attributes(user), user.id, times)
}
