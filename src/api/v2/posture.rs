//! Posture attributes of devices.

use hydrascale_api_types::v2::posture::{self as endpoints, AttributesResponse, SetRequest};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_policy::{attribute_updates, built_in_attributes};
use hydrascale_proto::state::v1::SetNodeAttributes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::AttributeKind::{Assigned, Reported};
use hydrascale_state::State;
use hydrascale_types::{NodeId, Timestamp};
use serde_json::{Map, Value};

use super::device_json::ZERO_TIME;
use super::devices::find;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_ATTRIBUTES, list)
        .serve(endpoints::SET_ATTRIBUTE, set)
        .serve(endpoints::DELETE_ATTRIBUTE, delete)
}

async fn list(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<AttributesResponse> {
    show(&call.state(), &id)
}

fn show(state: &State, id: &str) -> ApiResult<AttributesResponse> {
    let node = find(state, id)?;
    let attributes = built_in_attributes(node)
        .chain(node.attributes.of_kind(Reported))
        .chain(node.attributes.of_kind(Assigned));
    let expiries = node.attributes.expiries();
    Ok(AttributesResponse {
        attributes: attributes.map(|(name, attribute)| (name.to_owned(), attribute)).collect(),
        expiries: expiries.map(|(name, at)| (name.to_owned(), at)).collect(),
    })
}

async fn set(
    mut call: Call,
    [id, name]: Path<2>,
    body: SetRequest,
) -> ApiResult<AttributesResponse> {
    let node_id = find(&call.state_for([]), &id)?.id;
    let missing = || ApiError::bad_request("the value is missing").at("body.value");
    let value = body.value.ok_or_else(missing)?;
    let expiry = body.expiry.filter(|expiry| !expiry.is_empty() && expiry != ZERO_TIME);
    let expires_at = match expiry.map(|text| text.parse::<Timestamp>()) {
        None => None,
        Some(Ok(at)) if at > call.now() => Some(at),
        Some(_) => {
            let detail = "must be a future time such as 2030-01-31T12:00:00Z";
            return Err(ApiError::bad_request(detail).at("body.expiry"));
        }
    };
    call.extend_target(&format!("value {value}"));
    if let Some(at) = expires_at {
        call.extend_target(&format!("expiry {at}"));
    }
    if let Some(comment) = body.comment.filter(|comment| !comment.is_empty()) {
        call.extend_target(&format!("comment {comment}"));
    }
    propose(&call, node_id, (name, value), expires_at).await?;
    show(&call.newest_state(), &id)
}

async fn delete(call: Call, [id, name]: Path<2>, _: NoBody) -> ApiResult<Empty> {
    propose(&call, find(&call.state_for([]), &id)?.id, (name, Value::Null), None).await?;
    Ok(Empty {})
}

async fn propose(
    call: &Call,
    NodeId(node_id): NodeId,
    attribute: (String, Value),
    expires_at: Option<Timestamp>,
) -> ApiResult<()> {
    let mut updates = attribute_updates(Assigned, &Map::from_iter([attribute]))
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    for update in &mut updates {
        update.expires_at_ms = expires_at.map(Timestamp::unix_ms);
    }
    let op = Op::SetNodeAttributes(SetNodeAttributes { node_id, updates });
    call.propose(op).await?;
    Ok(())
}
