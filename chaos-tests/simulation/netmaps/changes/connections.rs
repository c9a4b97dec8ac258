//! Connections that clients would let through. This reads only their netmaps, and shares no code
//! with previews.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{FilterRule, Node};

use crate::netmaps::netmap::{Netmap, includes};

/// Addresses that only exit nodes lead to.
pub(super) const INTERNET: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(8, 8, 8, 8)), IpAddr::V6(Ipv6Addr::new(0x2600, 0, 0, 0, 0, 0, 0, 1))];
/// One address in each generated subnet.
pub(super) const SUBNETS: [IpAddr; 5] = [
    IpAddr::V4(Ipv4Addr::new(10, 1, 0, 5)),
    IpAddr::V4(Ipv4Addr::new(10, 1, 2, 5)),
    IpAddr::V4(Ipv4Addr::new(10, 2, 0, 5)),
    IpAddr::V4(Ipv4Addr::new(192, 168, 0, 5)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 1, 0, 0, 0, 0, 0, 5)),
];
const TCP: u8 = 6;
const UDP: u8 = 17;
/// What each source tries at each destination. Generated policies distinguish these.
pub(super) const PROBES: [Probe; 9] = [
    Probe::Port(TCP, 22),
    Probe::Port(TCP, 80),
    Probe::Port(TCP, 443),
    Probe::Port(TCP, 8010),
    Probe::Port(TCP, 8011),
    Probe::Port(UDP, 22),
    Probe::Port(UDP, 53),
    Probe::Ssh("root"),
    Probe::Capability("tailscale.com/cap/drive"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    /// IP protocol and port.
    Port(u8, u16),
    /// Login as this user without a check.
    Ssh(&'static str),
    Capability(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Host {
    Node(NodeId),
    Address(IpAddr),
}

/// Source, destination, and a probe that succeeds.
pub(super) type Connection = (Host, Host, Probe);

/// Returns the connections between all nodes, from them to `targets`, and from subnets to them.
pub(super) fn connections(
    netmaps: &BTreeMap<NodeId, Netmap>,
    targets: &[IpAddr],
) -> BTreeSet<Connection> {
    let mut found = BTreeSet::new();
    for (id, netmap) in netmaps {
        for peer in netmap.client.peers.values().filter(|peer| netmap.trusts(peer)) {
            let Some(remote) = netmaps.get(&peer.id) else { continue };
            let Some(own) = remote.client.peers.get(id).filter(|own| remote.trusts(own)) else {
                continue;
            };
            let routed = targets.iter().filter(|target| routes(peer, **target));
            let behind = Vec::from_iter(routed.map(|target| (Host::Address(*target), *target)));
            for (node, address) in addresses(own) {
                let rules = rules_for(remote, address);
                for (to, target) in addresses(peer).chain(behind.iter().copied()) {
                    let open = admitted(&rules, address, target);
                    let has_ssh = to == Host::Node(peer.id) && open.contains(&Probe::Port(TCP, 22));
                    let logins = PROBES
                        .into_iter()
                        .filter(|probe| has_ssh && logs_in(remote, address, *probe));
                    found.extend(open.into_iter().chain(logins).map(|probe| (node, to, probe)));
                }
                for (from, source) in behind.iter().filter(|(_, source)| SUBNETS.contains(source)) {
                    let open = admitted(&rules_for(netmap, *source), *source, address);
                    found.extend(open.into_iter().map(|probe| (*from, node, probe)));
                }
            }
        }
    }
    found
}

fn addresses(node: &Node) -> impl Iterator<Item = (Host, IpAddr)> {
    node.addresses.iter().map(|prefix| (Host::Node(node.id), prefix.addr()))
}

fn routes(peer: &Node, target: IpAddr) -> bool {
    peer.allowed_ips.iter().flatten().any(|route| {
        route.contains(&target)
            && !peer.addresses.contains(route)
            && (route.prefix_len() > 0 || INTERNET.contains(&target))
    })
}

fn rules_for(receiver: &Netmap, source: IpAddr) -> Vec<&FilterRule> {
    let rules = receiver.client.filters.values().flatten();
    rules.filter(|rule| rule.src_ips.iter().any(|entry| includes(entry, source))).collect()
}

/// Returns the probes that pass the filter rules of a source.
fn admitted(rules: &[&FilterRule], source: IpAddr, target: IpAddr) -> Vec<Probe> {
    let mut open = Vec::new();
    for rule in rules.iter().filter(|_| source.is_ipv4() == target.is_ipv4()) {
        let entries = rule.dst_ports.iter().flatten().filter(|entry| includes(&entry.ip, target));
        let ports = Vec::from_iter(entries.map(|entry| entry.ports.first..=entry.ports.last));
        open.extend(PROBES.into_iter().filter(|probe| match *probe {
            Probe::Port(protocol, port) => {
                (rule.ip_proto.is_empty() || rule.ip_proto.contains(&i32::from(protocol)))
                    && ports.iter().any(|range| range.contains(&port))
            }
            Probe::Capability(name) => rule.cap_grant.iter().flatten().any(|grant| {
                grant.cap_map.contains_key(name)
                    && grant.dsts.iter().any(|prefix| prefix.contains(&target))
            }),
            Probe::Ssh(_) => false,
        }));
    }
    open
}

/// The first rule that matches the source and the user decides.
fn logs_in(receiver: &Netmap, source: IpAddr, probe: Probe) -> bool {
    let Probe::Ssh(user) = probe else { return false };
    let first = receiver.client.ssh.iter().flat_map(|policy| &policy.rules).find(|rule| {
        let local = rule.ssh_users.get(user).or_else(|| rule.ssh_users.get("*"));
        local.is_some_and(|name| !name.is_empty())
            && rule.principals.iter().any(|principal| principal.node_ip == source.to_string())
    });
    first.and_then(|rule| rule.action.as_ref()).is_some_and(|action| action.accept)
}
