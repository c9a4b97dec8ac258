//! Spreads the TLS handshakes of one source over time while tailnets compete for the processors.
//!
//! A handshake precedes any credential, so it cannot be charged to a tailnet. The source stands in
//! for it: the nodes of a failed replica come from many addresses, and are not delayed.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_connections::Source;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_runtime::cpu_share::was_contended;
use hydrascale_runtime::rate::TokenBucket;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::Control;

/// Time between two handshakes of a source. It matches the default quota of registrations.
const INTERVAL: Duration = Duration::from_millis(10);
/// Time whose handshakes can start at once, such as the connections of a browser.
const BURST: Duration = Duration::from_millis(100);
/// Longest delay, which leaves a client most of its 10 s.
const DELAY_MAX: Duration = Duration::from_secs(3);
/// The same for browsers and API clients. It is below the timeout of a load balancer's health check.
const WEB_DELAY_MAX: Duration = Duration::from_millis(500);
/// Time for which contention counts. The delays end it, so this outlasts them.
const CONTENTION_PERIOD: Duration = Duration::from_secs(5);
/// Number of sources at which all are forgotten. A busy one gains only another burst.
const SOURCES_MAX: usize = 4096;

/// Buckets of each source: one for nodes, and one for web clients.
#[derive(Default)]
pub(crate) struct HandshakeRate(Mutex<BTreeMap<(Source, bool), TokenBucket>>);

impl HandshakeRate {
    /// Counts a handshake, and returns its delay. `is_web` means a browser or an API client.
    fn take(&self, source: Source, is_web: bool, now: Instant) -> Duration {
        // This may be the health check of a load balancer that is not configured.
        if is_web && !source.is_public() {
            return Duration::ZERO;
        }
        let mut sources = self.0.lock();
        if sources.len() >= SOURCES_MAX {
            sources.clear();
        }
        let bucket = sources.entry((source, is_web)).or_default();
        let delay_max = if is_web { WEB_DELAY_MAX } else { DELAY_MAX };
        bucket.charge_capped(INTERVAL, BURST + delay_max, now);
        bucket.debt(BURST, now)
    }
}

impl Control {
    /// Returns the time for which the TLS handshake of a connection must wait. The time that it has
    /// already `waited` counts towards the longest delay.
    pub(crate) fn handshake_delay(
        &self,
        connection: &Connection,
        is_web: bool,
        waited: Duration,
    ) -> Duration {
        if connection.is_of_balancer
            || self.cluster().tailnets().is_single()
            || !was_contended(CONTENTION_PERIOD)
        {
            return Duration::ZERO;
        }
        let client = ClientAddress(connection.remote.ip());
        let Some(source) = client.source(&self.options().trusted_proxies.get()) else {
            return Duration::ZERO;
        };
        let delay = self.handshake_rate().take(source, is_web, Instant::now());
        delay.min(DELAY_MAX.saturating_sub(waited))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    fn storm(rate: &HandshakeRate, address: [u8; 4], is_web: bool, now: Instant) -> [u128; 4] {
        let source = Source::from(IpAddr::from(address));
        let delays = Vec::from_iter((0..1000).map(|_| rate.take(source, is_web, now)));
        [9, 10, 109, 999].map(|index| delays[index].as_millis())
    }

    #[test]
    fn a_storm_of_handshakes_delays_only_its_own_source_for_a_bounded_time() {
        let rate = HandshakeRate::default();
        let start = Instant::now();
        let later = start + Duration::from_secs(4);
        for (host, now) in [(1, start), (2, start), (1, later)] {
            assert_eq!(storm(&rate, [192, 0, 2, host], false, now), [0, 10, 1000, 3000]);
        }
    }

    #[test]
    fn the_health_check_of_a_balancer_does_not_wait_for_the_nodes_behind_it() {
        let rate = HandshakeRate::default();
        let now = Instant::now();
        assert_eq!(storm(&rate, [10, 0, 0, 1], false, now), [0, 10, 1000, 3000]);
        assert_eq!(storm(&rate, [10, 0, 0, 1], true, now), [0; 4]);
        assert_eq!(storm(&rate, [192, 0, 2, 1], false, now), [0, 10, 1000, 3000]);
        assert_eq!(storm(&rate, [192, 0, 2, 1], true, now), [0, 10, 500, 500]);
    }
}
