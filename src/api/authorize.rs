//! Check of the caller's permission, and recording of the request in the audit log.

use std::sync::Arc;

use axum::RequestExt;
use axum::extract::{RawPathParams, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::Permission::{
    Any, Operate, Read, ReadKeys, ReadOwn, Undo, Write, WriteClients, WriteKeys, WriteOwn,
    WriteSections,
};
use hydrascale_api_types::{Method, Route};
use hydrascale_cluster::{Attempt, AuditEvent};
use hydrascale_net::client_address::ClientAddress;
use hydrascale_state::secret::PREFIX_DIGITS;
use hydrascale_state::{Node, Part, User};
use hydrascale_types::{NodeId, UserId};

use super::call::Call;
use super::caller::Caller;
use super::dry_run;
use super::error::{ApiError, ErrorKind};
use super::state::ApiState;

/// Maximum length of a recorded path parameter, as for a DNS label. A longer one may be a secret.
const PARAMETER_BYTES_MAX: usize = 63;

/// Passes a request to its handler if the caller has the route's permission.
pub(super) async fn run(
    api: &ApiState,
    attempt: &Arc<Attempt>,
    caller: &Caller,
    route: &'static Route,
    mut request: Request,
    next: Next,
) -> Response {
    let (action, permission) = (route.action, route.permission);
    let parameters = request.extract_parts::<RawPathParams>().await.ok();
    let target = describe_target(attempt, action, parameters.as_ref());
    let source = request.extensions().get::<ClientAddress>();
    let is_dry_run = dry_run::is_requested(route, request.extensions());
    let event = AuditEvent {
        actor: caller.name.clone(),
        source: source.map(|address| address.0),
        action: action.to_owned(),
        target,
    };
    let mut allowed = check_permission(caller, route)
        .and_then(|()| check_owner(attempt, caller, route, parameters.as_ref()));
    if allowed.is_ok() && parameters.is_none() {
        allowed = Err(ApiError::bad_request("the path is not encoded in UTF-8").at("path"));
    }
    if allowed.is_ok() && matches!(permission, Operate(_)) && !is_dry_run {
        allowed = record_request(api, caller, route, &event).await;
    }
    let response = match allowed {
        Err(error) => error.into_response(),
        Ok(()) => {
            let call = Call::new(api, route, attempt, caller, &event, &request);
            request.extensions_mut().insert(call);
            next.run(request).await
        }
    };
    // The response of an outdated attempt is discarded, and must leave no record.
    if !matches!(attempt.confirm().await, Ok(true)) {
        return response;
    }
    record_refusal(api, caller, route, event, &response, is_dry_run);
    name_field(route, response)
}

/// Records a request whose effect is not a command, and refuses it unless the record is durable. The
/// local socket can repair the cluster even then, but gets no data.
pub(super) async fn record_request(
    api: &ApiState,
    caller: &Caller,
    route: &Route,
    event: &AuditEvent,
) -> Result<(), ApiError> {
    let cluster = &api.cluster;
    let remedy = if !caller.is_local {
        let rank = caller.rank(&cluster.state());
        let Err(error) = cluster.audit_request_of(rank, event).await else { return Ok(()) };
        tracing::debug!(%error, "cannot store the audit record of a request");
        "try again, or run the command on the host of a replica"
    } else if cluster.audit_request(event).await || route.method != Method::Get {
        return Ok(());
    } else {
        "free some space in the data directory, or use another replica"
    };
    let detail = format!(
        "{} was not started, because its audit record cannot be stored; {remedy}",
        route.action
    );
    Err(ApiError::new(ErrorKind::Unavailable, detail))
}

/// Writes an audit record if the response is a refusal that needs one.
fn record_refusal(
    api: &ApiState,
    caller: &Caller,
    route: &Route,
    mut event: AuditEvent,
    response: &Response,
    is_dry_run: bool,
) {
    let (cluster, permission) = (&api.cluster, route.permission);
    let status = response.status();
    let refusal = response.extensions().get::<ApiError>();
    if let Some(target) = refusal.and_then(|error| error.audit_target.as_ref()) {
        event.target.clone_from(target);
    }
    let record = |reason: &str| {
        cluster.audit_refusal_of(caller.rank(&cluster.state()), &event, reason);
    };
    match refusal {
        // Like a read, a dry run is recorded only if its caller lacks a right.
        Some(error) if is_dry_run && error.kind() == ErrorKind::Forbidden => {
            record(&format!("in a dry run: {error}"));
        }
        _ if is_dry_run => {}
        Some(error) if error.is_audited_with_text() => record(error.summary()),
        _ if permission.has_effect()
            && status == StatusCode::NOT_FOUND
            && caller.is_limited_key() =>
        {
            record("outside the nodes and keys that this API key is limited to");
        }
        // The text of another error repeats the input, which may be a secret.
        _ if permission.has_effect() && status.is_client_error() => record(&status.to_string()),
        _ => {}
    }
}

pub(super) fn check_permission(caller: &Caller, route: &Route) -> Result<(), ApiError> {
    match route.permission {
        ReadOwn(None) | WriteOwn(None) => caller.person().map(drop),
        ReadOwn(Some(_)) | WriteOwn(Some(_)) if caller.person().is_ok() => Ok(()),
        // No other permission would help a member, so the error says why the sign-in does not count.
        ReadOwn(Some(_)) | WriteOwn(Some(_)) if caller.is_member_session() => {
            caller.person().map(drop)
        }
        ReadOwn(Some(_)) | WriteOwn(Some(_)) | Any | Read(_) | Write(_) | Operate(_) | ReadKeys
        | WriteKeys | WriteClients | Undo | WriteSections => {
            caller.require(route.permission.rights_for(caller.rights()), "this request")
        }
    }
}

/// Adds the field to a response about an invalid value, unless the handler has named one.
fn name_field(route: &Route, response: Response) -> Response {
    let error = response.extensions().get::<ApiError>().filter(|error| error.lacks_field());
    match error.zip(route.validated_field) {
        Some((error, field)) => error.clone().at(field).into_response(),
        None => response,
    }
}

/// Refuses a key that is limited to users or tags, unless the route supports the limit and its node
/// is within it.
fn check_owner(
    attempt: &Attempt,
    caller: &Caller,
    route: &Route,
    parameters: Option<&RawPathParams>,
) -> Result<(), ApiError> {
    if caller.is_limited_key() && !route.is_for_limited_keys {
        let action = route.action;
        let limit = caller.authority.limit().join(", ");
        let detail = format!(
            "{action} is not possible with an API key that is limited to {limit}: use a key \
             without this limit"
        );
        return Err(ApiError::new(ErrorKind::Forbidden, detail));
    }
    let id = parameters.into_iter().flatten().find(|(name, _)| *name == "id");
    let Some((_, id)) = id.filter(|_| caller.is_limited_key()) else {
        return Ok(());
    };
    match id.parse().ok().and_then(|id| node(attempt, id)) {
        Some(node) if caller.sees(node.user_id, &node.tags) => Ok(()),
        Some(_) | None => Err(ApiError::not_found(format!("there is no node {id:.20}"))),
    }
}

/// Describes the parameters of the path.
fn describe_target(attempt: &Attempt, action: &str, path: Option<&RawPathParams>) -> String {
    let kind = match action.split('.').next().unwrap_or_default() {
        // A service has a name; the ID in its paths is that of a host.
        "service" => "node",
        kind => kind,
    };
    let mut parts = Vec::new();
    for (name, value) in path.into_iter().flatten() {
        let name = if name == "id" { kind } else { name };
        let id = |of: &str| value.parse::<u64>().ok().filter(|_| name == of);
        if let Some(user) = id("user").and_then(|id| user(attempt, id)) {
            parts.push(user.audit_name());
        } else if let Some(node) = id("node").and_then(|id| node(attempt, id)) {
            parts.push(format!("node {} ({})", node.id, node.given_name));
        } else if name == "prefix" {
            // The value may be a whole key. Keys of headscale have their secret after a dot.
            let prefix = value.split('.').next().unwrap_or_default();
            parts.extend((prefix.len() <= PREFIX_DIGITS).then(|| format!("prefix {prefix}")));
        } else if name != "tailnet"
            && !(name == "entity" && value.contains('.'))
            && value.len() <= PARAMETER_BYTES_MAX
        {
            parts.push(format!("{name} {value}"));
        }
    }
    parts.join(", ")
}

fn node(attempt: &Attempt, id: u64) -> Option<Arc<Node>> {
    let state = attempt.state_for([Part::Node(id)]);
    // A deleted node can still be reported as stolen.
    let deleted = || Some(Arc::new(state.deleted_node(NodeId(id))?.row));
    state.node(NodeId(id)).cloned().or_else(deleted)
}

fn user(attempt: &Attempt, id: u64) -> Option<Arc<User>> {
    attempt.state_for([Part::User(id)]).user(UserId(id)).cloned()
}
