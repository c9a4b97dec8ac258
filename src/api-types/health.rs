//! Health of a replica.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Any;
use crate::{Endpoint, NoBody};

pub const HEALTH: Endpoint<NoBody, HealthResponse> =
    Endpoint::v1(Get, "/health", Any, "health.get")
        .openapi("health", "Check that the state can be read")
        .grpc("Health")
        .for_limited_keys();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct HealthResponse {
    /// True if the state can be read; the name is headscale's.
    pub database_connectivity: bool,
}
