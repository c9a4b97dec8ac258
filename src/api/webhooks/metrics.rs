//! Metrics of webhooks.

use hydrascale_state::Webhooks;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters of this module. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct WebhookMetrics {
    pub(super) delivered: Counter,
    pub(super) failures: Counter,
    pub(super) dropped: Counter,
    queued: Gauge,
}

impl WebhookMetrics {
    /// Registers all metrics in `registry`.
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("webhook");
        let help = "Events that endpoints accepted from this replica";
        registry.register("events_delivered", help, self.delivered.clone());
        let help = "Requests of this replica that an endpoint did not accept";
        registry.register("failures", help, self.failures.clone());
        let help = "Events of the cluster that were too old or too many for their queue";
        registry.register("events_dropped", help, self.dropped.clone());
        let help = "Events of the cluster that wait for delivery";
        registry.register("events_queued", help, self.queued.clone());
    }

    /// Copies the replicated numbers.
    pub(super) fn observe(&self, webhooks: &Webhooks) {
        let queued: usize = webhooks.iter().map(|it| webhooks.queue_len(it.id)).sum();
        self.queued.set(i64::try_from(queued).unwrap_or(i64::MAX));
        let dropped = webhooks.dropped_events().saturating_sub(self.dropped.get());
        self.dropped.inc_by(dropped);
    }
}
