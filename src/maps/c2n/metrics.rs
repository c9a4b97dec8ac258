//! Counters of requests to clients.

use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::EncodeLabelValue;

/// Limits of this module, as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Limit {
    ForwardedAnswers,
    QueuedRequests,
    Receipts,
}

hydrascale_net::metrics! {
    /// Counters of requests to clients.
    pub struct C2nMetrics {
        requests: CounterBy<&'static str> = "c2n_requests",
            "Requests to clients, including probes of subnet routers", CounterBy::new("result");
        limits: CounterBy<Limit> = "c2n_limit_hits",
            "Requests to clients and their answers that reached a limit", CounterBy::new("limit");
    }
}

impl C2nMetrics {
    pub(super) fn request(&self, result: &'static str) {
        self.requests.inc(result);
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }
}
