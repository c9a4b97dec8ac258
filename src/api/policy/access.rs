//! Routes `/policy/access` and `/policy/preview`: who can reach whom, and what a draft would change.

use std::sync::Arc;

use axum::Json;
use hydrascale_api_types::policy::{AccessResponse, PolicyRequest, Preview};
use hydrascale_policy::explain;

use super::super::blocking::run_blocking;
use super::super::body::JsonBody;
use super::super::error::ApiError;
use super::super::state::ReadState;
use super::{invalid_policy, validate};

pub(super) async fn list(ReadState(state): ReadState) -> Result<Json<AccessResponse>, ApiError> {
    let list = run_blocking(move || explain::access(&state)).await?;
    Ok(Json(AccessResponse(list)))
}

/// Validates a policy like `/policy/check`, and compares it with the one in force.
pub(super) async fn preview(
    ReadState(state): ReadState,
    JsonBody(body): JsonBody<PolicyRequest>,
) -> Result<Json<Preview>, ApiError> {
    let (text, warnings) = validate(Arc::clone(&state), body.policy).await?;
    let changes = run_blocking(move || explain::access_changes(&text, &state)).await?;
    let changes = changes.map_err(|errors| invalid_policy(&errors))?;
    Ok(Json(Preview { gained: changes.gained, lost: changes.lost, warnings }))
}
