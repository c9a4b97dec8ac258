//! Metrics and health of an agent. No metric contains an address.

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

hydrascale_net::metrics! {
    pub(crate) struct Metrics, prefix "hydrascale_agent" {
        pub(crate) is_logging: Gauge = "logging", "1 while the agent collects connections";
        pub(crate) connections: Counter = "connections", "Connections from the tailnet";
        pub(crate) tracked: Gauge = "tracked_connections", "Connections in memory";
        pub(crate) losses: Counter = "losses", "Times that connections may have been missed";
        pub(crate) sent: Counter = "sent_reports", "Reports that the server has confirmed";
        pub(crate) dropped: Counter = "dropped_reports", "Reports that will never be sent";
        pub(crate) spooled: Gauge = "spooled_reports", "Reports that wait for the server";
        pub(crate) spool_bytes: Gauge = "spool_bytes", "Disk space of these reports";
    }
}

/// Reason why one part of the agent does not work.
#[derive(Default)]
pub(crate) struct Problem(Mutex<Option<String>>);

impl Problem {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }

    /// Replaces the reason, and logs a change.
    pub(crate) fn set(&self, part: &str, reason: Option<String>) {
        let mut current = self.0.lock();
        match &reason {
            _ if *current == reason => {}
            Some(reason) => tracing::warn!(part, reason, "agent has a problem"),
            None => tracing::info!(part, "the problem is over"),
        }
        *current = reason;
    }
}
