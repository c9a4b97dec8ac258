//! Metrics of webhooks.

use hydrascale_state::Webhooks;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

hydrascale_net::metrics! {
    /// Counters of this module.
    pub struct WebhookMetrics, prefix "webhook" {
        pub(super) delivered: Counter = "events_delivered",
            "Events that endpoints accepted from this replica";
        pub(super) failures: Counter = "failures", "Requests of this replica that an endpoint did not accept";
        pub(super) dropped: Counter = "events_dropped",
            "Events of the cluster that were too old or too many for their queue";
        queued: Gauge = "events_queued", "Events of the cluster that wait for delivery";
    }
}

impl WebhookMetrics {
    /// Copies the replicated numbers.
    pub(super) fn observe(&self, webhooks: &Webhooks) {
        let queued: usize = webhooks.iter().map(|webhook| webhooks.queue_len(webhook.id)).sum();
        self.queued.set(i64::try_from(queued).unwrap_or(i64::MAX));
        let dropped = webhooks.dropped_events().saturating_sub(self.dropped.get());
        self.dropped.inc_by(dropped);
    }
}
