//! Compares the digest of this replica's state with the digests of the other replicas, and halts
//! this replica if it differs from an agreeing majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use hydrascale_runtime::chain;
use parking_lot::Mutex;

use super::Core;
use super::probe::{ProbeResult, levels_of};
use crate::blocking;
use crate::log::digest::Digest;

/// Version of this program. Only replicas of one version compare their digests, because another
/// version may encode the same state in other rows.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Results of the comparisons.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    /// Replicas whose digest differed from this replica's at the last comparison with them.
    differing: Mutex<BTreeSet<u64>>,
    halted: OnceLock<String>,
}

impl Divergence {
    /// Returns true if the state of `replica` differed from this replica's at the last comparison.
    pub(crate) fn differs(&self, replica: u64) -> bool {
        self.differing.lock().contains(&replica)
    }

    /// Returns the reason and the remedy if this replica has halted.
    pub(crate) fn halted(&self) -> Option<&str> {
        self.halted.get().map(String::as_str)
    }

    fn note(&self, replica: u64, index: u64, differs: bool) {
        let mut differing = self.differing.lock();
        if differs && differing.insert(replica) {
            tracing::error!(
                replica.id = replica,
                raft.index = index,
                "state differs from the state of another replica; see `cluster status`"
            );
        } else if !differs && differing.remove(&replica) {
            tracing::info!(replica.id = replica, "state equal again");
        }
    }
}

impl Core {
    /// Compares `own` with the digests at the same index in the responses to a round of probes.
    pub(super) async fn compare_digests(&self, own: Digest, results: &BTreeMap<u64, ProbeResult>) {
        let voters: BTreeSet<u64> = self.effective_membership().voter_ids().collect();
        let mut of_voters = Vec::new();
        for (id, reply) in results {
            let Ok(reply) = reply else { continue };
            let is_comparable = reply.version == VERSION && levels_of(reply) == self.config.levels;
            if let Some(digest) = reply.digest.filter(|_| is_comparable) {
                self.divergence.note(*id, own.index, digest != own.value);
                of_voters.extend(voters.contains(id).then_some(digest));
            }
        }
        if is_outvoted(own.value, &of_voters, voters.len()) {
            self.halt(own.index).await;
        }
    }

    /// Stops consensus for good. The process keeps running, so that it can report the reason.
    async fn halt(&self, index: u64) {
        let id = self.id();
        let reason = format!(
            "the state of replica {id} differs from the state of a majority of the replicas at log \
             index {index}, so it has stopped serving. Keep a copy of its data directory, which \
             may contain changes that the others have lost; then run `cluster replace {id}` on \
             another replica"
        );
        if self.divergence.halted.set(reason.clone()).is_err() {
            return;
        }
        tracing::error!(reason, "replica halted");
        // Waits for the end of the core and has no other result.
        let _ = self.raft.shutdown().await;
        let starts = Arc::clone(&self.starts);
        if let Ok(Err(error)) = blocking::run(move || starts.refuse(&reason)).await {
            let error = chain(&error);
            tracing::error!(error, "cannot store the refusal of the data directory");
        }
    }
}

/// Returns true if a majority of all `voters` has one digest, and that is not `own`.
fn is_outvoted(own: u64, others: &[u64], voters: usize) -> bool {
    let count = |digest: &u64| others.iter().filter(|other| *other == digest).count();
    let mut differing = others.iter().filter(|digest| **digest != own);
    differing.any(|digest| count(digest) > voters / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_agreeing_majority_halts_a_replica() {
        assert!(is_outvoted(1, &[2, 2], 3));
        assert!(is_outvoted(1, &[2, 1, 2, 2], 5));
        assert!(!is_outvoted(1, &[2], 3), "one against one");
        assert!(!is_outvoted(1, &[2, 3], 3), "all differ");
        assert!(!is_outvoted(1, &[2, 2], 5), "too few agree");
        assert!(!is_outvoted(1, &[1, 1], 3));
    }
}
