//! Route `GET /health`.

use axum::{Json, Router, routing};
use serde::Serialize;
use utoipa::ToSchema;

use super::error::{ApiError, ErrorKind};
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Router<ApiState> {
    Router::new().route("/health", routing::get(get))
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct HealthResponse {
    /// True if the state can be read; the name is headscale's.
    database_connectivity: bool,
}

/// Succeeds if the state could be read with the requested consistency, and a tailnet exists.
async fn get(ReadState(state): ReadState) -> Result<Json<HealthResponse>, ApiError> {
    if state.tailnet().is_none() {
        let detail = "the tailnet does not exist yet: run `hydrascale cluster init`";
        return Err(ApiError::new(ErrorKind::Unavailable, detail));
    }
    Ok(Json(HealthResponse {
        database_connectivity: true,
    }))
}
