//! Routes `/auth`, `/node/register` and `/debug/node`, which decide pending node registrations and
//! SSH logins.

use std::sync::Arc;

use hydrascale_api_types::logins::{
    self as endpoints, DebugNodeRequest, DebugNodeResponse, DecisionRequest, RegisterRequest,
};
use hydrascale_api_types::nodes::NodeResponse;
use hydrascale_api_types::{Empty, NoBody, NodeView, UserJson};
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    ApproveLogin, DecideSshCheck, RegisterMethod, RejectLogin, StartLogin, TagGrant,
};
use hydrascale_state::secret::{AuthId, AuthIdParseError};
use hydrascale_state::{Part, PendingLogin, SshCheck, State, login_not_found};
use hydrascale_types::{MachinePrivateKey, NodeId, NodeKey, UserId};
use serde_json::json;

use super::nodes::{named_user, node_after, permissions};
use super::pending_logins;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Capability version of a debug login: one that is certainly supported.
const DEBUG_CAPVER: u32 = 113;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::REGISTER_NODE, register_by_query)
        .serve(endpoints::LIST_PENDING_LOGINS, pending_logins::list)
        .serve(endpoints::AUTH_REGISTER, register)
        .serve(endpoints::AUTH_APPROVE, approve)
        .serve(endpoints::AUTH_REJECT, reject)
        .serve(endpoints::DEBUG_CREATE_NODE, debug_node)
}

async fn register(call: Call, _: Path<0>, body: RegisterRequest) -> ApiResult<NodeResponse> {
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    approve_for(&call, &call.state_for([]), body.user.as_deref(), &auth_id).await
}

/// Registers a node in the deprecated form. Ignores the body, which some clients send.
async fn register_by_query(call: Call, _: Path<0>, _: NoBody) -> ApiResult<NodeResponse> {
    let params = call.params()?;
    let auth_id = parse_auth_id(params.text("key"), "query.key")?;
    approve_for(&call, &call.state_for([]), params.text("user"), &auth_id).await
}

async fn approve_for(
    call: &Call,
    state: &State,
    user: Option<&str>,
    auth_id: &AuthId,
) -> ApiResult<NodeResponse> {
    let user_id = find_user(call, user)?;
    call.depend_on([Part::Login(auth_id.to_string())]);
    let login = state.pending_login(auth_id.as_str());
    let wanted = login.map(|login| login.requested_tags()).unwrap_or_default();
    let owner = Owner::of(state.user(user_id).map(AsRef::as_ref), &wanted);
    let op = Op::ApproveLogin(ApproveLogin {
        auth_id: auth_id.to_string(),
        user_id: user_id.0,
        method: RegisterMethod::Cli.into(),
        expires_at_ms: None,
        entropy: rand::random(),
        tag_grant: tag_grant(call, state, user_id, &wanted).await?,
        address_pools: call.address_pools(state, owner).await,
    });
    let done = call.propose(op).await?;
    node_after(call, NodeId(done.id), NodeView::Single)
}

/// Returns the requested tags of a login that the policy grants to the user.
async fn tag_grant(
    call: &Call,
    state: &State,
    user: UserId,
    wanted: &[String],
) -> ApiResult<Option<TagGrant>> {
    let Some(user) = state.user(user).filter(|_| !wanted.is_empty()) else {
        return Ok(None);
    };
    call.depend_on([Part::USERS]);
    let permissions = permissions(call, state).await?;
    Ok(Some(permissions.grant(Owner::User(user), wanted)))
}

/// Approves an SSH login. A node registration is refused, because it needs an owner.
async fn approve(mut call: Call, _: Path<0>, body: DecisionRequest) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    call.depend_on([Part::Login(auth_id.to_string())]);
    if let Some(check) = state.ssh_check(auth_id.as_str()) {
        return decide_ssh_check(&mut call, check, true).await;
    }
    let login = find_login(&state, &auth_id)?;
    let detail = format!(
        "{} is a registration and needs an owner: run `auth register --user USER`",
        login.auth_id
    );
    Err(ApiError::bad_request(detail).at("body.authId"))
}

