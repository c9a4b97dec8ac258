//! Counters of requests to clients.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

type Labelled = Family<[(&'static str, &'static str); 1], Counter>;

/// Counters of requests to clients. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct C2nMetrics {
    requests: Labelled,
    limits: Labelled,
}

impl C2nMetrics {
    /// Registers all metrics in `registry`, which adds the prefix `hydrascale`.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Requests to clients, including probes of subnet routers";
        registry.register("c2n_requests", help, self.requests.clone());
        let help = "Requests to clients and their answers that reached a limit";
        registry.register("c2n_limit_hits", help, self.limits.clone());
    }

    pub(super) fn request(&self, result: &'static str) {
        self.requests.get_or_create(&[("result", result)]).inc();
    }

    pub(super) fn limit_hit(&self, limit: &'static str) {
        self.limits.get_or_create(&[("limit", limit)]).inc();
    }
}
