//! Routes `/inventory`, `/node/{id}/connection` and `/funnel`.

mod chunks;

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State as AxumState};
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::inventory::{
    self as endpoints, ChangesRequest, ConnectionResponse, FunnelProblemJson, FunnelResponse,
    NodeConnection,
};

pub(super) use self::chunks::Chunks;
use super::blocking::run_blocking;
use super::body::JsonBody;
use super::error::{ApiError, ErrorKind};
use super::nodes::find;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

/// The fastest regular level, which already reduces a list to less than a tenth.
const ZSTD_LEVEL: i32 = 1;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_NODE_CHANGES, changes)
        .serve(endpoints::GET_NODE_CONNECTION, connection)
        .serve(endpoints::GET_FUNNEL, funnel)
}

async fn changes(
    AxumState(api): AxumState<ApiState>,
    headers: HeaderMap,
    JsonBody(body): JsonBody<ChangesRequest>,
) -> Result<Response, ApiError> {
    let accepted = headers.get(ACCEPT_ENCODING).and_then(|it| it.to_str().ok());
    let compress = accepted.is_some_and(|list| list.split(',').any(|it| it.trim() == "zstd"));
    let mut chunks = Arc::clone(&api.inventory).lock_owned().await;
    let encode = move || {
        chunks.update(api.cluster.state(), &api.streams.config().dns.base_domain)?;
        let json = chunks.changes(body.known.unwrap_or_default())?;
        if compress { zstd::bulk::compress(&json, ZSTD_LEVEL) } else { Ok(json) }
    };
    let body = run_blocking(encode).await?.map_err(|error| {
        ApiError::new(ErrorKind::Internal, format!("cannot encode a node: {error}"))
    })?;
    let encoding = compress.then_some([(CONTENT_ENCODING, "zstd")]);
    Ok(([(CONTENT_TYPE, "application/json")], encoding, body).into_response())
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
            replica: if state.is_first() { replica.name.clone() } else { "server".to_owned() },
            since: stream.opened_at,
        })
    });
    Ok(Json(ConnectionResponse { connection }))
}

async fn funnel(AxumState(api): AxumState<ApiState>) -> Result<Json<FunnelResponse>, ApiError> {
    let basis = api.basis().await?;
    let node_ids = basis.funnel_nodes().map(|it| it.id.to_string()).collect();
    let problems = basis.funnel_problems().map(|(id, it)| FunnelProblemJson {
        node_id: id.to_string(),
        message: it.text().to_owned(),
    });
    let problems = problems.collect();
    Ok(Json(FunnelResponse { node_ids, problems }))
}
