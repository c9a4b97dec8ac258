//! The last use of the access in a row, and the time since which no use can have been missed.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use hydrascale_state::State;
use hydrascale_types::tailcfg::PortRange;
use hydrascale_types::{Meter, NodeId, Timestamp, UserId};
use ipnet::{IpNet, Ipv6Net};

use super::super::permits::Permit;
use super::super::region::Hosts;
use super::Usage;
use super::holders::Holder;
use crate::engine::Engine;
use crate::explain::Connection;
use crate::selector::Selector;
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::internet;

/// Maximum number of comparisons for one report. The use of further rows is unknown.
const STEPS_MAX: u64 = 100_000_000;
const TCP: u8 = 6;
/// Addresses that `tailscaled` translates to IPv4 itself, so that the kernel never sees them.
const VIA_RANGE: IpNet =
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0xb1a, 0, 0, 0, 0), 64));

/// What the agents of a tailnet have seen.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The agents by their nodes, which may have been deleted.
    pub agents: BTreeMap<NodeId, Agent>,
    /// The last use of each destination by each initiator.
    pub uses: BTreeMap<Initiator, Vec<SeenUse>>,
}

/// The agent of one node.
#[derive(Clone, Debug, Default)]
pub struct Agent {
    /// Tags that the node has had.
    pub tags: Vec<String>,
    /// Periods that it has covered up to the present without a gap, the newest first.
    pub views: Vec<AgentView>,
}

/// What an agent could see during a period.
#[derive(Clone, Debug, Default)]
pub struct AgentView {
    /// Start of the period.
    pub since: Timestamp,
    /// TCP ports of the node that it could not see.
    pub hidden_ports: Vec<u16>,
    /// Subnet routes that it has watched.
    pub routes: Vec<IpNet>,
}

/// Whoever has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Initiator {
    /// A person, on any device.
    User(UserId),
    /// A tagged node.
    Node(NodeId),
    /// An address whose node is not known, which could be anyone.
    Unknown,
}

/// Last connection to a destination.
#[derive(Clone, Copy, Debug)]
pub struct SeenUse {
    /// The destination.
    pub place: Place,
    /// Its protocol and port.
    pub connection: Connection,
    /// Last activity.
    pub last: Timestamp,
}

/// Destination of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Place {
    /// A node.
    Node(NodeId),
    /// An address behind a router or an exit node.
    Address(IpAddr),
    /// Any address and port on the internet.
    Internet,
}

impl Usage {
    /// Returns the use of two kinds of access together.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            last_used: self.last_used.max(other.last_used),
            unused_since: self.unused_since.zip(other.unused_since).map(|(one, two)| one.max(two)),
        }
    }
}

/// Compares permits with observations.
pub(super) struct UsageJudge<'a> {
    engine: &'a Engine,
    state: &'a State,
    seen: &'a Observations,
    steps: Meter,
}

impl<'a> UsageJudge<'a> {
    pub(super) fn new(engine: &'a Engine, state: &'a State, seen: &'a Observations) -> Self {
        Self { engine, state, seen, steps: Meter::new("usage_steps", STEPS_MAX) }
    }

    /// Returns the time since which agents have seen all traffic that a permit allows to `hosts`.
    pub(super) fn watched_since(&self, permit: &Permit<'_>, hosts: &Hosts) -> Option<Timestamp> {
        let table = &self.engine.table;
        let is_visible = permit.login.is_none() && permit.caps.is_empty();
        if !is_visible || hosts.addresses.overlaps(&VIA_RANGE) || self.steps.is_exceeded() {
            return None;
        }
        let is_open =
            |port: &u16| opens(permit, Connection { port: Some(*port), protocol: Some(TCP) });
        let mut since = None;
        for node in table.nodes_at(&hosts.nodes) {
            since = since
                .max(Some(self.since(node.id, |view| !view.hidden_ports.iter().any(is_open))?));
        }
        let public = hosts.addresses.intersection(internet());
        let mut unrouted = hosts.addresses.minus(&public);
        let routers = table.nodes_at(&table.approved_routes.nodes_with_routes);
        for router in routers.take_while(|_| !hosts.addresses.is_empty()) {
            self.steps.add(16 * router.subnets.len());
            let routed =
                AddressSet::of(router.subnets.iter().copied()).intersection(&hosts.addresses);
            if !routed.is_empty() || !router.exits.is_empty() && !public.is_empty() {
                let sees =
                    |view: &AgentView| AddressSet::of(view.routes.iter().copied()).covers(&routed);
                since = since.max(Some(self.since(router.id, sees)?));
                unrouted = unrouted.minus(&routed);
            }
        }
        // The rest are addresses of services.
        since.filter(|_| unrouted.is_empty())
    }

