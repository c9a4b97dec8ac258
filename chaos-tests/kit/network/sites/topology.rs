//! Hosts, links and cuts of a network, which together decide the route of a packet.

use std::{collections::BTreeMap, net::Ipv4Addr};

use super::link::{Direction, Link, Traffic};
use super::{NAMES, Site};

/// Set of packets that are dropped.
#[derive(Clone, Copy)]
pub(super) enum Cut {
    Site(Site),
    Host(Ipv4Addr),
    Between(Ipv4Addr, Ipv4Addr),
}

/// Site of a host, and the indexes of the directions of its access link.
#[derive(Clone, Copy)]
struct Attachment {
    site: Site,
    outbound: usize,
    inbound: usize,
}

pub(super) struct Topology {
    /// One direction for each ordered pair of sites, followed by two for each host.
    pub(super) directions: Vec<Direction>,
    pub(super) cuts: Vec<Cut>,
    hosts: BTreeMap<Ipv4Addr, Attachment>,
}

impl Topology {
    pub(super) fn new() -> Self {
        let directions = vec![Direction::default(); NAMES.len() * NAMES.len()];
        Self { directions, cuts: Vec::new(), hosts: BTreeMap::new() }
    }

    pub(super) fn add_host(&mut self, ip: Ipv4Addr, site: Site, access: Link) {
        let outbound = self.directions.len();
        self.directions.resize_with(outbound + 2, Direction::default);
        self.hosts.insert(ip, Attachment { site, outbound, inbound: outbound + 1 });
        self.set_access(ip, access);
    }

    pub(super) fn set_access(&mut self, ip: Ipv4Addr, link: Link) {
        let host = self.hosts[&ip];
        self.directions[host.outbound].link = link;
        self.directions[host.inbound].link = link;
    }

    pub(super) fn received(&self, ip: Ipv4Addr) -> Traffic {
        self.directions[self.hosts[&ip].inbound].traffic
    }

    pub(super) fn between(&mut self, from: Site, to: Site) -> &mut Direction {
        &mut self.directions[index_between(from, to)]
    }

    /// Returns the indexes of the directions that a packet passes, or `None` if it has no route.
    pub(super) fn route(&self, source: Ipv4Addr, destination: Ipv4Addr) -> Option<[usize; 3]> {
        let from = self.hosts.get(&source)?;
        let to = self.hosts.get(&destination)?;
        let involves = |ip| ip == source || ip == destination;
        let is_cut = self.cuts.iter().any(|cut| match *cut {
            Cut::Site(site) => (from.site == site) != (to.site == site),
            Cut::Host(ip) => involves(ip),
            Cut::Between(one, other) => involves(one) && involves(other),
        });
        (!is_cut).then(|| [from.outbound, index_between(from.site, to.site), to.inbound])
    }
}

const fn index_between(from: Site, to: Site) -> usize {
    from * NAMES.len() + to
}
