//! Open connections and traffic, in total, by node and by source.

use std::collections::HashMap;
use std::hash::Hash;
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use hydrascale_connections::Source;
use hydrascale_runtime::rate::TokenBucket;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::args::Limits;
use crate::metrics::Refusal;

/// Time by which traffic may be ahead of its rate. It is short, because a source starts anew when
/// its last connection closes.
const BURST: Duration = Duration::from_millis(20);

/// Usage of one ingress. A node or source has an entry only while it has a connection.
pub(crate) struct Usage {
    limits: Limits,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    connections: usize,
    nodes: Shares<String>,
    sources: Shares<Source>,
}

struct Shares<K>(HashMap<K, Share>);

#[derive(Default)]
struct Share {
    connections: usize,
    traffic: TokenBucket,
}

/// Share of one connection; it counts until it is dropped.
pub(crate) struct Slot<'a> {
    usage: &'a Usage,
    node: String,
    /// `None` for a private address, which may be a load balancer that all clients share.
    source: Option<Source>,
}

impl Usage {
    pub(crate) fn new(limits: Limits) -> Self {
        let tables = Mutex::default();
        Self { limits, tables }
    }

    /// Counts a connection, unless a limit is reached.
    pub(crate) fn admit(&self, source: Source, node: &str) -> Result<Slot<'_>, Refusal> {
        let source = source.is_public().then(|| source.site());
        let node = node.to_owned();
        let limits = &self.limits;
        let mut tables = self.tables.lock();
        if source.is_some_and(|source| tables.sources.is_full(&source, limits.source_connections)) {
            return Err(Refusal::SourceConnections);
        } else if tables.nodes.is_full(&node, limits.node_connections) {
            return Err(Refusal::NodeConnections);
        } else if tables.connections >= limits.connections.get() {
            return Err(Refusal::Connections);
        }
        tables.connections += 1;
        tables.nodes.open(node.clone());
        if let Some(source) = source {
            tables.sources.open(source);
        }
        Ok(Slot { usage: self, node, source })
    }

    pub(crate) fn connections(&self) -> usize {
        self.tables.lock().connections
    }
}

impl Slot<'_> {
    /// Counts traffic, and returns how long it must wait.
    pub(crate) fn charge(&self, bytes: usize, now: Instant) -> Duration {
        let limits = &self.usage.limits;
        let mut tables = self.usage.tables.lock();
        let by_node = tables.nodes.charge(&self.node, cost(bytes, limits.node_rate), now);
        let by_source = self.source.map(|source| {
            let cost = cost(bytes, limits.source_rate);
            tables.sources.charge(&source, cost, now)
        });
        by_node.max(by_source.unwrap_or_default())
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut tables = self.usage.tables.lock();
        tables.connections -= 1;
        tables.nodes.close(&self.node);
        if let Some(source) = &self.source {
            tables.sources.close(source);
        }
    }
}

/// Returns the time that these bytes take at a rate in Mbit/s.
fn cost(bytes: usize, rate: NonZeroU32) -> Duration {
    Duration::from_micros(bytes as u64 * 8) / rate.get()
}

impl<K> Default for Shares<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Eq + Hash> Shares<K> {
    fn is_full(&self, key: &K, max: NonZeroUsize) -> bool {
        self.0.get(key).is_some_and(|usage| usage.connections >= max.get())
    }

    fn open(&mut self, key: K) {
        self.0.entry(key).or_default().connections += 1;
    }

    fn close(&mut self, key: &K) {
        match self.0.get_mut(key) {
            Some(share) if share.connections > 1 => share.connections -= 1,
            Some(_) | None => drop(self.0.remove(key)),
        }
    }

    fn charge(&mut self, key: &K, cost: Duration, now: Instant) -> Duration {
        self.0.get_mut(key).map_or(Duration::ZERO, |share| {
            share.traffic.charge(cost, now);
            share.traffic.debt(BURST, now)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::tests::args;

    fn source(address: &str) -> Source {
        address.parse::<IpAddr>().unwrap().into()
    }

    #[test]
    fn each_limit_refuses_until_a_connection_closes() {
        let usage =
            Usage::new(args("--connections 4 --node-connections 3 --source-connections 1").limits);
        let admit = |address, node| usage.admit(source(address), node);
        let mut slots = vec![admit("2001:db8:0:1::1", "a").unwrap()];
        assert_eq!(admit("2001:db8:0:2::1", "b").err(), Some(Refusal::SourceConnections));
        slots.extend([(); 2].map(|()| admit("10.0.0.1", "a").unwrap()));
        assert_eq!(admit("192.0.2.1", "a").err(), Some(Refusal::NodeConnections));
        slots.push(admit("192.0.2.1", "b").unwrap());
        assert_eq!(admit("192.0.2.2", "c").err(), Some(Refusal::Connections));
        slots.remove(0);
        slots.push(admit("2001:db8:0:2::1", "a").unwrap());
        drop(slots);
        let tables = usage.tables.lock();
        assert!(
            tables.connections == 0 && tables.nodes.0.is_empty() && tables.sources.0.is_empty()
        );
    }

    #[test]
    fn the_connections_of_a_source_or_of_a_node_share_its_rate() {
        let usage = Usage::new(args("--source-rate 8 --node-rate 16").limits);
        let now = Instant::now();
        let mut slots = Vec::new();
        for (address, node, wait_ms) in [
            ("192.0.2.1", "a", 1000),
            ("192.0.2.1", "b", 2000),
            ("10.0.0.1", "a", 1000),
            ("192.0.2.2", "a", 1500),
        ] {
            let slot = usage.admit(source(address), node).unwrap();
            assert_eq!(slot.charge(1_000_000, now) + BURST, Duration::from_millis(wait_ms));
            slots.push(slot);
        }
        let later = now + Duration::from_secs(2);
        assert_eq!(slots[0].charge(1000, later), Duration::ZERO);
    }
}
