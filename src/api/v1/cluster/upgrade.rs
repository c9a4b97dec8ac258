//! Route that finalizes an upgrade by raising the feature level.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::cluster::UpgradeFinalized;

use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

/// Raises the cluster's feature level to the highest that all replicas support; may be repeated.
pub(super) async fn finalize(call: Call, _: Path<0>, _: NoBody) -> ApiResult<UpgradeFinalized> {
    let feature_level = call.operations()?.finalize_upgrade().await?;
    Ok(UpgradeFinalized { feature_level })
}