    fn since(&self, node: NodeId, sees: impl Fn(&AgentView) -> bool) -> Option<Timestamp> {
        let views = &self.seen.agents.get(&node)?.views;
        self.steps
            .add(views.iter().map(|view| 1 + view.hidden_ports.len() + view.routes.len()).sum());
        views.iter().take_while(|view| sees(view)).last().map(|view| view.since)
    }

    /// Returns the use of a permit by one holder; `None` for a group as a whole.
    pub(super) fn usage(
        &self,
        permit: &Permit<'_>,
        hosts: &Hosts,
        holder: &Holder,
        watched_since: Option<Timestamp>,
    ) -> Option<Usage> {
        let (initiator, created_at) = match holder {
            Holder::Group => return None,
            Holder::Subnets(_) => return Some(Usage::default()),
            Holder::User(id) => (Initiator::User(*id), self.state.user(*id)?.created_at),
            Holder::Node(id) => (Initiator::Node(*id), self.state.node(*id)?.created_at),
        };
        let mut usage = Usage {
            last_used: None,
            unused_since: watched_since.map(|since| since.max(created_at)),
        };
        for source in [initiator, Initiator::Unknown] {
            let uses = self.seen.uses.get(&source).map_or(&[][..], Vec::as_slice);
            self.steps.add(uses.len());
            if self.steps.is_exceeded() {
                return Some(Usage::default());
            }
            for seen in uses.iter().filter(|seen| self.may_use(permit, hosts, seen)) {
                usage.unused_since = usage.unused_since.map(|since| since.max(seen.last));
                let is_certain =
                    !matches!(seen.place, Place::Internet) || hosts.addresses.covers(internet());
                if source == initiator && is_certain {
                    usage.last_used = usage.last_used.max(Some(seen.last));
                }
            }
        }
        Some(usage)
    }

    fn may_use(&self, permit: &Permit<'_>, hosts: &Hosts, seen: &SeenUse) -> bool {
        let is_host = match seen.place {
            Place::Internet => {
                return !permit.ports.is_empty()
                    && !hosts.addresses.intersection(internet()).is_empty();
            }
            Place::Address(address) => hosts.addresses.contains(address),
            Place::Node(id) => {
                self.engine.table.index(id).is_some_and(|index| hosts.nodes.contains(index))
                    || self.was_host(permit, id)
            }
        };
        is_host && opens(permit, seen.connection)
    }

    /// Returns true for a deleted node that had the tag of the destination, since servers are replaced.
    fn was_host(&self, permit: &Permit<'_>, id: NodeId) -> bool {
        let Selector::Tag(tag) = permit.destination.selector else { return false };
        self.state.node(id).is_none()
            && self.seen.agents.get(&id).is_some_and(|agent| agent.tags.contains(tag))
    }
}

/// Any rule lets a ping through, but that is no use of a rule for certain ports.
fn opens(permit: &Permit<'_>, connection: Connection) -> bool {
    permit.ports.iter().any(|open| {
        let is_meant = connection.port.is_some()
            || connection.has_protocol(open.protocol) && open.ports.contains(&PortRange::ANY);
        is_meant && connection.is_within(open.protocol, &open.ports)
    })
}
