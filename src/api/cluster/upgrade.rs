//! Route that finalizes an upgrade by raising the feature level.

use axum::Json;
use axum::extract::State as AxumState;
use hydrascale_api_types::cluster::UpgradeFinalized;

use super::super::error::ApiError;
use super::super::state::ApiState;

/// Raises the cluster's feature level to the highest that all replicas support; may be repeated.
pub(super) async fn finalize(
    AxumState(api): AxumState<ApiState>,
) -> Result<Json<UpgradeFinalized>, ApiError> {
    let feature_level = api.cluster.finalize_upgrade().await?;
    Ok(Json(UpgradeFinalized { feature_level }))
}
