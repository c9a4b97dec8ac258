//! Counters of the cluster handle.

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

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

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LimitLabel {
    /// Its name is the label of the metric, which dashboards use.
    bound: Limit,
}

/// Counters of proposals. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ClusterMetrics {
    limit_hits: Family<LimitLabel, Counter>,
    soft_retries: Counter,
}

impl ClusterMetrics {
    /// Registers all metrics in `registry`, which adds the prefix `hydrascale`.
    pub fn register(&self, registry: &mut Registry) {
        // A family without a series is not exported; reading creates one.
        self.limit_hits(Limit::Queue);
        registry.register(
            "proposal_bound_hits",
            "Proposals refused because a limit was reached",
            self.limit_hits.clone(),
        );
        registry.register(
            "soft_state_retries",
            "Node reports and ends of map streams that had to be proposed again",
            self.soft_retries.clone(),
        );
    }

    /// Counts that a limit was reached.
    pub fn limit_hit(&self, bound: Limit) {
        self.limit_hits.get_or_create(&LimitLabel { bound }).inc();
    }

    pub(super) fn soft_retry(&self) {
        self.soft_retries.inc();
    }

    /// Returns how often a limit was reached.
    pub fn limit_hits(&self, bound: Limit) -> u64 {
        self.limit_hits.get_or_create(&LimitLabel { bound }).get()
    }

    /// Returns the number of reports that had to be proposed again.
    pub fn soft_retries(&self) -> u64 {
        self.soft_retries.get()
    }
}
