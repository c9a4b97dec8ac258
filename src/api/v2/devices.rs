//! Routes under `/device`, and the list of devices.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::v2::devices::{
    self as endpoints, AddressRequest, AuthorizedRequest, DeviceJson, DevicesResponse, KeyRequest,
    NameRequest, RoutesRequest, RoutesResponse, TagsRequest,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    ApproveNode, DeleteNode, RenameNode, RevokeNodeApproval, SetNodeIpv4,
};
use hydrascale_state::{Node, Part, State, label_of};
use hydrascale_types::NodeId;
use serde::{Serialize, Serializer};

use super::device_json::{DeviceView, routes_of};
use crate::blocking::run_blocking;
use crate::body::RawBody;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::list_edit::ListEdit;
use crate::routes::{Path, Routes};
use crate::v1::nodes;

/// Lifetime of a key whose expiry is enabled in a tailnet without `node.expiry`: Tailscale's default.
const KEY_LIFE: Duration = Duration::from_secs(180 * 24 * 3600);

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve_raw(endpoints::LIST_DEVICES, list)
        .serve(endpoints::GET_DEVICE, get)
        .serve(endpoints::DELETE_DEVICE, delete)
        .serve(endpoints::SET_AUTHORIZED, set_authorized)
        .serve(endpoints::SET_NAME, set_name)
        .serve(endpoints::SET_TAGS, set_tags)
        .serve(endpoints::SET_KEY, set_key)
        .serve(endpoints::EXPIRE_DEVICE, expire)
        .serve(endpoints::SET_IPV4, set_ipv4)
        .serve(endpoints::GET_ROUTES, get_routes)
        .serve(endpoints::SET_ROUTES, set_routes)
}

/// Returns the device with this `id` or `nodeId`, which are equal.
pub(super) fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a Arc<Node>> {
    let node = id.parse().ok().and_then(|id| state.node(NodeId(id)));
    node.ok_or_else(|| ApiError::not_found(format!("there is no device \"{id:.64}\"")))
}

/// List that builds one device at a time while it is encoded.
struct Devices<'a>(&'a State, DeviceView<'a>);

impl Serialize for Devices<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(state, view) = self;
        let selected = state.nodes().filter(|node| view.selects(node));
        serializer.collect_seq(selected.map(|node| view.device(node)))
    }
}

async fn list(call: Call, _: Path<1>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let state = call.state();
    let query = call.query_pairs()?;
    let encode = move || {
        let dns = &call.streams().config().dns;
        let devices = Devices(&state, DeviceView::new(&state, &dns.base_domain, query)?);
        Ok(Json(DevicesResponse { devices }).into_response())
    };
    run_blocking(encode).await?
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<DeviceJson> {
    let state = call.state();
    let query = call.query_pairs()?;
    let dns = &call.streams().config().dns;
    let view = DeviceView::new(&state, &dns.base_domain, query)?;
    Ok(view.device(find(&state, &id)?))
}

async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let node_id = find(&call.state_for([]), &id)?.id.0;
    let op = Op::DeleteNode(DeleteNode { node_id });
    call.propose(op).await?;
    Ok(Empty {})
}

async fn set_authorized(
    mut call: Call,
    [id]: Path<1>,
    body: AuthorizedRequest,
) -> ApiResult<Empty> {
    let node_id = find(&call.state_for([]), &id)?.id.0;
    call.extend_target(&format!("authorized {}", body.authorized));
    let op = match body.authorized {
        true => Op::ApproveNode(ApproveNode { node_id }),
        false => Op::RevokeNodeApproval(RevokeNodeApproval { node_id }),
    };
    call.propose(op).await?;
    Ok(Empty {})
}

async fn set_name(mut call: Call, [id]: Path<1>, body: NameRequest) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let node = find(&state, &id)?;
    let name = body.name.trim_end_matches('.').to_ascii_lowercase();
    let given_name = match name.split_once('.') {
        Some((label, domain)) if domain == call.streams().config().dns.base_domain => {
            label.to_owned()
        }
        None if body.name.is_empty() => label_of(&node.hostname),
        Some(_) | None => name,
    };
    call.extend_target(&format!("name {given_name}"));
    let op = Op::RenameNode(RenameNode {
        node_id: node.id.0,
        given_name,
        follows_hostname: body.name.is_empty(),
    });
    let renamed = call.propose(op).await.map_err(ApiError::from);
    renamed.map_err(|error| error.with_kind(ErrorKind::Conflict, ErrorKind::BadRequest))?;
    Ok(Empty {})
}

async fn set_tags(mut call: Call, [id]: Path<1>, body: TagsRequest) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let node = find(&state, &id)?;
    let tags = body.tags.unwrap_or_default();
    if node.is_tagged() || !tags.is_empty() {
        nodes::propose_tags(&mut call, &state, node.id, ListEdit::replace(tags)).await?;
    }
    Ok(Empty {})
}

async fn set_key(mut call: Call, [id]: Path<1>, body: KeyRequest) -> ApiResult<Empty> {
    let state = call.state_for([Part::SETTINGS]);
    let node = find(&state, &id)?;
    // The current key does not tell whether the key of the next login expires.
    let stays_disabled = node.expiry_is_chosen && node.scheduled_expiry.is_none();
    let is_disabled = body.key_expiry_disabled;
    if is_disabled != node.expires_at.is_none() || is_disabled != stays_disabled {
        let life = state.node_expiry().unwrap_or(KEY_LIFE);
        let expires_at = (!is_disabled)
            .then(|| node.expires_at.unwrap_or_else(|| call.now().saturating_add(life)));
        nodes::propose_expiry(&mut call, node.id.0, expires_at, true).await?;
    }
    Ok(Empty {})
}

async fn expire(mut call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let state = call.state_for([]);
    nodes::propose_expiry(&mut call, find(&state, &id)?.id.0, Some(nodes::AT_ONCE), false).await?;
    Ok(Empty {})
}

async fn set_ipv4(mut call: Call, [id]: Path<1>, body: AddressRequest) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let node_id = find(&state, &id)?.id.0;
    let address = body.ipv4.to_bits();
    call.extend_target(&format!("address {}", body.ipv4));
    let op = Op::SetNodeIpv4(SetNodeIpv4 { node_id, address });
    call.propose(op).await?;
    Ok(Empty {})
}

async fn get_routes(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<RoutesResponse> {
    Ok(routes_of(find(&call.state(), &id)?))
}

async fn set_routes(
    mut call: Call,
    [id]: Path<1>,
    body: RoutesRequest,
) -> ApiResult<RoutesResponse> {
    let node_id = find(&call.state_for([]), &id)?.id.0;
    let edit = ListEdit::replace(body.routes.unwrap_or_default());
    nodes::propose_routes(&mut call, node_id, edit).await?;
    Ok(routes_of(find(&call.newest_state(), &id)?))
}
