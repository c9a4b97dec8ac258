//! Routes under `/node`.

use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::nodes::updates::missing_release;
use hydrascale_api_types::nodes::{
    self as endpoints, BackfillResponse, ExpireRequest, MoveRequest, NodeCounts, NodeResponse,
    NodesResponse, RoutesRequest, TagsRequest,
};
use hydrascale_api_types::{Empty, NoBody, NodeJson, NodeView};
use hydrascale_netmap::dns::alias_value;
use hydrascale_policy::{Permissions, PolicyErrors};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    BackfillAddresses, DeleteNode, MoveNode, RenameNode, SetApprovedRoutes, SetNodeExpiry,
    SetNodeTags,
};
use hydrascale_state::{Node, RouteTable, State, tags_not_permitted};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::{attributes, c2n, client_updates, device_approval, stolen};
use crate::blocking::run_blocking;
use crate::body::{Params, RawBody, parse_id};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::list_edit::ListEdit;
use crate::routes::{Path, Routes};

/// Maximum number of selected nodes whose encoding does not count as an expensive request. Commands
/// that revoke a node or a route look it up first, and must not wait for the caller's other work.
const SHORT_LIST_MAX: usize = 250;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve_raw(endpoints::LIST_NODES, list)
        .serve(endpoints::GET_NODE, get)
        .serve(endpoints::DELETE_NODE, delete)
        .serve(endpoints::DELETE_STOLEN_NODE, stolen::delete)
        .serve(endpoints::APPROVE_NODE, device_approval::approve)
        .serve(endpoints::EXPIRE_NODE, expire)
        .serve(endpoints::RENAME_NODE, rename)
        .serve(endpoints::MOVE_NODE, move_to_user)
        .serve(endpoints::SET_TAGS, set_tags)
        .serve(endpoints::SET_APPROVED_ROUTES, set_approved_routes)
        .merge(attributes::routes())
        .merge(c2n::routes())
        .merge(client_updates::routes())
        .serve(endpoints::BACKFILL_NODE_IPS, backfill_addresses)
}

/// Returns the node after an operation on it.
pub(crate) fn node_after(call: &Call, id: NodeId, view: NodeView<'_>) -> ApiResult<NodeResponse> {
    let gone = || ApiError::new(ErrorKind::Conflict, format!("node {id} has just been deleted"));
    let state = call.newest_state();
    let node = state.node(id).ok_or_else(gone)?;
    Ok(NodeResponse { node: NodeJson::new(&state, node, view, call.now()) })
}

async fn list(call: Call, _: Path<0>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let state = call.state();
    let params = call.params()?;
    let user = user_filter(&call, &state, &params)?.or(params.id("userId")?.map(UserId));
    let is_router = params.flag("routes")?;
    let waiting = params.optional_flag("waiting")?;
    let named = params.text("name").map(|text| named_node(&call, &state, text));
    let needs_routes = params.flag("unapprovedRoutes")?;
    let has_counts = params.flag("counts")?;
    let is_filtered =
        user.is_some() || waiting.is_some() || named.is_some() || needs_routes || is_router;
    if !is_filtered && !has_counts && !call.caller().is_limited_key() {
        return call.node_list().respond(&call).await;
    }
    let caller = call.caller().clone();
    let now = call.now();
    let selected_from = Arc::clone(&state);
    let select = move || {
        let state = selected_from;
        let mut nodes = match (named, user) {
            (Some(id), _) => Vec::from_iter(id.and_then(|id| state.node(id))),
            (None, Some(user)) => state.nodes_by_user(user).collect(),
            (None, None) if needs_routes => state.nodes_offering_routes().collect(),
            (None, None) => state.nodes().collect(),
        };
        nodes.retain(|node| {
            (user.is_none() || node.user_id == user)
                && waiting.is_none_or(|waiting| node.awaits_approval == waiting)
                && (!is_router || has_routes(node))
                && (!needs_routes || has_unapproved_route(node))
                && caller.sees(node.user_id, &node.tags)
        });
        let seen = state.nodes().filter(|node| caller.sees(node.user_id, &node.tags));
        let counts = has_counts.then(|| count(&state, seen, now));
        (Vec::from_iter(nodes.into_iter().cloned()), counts)
    };
    let (nodes, counts) = run_blocking(select).await?;
    let is_short = nodes.len() <= SHORT_LIST_MAX;
    let respond = run_blocking(move || {
        let routes = route_table(&state, nodes.iter().map(AsRef::as_ref));
        let encode = |node: &Arc<Node>| NodeJson::new(&state, node, NodeView::List(&routes), now);
        Json(NodesResponse { nodes: nodes.iter().map(encode).collect(), counts }).into_response()
    });
    match is_short {
        true => respond.await,
        false => Ok(call.run_as_expensive(async { respond.await.into_response() }).await),
    }
}

