//! Counters since the start of the replica.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The live counters.
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $($(#[doc = $doc])+ pub(crate) $name: Counter,)+
        }

        /// Values of the counters since the replica started, for the caller to export.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct ReplicaMetrics {
            $($(#[doc = $doc])+ pub $name: u64,)+
        }

        impl Counters {
            /// Returns the current values.
            pub(crate) fn snapshot(&self) -> ReplicaMetrics {
                ReplicaMetrics { $($name: self.$name.value(),)+ }
            }
        }

        impl ReplicaMetrics {
            /// Returns every counter with its name, for an exporter.
            pub fn entries(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name),)+].into_iter()
            }
        }
    };
}

counters! {
    /// Commands proposed by this replica that were applied.
    proposals_applied,
    /// Commands proposed by this replica that were certainly not applied.
    proposals_failed,
    /// Commands proposed by this replica with an unknown outcome.
    proposals_unknown,
    /// Commands rejected because they were too large.
    proposals_too_large,
    /// Retries of commands, not counting the first attempt.
    proposal_retries,
    /// Commands that were delayed because too many were in flight.
    proposals_delayed,
    /// Commands that this replica forwarded to the leader.
    forwards_sent,
    /// Commands that other replicas forwarded to this one.
    forwards_received,
    /// Forwarded commands rejected because too many were in flight on this replica.
    forwards_refused,
    /// Linearizable reads requested.
    reads,
    /// Read index requests to the leader that succeeded; concurrent reads share one.
    read_rounds,
    /// Linearizable reads that failed.
    reads_failed,
    /// Connections from other replicas that completed the TLS handshake.
    connections_accepted,
    /// Connections from other replicas dropped because too many connections or handshakes were
    /// open.
    connections_refused,
    /// TLS handshakes that failed or timed out.
    handshakes_failed,
    /// Requests rejected because the sender's identity or the receiver did not match.
    requests_refused,
    /// Requests that could not be decoded.
    requests_malformed,
    /// Snapshots sent completely.
    snapshots_sent,
    /// Snapshots received completely and passed to consensus.
    snapshots_received,
    /// Snapshots rejected or aborted while receiving.
    snapshots_refused,
    /// Join requests answered with a certificate.
    joins_granted,
    /// Join requests rejected.
    joins_refused,
    /// Join requests rejected because too many were in progress.
    joins_busy,
    /// Attempts to begin a repair that had to wait, because the cluster had made too many.
    repairs_delayed,
    /// Join tokens not created because the maximum number exists.
    join_tokens_refused,
    /// Times that this replica became leader.
    leaderships,
    /// Attempts of this replica to transfer leadership because its clock was off.
    clock_handovers,
    /// Times that this replica gave up leadership because another one commits, or does so better.
    health_handovers,
    /// Attempts of this replica to move leadership to the preferred zone or to a faster place.
    placement_handovers,
    /// Attempts of this replica to become leader because the leader's process had ended or did not
    /// respond.
    successions,
    /// Appends to the log.
    log_appends,
    /// Syncs of the log; several appends and votes can share one.
    log_syncs,
    /// Total duration of log syncs, microseconds.
    log_sync_micros,
    /// Repeated commands that were answered with the stored result of their first execution.
    commands_repeated,
    /// Commands rejected because their stored result had been removed.
    commands_stale,
    /// Proposers whose stored results were removed because too many newer proposers existed.
    proposers_evicted,
    /// Complete verifications of the store.
    store_checks,
    /// Total duration of these verifications, microseconds.
    store_check_micros,
    /// Verifications that found the store damaged; the first one is also the last.
    store_damages,
    /// Snapshots built.
    snapshots_built,
    /// Snapshots postponed because another one was being built or the disk was nearly full.
    snapshots_put_off,
    /// Times that the current snapshot file was found damaged, and was built again.
    snapshots_damaged,
    /// Snapshots installed.
    snapshots_installed,
}

/// One counter.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub(crate) fn add_one(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds `count`.
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub(crate) fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
