//! Network with sites, which delays, drops and throttles real IP packets.
//!
//! Each host is a network namespace with a TUN device, and this process forwards the packets between
//! the devices. The test itself is at no site: it reaches every host at once, unless it dials [`via`].
//!
//! ```text
//! host --access link-- site A --link-- site B --access link-- host
//!
//! 10.99.0.1            the test
//! 10.99.0.11 ...       replicas
//! 10.99.0.21 ...       other servers
//! 10.99.1.1 ...        clients
//! 10.(100 + s).x.y     host 10.99.x.y, for the test as a client at site s
//! 10.(110 + s).x.y     the same, for the test as a server at site s
//! ```

mod forwarder;
mod host;
mod link;
mod system;
mod topology;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;

use super::address::{BALANCER_IP, REPLICAS_MAX, replica_ip};
use super::netns;
use crate::Context;
use forwarder::Forwarder;
pub use host::Host;
pub use link::{Link, Traffic};
use topology::Cut;

/// Index of a site.
pub type Site = usize;
/// First site, which is the most central of the three continents.
pub const A: Site = 0;
/// Second site.
pub const B: Site = 1;
/// Third site, which is the most remote of the three continents.
pub const C: Site = 2;
/// Names of the sites.
pub const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Access link of a client.
const CLIENT_ACCESS: Link = Link::with_round_trip(10);
/// Second byte of the addresses that the test dials as a client at the first site.
const AS_CLIENT: u8 = 100;
/// The same, as a server.
const AS_SERVER: u8 = 110;
/// TUN device of the test's own namespace.
const OWN_DEVICE: &str = "sites0";

/// Returns the address that the test dials to reach `target` as a client at `site`.
pub fn via(site: Site, target: SocketAddr) -> SocketAddr {
    socket_alias(target, AS_CLIENT + site as u8)
}

/// Like [`via`], without the delay of a client's access link.
pub(super) fn via_server(site: Site, target: SocketAddr) -> SocketAddr {
    socket_alias(target, AS_SERVER + site as u8)
}

fn socket_alias(target: SocketAddr, second_byte: u8) -> SocketAddr {
    match target.ip() {
        IpAddr::V4(ip) => (alias(ip, second_byte), target.port()).into(),
        IpAddr::V6(_) => target,
    }
}

fn alias(ip: Ipv4Addr, second_byte: u8) -> Ipv4Addr {
    let [first, _, third, fourth] = ip.octets();
    Ipv4Addr::new(first, second_byte, third, fourth)
}

/// Network with sites. While it exists, it replaces the addresses of [`netns::set_up`].
pub struct Network {
    forwarder: Arc<Forwarder>,
    scratch: PathBuf,
    hosts: Mutex<Vec<Host>>,
}

impl Network {
    /// Starts a network without hosts, whose links are perfect.
    pub fn start(context: &Context) -> Result<Self> {
        ensure!(netns::is_inside(), "this process is outside the namespace");
        let device = system::create_tun(OWN_DEVICE)?;
        netns::remove_addresses()?;
        host::device_commands(OWN_DEVICE, BALANCER_IP).lines().try_for_each(netns::ip)?;
        let forwarder = Forwarder::start(context.seed(), device);
        for site in 0..NAMES.len() {
            for (base, access) in [(AS_CLIENT, CLIENT_ACCESS), (AS_SERVER, Link::default())] {
                forwarder.topology().add_host(alias(BALANCER_IP, base + site as u8), site, access);
            }
        }
        Ok(Self { forwarder, scratch: context.scratch().to_owned(), hosts: Mutex::default() })
    }

    /// Starts a network whose first three sites are as far apart as North America, Europe and Asia.
    pub fn continents(context: &Context) -> Result<Self> {
        let network = Self::start(context)?;
        network.set_continents();
        Ok(network)
    }

    /// Gives the first three sites the links of [`Self::continents`].
    pub fn set_continents(&self) {
        for (one, other, ms) in [(A, B, 80), (A, C, 150), (B, C, 230)] {
            self.set_link(one, other, Link::with_round_trip(ms));
        }
    }

    /// Adds the hosts of a cluster with these [`sites`](crate::cluster::Options::sites).
    pub fn add_replicas(&self, sites: &[Site]) -> Result<Vec<Host>> {
        let add =
            |(index, site): (usize, &Site)| self.add(replica_ip(index), *site, Link::default());
        sites.iter().enumerate().map(add).collect()
    }

