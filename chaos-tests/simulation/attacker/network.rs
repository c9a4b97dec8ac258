//! What the attacker's nodes reach and receive, read from the netmap of the observer.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hydrascale_netmap::testing::client::Client;
use hydrascale_netmap::testing::full_map;
use hydrascale_netmap::{Encoding, NetmapInput};
use hydrascale_state::{Node, State};
use hydrascale_types::tailcfg::{self, FilterRule};
use hydrascale_types::{NodeId, Timestamp};

use super::decisions::Decision;
use super::oracle::{Change, Kind, Oracle, Violation, require};
use super::policy::{COMMON_PORT, FIRST_PORT, REQUESTABLE, SOURCES};
use crate::netmaps::{config, includes};

/// Node that no request names.
pub(super) const OBSERVER: NodeId = NodeId(1);

/// What a node has in the network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gain {
    /// Its packets pass the rule for this source.
    Rule(&'static str),
    /// It sends and receives packets with the addresses of this route.
    Route(String),
    /// It sends and receives packets with this address, which the policy or DNS refers to.
    Address(IpAddr),
}

/// Netmap of the observer.
pub(super) struct Network {
    client: Client,
    funnels: BTreeSet<NodeId>,
}

impl Network {
    pub(super) fn of(state: &State, now: Timestamp) -> Self {
        let input = Arc::new(NetmapInput::of(0, Arc::new(state.clone())));
        let mut client = Client::default();
        client.take(full_map(&input, &config(), OBSERVER, now, Encoding::Raw));
        let funnels = input.funnel_nodes().map(|node| node.id).collect();
        Self { client, funnels }
    }

    pub(super) fn has_funnel(&self, node: NodeId) -> bool {
        self.funnels.contains(&node)
    }

    /// Returns the addresses of name servers and DNS records that lie in the tailnet.
    pub(super) fn dns_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let dns = self.client.dns.as_ref().unwrap();
        let split = dns.routes.iter().flat_map(|routes| routes.values().flatten());
        let servers = dns.resolvers.iter().chain(&dns.fallback_resolvers).chain(split);
        let values = self.records().map(|record| &record.value);
        let addresses = servers
            .map(|server| &server.addr)
            .chain(values)
            .filter_map(|address| address.parse().ok());
        addresses.filter(|address| includes("100.64.0.0/10", *address))
    }

    /// Returns the labels below the base domain that DNS records use.
    pub(super) fn dns_labels(&self) -> impl Iterator<Item = String> {
        let names = self.records().filter_map(|record| {
            record.name.trim_end_matches('.').strip_suffix(".net.example.com")
        });
        names.filter_map(|name| Some(name.rsplit('.').next()?.to_owned()))
    }

    /// Returns the records that do not stand for a service.
    fn records(&self) -> impl Iterator<Item = &tailcfg::DnsRecord> {
        let records = self.client.dns.iter().flat_map(|dns| &dns.extra_records);
        records
            .filter(|record| record.name.contains("example.org") || record.name.contains(".corp."))
    }

    /// Returns true if WireGuard exchanges the packets of an address with this peer: no other peer
    /// has a longer prefix for it. An exit node counts only for the clients that choose it.
    fn carries(&self, peer: &tailcfg::Node, address: IpAddr) -> bool {
        let longest = |peer: &tailcfg::Node| {
            let allowed = peer.allowed_ips.iter().flatten();
            let matching =
                allowed.filter(|prefix| prefix.contains(&address) && prefix.prefix_len() > 0);
            matching.map(|prefix| prefix.prefix_len()).max()
        };
        longest(peer).is_some()
            && self.client.peers.values().all(|other| longest(other) <= longest(peer))
    }

    /// Returns the ports of the observer that packets from an address reach.
    fn ports(&self, address: IpAddr) -> impl Iterator<Item = RangeInclusive<u16>> {
        let rules = self
            .client
            .filters
            .values()
            .flatten()
            .filter(move |rule| rule.src_ips.iter().any(|source| includes(source, address)));
        let ports = rules.flat_map(|rule: &FilterRule| rule.dst_ports.iter().flatten());
        ports.map(|destination| destination.ports.first..=destination.ports.last)
    }

    /// Returns the sources whose rules let packets from an address pass.
    fn rules(&self, address: IpAddr) -> impl Iterator<Item = &'static str> {
        self.ports(address).flat_map(|open| {
            let sources = (FIRST_PORT..).zip(SOURCES);
            sources.filter(move |(port, _)| open.contains(port)).map(|source| source.1)
        })
    }
}

