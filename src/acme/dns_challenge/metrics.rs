//! Metrics of challenges, of the DNS provider and of the name server.

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Limits of this module, as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Limit {
    /// `REQUESTS_PER_MINUTE`
    Requests,
    /// Limits of `State::has_room_for_dns_challenge`
    Challenges,
    /// `PUBLICATIONS_MAX`
    Publications,
    /// `CLEANUP_TIMEOUT`
    Cleanup,
    /// `DATAGRAMS_MAX`
    Datagrams,
    /// `CONNECTIONS_MAX`
    Connections,
    /// `CONNECTION_LIFETIME`
    ConnectionTime,
}

/// Counters of this module. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DnsMetrics {
    limits: LimitCounter<Limit>,
    pub(super) published: Counter,
    pub(super) provider_failures: Counter,
    pub(super) queries: Counter,
    pub(super) query_failures: Counter,
}

impl DnsMetrics {
    /// Registers all metrics in `registry`.
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("dns");
        let help = "Challenges, queries or connections that reached a limit";
        self.limits.register(registry, "limit_hits", help);
        let help = "Published challenges for certificates of nodes";
        registry.register("challenges", help, self.published.clone());
        let help = "Records that the DNS provider failed to add, serve or delete";
        registry.register("provider_failures", help, self.provider_failures.clone());
        let help = "Messages that the name server received";
        registry.register("queries", help, self.queries.clone());
        let help = "Queries that failed because no leader confirmed the state";
        registry.register("query_failures", help, self.query_failures.clone());
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.hit(limit);
    }
}
