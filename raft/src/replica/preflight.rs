//! What an application needs to know before a replica is restarted.

use std::path::Path;

use hydrascale_peer_proto::raft::v1::PreflightReply;

use super::Replica;
use crate::log::engine::rocks::RocksEngine;
use crate::log::load::load;
use crate::trust::identity::DATABASE_DIR;
use crate::{
    Cause, KeyId, PreflightError, PreflightQueue, Repair, ReplicaId, StateMachine, sealed_under,
};

/// What a replica needs in order to start with its stored data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreRequirements {
    /// Key that seals the certificate authority.
    pub sealing_key: Option<KeyId>,
    /// Feature level of the cluster, once the cluster is recorded.
    pub feature_level: Option<u32>,
}

impl Replica {
    /// Loads the applied state of a data directory into `machine`, without locking or changing the
    /// directory. Loads nothing if it has no store yet. Blocks.
    ///
    /// # Errors
    /// The store cannot be read. A running replica can cause this by deleting a file meanwhile.
    pub fn peek(data_dir: &Path, machine: &dyn StateMachine) -> Result<StoreRequirements, Cause> {
        let path = data_dir.join(DATABASE_DIR);
        if !path.try_exists()? {
            return Ok(StoreRequirements::default());
        }
        let records = RocksEngine::peek(&path, |view| load(view, machine))??.records;
        let cluster = records.cluster();
        Ok(StoreRequirements {
            sealing_key: cluster.and_then(|cluster| sealed_under(&cluster.ca_private_key)),
            feature_level: cluster.map(|_| records.level()),
        })
    }

    /// Sets the queue that receives the requests of [`Self::preflight`], unless one is set.
    pub fn set_preflight_queue(&self, queue: PreflightQueue) {
        self.inner.core.preflight_queue.get_or_init(|| queue);
    }

    /// Asks a member, which may be this replica, whether it would start again.
    ///
    /// # Errors
    /// See [`PreflightError`].
    pub async fn preflight(&self, member: ReplicaId) -> Result<PreflightReply, PreflightError> {
        self.inner.core.preflight(member.0).await
    }

    /// Returns the repair that is in progress.
    pub fn running_repair(&self) -> Option<Repair> {
        self.inner.core.records.load().running_repair().map(Repair::of)
    }
}
