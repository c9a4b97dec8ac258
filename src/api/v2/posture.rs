//! Posture attributes of devices.

use hydrascale_api_types::v2::posture::{
    self as endpoints, AttributesResponse, BatchRequest, SetRequest,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_policy::{attribute_updates, built_in_attributes};
use hydrascale_proto::state::v1::{Attribute, Command, SetNodeAttributes, Transaction};
use hydrascale_state::AttributeKind::{Assigned, Reported, Synced};
use hydrascale_state::State;
use hydrascale_types::{NodeId, Timestamp};
use serde_json::{Map, Value};

use super::device_json::ZERO_TIME;
use super::devices::find;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Maximum number of devices in a batch, which must fit the work limit of one log entry.
const BATCH_NODES_MAX: usize = 1000;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_ATTRIBUTES, list)
        .serve(endpoints::SET_ATTRIBUTE, set)
        .serve(endpoints::DELETE_ATTRIBUTE, delete)
        .serve(endpoints::SET_ATTRIBUTES_OF_DEVICES, set_many)
}

async fn list(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<AttributesResponse> {
    show(&call.state(), &id)
}

fn show(state: &State, id: &str) -> ApiResult<AttributesResponse> {
    let node = find(state, id)?;
    let attributes = built_in_attributes(node)
        .chain(node.attributes.of_kind(Reported))
        .chain(node.attributes.of_kind(Assigned))
        .chain(node.attributes.of_kind(Synced));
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
    let expires_at = parse_expiry(&call, body.expiry)?;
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

async fn set_many(mut call: Call, _: Path<1>, body: BatchRequest) -> ApiResult<Empty> {
    if body.nodes.len() > BATCH_NODES_MAX {
        let detail =
            format!("a request can change at most {BATCH_NODES_MAX} devices: send several");
        return Err(ApiError::bad_request(detail).at("body.nodes"));
    }
    let state = call.state_for([]);
    call.set_target(format!("{} nodes", body.nodes.len()));
    if let Some(comment) = body.comment.filter(|comment| !comment.is_empty()) {
        call.extend_target(&format!("comment {comment}"));
    }
    let mut commands = Vec::new();
    for (id, attributes) in body.nodes {
        let mut op = SetNodeAttributes { node_id: find(&state, &id)?.id.0, updates: Vec::new() };
        for (name, change) in attributes {
            let place = format!("body.nodes.{id:.32}.{name:.64}");
            let (value, expiry) = match change {
                None => (Value::Null, None),
                Some(change) => (
                    change
                        .value
                        .ok_or_else(|| ApiError::bad_request("the value is missing").at(&place))?,
                    change.expiry,
                ),
            };
            let updates = parse_expiry(&call, expiry).and_then(|at| updates((name, value), at));
            op.updates.extend(updates.map_err(|error| error.at(place))?);
        }
        commands.push(Command { op: Some(op.into()) });
    }
    call.propose(Transaction { commands }).await?;
    Ok(Empty {})
}

fn parse_expiry(call: &Call, text: Option<String>) -> ApiResult<Option<Timestamp>> {
    let expiry = text.filter(|expiry| !expiry.is_empty() && expiry != ZERO_TIME);
    match expiry.map(|text| text.parse::<Timestamp>()) {
        None => Ok(None),
        Some(Ok(at)) if at > call.now() => Ok(Some(at)),
        Some(_) => Err(ApiError::bad_request("must be a future time such as 2030-01-31T12:00:00Z")
            .at("body.expiry")),
    }
}

fn updates(attribute: (String, Value), expires_at: Option<Timestamp>) -> ApiResult<Vec<Attribute>> {
    let mut updates = attribute_updates(Assigned, &Map::from_iter([attribute]))
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    for update in &mut updates {
        update.expires_at_ms = expires_at.map(Timestamp::unix_ms);
    }
    Ok(updates)
}

async fn propose(
    call: &Call,
    NodeId(node_id): NodeId,
    attribute: (String, Value),
    expires_at: Option<Timestamp>,
) -> ApiResult<()> {
    call.propose(SetNodeAttributes { node_id, updates: updates(attribute, expires_at)? }).await?;
    Ok(())
}