fn count<'a>(
    state: &State,
    nodes: impl Iterator<Item = &'a Arc<Node>>,
    now: Timestamp,
) -> NodeCounts {
    let mut counts = NodeCounts::default();
    for node in nodes {
        counts.total += 1;
        counts.online += usize::from(state.is_connected(node));
        counts.expired += usize::from(node.is_expired(now));
        counts.outdated += usize::from(missing_release(state, node).is_some());
        counts.awaiting_approval += usize::from(node.awaits_approval);
    }
    counts
}

/// Returns a table that is right for these nodes. It is empty unless one of them is a router.
pub(super) fn route_table<'a>(
    state: &State,
    mut nodes: impl Iterator<Item = &'a Node>,
) -> RouteTable {
    match nodes.any(|node| !node.approved_routes.is_empty()) {
        true => RouteTable::of(state),
        false => RouteTable::default(),
    }
}

pub(super) fn has_routes(node: &Node) -> bool {
    !node.hostinfo.routable_ips.is_empty() || !node.approved_routes.is_empty()
}

pub(super) fn has_unapproved_route(node: &Node) -> bool {
    let mut offered = node.hostinfo.routable_ips.iter();
    offered.any(|route| node.approved_routes.binary_search(route).is_err())
}

/// Returns the node with this address, label or MagicDNS name. A host name selects none, because each
/// client chooses its own.
fn named_node(call: &Call, state: &State, text: &str) -> Option<NodeId> {
    let label = || alias_value(text, &call.streams().config().dns.base_domain);
    let node = match text.parse() {
        Ok(address) => state.node_by_ip(address),
        Err(_) => state.node_by_given_name(&label()),
    };
    node.map(|node| node.id)
}

/// Returns the user with this name, or with the ID in `id:ID`: names can be shared or missing.
pub(super) fn named_user<'a>(state: &'a State, text: &str) -> Option<&'a hydrascale_state::User> {
    let user = match text.strip_prefix("id:").and_then(|id| id.parse().ok()) {
        Some(id) => state.user(UserId(id)),
        None => state.user_by_name(text.strip_prefix("name:").unwrap_or(text)),
    };
    user.map(AsRef::as_ref)
}

/// Returns the user whom the parameter `user` names. A limited key finds only its own users.
pub(crate) fn user_filter(
    call: &Call,
    state: &State,
    params: &Params,
) -> ApiResult<Option<UserId>> {
    let Some(name) = params.text("user") else {
        return Ok(None);
    };
    let unknown = || ApiError::not_found(format!("there is no user {name:?}"));
    let user = named_user(state, name).filter(|user| call.caller().sees(Some(user.id), &[]));
    Ok(Some(user.ok_or_else(unknown)?.id))
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<NodeResponse> {
    let state = call.state();
    let node = find(&state, &id)?;
    Ok(NodeResponse { node: NodeJson::new(&state, node, NodeView::Single, call.now()) })
}

async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let node_id = parse_id(&id, "path.nodeId")?;
    call.propose(Op::DeleteNode(DeleteNode { node_id })).await?;
    Ok(Empty {})
}

