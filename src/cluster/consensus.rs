//! Interface of the consensus layer, which lets tests run on an in-process implementation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use hydrascale_peer_proto::raft::v1::PreflightReply;
use hydrascale_raft::{
    Acknowledgements, BackupError, JoinTokenStatus, KeyId, Lineage, Outage, PreflightError, Repair,
    SealingKeys, Status,
};
use hydrascale_types::{ReplicaId, Timestamp};

use super::error::{ProposeError, ReadError};

/// Totally ordered log of commands that [`super::Machine`] applies, and its members. By default the
/// administrative methods return an error.
pub trait Consensus: Send + Sync + 'static {
    /// Commits a command and returns its outcome once it is applied on this replica. Refused while
    /// the cluster's feature level is below `level`, which the command requires.
    fn propose(&self, command: Bytes, level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>>;

    /// Waits until everything acknowledged before the call is applied on this replica.
    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>>;

    /// Like [`Self::read_index`], for a read that no request waits for. Returns true on success.
    fn refresh(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.read_index().await.is_ok() })
    }

    /// Returns the cluster status as seen by this replica.
    fn status(&self) -> Status;

    /// Returns the term if this replica leads.
    fn term_as_leader(&self) -> Option<u64> {
        let status = self.status();
        status.is_leader().then_some(status.term)
    }

    /// Waits until this replica has the role of the leader, which spares a follower's tasks their
    /// timers. It may return earlier.
    fn await_leader_role(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Returns the time since the last proof of a working leader.
    fn time_without_leader(&self) -> Duration {
        Duration::from_millis(self.status().leaderless_ms)
    }

    /// Returns the outage if a write through this replica does not commit now.
    fn outage(&self) -> Option<Outage>;

    /// Returns the reason for which proposals and reads fail at once.
    fn refusal(&self) -> Option<String> {
        let outage = self.outage().filter(|outage| outage.refuses_requests);
        outage.map(|outage| outage.reason)
    }

    /// Returns true if the disks of all reachable voters are nearly full.
    fn is_short_of_space(&self) -> bool {
        false
    }

    /// Returns the cluster time.
    fn now(&self) -> Timestamp;

    /// Returns the time of the clocks of an agreeing majority, or else of this replica's clock.
    fn clocks(&self) -> Timestamp {
        self.now()
    }

    /// Returns the reason and the remedy if this replica must not serve.
    fn halted(&self) -> Option<&str> {
        None
    }

    /// Returns the reason if this replica has joined, but is not a member yet.
    fn not_admitted(&self) -> Option<Arc<String>> {
        None
    }

    /// Returns the bytes that a replica has relayed since its start, as of its last response.
    fn relayed_bytes(&self, _of: ReplicaId) -> Option<u64> {
        None
    }

    /// Returns the damage that this replica has found in its store.
    fn damage(&self) -> Option<&str> {
        None
    }

    /// Returns the repair that is in progress.
    fn running_repair(&self) -> Option<Repair> {
        None
    }

    /// Asks a member, which may be this replica, whether it would start again.
    fn preflight(
        &self,
        _member: ReplicaId,
    ) -> BoxFuture<'_, Result<PreflightReply, PreflightError>> {
        Box::pin(async { Ok(PreflightReply::default()) })
    }

    /// Returns the newest automatic repairs, the oldest first.
    fn repairs(&self) -> Vec<Repair> {
        Vec::new()
    }

    /// Returns when and from what the cluster was created.
    fn lineage(&self) -> Lineage {
        Lineage::default()
    }

    /// Returns the newest heartbeats that the members have acknowledged, if this replica leads.
    fn acknowledgements(&self) -> Option<Acknowledgements> {
        None
    }

    /// Returns true if the host of a member refuses connections, because its process has ended.
    fn is_refused_by(&self, _member: ReplicaId) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// Sets the replicas that are drained or stopping, and so lead only if no other voter can.
    fn avoid_leaders(&self, _replicas: &[ReplicaId]) {}

    /// Returns the sealing keys of this replica.
    fn sealing_keys(&self) -> Arc<SealingKeys> {
        Arc::default()
    }

    /// Creates a one-time token that admits a new replica, which may replace another one.
    fn create_join_token(
        &self,
        _ttl: Duration,
        _replaces: Option<ReplicaId>,
    ) -> BoxFuture<'_, Result<(String, String), ProposeError>> {
        unsupported()
    }

    /// Creates a join token that also obtains the configuration and the sealing keys.
    fn create_setup_token(
        &self,
        _ttl: Duration,
        _replaces: Option<ReplicaId>,
    ) -> BoxFuture<'_, Result<(String, String), ProposeError>> {
        unsupported()
    }

    /// Returns the stored join tokens.
    fn join_tokens(&self) -> BoxFuture<'_, Result<Vec<JoinTokenStatus>, ProposeError>> {
        unsupported()
    }

    /// Revokes an unused token.
    fn revoke_join_token(&self, _id: String) -> BoxFuture<'_, Result<(), ProposeError>> {
        unsupported()
    }

    /// Makes a membership change, with `expected` only if the membership still has that index.
    /// Returns the leader.
    fn change_member(
        &self,
        _change: MemberChange,
        _expected: Option<u64>,
    ) -> BoxFuture<'_, Result<ReplicaId, ProposeError>> {
        unsupported()
    }

    /// Returns the bytes of a backup of the state applied here; the backup is complete if the
    /// stream ends without an error.
    fn backup(&self) -> Result<BackupBytes, ProposeError> {
        Err(no_members())
    }

    /// Selects the key under which the secrets are to be sealed from now on.
    fn plan_sealing(&self, _seal: bool) -> BoxFuture<'_, Result<SealingPlan, ProposeError>> {
        unsupported()
    }

    /// Seals the secrets of the consensus layer under this key, or unseals them.
    fn reseal_authority(&self, _key: Option<KeyId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        unsupported()
    }

    /// Requests a new certificate for one replica or for all.
    fn renew_certificates(
        &self,
        _of: Option<ReplicaId>,
    ) -> BoxFuture<'_, Result<(), ProposeError>> {
        unsupported()
    }

    /// Starts the replacement of the certificate authority that has this SHA-256.
    fn rotate_authority(&self, _replaces: Vec<u8>) -> BoxFuture<'_, Result<(), ProposeError>> {
        unsupported()
    }

    /// Raises the feature level to the highest that all members support; returns the new level.
    fn raise_level(&self) -> BoxFuture<'_, Result<u32, ProposeError>> {
        unsupported()
    }
}

