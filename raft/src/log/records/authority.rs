//! Records of the cluster's certificate authority: its sealed key, its replacement, and requests to
//! renew replicas' certificates.
//!
//! The authority is replaced in three steps, each an entry in the log: the next authority is
//! trusted in addition to the signing one; the next authority signs, and the old one is still
//! trusted; the old one is removed. The leader proposes a step once all members have completed the
//! previous one.

use bytes::Bytes;
use hydrascale_machine::Reason;
use hydrascale_peer_proto::raft::v1::{
    AdvanceAuthority, ClusterRow, RenewCertificates, RenewalRow, ResealAuthority, RotateAuthority,
};
use sha2::{Digest, Sha256};

use super::{Applied, CLUSTER_KEY, ClusterRecords, RENEWAL_PREFIX, numbered, put, refusals};
use crate::trust::identity::FIRST_REPLICA;
use crate::{RowWrite, sealed_under};

impl ClusterRecords {
    /// Returns the log index of the newest request to renew the replica's certificate; 0 if there
    /// is none.
    pub(crate) fn renewal_of(&self, replica_id: u64) -> u64 {
        self.renewals.get(&replica_id).copied().unwrap_or(0)
    }

    /// Replaces the stored key by the same key, sealed under another sealing key. Apply has no
    /// sealing key and cannot verify this.
    pub(super) fn reseal_authority(&mut self, op: &ResealAuthority) -> Applied {
        let cluster = self.recorded()?;
        if cluster.ca_private_key == op.ca_private_key {
            return Ok((Vec::new(), 0));
        }
        if !cluster.next_ca_private_key.is_empty() {
            return Err(refusals::reseal_during_rotation());
        }
        if !has_digest(&cluster.ca_private_key, &op.replaces_sha256) {
            return Err(refusals::reseal_outdated());
        }
        cluster.ca_private_key = op.ca_private_key.clone();
        Ok((vec![stored(cluster)], 0))
    }

    pub(super) fn renew_certificates(
        &mut self,
        index: u64,
        op: &RenewCertificates,
    ) -> (Vec<RowWrite>, u64) {
        let asked = op.replica_ids.iter().map(|id| {
            let row = RenewalRow { replica_id: *id, index };
            self.renewals.insert(*id, index);
            put(numbered(RENEWAL_PREFIX, *id), &row)
        });
        (asked.collect(), 0)
    }

    /// Starts the replacement of the authority. A repeated request does not change one that is in
    /// progress.
    pub(super) fn rotate_authority(&mut self, op: &RotateAuthority) -> Applied {
        let newest_join = self.newest_join();
        let cluster = self.recorded()?;
        let under_way = is_replaced(cluster);
        // The request names the authority to replace. If it is no longer the current one, it was
        // replaced already.
        if under_way || !has_digest(&cluster.ca_certificate, &op.replaces_sha256) {
            return Ok((Vec::new(), 0));
        }
        // Otherwise the next key would be the only one sealed under an outdated sealing key.
        if sealed_under(&op.next_ca_private_key) != sealed_under(&cluster.ca_private_key) {
            return Err(refusals::rotation_key_outdated());
        }
        // The joining replica would trust an authority that is about to be removed.
        if op.newest_join != 0 && op.newest_join < newest_join {
            return Err(refusals::rotation_after_join(newest_join));
        }
        cluster.next_ca_certificate = op.next_ca_certificate.clone();
        cluster.next_ca_private_key = op.next_ca_private_key.clone();
        Ok((vec![stored(cluster)], 0))
    }

    pub(super) fn advance_authority(&mut self, op: &AdvanceAuthority) -> Applied {
        let cluster = self.recorded()?;
        // The step was proposed for an earlier state.
        if !is_replaced(cluster) || !has_digest(&cluster.ca_certificate, &op.current_sha256) {
            return Ok((Vec::new(), 0));
        }
        if cluster.next_ca_certificate.is_empty() {
            cluster.retired_ca_certificate = Bytes::new();
        } else {
            let next = std::mem::take(&mut cluster.next_ca_certificate);
            cluster.retired_ca_certificate = std::mem::replace(&mut cluster.ca_certificate, next);
            cluster.ca_private_key = std::mem::take(&mut cluster.next_ca_private_key);
        }
        Ok((vec![stored(cluster)], 0))
    }

    /// Returns the replica ids that were assigned through a join token or a rejoin.
    pub(crate) fn joined(&self) -> impl Iterator<Item = u64> + '_ {
        let used = self.tokens().filter_map(|token| token.r#use.as_ref());
        let rejoined = self.rejoins().map(|repair| repair.with);
        used.map(|used| used.replica_id).chain(rejoined)
    }

    /// Returns the greatest of [`Self::joined`], or the first replica's id if there is none.
    pub(crate) fn newest_join(&self) -> u64 {
        self.joined().fold(FIRST_REPLICA, u64::max)
    }

    /// Checks that the authority is not being replaced and that it is still the one that signed the
    /// joining replica's certificate. Otherwise the replica would trust the wrong authority.
    pub(super) fn check_joinable(&self, ca_sha256: &[u8]) -> Result<(), Reason> {
        match &self.cluster {
            Some(cluster) if is_replaced(cluster) => Err(refusals::join_during_rotation()),
            Some(cluster)
                if !ca_sha256.is_empty() && !has_digest(&cluster.ca_certificate, ca_sha256) =>
            {
                Err(refusals::token_authority_outdated())
            }
            Some(_) | None => Ok(()),
        }
    }

    fn recorded(&mut self) -> Result<&mut ClusterRow, Reason> {
        let cluster = self.cluster.as_mut();
        cluster.ok_or_else(refusals::authority_missing)
    }
}

/// Returns true if the authority is being replaced.
pub(crate) fn is_replaced(cluster: &ClusterRow) -> bool {
    !cluster.next_ca_certificate.is_empty() || !cluster.retired_ca_certificate.is_empty()
}

fn has_digest(bytes: &[u8], sha256: &[u8]) -> bool {
    Sha256::digest(bytes).as_slice() == sha256
}

pub(super) fn stored(cluster: &ClusterRow) -> RowWrite {
    put(Bytes::from_static(CLUSTER_KEY), cluster)
}
