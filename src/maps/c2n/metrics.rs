//! Counters of requests to clients.

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Limits of this module, as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Limit {
    ForwardedAnswers,
    QueuedRequests,
    Receipts,
}

/// Counters of requests to clients. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct C2nMetrics {
    requests: Family<[(&'static str, &'static str); 1], Counter>,
    limits: LimitCounter<Limit>,
}

impl C2nMetrics {
    /// Registers all metrics in `registry`, which adds the prefix `hydrascale`.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Requests to clients, including probes of subnet routers";
        registry.register("c2n_requests", help, self.requests.clone());
        let help = "Requests to clients and their answers that reached a limit";
        self.limits.register(registry, "c2n_limit_hits", help);
    }

    pub(super) fn request(&self, result: &'static str) {
        self.requests.get_or_create(&[("result", result)]).inc();
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.hit(limit);
    }
}