/// Change of the membership or of the leader. Repeating a completed change has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Removes the replica permanently.
    Remove(ReplicaId),
    /// Makes the replica a voter once it has caught up.
    Promote(ReplicaId),
    /// Makes the replica non-voting.
    Demote(ReplicaId),
    /// Makes the replica non-voting until it takes the vote of a dead voter.
    Spare(ReplicaId),
    /// Replaces the replica by the learner `with` once that has caught up.
    Replace {
        /// Replica that is removed permanently.
        id: ReplicaId,
        /// Replica that takes its place.
        with: ReplicaId,
    },
    /// Transfers leadership to another replica. Without `to`, a repeated change transfers it again.
    Lead {
        /// New leader; `None` selects the replica with the lowest transfer cost.
        to: Option<ReplicaId>,
        /// Replicas that are not selected if `to` is `None`.
        avoid: Vec<ReplicaId>,
    },
}

/// Byte stream of a backup; dropping it cancels the backup.
pub type BackupBytes = BoxStream<'static, Result<Bytes, BackupError>>;

/// Key under which the secrets are to be sealed, and the available keys.
#[derive(Debug)]
pub struct SealingPlan {
    /// Keys of this replica.
    pub keys: Arc<SealingKeys>,
    /// Key to seal with; `None` unseals the secrets.
    pub key: Option<KeyId>,
}

fn no_members() -> ProposeError {
    ProposeError::Unavailable { reason: "this cluster has no members to administer".to_owned() }
}

fn unsupported<T: Send + 'static>() -> BoxFuture<'static, Result<T, ProposeError>> {
    async { Err(no_members()) }.boxed()
}
