//! Assignment of replica ids.
//!
//! Ids are counted: the replicas of a new cluster of three have the ids 1, 2 and 3. The cluster's row
//! contains the greatest id, so that none is assigned twice.

use bytes::Bytes;

use super::ClusterRecords;
use super::authority::stored;
use crate::RowWrite;

impl ClusterRecords {
    /// Returns the id for a replica that joins with `public_key`.
    ///
    /// A replica keeps its key until it has joined. If it repeats the join, even with another
    /// token, it gets the id of its earlier attempt.
    pub(super) fn id_of_joiner(&self, public_key: &Bytes) -> u64 {
        self.pending_id(public_key).unwrap_or_else(|| self.last_replica_id().saturating_add(1))
    }

    fn pending_id(&self, public_key: &Bytes) -> Option<u64> {
        let uses = self.tokens().filter_map(|token| token.r#use.as_ref());
        let mut earlier = uses.filter(|earlier| earlier.public_key == *public_key);
        earlier
            .find(|earlier| !self.is_removed(earlier.replica_id))
            .map(|earlier| earlier.replica_id)
    }

    /// Records that `replica_id` is assigned.
    pub(super) fn count_id(&mut self, replica_id: u64) -> Option<RowWrite> {
        if replica_id <= self.last_replica_id() {
            return None;
        }
        let cluster = self.cluster.as_mut()?;
        cluster.last_replica_id = replica_id;
        Some(stored(cluster))
    }

    /// Returns the greatest id that the cluster has assigned.
    pub(crate) fn last_replica_id(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.last_replica_id)
    }
}