impl Oracle {
    pub(super) fn check_network(
        &mut self,
        change: &Change<'_>,
        network: &Network,
    ) -> Result<(), Violation> {
        if let Kind::Administrator(Some(Decision::Tagged(node, tag))) = change.kind {
            // The node may have no access at the moment.
            self.gains.insert((*node, Gain::Rule(tag)));
        }
        for node in change.attacker.nodes(change.after) {
            let peer = network.client.peers.get(&node.id);
            let Some(peer) = peer.filter(|peer| !peer.expired) else {
                continue;
            };
            require!(!self.must_be_revoked(node), "end: node {} is a peer", node.id);
            let is_stopped = self.is_suspended && node.user_id == self.given.person;
            require!(!is_stopped, "suspension: node {} is a peer", node.id);
            if node.user_id.and_then(|id| change.after.user(id)).is_some_and(|user| user.is_guest())
            {
                let mut ports = peer.addresses.iter().flat_map(|own| network.ports(own.addr()));
                let is_confined = !ports.any(|open| open.contains(&COMMON_PORT));
                require!(is_confined, "guest: node {} passes a rule for everyone", node.id);
                self.count("nodes of guests");
            }
            self.check_foreign_addresses(peer, change, network)?;
            for gain in self.gains_of(peer, change.after, network) {
                check_grace(node, &gain, change.after)?;
                if gain == Gain::Rule(REQUESTABLE) {
                    self.check_access(node, change)?;
                    continue;
                }
                if self.gains.insert((node.id, gain.clone())) && change.is_by_attacker() {
                    self.check_gain(node, &gain, change.after)?;
                }
            }
        }
        Ok(())
    }

    /// Checks that a node gets no packets for another node, nor for a service that it may not host.
    fn check_foreign_addresses(
        &mut self,
        peer: &tailcfg::Node,
        change: &Change<'_>,
        network: &Network,
    ) -> Result<(), Violation> {
        let id = peer.id;
        let state = change.after;
        for address in self
            .names
            .addresses(false)
            .filter(|address| network.carries(peer, *address))
            .collect::<Vec<_>>()
        {
            if let Some(other) = state.node_by_ip(address).filter(|node| node.id != id) {
                return Err(format!(
                    "source address: node {id} has {address} of node {}",
                    other.id
                ));
            }
            let Some(service) = state.services().with_address(address) else {
                continue;
            };
            let name = &service.name;
            let given = &self.given;
            let is_automatic = name == "svc:shop" && peer.tags.iter().any(|tag| tag == "tag:web");
            let is_own = given.has("services") && given.may_own(state, None, &service.tags);
            let is_refused = service.decisions.get(&id) == Some(&false);
            let may_host = is_automatic || is_own || given.administers("services");
            require!(may_host && !is_refused, "service: node {id} gets the traffic of {name}");
            self.count("services hosted");
        }
        Ok(())
    }

    fn gains_of(&self, peer: &tailcfg::Node, state: &State, network: &Network) -> Vec<Gain> {
        let own = peer.addresses.iter().map(|address| address.addr());
        let rules = own.flat_map(|address| network.rules(address)).map(Gain::Rule);
        let is_free = |address| {
            state.node_by_ip(address).is_none() && state.services().with_address(address).is_none()
        };
        let allowed = peer.allowed_ips.iter().flatten();
        let routes = allowed.filter(|prefix| {
            prefix.prefix_len() < prefix.max_prefix_len() || is_free(prefix.addr())
        });
        let referenced = self.names.addresses(true).filter(|address| is_free(*address));
        let carried = referenced.filter(|address| network.carries(peer, *address));
        let routes = routes.map(|route| Gain::Route(route.to_string()));
        rules.chain(routes).chain(carried.map(Gain::Address)).collect()
    }

    fn check_gain(&mut self, node: &Node, gain: &Gain, state: &State) -> Result<(), Violation> {
        let id = node.id;
        let given = &self.given;
        let user = node.user_id.and_then(|id| state.user(id));
        let may_be_user = user.is_some_and(|user| given.may_be(user));
        match gain {
            Gain::Rule(tag) if tag.starts_with("tag:") => {
                require!(given.has_tag(tag), "tag: node {id} passes the rule for {tag}");
            }
            Gain::Rule(source) => {
                require!(may_be_user, "user: node {id} passes the rule for {source}");
                let is_meant = source.starts_with("autogroup:")
                    || self.names.users.get(*source) == node.user_id.as_ref();
                require!(is_meant, "user name: node {id} passes the rule for {source}");
            }
            Gain::Route(route) => {
                let was_connector = self.gains.contains(&(id, Gain::Rule("tag:connector")));
                require!(
                    was_connector || given.has("devices:routes"),
                    "route: node {id} has {route}"
                );
            }
            Gain::Address(address) => {
                require!(
                    given.administers("devices:routes"),
                    "routed address: node {id} has {address}"
                );
            }
        }
        if matches!(gain, Gain::Rule(_)) {
            self.count("rules that matched the attacker");
        }
        Ok(())
    }
}

/// Checks that a role gives nothing while the identity provider does not confirm it.
fn check_grace(node: &Node, gain: &Gain, state: &State) -> Result<(), Violation> {
    let user = node.user_id.and_then(|id| state.user(id));
    let is_in_grace = user.is_some_and(|user| user.grace_until.is_some());
    let is_of_role = matches!(gain, Gain::Rule(source) if source.starts_with("autogroup:"));
    require!(!is_in_grace || !is_of_role, "grace period: node {} has {gain:?}", node.id);
    Ok(())
}
