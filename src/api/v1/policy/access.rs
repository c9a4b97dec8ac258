//! Routes `/policy/access` and `/policy/preview`: who can reach whom, and what a draft would change.

use std::sync::Arc;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::policy::{AccessResponse, PolicyRequest, Preview};
use hydrascale_policy::explain;

use super::{invalid_policy, validate};
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

pub(super) async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<AccessResponse> {
    let state = call.state();
    let list = run_blocking(move || explain::access(&state)).await?;
    Ok(AccessResponse(list))
}

/// Validates a policy like `/policy/check`, and compares it with the one in force.
pub(super) async fn preview(call: Call, _: Path<0>, body: PolicyRequest) -> ApiResult<Preview> {
    let state = call.state();
    let (text, checked) = validate(&call, Arc::clone(&state), body.policy).await?;
    let changes = run_blocking(move || explain::access_changes(&text, &state))
        .await?
        .map_err(|errors| invalid_policy(&errors))?;
    Ok(Preview { gained: changes.gained, lost: changes.lost, warnings: checked.warnings.lines() })
}
