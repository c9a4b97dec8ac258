//! Counters of the cluster handle.

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::error::ProposeError;

/// Limits on proposals, as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum Limit {
    /// `QUEUE_DEPTH`
    Queue,
    /// `QUEUE_WAIT_MAX`
    QueueWait,
    /// `COMMAND_BYTES_MAX`
    CommandBytes,
    /// `DETAILS_PER_ACTION_MAX` or `DETAILS_MAX` of the audit log
    AuditDetails,
    /// `VERIFICATION_WAIT_MAX` of imported credentials
    ImportedHashes,
    /// `TOKENS_PER_MINUTE_MAX` of an OAuth client
    OauthTokens,
}

/// Counters of proposals. Clones share them.
#[derive(Clone, Debug)]
pub struct ClusterMetrics {
    limits: LimitCounter<Limit>,
    soft_retries: Counter,
    commands: Family<[(&'static str, &'static str); 2], Counter>,
}

impl Default for ClusterMetrics {
    fn default() -> Self {
        Self {
            limits: LimitCounter::with_label("bound"),
            soft_retries: Counter::default(),
            commands: Family::default(),
        }
    }
}

impl ClusterMetrics {
    /// Registers all metrics in `registry`, which adds the prefix `hydrascale`.
    pub fn register(&self, registry: &mut Registry) {
        // A family without a series is not exported; reading creates one.
        self.limit_hits(Limit::Queue);
        self.limits.register(
            registry,
            "proposal_bound_hits",
            "Proposals refused because a limit was reached",
        );
        registry.register(
            "soft_state_retries",
            "Node reports and ends of map streams that had to be proposed again",
            self.soft_retries.clone(),
        );
        registry.register(
            "commands",
            "Commands that this replica sent to the log, by their result",
            self.commands.clone(),
        );
    }

    /// Counts that a limit was reached.
    pub fn limit_hit(&self, limit: Limit) {
        self.limits.hit(limit);
    }

    /// Counts a command that was sent to the log.
    pub(super) fn command_ended(&self, command: &'static str, error: Option<&ProposeError>) {
        let result = match error {
            None => "applied",
            Some(ProposeError::Refused(_)) => "refused",
            Some(ProposeError::Unavailable { .. }) => "unavailable",
            Some(ProposeError::Unknown { .. }) => "unknown",
        };
        let labels = [("command", command), ("result", result)];
        self.commands.get_or_create(&labels).inc();
    }

    pub(super) fn soft_retry(&self) {
        self.soft_retries.inc();
    }

    /// Returns how often a limit was reached.
    pub fn limit_hits(&self, limit: Limit) -> u64 {
        self.limits.count(limit)
    }

    /// Returns the number of reports that had to be proposed again.
    pub fn soft_retries(&self) -> u64 {
        self.soft_retries.get()
    }
}
