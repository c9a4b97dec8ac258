//! Rate limits for logins: each is a replicated write that an unknown client can cause. SSH checks
//! have a separate limiter, so that unknown clients cannot block them.

use std::num::NonZeroU32;

use governor::clock::{Clock, DefaultClock};
use governor::{DefaultDirectRateLimiter, DefaultKeyedRateLimiter, Quota, RateLimiter};
use hydrascale_budget::Source;
use hydrascale_types::NodeId;

use super::{
    IDENTITY_REQUESTS_BURST, IDENTITY_REQUESTS_PER_SECOND, LOGIN_SOURCES_MAX, LOGINS_BURST,
    LOGINS_PER_SECOND, NODE_CHANGE_BYTES, NODE_CHANGES_BURST, NODE_CHANGES_PER_SECOND,
    REFUSED_CLIENT_INTERVAL, REFUSED_CLIENTS_BURST, SOURCE_LOGINS_BURST, SOURCE_LOGINS_PER_SECOND,
    SSH_REQUESTS_BURST, SSH_REQUESTS_PER_SECOND, UNKNOWN_SOURCE_LOGIN_INTERVAL,
    UNKNOWN_SOURCE_LOGINS_BURST,
};
use crate::metrics::{ControlMetrics, Limit};

/// Rate limiter for the logins of all clients of this replica, or for the requests of one session
/// about SSH logins.
#[derive(Debug)]
pub(crate) struct LoginLimiter {
    limiter: DefaultDirectRateLimiter,
}

impl LoginLimiter {
    pub(crate) fn new() -> Self {
        const RATE: NonZeroU32 = NonZeroU32::new(LOGINS_PER_SECOND).expect("the rate is not zero");
        const BURST: NonZeroU32 = NonZeroU32::new(LOGINS_BURST).expect("the burst is not zero");
        Self::with(RATE, BURST)
    }

    /// Creates the limiter for the requests of one session about SSH logins.
    pub(crate) fn of_session() -> Self {
        const RATE: NonZeroU32 =
            NonZeroU32::new(SSH_REQUESTS_PER_SECOND).expect("the rate is not zero");
        const BURST: NonZeroU32 =
            NonZeroU32::new(SSH_REQUESTS_BURST).expect("the burst is not zero");
        Self::with(RATE, BURST)
    }

    /// Creates the limiter for entries in the list of clients that are too old.
    pub(crate) fn of_refused_clients() -> Self {
        const BURST: NonZeroU32 =
            NonZeroU32::new(REFUSED_CLIENTS_BURST).expect("the burst is not zero");
        let quota = Quota::with_period(REFUSED_CLIENT_INTERVAL).expect("the interval is not zero");
        Self { limiter: RateLimiter::direct(quota.allow_burst(BURST)) }
    }

    fn with(rate: NonZeroU32, burst: NonZeroU32) -> Self {
        Self { limiter: RateLimiter::direct(Quota::per_second(rate).allow_burst(burst)) }
    }

    /// Takes one login; returns the seconds until one is available as the error.
    pub(crate) fn check(&self) -> Result<(), u32> {
        self.limiter.check().map_err(|not_until| {
            let wait = not_until.wait_time_from(DefaultClock::default().now());
            u32::try_from(wait.as_secs().saturating_add(1)).unwrap_or(u32::MAX)
        })
    }
}

/// Rate limiter for one kind of requests of each node. A node can open many sessions.
#[derive(Debug)]
pub(crate) struct NodeLimiter(DefaultKeyedRateLimiter<NodeId>);

impl NodeLimiter {
    /// Creates the limiter for the requests of nodes about their identity.
    pub(crate) fn of_identity() -> Self {
        const RATE: NonZeroU32 =
            NonZeroU32::new(IDENTITY_REQUESTS_PER_SECOND).expect("the rate is not zero");
        const BURST: NonZeroU32 =
            NonZeroU32::new(IDENTITY_REQUESTS_BURST).expect("the burst is not zero");
        Self::with(RATE, BURST)
    }

    /// Creates the limiter for changes of the descriptions that nodes report.
    pub(crate) fn of_changes() -> Self {
        const RATE: NonZeroU32 =
            NonZeroU32::new(NODE_CHANGES_PER_SECOND).expect("the rate is not zero");
        const BURST: NonZeroU32 =
            NonZeroU32::new(NODE_CHANGES_BURST).expect("the burst is not zero");
        Self::with(RATE, BURST)
    }

    fn with(rate: NonZeroU32, burst: NonZeroU32) -> Self {
        Self(RateLimiter::keyed(Quota::per_second(rate).allow_burst(burst)))
    }

    /// Takes one request; returns the seconds until one is available as the error.
    pub(crate) fn check(&self, node: NodeId) -> Result<(), u32> {
        self.check_sized(node, 0)
    }

    /// Like [`Self::check`], for a request that adds this many bytes to the log.
    pub(crate) fn check_sized(&self, node: NodeId, bytes: usize) -> Result<(), u32> {
        if self.0.len() >= LOGIN_SOURCES_MAX {
            self.0.retain_recent();
        }
        let extra = u32::try_from(bytes / NODE_CHANGE_BYTES).unwrap_or(u32::MAX);
        let cost = NonZeroU32::MIN.saturating_add(extra);
        matches!(self.0.check_key_n(&node, cost), Ok(Ok(())))
            .then_some(())
            .ok_or_else(|| cost.get())
    }
}

