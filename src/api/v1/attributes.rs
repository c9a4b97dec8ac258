//! Routes `/node/{id}/posture` (posture attributes) and `/node/{id}/attributes` (entries of the
//! node's `CapMap`). POST changes the attributes that it names; null deletes one.

use hydrascale_api_types::nodes::attributes::{self as endpoints, ListResponse, SetRequest};
use hydrascale_api_types::{NoBody, Warnings};
use hydrascale_policy::{
    attribute_risk, attribute_updates, attribute_warning, built_in_attributes,
};
use hydrascale_proto::state::v1::SetNodeAttributes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::AttributeKind::{self, Assigned, Capability, Reported};

use super::nodes::find;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::expiry::expiry;
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_NODE_POSTURE, list_posture)
        .serve(endpoints::SET_NODE_POSTURE, set_posture)
        .serve(endpoints::GET_NODE_ATTRIBUTES, list)
        .serve(endpoints::SET_NODE_ATTRIBUTES, set_capabilities)
}

async fn list_posture(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<ListResponse> {
    let state = call.state();
    let node = find(&state, &id)?;
    let mut response = ListResponse::default();
    response.add("built-in", built_in_attributes(node));
    response.add("node", node.attributes.of_kind(Reported));
    response.add("administrator", node.attributes.of_kind(Assigned));
    response.add("inventory", node.attributes.of_kind(AttributeKind::Synced));
    for attribute in &mut response.attributes {
        let mut expiries = node.attributes.expiries();
        attribute.expiry =
            expiries.find(|expiry| expiry.0 == attribute.name).map(|expiry| expiry.1);
    }
    Ok(response)
}

async fn list(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<ListResponse> {
    let input = call.netmap_input().await?;
    let node = find(&input.state, &id)?;
    let mut by_policy = input.engine.attributes(node.id);
    by_policy.retain(|name, _| !node.attributes.has_capability(name));
    let values = by_policy.iter().map(|(name, values)| (name.as_str(), values.clone().into()));
    let mut response = ListResponse::default();
    response.add("policy", values);
    response.add("administrator", node.attributes.of_kind(Capability));
    Ok(response)
}

async fn set_posture(call: Call, [id]: Path<1>, body: SetRequest) -> ApiResult<Warnings> {
    set(call, Assigned, &id, body).await
}

async fn set_capabilities(call: Call, [id]: Path<1>, body: SetRequest) -> ApiResult<Warnings> {
    set(call, Capability, &id, body).await
}

async fn set(
    mut call: Call,
    kind: AttributeKind,
    id: &str,
    body: SetRequest,
) -> ApiResult<Warnings> {
    let node_id = parse_id(id, "path.nodeId")?;
    let mut updates = attribute_updates(kind, &body.attributes)
        .map_err(|error| ApiError::bad_request(error.to_string()).at("body.attributes"))?;
    if let Some(at) = expiry(call.now(), None, body.lifetime_ms)? {
        if kind != Assigned || body.lifetime_ms == Some(0) {
            let detail = "only posture attributes can have a lifetime, which must not be 0";
            return Err(ApiError::bad_request(detail).at("body.lifetimeMs"));
        }
        call.extend_target(&format!("expiry {at}"));
        for update in updates.iter_mut().filter(|update| !update.json.is_empty()) {
            update.expires_at_ms = Some(at.unix_ms());
        }
    }
    let op = Op::SetNodeAttributes(SetNodeAttributes { node_id, updates });
    call.propose(op).await?;
    let given = body.attributes.iter().filter(|(_, value)| kind == Capability && !value.is_null());
    let warnings = given.filter_map(|(name, values)| {
        let risk = || Some(format!("{name:?}: {}", attribute_risk(name)?));
        attribute_warning(name, values.get(0).is_some()).or_else(risk)
    });
    Ok(Warnings { warnings: warnings.collect() })
}
