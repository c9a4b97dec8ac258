//! Links between replicas, each through its own proxy.
//!
//! Replicas advertise a name, and each replica has its own hosts file that resolves the names of
//! the others to its own proxies. So there is one proxy per ordered pair: replica `from` connects
//! to replica `to`.
//!
//! ```text
//! replica a -- c.replica.test --(hosts of a)--> 127.1.1.3:7443 = proxy a->c --> 10.99.0.13:7443
//! replica b -- c.replica.test --(hosts of b)--> 127.1.2.3:7443 = proxy b->c --> 10.99.0.13:7443
//! client ------------------------------------> 127.2.0.3:8080 = client proxy c -> 10.99.0.13:8080
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    net::{Ipv4Addr, SocketAddr},
};

use anyhow::{Context as _, Result};

use super::address::{CLIENT_PORT, PEER_PORT, replica_ip};
use super::proxy::{Flow, Modes, Proxy};
use super::sites::{Network, Site, via, via_server};

/// Ordered pairs (from, to) of replicas between which the network is blocked.
pub type BlockedPairs = BTreeSet<(usize, usize)>;

/// Fault of all links of one replica that lets some of its messages pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Its packets of more than 1,400 bytes are dropped.
    LargePackets,
    /// Its port is blocked. The connections that it opens work.
    Inbound,
    /// The connections that it opens are blocked. Its port works.
    Outbound,
    /// 30 % of the packets from and to it are lost.
    Loss,
}

impl Defect {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::LargePackets, Self::Inbound, Self::Outbound, Self::Loss];

    /// Returns the modes of the connections that the replica opens, or else of those that it accepts.
    fn modes(self, opens: bool) -> Modes {
        const SMALL: Flow = Flow::DropAbove(1400);
        let (to_target, from_target) = match (self, opens) {
            (Self::LargePackets, true) => (SMALL, Flow::Pass),
            (Self::LargePackets, false) => (Flow::Pass, SMALL),
            (Self::Inbound, true) | (Self::Outbound, false) => (Flow::Pass, Flow::Pass),
            (Self::Inbound, false) | (Self::Outbound, true) => (Flow::Block, Flow::Block),
            (Self::Loss, _) => (Flow::Lossy(30), Flow::Lossy(30)),
        };
        Modes { to_target, from_target, reset: false }
    }
}

/// Links of a cluster.
pub struct Links {
    proxies: BTreeMap<(usize, usize), Proxy>,
    /// Proxies between clients and each replica.
    client_links: Vec<Proxy>,
}

impl Links {
    /// Starts the proxies between `size` replicas, and between clients and each replica.
    pub async fn start(size: usize) -> Result<Self> {
        let mut proxies = BTreeMap::new();
        for (from, to) in pairs(size) {
            let target = SocketAddr::from((replica_ip(to), PEER_PORT));
            let listen = SocketAddr::from((proxy_address(from, to)?, PEER_PORT));
            proxies.insert((from, to), Proxy::start(listen, target).await?);
        }
        let mut client_links = Vec::new();
        for to in 0..size {
            let target = SocketAddr::from((replica_ip(to), CLIENT_PORT));
            client_links.push(Proxy::start(client_link_address(to)?, target).await?);
        }
        Ok(Self { proxies, client_links })
    }

    /// Like [`Self::start`], for replicas at these sites, whose hosts it adds to the network. Each proxy
    /// is at the site of its caller, so its own connections cross the links between the sites.
    pub async fn start_at_sites(network: &Network, sites: &[Site]) -> Result<Self> {
        let hosts = network.add_replicas(sites)?;
        let mut proxies = BTreeMap::new();
        for (from, to) in pairs(sites.len()) {
            let target = via_server(sites[from], (replica_ip(to), PEER_PORT).into());
            let listener = hosts[from].listen(proxy_address(from, to)?, PEER_PORT)?;
            proxies.insert((from, to), Proxy::with_listener(listener, target)?);
        }
        let mut client_links = Vec::new();
        for (to, site) in sites.iter().enumerate() {
            let target = via(*site, (replica_ip(to), CLIENT_PORT).into());
            client_links.push(Proxy::start(client_link_address(to)?, target).await?);
        }
        Ok(Self { proxies, client_links })
    }

