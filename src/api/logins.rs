//! Routes `/auth`, `/node/register` and `/debug/node`, which decide pending node registrations and
//! SSH logins.

use std::sync::Arc;

use axum::Json;
use axum::extract::State as AxumState;
use hydrascale_api_types::logins::{
    self as endpoints, DebugNodeRequest, DebugNodeResponse, DecisionRequest, RegisterRequest,
};
use hydrascale_api_types::nodes::NodeResponse;
use hydrascale_api_types::{Empty, NodeView, UserJson};
use hydrascale_cluster::{AuditEvent, Cluster};
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    ApproveLogin, DecideSshCheck, RegisterMethod, RejectLogin, StartLogin, TagGrant,
};
use hydrascale_state::secret::{AuthId, AuthIdParseError};
use hydrascale_state::{PendingLogin, SshCheck, State, login_not_found};
use hydrascale_types::{MachinePrivateKey, NodeId, NodeKey, UserId};
use serde_json::json;

use super::body::{JsonBody, Params};
use super::error::ApiError;
use super::nodes::{node_after, unreadable_policy};
use super::pending_logins;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

/// Capability version of a debug login: one that is certainly supported.
const DEBUG_CAPVER: u32 = 113;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::REGISTER_NODE, register_by_query)
        .serve(endpoints::LIST_PENDING_LOGINS, pending_logins::list)
        .serve(endpoints::AUTH_REGISTER, register)
        .serve(endpoints::AUTH_APPROVE, approve)
        .serve(endpoints::AUTH_REJECT, reject)
        .serve(endpoints::DEBUG_CREATE_NODE, debug_node)
}

async fn register(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<RegisterRequest>,
) -> Result<Json<NodeResponse>, ApiError> {
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    approve_for(&api, &state, body.user.as_deref(), &auth_id).await
}

/// Registers a node in the deprecated form. Ignores the body, which some clients send.
async fn register_by_query(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    params: Params,
) -> Result<Json<NodeResponse>, ApiError> {
    let auth_id = parse_auth_id(params.text("key"), "query.key")?;
    approve_for(&api, &state, params.text("user"), &auth_id).await
}

async fn approve_for(
    api: &ApiState,
    state: &State,
    user: Option<&str>,
    auth_id: &AuthId,
) -> Result<Json<NodeResponse>, ApiError> {
    let user_id = find_user(state, user)?;
    let login = state.pending_login(auth_id.as_str());
    let wanted = login.map(|it| it.requested_tags()).unwrap_or_default();
    let owner = Owner::of(state.user(user_id).map(AsRef::as_ref), &wanted);
    let op = Op::ApproveLogin(ApproveLogin {
        auth_id: auth_id.to_string(),
        user_id: user_id.0,
        method: RegisterMethod::Cli.into(),
        expires_at_ms: None,
        entropy: rand::random(),
        tag_grant: tag_grant(&api.cluster, state, user_id, &wanted).await?,
        address_pools: api.cluster.address_pools(state, owner).await,
    });
    let done = api.cluster.propose(op).await?;
    node_after(api, NodeId(done.id), NodeView::Single)
}

/// Returns the requested tags of a login that the policy grants to the user.
async fn tag_grant(
    cluster: &Cluster,
    state: &State,
    user: UserId,
    wanted: &[String],
) -> Result<Option<TagGrant>, ApiError> {
    let Some(user) = state.user(user).filter(|_| !wanted.is_empty()) else {
        return Ok(None);
    };
    let permissions = cluster.policy(state).await.permissions();
    let permissions = permissions.map_err(|errors| unreadable_policy(&errors))?;
    Ok(Some(permissions.grant(Owner::User(user), wanted)))
}

/// Approves an SSH login. A node registration is refused, because it needs an owner.
async fn approve(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<DecisionRequest>,
) -> Result<Json<Empty>, ApiError> {
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    if let Some(check) = state.ssh_check(auth_id.as_str()) {
        return decide_ssh_check(&api, check, true).await;
    }
    let login = find_login(&state, &auth_id)?;
    let detail = format!(
        "{} is a registration and needs an owner: use auth register with a user",
        login.auth_id
    );
    Err(ApiError::bad_request(detail).at("body.authId"))
}

async fn reject(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<DecisionRequest>,
) -> Result<Json<Empty>, ApiError> {
    let auth_id = parse_auth_id(body.auth_id.as_deref(), "body.authId")?;
    if let Some(check) = state.ssh_check(auth_id.as_str()) {
        return decide_ssh_check(&api, check, false).await;
    }
    let auth_id = auth_id.to_string();
    api.cluster.propose(Op::RejectLogin(RejectLogin { auth_id })).await?;
    Ok(Json(Empty {}))
}

async fn decide_ssh_check(
    api: &ApiState,
    check: &SshCheck,
    approved: bool,
) -> Result<Json<Empty>, ApiError> {
    let (src, dst) = (check.src.0, check.dst.0);
    AuditEvent::set_target(format!("login from node {src} to node {dst}"));
    let auth_id = check.auth_id.clone();
    api.cluster.propose(Op::DecideSshCheck(DecideSshCheck { auth_id, approved })).await?;
    tracing::info!(src, dst, approved, "ssh check decided");
    Ok(Json(Empty {}))
}

/// Starts a login of a fictitious node, to test its approval.
async fn debug_node(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<DebugNodeRequest>,
) -> Result<Json<DebugNodeResponse>, ApiError> {
    let auth_id = parse_auth_id(body.key.as_deref(), "body.key")?;
    let user_id = find_user(&state, body.user.as_deref())?;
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
    api.cluster.propose(op).await?;
    let user = state.user(user_id).map(|user| UserJson::new(user));
    Ok(Json(DebugNodeResponse {
        node: json!({
            "id": "0", "machineKey": machine_key, "name": name, "givenName": "", "user": user,
            "nodeKey": node_key, "discoKey": "",
            "ipAddresses": [], "lastSeen": null, "expiry": null, "preAuthKey": null,
            "createdAt": null, "registerMethod": "REGISTER_METHOD_UNSPECIFIED", "online": false,
            "approvedRoutes": [], "availableRoutes": routes, "subnetRoutes": [], "tags": [],
        }),
    }))
}

fn parse_auth_id(text: Option<&str>, location: &str) -> Result<AuthId, ApiError> {
    text.unwrap_or_default()
        .parse()
        .map_err(|error: AuthIdParseError| ApiError::bad_request(error.to_string()).at(location))
}

fn find_user(state: &State, name: Option<&str>) -> Result<UserId, ApiError> {
    let missing = || ApiError::bad_request("no user given: name the owner of the node").at("user");
    let name = name.filter(|name| !name.is_empty()).ok_or_else(missing)?;
    let unknown =
        || ApiError::not_found(format!("there is no user {name:?}; create it first")).at("user");
    state.user_by_name(name).map(|user| user.id).ok_or_else(unknown)
}

fn find_login<'a>(state: &'a State, auth_id: &AuthId) -> Result<&'a Arc<PendingLogin>, ApiError> {
    let missing = || ApiError::not_found(login_not_found(auth_id.as_str()));
    state.pending_login(auth_id.as_str()).ok_or_else(missing)
}
