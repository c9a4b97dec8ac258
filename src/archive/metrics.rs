//! Metrics of the archive.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

hydrascale_net::metrics! {
    /// Counters of this replica, for all tailnets.
    pub struct ArchiveMetrics, prefix "hydrascale_archive" {
        pub(crate) used: Gauge = "used_bytes", "Size of the archive";
        pub(crate) max: Gauge = "max_bytes", "Size at which the archive refuses uploads";
        pub(crate) reports: Counter = "reports", "Reports of agents that were stored";
        pub(crate) recordings: Counter = "recordings", "Recordings that were stored";
        pub(crate) refusals: Counter = "refused_uploads", "Uploads that were refused or have failed";
    }
}
