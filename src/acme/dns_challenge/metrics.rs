//! Metrics of challenges, of the DNS provider and of the name server.

use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;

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

hydrascale_net::metrics! {
    /// Counters of this module.
    pub struct DnsMetrics, prefix "dns" {
        limits: CounterBy<Limit> = "limit_hits", "Challenges, queries or connections that reached a limit",
            CounterBy::new("limit");
        pub(super) published: Counter = "challenges", "Published challenges for certificates of nodes";
        pub(super) provider_failures: Counter = "provider_failures",
            "Records that the DNS provider failed to add, serve or delete";
        pub(super) queries: Counter = "queries", "Messages that the name server received";
        pub(super) query_failures: Counter = "query_failures",
            "Queries that failed because no leader confirmed the state";
    }
}

impl DnsMetrics {
    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }
}