async fn reject(mut call: Call, _: Path<0>, body: DecisionRequest) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    call.depend_on([Part::Login(auth_id.to_string())]);
    if let Some(check) = state.ssh_check(auth_id.as_str()) {
        return decide_ssh_check(&mut call, check, false).await;
    }
    if let Some(login) = state.pending_login(auth_id.as_str()) {
        let source = login.source.map(|ip| format!(" from {ip}")).unwrap_or_default();
        let hostname = pending_logins::shorten(&login.hostinfo().hostname);
        call.set_target(format!("login of {hostname:?}{source}"));
    }
    let auth_id = auth_id.to_string();
    call.propose(Op::RejectLogin(RejectLogin { auth_id })).await?;
    Ok(Empty {})
}

async fn decide_ssh_check(call: &mut Call, check: &SshCheck, approved: bool) -> ApiResult<Empty> {
    let (src, dst) = (check.src.0, check.dst.0);
    call.set_target(format!("login from node {src} to node {dst}"));
    let auth_id = check.auth_id.clone();
    call.propose(Op::DecideSshCheck(DecideSshCheck { auth_id, approved })).await?;
    if !call.is_dry_run() {
        tracing::info!(src, dst, approved, "ssh check decided");
    }
    Ok(Empty {})
}

/// Starts a login of a fictitious node, to test its approval.
async fn debug_node(
    call: Call,
    _: Path<0>,
    body: DebugNodeRequest,
) -> ApiResult<DebugNodeResponse> {
    let state = call.state_for([]);
    let auth_id = parse_auth_id(body.key.as_deref(), "body.key")?;
    let user_id = find_user(&call, body.user.as_deref())?;
    let name = body.name.unwrap_or_default();
    let routes = body.routes.unwrap_or_default();
    let machine_key = MachinePrivateKey::from_bytes(rand::random()).public();
    let node_key = MachinePrivateKey::from_bytes(rand::random()).public();
    let node_key = NodeKey::from_bytes(*node_key.as_bytes());
    let hostinfo = json!({"Hostname": name, "RoutableIPs": routes, "OS": "debug"});
    let op = Op::StartLogin(StartLogin {
        auth_id: auth_id.to_string(),
        machine_key: machine_key.as_bytes().to_vec().into(),
        node_key: node_key.as_bytes().to_vec().into(),
        hostinfo_json: hostinfo.to_string().into_bytes().into(),
        capver: DEBUG_CAPVER,
        ..Default::default()
    });
    call.propose(op).await?;
    let user = state.user(user_id).map(|user| UserJson::new(user));
    Ok(DebugNodeResponse {
        node: json!({
            "id": "0", "machineKey": machine_key, "name": name, "givenName": "", "user": user,
            "nodeKey": node_key, "discoKey": "",
            "ipAddresses": [], "lastSeen": null, "expiry": null, "preAuthKey": null,
            "createdAt": null, "registerMethod": "REGISTER_METHOD_UNSPECIFIED", "online": false,
            "approvedRoutes": [], "availableRoutes": routes, "subnetRoutes": [], "tags": [],
        }),
    })
}

fn parse_auth_id(text: Option<&str>, location: &str) -> ApiResult<AuthId> {
    text.unwrap_or_default()
        .parse()
        .map_err(|error: AuthIdParseError| ApiError::bad_request(error.to_string()).at(location))
}

fn find_user(call: &Call, name: Option<&str>) -> ApiResult<UserId> {
    let missing = || ApiError::bad_request("no user given: name the owner of the node").at("user");
    let name = name.filter(|name| !name.is_empty()).ok_or_else(missing)?;
    let unknown =
        || ApiError::not_found(format!("there is no user {name:?}; create it first")).at("user");
    let state = call.state_for([Part::UserName(name.to_owned())]);
    named_user(&state, name).map(|user| user.id).ok_or_else(unknown)
}

fn find_login<'a>(state: &'a State, auth_id: &AuthId) -> ApiResult<&'a Arc<PendingLogin>> {
    let missing = || ApiError::not_found(login_not_found(auth_id.as_str()));
    state.pending_login(auth_id.as_str()).ok_or_else(missing)
}
