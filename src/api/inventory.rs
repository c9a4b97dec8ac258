//! Routes `/inventory`, `/node/{id}/connection` and `/funnel`.

mod chunks;

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State as AxumState};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::inventory::{
    self as endpoints, ChangesRequest, ConnectionResponse, FunnelResponse, NodeConnection,
};

pub(super) use self::chunks::Chunks;
use super::blocking::run_blocking;
use super::body::JsonBody;
use super::error::{ApiError, ErrorKind};
use super::nodes::find;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_NODE_CHANGES, changes)
        .serve(endpoints::GET_NODE_CONNECTION, connection)
        .serve(endpoints::GET_FUNNEL, funnel)
}

async fn changes(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<ChangesRequest>,
) -> Result<Response, ApiError> {
    let mut chunks = Arc::clone(&api.inventory).lock_owned().await;
    let encode = move || {
        chunks.update(api.cluster.state(), &api.streams.config().dns.base_domain)?;
        chunks.changes(body.known.unwrap_or_default())
    };
    let json = run_blocking(encode).await?.map_err(|error| {
        ApiError::new(
            ErrorKind::Internal,
            format!("cannot encode a node: {error}"),
        )
    })?;
    Ok(([(CONTENT_TYPE, "application/json")], json).into_response())
}

async fn connection(
    ReadState(state): ReadState,
    Path(id): Path<String>,
) -> Result<Json<ConnectionResponse>, ApiError> {
    let stream = state.map_stream(find(&state, &id)?.id);
    let connection = stream.and_then(|stream| {
        let replica = state.replica(stream.replica)?;
        let is_running = replica.incarnation == stream.incarnation && replica.down_since.is_none();
        (is_running && stream.closed_at.is_none()).then(|| NodeConnection {
            replica: replica.name.clone(),
            since: stream.opened_at,
        })
    });
    Ok(Json(ConnectionResponse { connection }))
}

async fn funnel(AxumState(api): AxumState<ApiState>) -> Result<Json<FunnelResponse>, ApiError> {
    let basis = api.basis().await?;
    let node_ids = basis.funnel_nodes().map(|it| it.id.to_string()).collect();
    Ok(Json(FunnelResponse { node_ids }))
}
