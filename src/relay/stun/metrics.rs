//! Metrics of the STUN server.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use crate::derp::CounterSet;

/// Counters of one STUN server, for all of its sockets.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "`register` has a help text for each field")]
pub struct StunMetrics {
    pub success: Counter,
    pub not_stun: Counter,
    pub quiet: Counter,
    pub read_error: Counter,
    pub write_error: Counter,
    pub ipv4: Counter,
    pub ipv6: Counter,
}

impl StunMetrics {
    /// Registers all metrics in `registry`, which must have no prefix.
    pub fn register(&self, registry: &mut Registry) {
        let requests = [
            ("success", &self.success),
            ("not_stun", &self.not_stun),
            ("quiet", &self.quiet),
            ("read_error", &self.read_error),
            ("write_error", &self.write_error),
        ];
        let help = "Datagrams by disposition; quiet means relay not healthy";
        registry.register(
            "stun_requests",
            help,
            CounterSet::new("disposition", requests),
        );
        let families = [("ipv4", &self.ipv4), ("ipv6", &self.ipv6)];
        let help = "Answered requests by address family";
        registry.register("stun_addrfamily", help, CounterSet::new("family", families));
    }
}
