//! Route `GET /health`.

use axum::Json;
use hydrascale_api_types::health::{self as endpoints, HealthResponse};

use super::error::{ApiError, ErrorKind};
use super::routes::Routes;
use super::state::ReadState;

pub(super) fn routes() -> Routes {
    Routes::default().serve(endpoints::HEALTH, get)
}

/// Succeeds if the state could be read with the requested consistency, and a tailnet exists.
async fn get(ReadState(state): ReadState) -> Result<Json<HealthResponse>, ApiError> {
    if state.tailnet().is_none() {
        let detail = "the tailnet does not exist yet: run `hydrascale cluster init`";
        return Err(ApiError::new(ErrorKind::Unavailable, detail));
    }
    Ok(Json(HealthResponse { database_connectivity: true }))
}