/// Sets the expiry of a node key; without parameters, the key expires now. Clients of headscale up
/// to 0.29 send the parameters in the query, later clients in the body.
async fn expire(mut call: Call, [id]: Path<1>, body: ExpireRequest) -> ApiResult<NodeResponse> {
    let params = call.params()?;
    let node_id = parse_id(&id, "path.nodeId")?;
    let expiry = params.parsed("expiry", "a time such as 2030-01-31T12:00:00Z")?;
    let disable_expiry =
        params.optional_flag("disableExpiry")?.or(params.optional_flag("disable_expiry")?);
    let is_disabled = disable_expiry.or(body.disable_expiry).unwrap_or_default();
    let expires_at = match (expiry.or(body.expiry), is_disabled) {
        (Some(_), true) => {
            let detail = "set expiry or disableExpiry, not both";
            return Err(ApiError::bad_request(detail));
        }
        (None, true) => None,
        (Some(at), false) => Some(at),
        (None, false) => Some(AT_ONCE),
    };
    propose_expiry(&mut call, node_id, expires_at, false).await?;
    node_after(&call, NodeId(node_id), NodeView::Single)
}

/// Expiry that is in the past on every clock, so that the key expires when the command is applied.
pub(crate) const AT_ONCE: Timestamp = Timestamp::from_unix_ms(0);

/// Unless the expiry is `renewable`, no login before that time postpones it.
pub(crate) async fn propose_expiry(
    call: &mut Call,
    node_id: u64,
    expires_at: Option<Timestamp>,
    renewable: bool,
) -> ApiResult<()> {
    let until = match expires_at {
        None => "never".to_owned(),
        Some(AT_ONCE) => "now".to_owned(),
        Some(at) => at.to_string(),
    };
    call.extend_target(&format!("expiry {until}"));
    let expires_at_ms = expires_at.map(Timestamp::unix_ms);
    call.propose(Op::SetNodeExpiry(SetNodeExpiry { node_id, expires_at_ms, renewable })).await?;
    Ok(())
}

/// Renames a node. A name that is in use is a bad request, not a conflict, as in headscale.
async fn rename(call: Call, [id, given_name]: Path<2>, _: NoBody) -> ApiResult<NodeResponse> {
    let node_id = parse_id(&id, "path.nodeId")?;
    call.propose(Op::RenameNode(RenameNode { node_id, given_name, follows_hostname: false }))
        .await
        .map_err(|error| {
            ApiError::from(error).with_kind(ErrorKind::Conflict, ErrorKind::BadRequest)
        })?;
    node_after(&call, NodeId(node_id), NodeView::Single)
}

/// Gives a node to the user with this id, as in headscale up to 0.27.
async fn move_to_user(mut call: Call, [id]: Path<1>, body: MoveRequest) -> ApiResult<NodeResponse> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let user_id = parse_id(body.user.unwrap_or_default().as_str(), "body.user")?;
    call.extend_target(&format!("to user {user_id}"));
    call.propose(Op::MoveNode(MoveNode { node_id, user_id })).await?;
    node_after(&call, NodeId(node_id), NodeView::Single)
}

/// Sets the tags of a node. An administrator may set any tag in the policy's `tagOwners`; without a
/// policy there are none. A tagged node must keep at least one tag, because it has no other owner.
async fn set_tags(mut call: Call, [id]: Path<1>, body: TagsRequest) -> ApiResult<NodeResponse> {
    let state = call.state_for([]);
    let node_id = find(&state, &id)?.id;
    let edit = ListEdit::of_body(body.tags, body.add, body.remove)?;
    propose_tags(&mut call, &state, node_id, edit).await?;
    node_after(&call, node_id, NodeView::Single)
}

