//! Counter of the times that each limit of a component was reached.

use std::fmt::Debug;
use std::hash::Hash;

use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Metric with one series per value of `L`, the enum of a component's limits. Clones share it.
#[derive(Clone, Debug)]
pub struct LimitCounter<L> {
    label: &'static str,
    hits: Family<[(&'static str, L); 1], Counter>,
}

impl<L> LimitCounter<L>
where
    L: Copy + Debug + Eq + Hash + EncodeLabelValue + Send + Sync + 'static,
{
    /// Adds the metric to `registry`.
    pub fn register(&self, registry: &mut Registry, name: &str, help: &str) {
        registry.register(name, help, self.hits.clone());
    }

    /// Counts that a limit was reached.
    pub fn hit(&self, limit: L) {
        self.hits.get_or_create(&[(self.label, limit)]).inc();
    }

    /// Returns how often a limit was reached. Its series is exported from now on, also with 0.
    pub fn count(&self, limit: L) -> u64 {
        self.hits.get_or_create(&[(self.label, limit)]).get()
    }
}

impl<L: Clone + Eq + Hash> LimitCounter<L> {
    /// Creates a counter whose label has another name than `limit`.
    pub fn with_label(label: &'static str) -> Self {
        Self {
            label,
            hits: Family::default(),
        }
    }
}

impl<L: Clone + Eq + Hash> Default for LimitCounter<L> {
    fn default() -> Self {
        Self::with_label("limit")
    }
}