    /// Sets the modes of the link between clients and a replica.
    pub fn set_client_link(&self, replica: usize, modes: Modes) {
        if let Some(client_link) = self.client_links.get(replica) {
            client_link.set(modes);
        }
    }

    /// Blocks the given ordered pairs and unblocks all others.
    pub fn block(&self, blocked: &BlockedPairs) {
        for ((from, to), proxy) in &self.proxies {
            proxy.set(modes_of(blocked, *from, *to));
        }
    }

    /// Sets the modes of all links of a replica to others.
    pub fn set(&self, replica: usize, modes: Modes) {
        for ((from, to), proxy) in &self.proxies {
            if [*from, *to].contains(&replica) {
                proxy.set(modes);
            }
        }
    }

    /// Gives all links of a replica to others a defect.
    pub fn impair(&self, replica: usize, defect: Defect) {
        for ((from, to), proxy) in &self.proxies {
            if [*from, *to].contains(&replica) {
                proxy.set(defect.modes(*from == replica));
            }
        }
    }

    /// Sets the modes of all links between replicas.
    pub fn set_all(&self, modes: Modes) {
        for proxy in self.proxies.values() {
            proxy.set(modes);
        }
    }

    /// Removes all faults from all links.
    pub fn heal(&self) {
        self.block(&BlockedPairs::new());
        for client_link in &self.client_links {
            client_link.set(Modes::default());
        }
    }
}

/// Returns the modes for the proxy of an ordered pair. Responses flow in the opposite direction.
fn modes_of(blocked: &BlockedPairs, from: usize, to: usize) -> Modes {
    let flow = |pair: (usize, usize)| {
        if blocked.contains(&pair) { Flow::Block } else { Flow::Pass }
    };
    Modes { to_target: flow((from, to)), from_target: flow((to, from)), reset: false }
}

fn pairs(size: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..size).flat_map(move |from| {
        let others = (0..size).filter(move |to| *to != from);
        others.map(move |to| (from, to))
    })
}

/// All addresses in 127.0.0.0/8 already exist on the loopback interface.
fn proxy_address(from: usize, to: usize) -> Result<Ipv4Addr> {
    let number =
        |index: usize| u8::try_from(index + 1).context("too many replicas for the proxy addresses");
    Ok(Ipv4Addr::new(127, 1, number(from)?, number(to)?))
}

/// Returns the address of the proxy between clients and a replica.
pub fn client_link_address(to: usize) -> Result<SocketAddr> {
    let number = u8::try_from(to + 1).context("too many replicas for the proxy addresses")?;
    Ok(SocketAddr::from((Ipv4Addr::new(127, 2, 0, number), CLIENT_PORT)))
}

/// Returns the name that a replica advertises.
pub fn host_name(name: &str) -> String {
    format!("{name}.replica.test")
}

/// Returns the hosts file of replica `own` in a cluster with these replica names.
pub fn hosts(own: usize, names: &[&str]) -> Result<String> {
    let mut text = "127.0.0.1 localhost\n".to_owned();
    for (index, name) in names.iter().enumerate() {
        let address = if index == own { replica_ip(own) } else { proxy_address(own, index)? };
        writeln!(text, "{address} {}", host_name(name))?;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_replica_finds_the_others_behind_its_own_proxies() {
        let text = hosts(1, &["a", "b", "c"]).unwrap();
        assert_eq!(
            text,
            "127.0.0.1 localhost\n127.1.2.1 a.replica.test\n10.99.0.12 b.replica.test\n\
             127.1.2.3 c.replica.test\n"
        );
    }

    #[test]
    fn a_blocked_direction_stops_requests_one_way_and_responses_the_other() {
        let blocked = BlockedPairs::from([(0, 1)]);
        let modes = |to_target, from_target| Modes { to_target, from_target, reset: false };
        assert_eq!(modes_of(&blocked, 0, 1), modes(Flow::Block, Flow::Pass));
        assert_eq!(modes_of(&blocked, 1, 0), modes(Flow::Pass, Flow::Block));
        assert_eq!(modes_of(&blocked, 0, 2), Modes::default());
        assert_eq!(pairs(3).count(), 6);
    }
}