    /// Adds a host directly at a site.
    pub fn add_server(&self, site: Site) -> Result<Host> {
        self.add(self.free_address(0, 21)?, site, Link::default())
    }

    /// Adds a host with a round trip of 10 ms to its site.
    pub fn add_client(&self, site: Site) -> Result<Host> {
        self.add(self.free_address(1, 1)?, site, CLIENT_ACCESS)
    }

    fn free_address(&self, subnet: u8, first: u8) -> Result<Ipv4Addr> {
        let hosts = self.hosts.lock();
        (first..u8::MAX)
            .map(|last| Ipv4Addr::new(10, 99, subnet, last))
            .find(|ip| hosts.iter().all(|host| host.ip() != *ip))
            .context("the network has too many hosts")
    }

    fn add(&self, ip: Ipv4Addr, site: Site, access: Link) -> Result<Host> {
        ensure!(site < NAMES.len(), "no site {site}: the network has {}", NAMES.len());
        let host = Host::at(&self.scratch, ip);
        let device = host.create().with_context(|| format!("create host {ip}"))?;
        self.forwarder.topology().add_host(ip, site, access);
        self.forwarder.attach(ip, device);
        self.hosts.lock().push(host.clone());
        Ok(host)
    }

    /// Returns the link between two sites.
    pub fn link(&self, one: Site, other: Site) -> Link {
        self.forwarder.topology().between(one, other).link
    }

    /// Replaces the link between two sites. Packets in flight keep their time of arrival.
    pub fn set_link(&self, one: Site, other: Site, link: Link) {
        let mut topology = self.forwarder.topology();
        topology.between(one, other).link = link;
        topology.between(other, one).link = link;
    }

    /// Changes all links between sites.
    pub fn change_links(&self, change: impl Fn(&mut Link)) {
        for one in 0..NAMES.len() {
            for other in 0..one {
                let mut link = self.link(one, other);
                change(&mut link);
                self.set_link(one, other, link);
            }
        }
    }

    /// Gives all links between sites 1 % loss and up to 20 ms of jitter, in each direction.
    pub fn add_loss_and_jitter(&self) {
        self.change_links(|link| {
            *link = Link { loss: 0.01, jitter: Duration::from_millis(20), ..*link }
        });
    }

    /// Replaces the link between a host and its site.
    pub fn set_access(&self, host: Ipv4Addr, link: Link) {
        self.forwarder.topology().set_access(host, link);
    }

    /// Drops all packets between a site and the others.
    pub fn cut_site(&self, site: Site) {
        self.forwarder.topology().cuts.push(Cut::Site(site));
    }

    /// Drops all packets between a host and the others.
    pub fn cut_host(&self, host: Ipv4Addr) {
        self.forwarder.topology().cuts.push(Cut::Host(host));
    }

    /// Drops all packets between two hosts.
    pub fn cut_between(&self, one: Ipv4Addr, other: Ipv4Addr) {
        self.forwarder.topology().cuts.push(Cut::Between(one, other));
    }

    /// Cuts a replica off from the other replicas, but not from clients.
    pub fn cut_from_peers(&self, replica: usize) {
        for peer in (0..REPLICAS_MAX).filter(|peer| *peer != replica) {
            self.cut_between(replica_ip(replica), replica_ip(peer));
        }
    }

    /// Removes all cuts. The links keep their properties.
    pub fn heal(&self) {
        self.forwarder.topology().cuts.clear();
    }

    /// Returns the traffic so far from one site to another.
    pub fn traffic(&self, from: Site, to: Site) -> Traffic {
        self.forwarder.topology().between(from, to).traffic
    }

    /// Returns the traffic so far on the access link towards a host.
    pub fn received(&self, host: Ipv4Addr) -> Traffic {
        self.forwarder.topology().received(host)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.forwarder.stop();
        let removed = self.hosts.get_mut().iter().try_for_each(Host::remove);
        let restored =
            netns::ip(&format!("link del {OWN_DEVICE}")).and_then(|()| netns::add_addresses());
        if let Err(error) = removed.and(restored) {
            println!("cannot remove the network: {error:#}");
        }
    }
}
