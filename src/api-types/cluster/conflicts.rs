//! Other clusters under the same URL.

use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schema::Time;

/// Conflicts of a cluster, as one replica knows them.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterConflicts {
    /// ID of this cluster.
    pub cluster_id: String,
    /// ID of the cluster because of which this one serves no clients.
    pub yields_to: Option<String>,
    /// Other clusters that have answered recently.
    pub others: Vec<ConflictingCluster>,
    /// Changes of this cluster that another one lacks, newest first.
    pub changes: Vec<UnsharedChange>,
    /// True if older changes are left out. The audit log has them.
    pub has_more_changes: bool,
}

/// Another cluster under the same URL.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConflictingCluster {
    /// ID of the cluster.
    pub cluster_id: String,
    /// True if it has a quorum and has not yielded.
    pub serving: bool,
    /// Time of its last change by a user, if known.
    #[schema(value_type = Option<Time>)]
    pub last_change: Option<Timestamp>,
}

/// Change by a user that only this cluster has.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UnsharedChange {
    /// Time of the change.
    #[schema(value_type = Time)]
    pub time: Timestamp,
    /// ID of the changed tailnet.
    pub tailnet_id: String,
    /// Person or key that made the change.
    pub actor: String,
    /// Action in the audit log, such as `node.delete`.
    pub action: String,
    /// Changed object.
    pub target: String,
}

/// Request to choose the cluster that serves the URL.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeepCluster {
    /// ID of that cluster; if absent, the cluster that receives the request.
    pub cluster_id: Option<String>,
}
