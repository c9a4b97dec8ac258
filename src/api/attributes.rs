//! Routes `/node/{id}/posture` (posture attributes) and `/node/{id}/attributes` (entries of the
//! node's `CapMap`). POST changes the attributes that it names; null deletes one.

use axum::extract::{Path, State as AxumState};
use axum::{Json, Router, routing};
use hydrascale_core::policy::{attribute_updates, built_in_attributes};
use hydrascale_core::state::AttributeKind::{self, Assigned, Capability, Reported};
use hydrascale_proto::state::v1::SetNodeAttributes;
use hydrascale_proto::state::v1::command::Op;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::body::{JsonBody, parse_id};
use super::error::{ApiError, ErrorKind};
use super::json::Empty;
use super::nodes::find;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Router<ApiState> {
    let posture = routing::get(list_posture).post(|api, id, body| set(Assigned, api, id, body));
    let attributes = routing::get(list).post(|api, id, body| set(Capability, api, id, body));
    Router::new()
        .route("/node/{id}/posture", posture)
        .route("/node/{id}/attributes", attributes)
}

#[derive(Deserialize, ToSchema)]
pub(super) struct SetRequest {
    #[schema(value_type = Object)]
    attributes: Map<String, Value>,
}

#[derive(Default, Serialize, ToSchema)]
pub(super) struct ListResponse {
    attributes: Vec<AttributeJson>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Attribute)]
struct AttributeJson {
    name: String,
    value: Value,
    source: &'static str,
}

impl ListResponse {
    fn add<'a>(&mut self, source: &'static str, values: impl Iterator<Item = (&'a str, Value)>) {
        let json = values.map(|(name, value)| AttributeJson {
            name: name.to_owned(),
            value,
            source,
        });
        self.attributes.extend(json);
    }
}

async fn list_posture(
    ReadState(state): ReadState,
    Path(id): Path<String>,
) -> Result<Json<ListResponse>, ApiError> {
    let node = find(&state, &id)?;
    let mut response = ListResponse::default();
    response.add("built-in", built_in_attributes(node));
    response.add("node", node.attributes.of_kind(Reported));
    response.add("administrator", node.attributes.of_kind(Assigned));
    Ok(Json(response))
}

async fn list(
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<ListResponse>, ApiError> {
    let (index, _) = api.cluster.changed();
    let stops = || {
        ApiError::new(
            ErrorKind::Unavailable,
            "this replica is stopping; use another",
        )
    };
    let basis = api.streams.basis_at(index).await.ok_or_else(stops)?;
    let node = find(&basis.state, &id)?;
    let mut by_policy = basis.engine.attributes(node.id);
    by_policy.retain(|name, _| !node.attributes.has_capability(name));
    let values = by_policy
        .iter()
        .map(|(name, values)| (name.as_str(), values.clone().into()));
    let mut response = ListResponse::default();
    response.add("policy", values);
    response.add("administrator", node.attributes.of_kind(Capability));
    Ok(Json(response))
}

async fn set(
    kind: AttributeKind,
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<SetRequest>,
) -> Result<Json<Empty>, ApiError> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let updates = attribute_updates(kind, &body.attributes)
        .map_err(|error| ApiError::bad_request(error.to_string()).at("body.attributes"))?;
    let op = Op::SetNodeAttributes(SetNodeAttributes { node_id, updates });
    api.cluster.propose(op).await?;
    Ok(Json(Empty {}))
}