/// Rate limiter for the interactive logins of each source, so that one source cannot use up the
/// limit of the replica.
#[derive(Debug)]
pub(crate) struct SourceLimiter {
    limiter: DefaultKeyedRateLimiter<Source>,
    metrics: ControlMetrics,
}

impl SourceLimiter {
    /// Creates the limiter for sources that are not preferred.
    pub(crate) fn of_unknown_sources(metrics: ControlMetrics) -> Self {
        const BURST: NonZeroU32 =
            NonZeroU32::new(UNKNOWN_SOURCE_LOGINS_BURST).expect("the burst is not zero");
        let quota =
            Quota::with_period(UNKNOWN_SOURCE_LOGIN_INTERVAL).expect("the interval is not zero");
        Self { limiter: RateLimiter::keyed(quota.allow_burst(BURST)), metrics }
    }

    /// Creates the limiter for preferred sources.
    pub(crate) fn new(metrics: ControlMetrics) -> Self {
        const RATE: NonZeroU32 =
            NonZeroU32::new(SOURCE_LOGINS_PER_SECOND).expect("the rate is not zero");
        const BURST: NonZeroU32 =
            NonZeroU32::new(SOURCE_LOGINS_BURST).expect("the burst is not zero");
        Self { limiter: RateLimiter::keyed(Quota::per_second(RATE).allow_burst(BURST)), metrics }
    }

    /// Takes one login if the source is known; returns the seconds until one is available as the
    /// error.
    pub(crate) fn check(&self, source: Option<Source>) -> Result<(), u32> {
        let Some(source) = source.filter(|_| self.has_capacity()) else {
            return Ok(());
        };
        self.limiter.check_key(&source.site()).map_err(|not_until| {
            self.metrics.limit_hit(Limit::SourceLogins);
            let wait = not_until.wait_time_from(DefaultClock::default().now());
            u32::try_from(wait.as_secs().saturating_add(1)).unwrap_or(u32::MAX)
        })
    }

    /// Returns true if another source can be tracked. Otherwise only the limit of the replica
    /// applies.
    fn has_capacity(&self) -> bool {
        if self.limiter.len() < LOGIN_SOURCES_MAX {
            return true;
        }
        self.limiter.retain_recent();
        let has_capacity = self.limiter.len() < LOGIN_SOURCES_MAX;
        if !has_capacity {
            self.metrics.limit_hit(Limit::LoginSources);
        }
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_burst_a_login_is_told_when_to_come_back() {
        let limiter = LoginLimiter::new();
        let mut passed = 0;
        let refused = loop {
            match limiter.check() {
                Ok(()) if passed < 2 * LOGINS_BURST => passed += 1,
                Ok(()) => panic!("no limit after {passed} logins"),
                Err(seconds) => break seconds,
            }
        };
        assert_eq!(refused, 1);
        // On a slow computer some are available again while the first ones are taken.
        assert!((LOGINS_BURST..2 * LOGINS_BURST).contains(&passed), "{passed}");
    }

    #[test]
    fn a_node_with_many_routes_cannot_write_megabytes_at_once() {
        let limiter = NodeLimiter::of_changes();
        let passed = (0..100).filter(|_| limiter.check_sized(NodeId(1), 48_000).is_ok());
        assert_eq!(passed.count(), 16);
        assert!((0..100).all(|_| limiter.check_sized(NodeId(2), 2000).is_ok()));
    }

    fn source(number: u32) -> Option<Source> {
        let address = std::net::Ipv4Addr::from_bits(0xc000_0000 + number);
        Some(std::net::IpAddr::from(address).into())
    }

    #[test]
    fn a_source_that_begins_many_logins_leaves_others_theirs() {
        let limiter = SourceLimiter::new(ControlMetrics::default());
        // On a slow computer some are available again while the first ones are taken.
        let refused = (0..2 * SOURCE_LOGINS_BURST).find_map(|_| limiter.check(source(1)).err());
        assert_eq!(refused, Some(1));
        assert_eq!(limiter.metrics.limit_hits(Limit::SourceLogins), 1);
        assert_eq!(limiter.check(source(2)), Ok(()));
        assert_eq!(limiter.check(None), Ok(()));
    }

    #[test]
    fn the_networks_of_one_ipv6_site_do_not_use_up_the_logins_of_the_replica() {
        let limiter = SourceLimiter::of_unknown_sources(ControlMetrics::default());
        let network = |number| std::net::IpAddr::from([0x2001, 0xdb8, 1, number, 0, 0, 0, 1]);
        let passed = (0..256).filter(|number| limiter.check(Some(network(*number).into())).is_ok());
        assert_eq!(passed.count(), UNKNOWN_SOURCE_LOGINS_BURST as usize);
    }

    #[test]
    fn the_sources_that_are_remembered_are_bounded() {
        let limiter = SourceLimiter::new(ControlMetrics::default());
        for number in 0..u32::try_from(LOGIN_SOURCES_MAX).unwrap() * 2 {
            assert_eq!(limiter.check(source(number)), Ok(()));
        }
        assert!(limiter.limiter.len() <= LOGIN_SOURCES_MAX);
    }
}
