//! Leaders, outages and load of the last hour.

use hydrascale_types::{ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schema::Time;

/// Last hour of the cluster, as one replica knows it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterHistory {
    /// Cluster time of the response. All other times are this time minus their age.
    #[schema(value_type = Time)]
    pub time: Timestamp,
    /// Oldest first. Periods that no running replica has observed are missing.
    pub samples: Vec<HistorySample>,
    /// Changes between the samples, oldest first.
    pub events: Vec<HistoryEvent>,
}

/// Period of up to about 30 s in which no replica changed its state.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HistorySample {
    /// Start of the period.
    #[schema(value_type = Time)]
    pub from: Timestamp,
    /// End of the period.
    #[schema(value_type = Time)]
    pub to: Timestamp,
    /// Members of the cluster.
    pub replicas: Vec<ReplicaSample>,
}

/// State and load of one replica in a period.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaSample {
    /// Id of the replica.
    #[schema(value_type = u64)]
    pub id: ReplicaId,
    /// Name of the replica.
    pub name: String,
    /// True if the replica answered.
    pub reachable: bool,
    /// True if the replica was the leader of a quorum.
    pub leader: bool,
    /// Number of its map streams.
    pub streams: u64,
    /// Packet bytes that its relay received from clients.
    pub relayed_bytes: u64,
}

/// Change of the leader, or start or end of an outage.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HistoryEvent {
    /// Time at which the change was noticed.
    #[schema(value_type = Time)]
    pub time: Timestamp,
    /// `leader`, `down`, `up`, `quorumLost` or `quorumRestored`.
    pub kind: String,
    /// Id of the replica, unless the event is about the quorum.
    #[schema(value_type = Option<u64>)]
    pub replica: Option<ReplicaId>,
    /// Description for operators.
    pub text: String,
}
