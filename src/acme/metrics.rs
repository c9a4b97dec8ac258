//! Metrics of orders, challenges and the certificate.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

hydrascale_net::metrics! {
    /// Metrics of this module.
    pub struct AcmeMetrics, prefix "acme" {
        pub(super) orders: Counter = "orders", "Orders that this replica created";
        pub(super) failures: Counter = "failures",
            "Steps that failed at the authority or the DNS provider, or reached a limit";
        pub(super) challenges: Counter = "challenges",
            "HTTP-01 and TLS-ALPN-01 challenges that this replica answered";
        pub(super) unconfirmed_reads: Counter = "unconfirmed_reads",
            "Lookups of a challenge that reached a limit or found no leader";
        pub(super) expiry: Gauge = "expiry_timestamp_seconds", "End of the certificate in use; 0 without one";
        pub(super) renewal: Gauge = "renewal_timestamp_seconds",
            "Planned renewal of the certificate in use; 0 without one";
    }
}
