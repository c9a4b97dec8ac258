//! Counters of the cluster handle.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hydrascale_net::metrics::{CounterBy, family_with};
use hydrascale_net::resolver::DELAYED_LOOKUPS;
use hydrascale_runtime::cpu_share::CPU_PAUSES;
use hydrascale_state::{is_restore_too_large, is_storage_full, is_tailnet_names_full};
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::error::ProposeError;

/// Number of changes that full undo journals have lost, in this process.
pub(super) static JOURNAL_EVICTIONS: AtomicU64 = AtomicU64::new(0);

/// Limits on proposals and on other work of a tailnet, as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Limit {
    /// `QUEUE_DEPTH`
    Queue,
    /// `QUEUE_WAIT_MAX`
    QueueWait,
    /// `COMMAND_BYTES_MAX`
    CommandBytes,
    /// The disk space that is reserved for essential changes
    DiskSpace,
    /// `ENTRY_STEPS`: the proposal moved to a later entry
    EntrySteps,
    /// `OPERATION_STEPS_MAX`
    OperationSteps,
    /// `DETAILS_PER_ACTION_MAX` or `DETAILS_MAX` of the audit log
    AuditDetails,
    /// `VERIFICATION_WAIT_MAX` of imported credentials
    ImportedHashes,
    /// `TOKENS_PER_MINUTE_MAX` of an OAuth client
    OauthTokens,
    /// The quota `changes_per_second` of an additional tailnet
    ChangesPerSecond,
    /// The quota `stored_bytes` of an additional tailnet
    StoredBytes,
    /// The share of an additional tailnet in the log; the entry is only delayed
    LogShare,
    /// The share of an additional tailnet in the links between replicas
    TransferShare,
    /// `REPORT_COST` of a node's path reports
    PathRate,
    /// `UNKNOWN_NODES_MAX` of path reports from other replicas
    PendingPaths,
    /// `MESSAGES_KEPT` of path reports for another replica
    PathMessages,
    /// `RESERVED_NAMES_MAX` of deleted tailnets
    ReservedNames,
    /// `BACKUP_BYTES_MAX` or `STAGED_BYTES_MAX` of the restore of a tailnet
    RestoreBytes,
    /// Work of the comparison or the follow-up jobs of a dry run
    DryRunWork,
    /// `report_steps` or `report_bytes` of an access report
    AccessReport,
    /// `READS_MAX` or `FIRST_READS_MAX`; the read is only delayed
    Reads,
    /// `LOOKUPS_MAX` of an HTTP client; the lookup is only delayed
    Lookups,
    /// The share of a tailnet in the processors; one of its threads pauses
    CpuShare,
    /// `IDLE_MAX` of running tailnets; the least recently used one stops
    IdleTailnets,
    /// The size of the undo journal; a change can no longer be undone
    UndoJournal,
}

hydrascale_net::metrics! {
    /// Counters of proposals.
    pub struct ClusterMetrics {
        limits: CounterBy<Limit> = "proposal_bound_hits", "Proposals and other work that a limit refused or delayed",
            CounterBy::new("bound")
                .with(Limit::Queue)
                .with_static(Limit::Lookups, &DELAYED_LOOKUPS)
                .with_static(Limit::UndoJournal, &JOURNAL_EVICTIONS)
                .with_static(Limit::CpuShare, &CPU_PAUSES);
        soft_retries: Counter = "soft_state_retries",
            "Node reports and ends of map streams that had to be proposed again";
        commands: Family<[(&'static str, &'static str); 2], Counter> = "commands",
            "Commands that this replica sent to the log, by their result";
        commit_duration: Histogram = "commit_duration_seconds",
            "Time from the proposal of a log entry until this replica has applied it",
            Histogram::new(exponential_buckets(0.001, 2.0, 14));
        job_runs: Family<[(&'static str, &'static str); 2], Counter> = "job_runs",
            "Runs of the leader's jobs that proposed commands, by their result",
            family_with(&[("name", "prune_nodes"), ("result", "applied")]);
    }
}

impl ClusterMetrics {
    /// Counts that a limit was reached.
    pub fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }

    /// Counts a command that was sent to the log.
    pub(super) fn command_ended(&self, command: &'static str, error: Option<&ProposeError>) {
        self.commands.get_or_create(&[("command", command), ("result", result_label(error))]).inc();
        let Some(ProposeError::Refused(refusal)) = error else {
            return;
        };
        if is_storage_full(refusal) {
            self.limit_hit(Limit::StoredBytes);
        } else if is_tailnet_names_full(refusal) {
            self.limit_hit(Limit::ReservedNames);
        } else if is_restore_too_large(refusal) {
            self.limit_hit(Limit::RestoreBytes);
        }
    }

    pub(super) fn entry_committed(&self, duration: Duration) {
        self.commit_duration.observe(duration.as_secs_f64());
    }

    /// Counts a run of a job. The label is `name`, because Prometheus sets `job` itself.
    pub(super) fn job_ended(&self, name: &'static str, error: Option<&ProposeError>) {
        self.job_runs.get_or_create(&[("name", name), ("result", result_label(error))]).inc();
    }

    pub(super) fn soft_retry(&self) {
        self.soft_retries.inc();
    }

    /// Returns how often a limit was reached.
    pub fn limit_hits(&self, limit: Limit) -> u64 {
        self.limits.get(limit)
    }

    /// Returns the number of reports that had to be proposed again.
    pub fn soft_retries(&self) -> u64 {
        self.soft_retries.get()
    }
}

const fn result_label(error: Option<&ProposeError>) -> &'static str {
    match error {
        None => "applied",
        Some(ProposeError::Refused(_)) => "refused",
        Some(ProposeError::Unavailable { .. }) => "unavailable",
        Some(ProposeError::Unknown { .. }) => "unknown",
    }
}
