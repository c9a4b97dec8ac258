//! Metrics of a recorder. No label contains a name or an address.

use hydrascale_net::metrics::CounterBy;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use crate::failure::Failure;

hydrascale_net::metrics! {
    pub(crate) struct Metrics, prefix "hydrascale_recorder" {
        pub(crate) open: Gauge = "open_sessions", "Sessions that are being recorded";
        pub(crate) accepted: Counter = "accepted_sessions", "Sessions that were accepted";
        pub(crate) refused: CounterBy<Failure> = "refused_sessions",
            "Sessions that were refused", CounterBy::new("reason");
        pub(crate) interrupted: CounterBy<Failure> = "interrupted_sessions",
            "Sessions whose recording ended early", CounterBy::new("reason");
        pub(crate) received: Counter = "received_bytes", "Bytes of sessions";
        pub(crate) used: Gauge = "spool_bytes", "Size of the recordings in the spool";
        pub(crate) room: Gauge = "spool_free_bytes", "Room that the spool and its disk have left";
        pub(crate) pending: Gauge = "pending_recordings", "Recordings that wait for their upload";
        pub(crate) rejected: Gauge = "rejected_recordings",
            "Recordings in the spool that the archive has rejected";
        pub(crate) uploaded: Counter = "uploaded_recordings", "Recordings that the archive confirmed";
        pub(crate) failed_uploads: Counter = "failed_uploads", "Uploads that were not confirmed";
    }
}
