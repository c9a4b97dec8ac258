//! Requests and responses of the routes for cluster administration. The command line uses the same
//! types.

use hydrascale_core::types::{ReplicaId, Timestamp};
use hydrascale_raft::{JoinTokenStatus, KeyId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schema::Time;

/// Request to promote, demote or remove a replica.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangeMember {
    /// Value of `membershipIndex` in the status on which the caller based the change.
    pub expected_membership: Option<u64>,
}

/// Request to replace a replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplaceMember {
    /// Replica that takes the place.
    #[schema(value_type = u64)]
    pub with: ReplicaId,
    /// Value of `membershipIndex` in the status on which the caller based the change.
    pub expected_membership: Option<u64>,
}

/// Request to transfer leadership.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct TransferLeadership {
    /// New leader; if absent, the current leader selects it, and a repeated request transfers
    /// leadership again.
    #[schema(value_type = Option<u64>)]
    pub to: Option<ReplicaId>,
}

/// Leader and membership after a change.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MembershipChanged {
    /// Leader; 0 if there is none.
    #[schema(value_type = u64)]
    pub leader: ReplicaId,
    /// Log index of the membership.
    pub membership_index: u64,
}

/// Request for a join token.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CreateJoinToken {
    /// Expiry time; if absent, one hour from now.
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
    /// Lifetime in milliseconds, in place of `expiration`. It does not depend on the caller's clock.
    #[serde(rename = "lifetimeMs")]
    pub lifetime_ms: Option<u64>,
    /// Replica that the new one replaces.
    #[schema(value_type = Option<u64>)]
    pub replaces: Option<ReplicaId>,
}

/// New join token.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CreatedJoinToken {
    /// Text of the token, with its secret.
    pub(crate) join_token: String,
    /// Expiry time.
    #[schema(value_type = Time)]
    pub(crate) expiration: Timestamp,
}

/// Stored join tokens.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinTokens {
    /// All tokens, without their secrets.
    pub join_tokens: Vec<JoinTokenStatus>,
}

/// Request to seal the secrets with the first key of the replica's key file.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RotateSealingKey {
    /// True to store the secrets unsealed.
    #[serde(default)]
    pub unseal: bool,
}

/// Key that seals the secrets.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ActiveSealingKey {
    /// Id of the key; null if the secrets are not sealed.
    #[schema(value_type = Option<String>)]
    pub sealing_key: Option<KeyId>,
}

/// Request for new certificates.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RenewCertificates {
    /// Replica that gets a new certificate; if absent, all replicas.
    #[schema(value_type = Option<u64>)]
    pub replica: Option<ReplicaId>,
}

/// Request to replace the certificate authority.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RotateAuthority {
    /// Value of `authority.id` in the status that the caller has read.
    pub replaces: String,
}

/// Feature level after an upgrade was finalized.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeFinalized {
    /// Level of the cluster.
    pub feature_level: u32,
}

/// Request to replace the key of identity tokens.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct RotateTokenKey {
    /// True if the old key is no longer published.
    #[serde(default)]
    pub revoke: bool,
}

/// Effect of setting the cluster time to the clocks of the replicas.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TimeReset {
    /// Cluster time before.
    #[schema(value_type = Time)]
    pub previous: Timestamp,
    /// Cluster time afterwards: the clocks of an agreeing majority, or else the clock of the
    /// responding replica.
    #[schema(value_type = Time)]
    pub time: Timestamp,
    /// Keys that become valid again.
    pub unexpired: Vec<AffectedKey>,
    /// Keys that expire.
    pub expired: Vec<AffectedKey>,
}

/// Key that expires or becomes valid if the cluster time is set.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AffectedKey {
    /// `node`, `pre-auth key` or `API key`.
    pub kind: String,
    /// Id of the node or the key.
    pub id: String,
    /// Name of the node, or prefix of the key.
    pub name: String,
    /// Expiry afterwards.
    #[schema(value_type = Option<Time>)]
    pub expiry: Option<Timestamp>,
}

/// Request to set the cluster time to the clocks of the replicas.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResetTime {
    /// Step in milliseconds that the caller has reviewed: `time` minus `previous` of the preview.
    /// The request is refused if the step differs from it by more than 10 s.
    pub step_ms: i64,
}

impl TimeReset {
    /// Returns the step of the cluster time in milliseconds; negative if it goes back.
    pub fn step_ms(&self) -> i64 {
        self.time.unix_ms().saturating_sub(self.previous.unix_ms())
    }
}
