//! Posture attributes of devices.

use axum::Json;
use axum::extract::{Path, State as AxumState};
use hydrascale_api_types::Empty;
use hydrascale_api_types::v2::posture::{self as endpoints, AttributesResponse, SetRequest};
use hydrascale_cluster::AuditEvent;
use hydrascale_policy::{attribute_updates, built_in_attributes};
use hydrascale_proto::state::v1::SetNodeAttributes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::AttributeKind::{Assigned, Reported};
use hydrascale_types::{NodeId, Timestamp};
use serde_json::{Map, Value};

use super::device_json::ZERO_TIME;
use super::devices::find;
use crate::body::JsonBody;
use crate::error::ApiError;
use crate::routes::Routes;
use crate::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_ATTRIBUTES, list)
        .serve(endpoints::SET_ATTRIBUTE, set)
        .serve(endpoints::DELETE_ATTRIBUTE, delete)
}

async fn list(
    ReadState(state): ReadState,
    Path(id): Path<String>,
) -> Result<Json<AttributesResponse>, ApiError> {
    let node = find(&state, &id)?;
    let attributes = built_in_attributes(node)
        .chain(node.attributes.of_kind(Reported))
        .chain(node.attributes.of_kind(Assigned));
    let expiries = node.attributes.expiries();
    Ok(Json(AttributesResponse {
        attributes: attributes.map(|(name, it)| (name.to_owned(), it)).collect(),
        expiries: expiries.map(|(name, at)| (name.to_owned(), at)).collect(),
    }))
}

async fn set(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Path((id, name)): Path<(String, String)>,
    JsonBody(body): JsonBody<SetRequest>,
) -> Result<Json<AttributesResponse>, ApiError> {
    let node_id = find(&state, &id)?.id;
    let missing = || ApiError::bad_request("the value is missing").at("body.value");
    let value = body.value.ok_or_else(missing)?;
    let expiry = body.expiry.filter(|it| !it.is_empty() && it != ZERO_TIME);
    let expires_at = match expiry.map(|text| text.parse::<Timestamp>()) {
        None => None,
        Some(Ok(at)) if at > api.clock.now() => Some(at),
        Some(_) => {
            let detail = "must be a future time such as 2030-01-31T12:00:00Z";
            return Err(ApiError::bad_request(detail).at("body.expiry"));
        }
    };
    AuditEvent::extend_target(&format!("value {value}"));
    if let Some(at) = expires_at {
        AuditEvent::extend_target(&format!("expiry {at}"));
    }
    if let Some(comment) = body.comment.filter(|it| !it.is_empty()) {
        AuditEvent::extend_target(&format!("comment {comment}"));
    }
    propose(&api, node_id, (name, value), expires_at).await?;
    list(ReadState(api.cluster.state()), Path(id)).await
}

async fn delete(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Path((id, name)): Path<(String, String)>,
) -> Result<Json<Empty>, ApiError> {
    propose(&api, find(&state, &id)?.id, (name, Value::Null), None).await?;
    Ok(Json(Empty {}))
}

async fn propose(
    api: &ApiState,
    NodeId(node_id): NodeId,
    attribute: (String, Value),
    expires_at: Option<Timestamp>,
) -> Result<(), ApiError> {
    let mut updates = attribute_updates(Assigned, &Map::from_iter([attribute]))
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    for update in &mut updates {
        update.expires_at_ms = expires_at.map(Timestamp::unix_ms);
    }
    let op = Op::SetNodeAttributes(SetNodeAttributes { node_id, updates });
    api.cluster.propose(op).await?;
    Ok(())
}
