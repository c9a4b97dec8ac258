//! Changes of the nodes that serve routes, services and DNS names. An offline node counts as a host.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use hydrascale_netmap::dns::{DnsSettings, extra_records};
use hydrascale_netmap::{NetmapConfig, is_ready};
use hydrascale_state::rights::Area;
use hydrascale_state::{AliasTarget, State};
use hydrascale_types::{Meter, NodeId};
use ipnet::IpNet;

use super::side::Side;

/// Steps that it takes to record one host of one subject.
const HOST_STEPS: usize = 16;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Route(IpNet),
    Service(String),
    Name(String),
    NameServer(IpAddr),
}

/// Kind of a change; the more important come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HostEvent {
    LastHost,
    /// All remaining hosts are offline.
    LastOnlineHost,
    /// The key of the last host expires earlier.
    Expiring,
    /// Traffic of this route moves to a node that was none of its routers.
    Takeover(IpNet),
    FirstHost,
    /// Another of the same routers becomes the primary.
    Primary(NodeId),
    OtherHosts,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HostDiff {
    pub(super) event: HostEvent,
    pub(super) subject: Subject,
    pub(super) hosts: [BTreeSet<NodeId>; 2],
}

type Hosts = BTreeMap<Subject, BTreeSet<NodeId>>;

impl Subject {
    /// Returns the area that a caller must be able to read, beside the nodes.
    pub(super) const fn area(&self) -> Area {
        match self {
            Self::Route(_) => Area::Routes,
            Self::Service(_) => Area::Services,
            Self::Name(_) | Self::NameServer(_) => Area::Dns,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route(prefix) => write!(f, "{prefix}"),
            Self::NameServer(address) => write!(f, "name server {address}"),
            Self::Service(name) | Self::Name(name) => f.write_str(name),
        }
    }
}

/// Returns the changes in the order of their importance.
pub(super) fn compare(sides: &[Side; 2], config: &NetmapConfig, meter: &Meter) -> Vec<HostDiff> {
    let servers = name_servers(&sides[1].input.state, config);
    let both = sides.each_ref().map(|side| hosts_of(side, &servers, config, meter));
    let subjects = BTreeSet::from_iter(both.iter().flat_map(Hosts::keys));
    let mut changes = Vec::new();
    for subject in subjects.into_iter().take_while(|_| !meter.is_exceeded()) {
        let mut hosts = both.each_ref().map(|all| all.get(subject).cloned().unwrap_or_default());
        let mut event = event_of(sides, &hosts);
        // A withdrawn route falls back to a wider one.
        if let Subject::Route(prefix) = subject
            && event == Some(HostEvent::LastHost)
            && hosts[0].iter().all(|id| sides[1].is_usable(*id))
            && let Some((wider, routers)) = longest_match(&both[1], *prefix)
        {
            meter.add(routers.len() * HOST_STEPS);
            hosts[1].clone_from(routers);
            event = (!routers.is_subset(&hosts[0])).then_some(HostEvent::Takeover(wider));
        } else if let Subject::Route(prefix) = subject
            && let Some((wider, routers)) = longest_match(&both[0], *prefix)
            && let Some(primary) = sides[1].input.state.primary_router(*prefix)
            && hosts[1].contains(&primary)
        {
            if !routers.contains(&primary) {
                meter.add(routers.len() * HOST_STEPS);
                hosts[0].clone_from(routers);
                event = Some(HostEvent::Takeover(wider));
            } else if event.is_none()
                && sides[0].input.state.primary_router(*prefix) != Some(primary)
            {
                event = Some(HostEvent::Primary(primary));
            }
        }
        changes.extend(event.map(|event| HostDiff { event, subject: subject.clone(), hosts }));
    }
    changes.sort_unstable();
    changes
}

fn event_of(sides: &[Side; 2], hosts: &[BTreeSet<NodeId>; 2]) -> Option<HostEvent> {
    let is_online =
        hosts.each_ref().map(|ids| ids.iter().any(|id| sides[0].input.state.is_online(*id)));
    let last_expiry = |side: usize| {
        let nodes = hosts[side].iter().filter_map(|id| sides[side].input.state.node(*id));
        nodes.map(|node| node.expires_at.map_or(i64::MAX, |time| time.unix_ms())).max()
    };
    match hosts {
        [old, new] if old == new => {
            (last_expiry(1) < last_expiry(0)).then_some(HostEvent::Expiring)
        }
        [_, new] if new.is_empty() => Some(HostEvent::LastHost),
        [old, _] if old.is_empty() => Some(HostEvent::FirstHost),
        _ if is_online == [true, false] => Some(HostEvent::LastOnlineHost),
        _ => Some(HostEvent::OtherHosts),
    }
}

/// Returns the most specific subnet route that contains a prefix, with its routers.
fn longest_match(hosts: &Hosts, prefix: IpNet) -> Option<(IpNet, &BTreeSet<NodeId>)> {
    std::iter::successors(Some(prefix), IpNet::supernet)
        .take_while(|route| route.prefix_len() > 0)
        .find_map(|route| Some((route, hosts.get(&Subject::Route(route))?)))
}

fn name_servers(state: &State, config: &NetmapConfig) -> Vec<IpAddr> {
    let (dns, profiles) = (DnsSettings::of(&config.dns, state), state.dns_profiles());
    let domains = dns.split.iter().chain(profiles.iter().flat_map(|profile| &profile.split));
    domains
        .flat_map(|domain| &domain.servers)
        .chain(profiles.iter().flat_map(|profile| &profile.servers))
        .chain(&dns.global)
        .filter_map(|server| server.address.parse().ok())
        .collect()
}

fn hosts_of(side: &Side, servers: &[IpAddr], config: &NetmapConfig, meter: &Meter) -> Hosts {
    let state = &side.input.state;
    let mut hosts = Hosts::new();
    for node in side.carriers.iter().filter_map(|id| state.node(*id)) {
        for route in node.active_routes() {
            hosts.entry(Subject::Route(route)).or_default().insert(node.id);
        }
    }
    for hosted in side.input.engine.services() {
        let ready = hosted
            .hosts
            .iter()
            .copied()
            .filter(|id| side.is_usable(*id) && is_ready(state, &hosted.service, *id));
        hosts.insert(Subject::Service(hosted.service.name.clone()), ready.collect());
    }
    for address in servers {
        let host = state.node_by_ip(*address).map(|node| node.id).filter(|id| side.is_usable(*id));
        hosts.insert(Subject::NameServer(*address), BTreeSet::from_iter(host));
    }
    let records = extra_records(&config.dns, state);
    let by_address = records.iter().filter_map(|record| {
        let address: IpAddr = record.value.parse().ok()?;
        let target = match state.node_by_ip(address) {
            Some(node) => AliasTarget::Node(node),
            None => AliasTarget::Service(state.services().with_address(address)?),
        };
        Some((&record.name, target))
    });
    let aliases = state
        .dns_aliases()
        .filter_map(|alias| Some((&alias.name, state.alias_target(&alias.value)?)));
    for (name, target) in by_address.chain(aliases).take_while(|_| !meter.is_exceeded()) {
        let found = match target {
            AliasTarget::Node(node) => side.is_usable(node.id).then(|| BTreeSet::from([node.id])),
            AliasTarget::Service(service) => {
                hosts.get(&Subject::Service(service.name.clone())).cloned()
            }
        };
        meter.add(found.as_ref().map_or(0, BTreeSet::len) * HOST_STEPS);
        hosts.entry(Subject::Name(name.clone())).or_default().extend(found.into_iter().flatten());
    }
    hosts
}