pub(crate) async fn propose_tags(
    call: &mut Call,
    state: &State,
    node_id: NodeId,
    edit: ListEdit,
) -> ApiResult<()> {
    if edit.items.is_empty() && edit.keep.is_none() {
        let detail = "cannot remove all tags from node: it would have no owner";
        return Err(ApiError::bad_request(detail).at("body.tags"));
    }
    check_tags_defined(call, state, &edit.items).await?;
    call.extend_target(&edit.describe("tags"));
    let ListEdit { items: tags, keep } = edit;
    let op = Op::SetNodeTags(SetNodeTags { node_id: node_id.0, tags, keep });
    call.propose(op).await?;
    Ok(())
}

/// Refuses tags that the policy in force does not define.
pub(crate) async fn check_tags_defined(
    call: &Call,
    state: &State,
    tags: &[String],
) -> ApiResult<()> {
    let permissions = permissions(call, state).await?;
    let unknown: Vec<&str> =
        tags.iter().filter(|tag| !permissions.defines(tag)).map(String::as_str).collect();
    if !unknown.is_empty() {
        let refused = tags_not_permitted(&unknown);
        let detail = format!("{refused}: add them to tagOwners in the policy");
        return Err(ApiError::bad_request(detail).at("body.tags"));
    }
    Ok(())
}

/// Returns what the policy in force permits.
pub(crate) async fn permissions(call: &Call, state: &State) -> ApiResult<Permissions> {
    let permissions = call.policy(state).await.permissions();
    permissions.map_err(|errors| unreadable_policy(&errors))
}

/// Creates the error for a policy that a newer version has set and that this one cannot parse.
pub(crate) fn unreadable_policy(errors: &PolicyErrors) -> ApiError {
    let detail = format!("this replica cannot parse the current policy: {errors}");
    ApiError::new(ErrorKind::Internal, detail)
}

async fn set_approved_routes(
    mut call: Call,
    [id]: Path<1>,
    body: RoutesRequest,
) -> ApiResult<NodeResponse> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let mut edit = ListEdit::of_body(body.routes, body.add, body.remove)?;
    edit.items.retain(|route| !route.is_empty());
    propose_routes(&mut call, node_id, edit).await?;
    let routes = RouteTable::of(&call.newest_state());
    node_after(&call, NodeId(node_id), NodeView::ApprovedRoutes(&routes))
}

pub(crate) async fn propose_routes(call: &mut Call, node_id: u64, edit: ListEdit) -> ApiResult<()> {
    call.extend_target(&edit.describe("routes"));
    let ListEdit { items: routes, keep } = edit;
    call.propose(Op::SetApprovedRoutes(SetApprovedRoutes { node_id, routes, keep })).await?;
    Ok(())
}

/// Assigns the addresses that the settings require, and returns the changed nodes.
async fn backfill_addresses(call: Call, _: Path<0>, _: NoBody) -> ApiResult<BackfillResponse> {
    let before = call.state();
    if !call.params()?.flag("confirmed")? {
        let detail = "this may change the addresses of nodes: confirm with ?confirmed=true";
        return Err(ApiError::bad_request(detail).at("query.confirmed"));
    }
    let policy = permissions(&call, &before).await?;
    let state = Arc::clone(&before);
    let pools = run_blocking(move || policy.backfill_pools(&state)).await?;
    let op = Op::BackfillAddresses(BackfillAddresses { entropy: rand::random(), pools });
    call.propose(op).await?;
    let after = call.newest_state();
    let changes = before.nodes().filter_map(|old| {
        let new = after.node(old.id)?;
        (addresses(old) != addresses(new)).then(|| {
            format!("node {}: {:?} changed to {:?}", old.id, addresses(old), addresses(new))
        })
    });
    Ok(BackfillResponse { changes: changes.collect() })
}

pub(crate) fn addresses(node: &Node) -> Vec<String> {
    let ipv4 = node.ipv4.map(|ip| ip.to_string());
    ipv4.into_iter().chain(node.ipv6.map(|ip| ip.to_string())).collect()
}

pub(crate) fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a Arc<Node>> {
    let id = NodeId(parse_id(id, "path.nodeId")?);
    state.node(id).ok_or_else(|| ApiError::not_found(format!("there is no node {id}")))
}
