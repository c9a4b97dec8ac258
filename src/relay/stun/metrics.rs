//! Metrics of the STUN server.

use prometheus_client::metrics::counter::Counter;

use crate::derp::CounterSet;

hydrascale_net::metrics! {
    /// Counters of one STUN server, for all of its sockets.
    pub struct StunMetrics {
        /// Answered requests.
        pub success: Counter;
        /// Datagrams that are not a request.
        pub not_stun: Counter;
        /// Requests without an answer, because the relay is not healthy.
        pub quiet: Counter;
        /// Failed reads.
        pub read_error: Counter;
        /// Failed writes.
        pub write_error: Counter;
        "stun_requests", "Datagrams by disposition; quiet means relay not healthy", Self::dispositions;
        /// Answered requests over IPv4.
        pub ipv4: Counter;
        /// Answered requests over IPv6.
        pub ipv6: Counter;
        "stun_addrfamily", "Answered requests by address family",
            |metrics| CounterSet::new("family", [("ipv4", &metrics.ipv4), ("ipv6", &metrics.ipv6)]);
    }
}

impl StunMetrics {
    fn dispositions(&self) -> CounterSet {
        let requests = [
            ("success", &self.success),
            ("not_stun", &self.not_stun),
            ("quiet", &self.quiet),
            ("read_error", &self.read_error),
            ("write_error", &self.write_error),
        ];
        CounterSet::new("disposition", requests)
    }
}
