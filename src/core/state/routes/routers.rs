//! Health of routers, and the primary router of each subnet.
//!
//! A route is active if a node advertises it and it is approved. Of several nodes with the same
//! active subnet route one is primary, so that no two peers of a netmap have it.

mod apply;
pub(crate) mod local;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_proto::state::v1::{PrimaryRow, RouterRow};
use hydrascale_types::{NodeId, Timestamp};
use ipnet::IpNet;
use serde_json::Value;

use crate::deadline::Deadline;
use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;
use crate::{AttributeKind, Node, State};

/// Attribute of a node with its priority among the routers of a subnet; the highest is preferred.
pub const ROUTER_PRIORITY: &str = "router-priority";
/// Time for which a router must work after a failure before it takes routes from a healthy one.
/// It spans ten probes, and the restarts of a service that crashes in a loop.
const FAILBACK_DELAY: Duration = Duration::from_mins(1);
/// Number of routers of a subnet that every election compares. A site usually has two or three.
const CANDIDATES: usize = 16;

/// Parses the values of the attribute [`ROUTER_PRIORITY`]: a list with one number.
pub fn parse_router_priority(values: &Value) -> Option<u16> {
    let [value] = values.as_array()?.as_slice() else {
        return None;
    };
    value.as_u64()?.try_into().ok()
}

/// Availability of a node that serves its peers, such as a router, the host of a service or a
/// recorder; the best one first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    /// Online, and it answered its last probe if it got one.
    #[default]
    Healthy,
    /// Online, but it did not answer its last probe.
    Failing,
    /// Offline, or ignored by its peers because of Tailnet Lock.
    Offline,
    /// It drops all incoming connections (`--shields-up`). That is worse than being offline, because
    /// an offline node may only have lost its connection to the replicas.
    ShieldsUp,
    /// Its key has expired; it may still have a map stream and answer probes.
    Expired,
}

/// Order in which routers are chosen: by health, then by priority, then the one that has worked the
/// longest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RouterRank {
    /// First criterion of the order.
    pub availability: Availability,
    /// Start of the failback delay. The router whose delay ends first is preferred, so that the end
    /// of a delay never moves a route to a worse router.
    recovering_since_ms: Option<i64>,
    priority: Reverse<u32>,
    returned_at_ms: i64,
}

impl RouterRank {
    /// Returns the criteria that precede all preferences: availability and recent failures.
    pub const fn health(self) -> (Availability, Option<i64>) {
        (self.availability, self.recovering_since_ms)
    }
}

impl State {
    /// Returns the primary router of a subnet. Unless one is stored, it
    /// is the online router with the lowest ID, or the lowest ID if all are offline.
    pub fn primary_router(&self, prefix: IpNet) -> Option<NodeId> {
        let stored = self.primaries.get(&prefix).map(|primary| primary.node_id);
        if stored.is_some_and(|id| self.index.pending.contains(&id)) {
            // The election follows in a later entry.
            return self.routers_of(prefix).min_by_key(|id| self.router_rank(*id));
        }
        stored.or_else(|| self.routers_of(prefix).min_by_key(|id| (!self.is_online(*id), *id)))
    }

    /// Returns the routers that share a subnet with another router, and the hosts that share a
    /// service.
    pub fn redundant_routers(&self) -> BTreeSet<NodeId> {
        let routes = || self.subnet_routers();
        let neighbours = routes().zip(routes().skip(1));
        let shared = neighbours.filter(|(one, next)| one.0 == next.0);
        let routers = shared.flat_map(|(one, next)| [one.1, next.1]);
        routers.chain(self.redundant_hosts()).collect()
    }

    /// Returns the online routers that did not answer their last probe, in ID order.
    pub fn failing_routers(&self) -> impl Iterator<Item = NodeId> {
        let failing = self.routers.values().filter(|row| row.failing);
        failing.map(|row| NodeId(row.node_id))
    }

    /// Returns the active subnet routes of all nodes.
    pub fn subnets(&self) -> BTreeSet<IpNet> {
        let mut subnets = Vec::from_iter(self.subnet_routers().map(|(prefix, _)| *prefix));
        subnets.dedup();
        BTreeSet::from_iter(subnets)
    }

    /// Returns the availability of a node for its peers.
    pub fn availability(&self, id: NodeId) -> Availability {
        self.router_rank(id).availability
    }

    /// Returns the rank of a node among the routers of a subnet or the hosts of a service.
    pub fn router_rank(&self, id: NodeId) -> RouterRank {
        let row = self.router_row(id);
        let announced = self.effective_now(Timestamp::default());
        let node = self.node(id);
        let availability = match (self.is_online(id) && !self.is_locked_out(id), row.failing) {
            _ if node.is_some_and(|node| node.is_expired(announced)) => Availability::Expired,
            _ if node.is_some_and(|node| node.hostinfo.shields_up) => Availability::ShieldsUp,
            (true, false) => Availability::Healthy,
            (true, true) => Availability::Failing,
            (false, _) => Availability::Offline,
        };
        let is_recovering = row.has_failed && availability == Availability::Healthy;
        RouterRank {
            availability,
            recovering_since_ms: is_recovering.then_some(row.returned_at_ms),
            priority: Reverse(row.priority),
            returned_at_ms: row.returned_at_ms,
        }
    }

    /// Returns true if a subnet can move back to a router from a healthy one.
    fn has_failback(&self, prefix: IpNet) -> bool {
        let preferred = &self.index.with_router_priority;
        self.routes_regionally()
            || !preferred.is_empty()
                && (self.is_crowded(prefix)
                    || self.routers_of(prefix).any(|id| preferred.contains(&id)))
    }

    /// Returns true if the subnet has too many routers to look at all of them after each change.
    fn is_crowded(&self, prefix: IpNet) -> bool {
        self.index.routers_by_subnet.get(prefix).nth(CANDIDATES).is_some()
    }

    /// Returns what a node offers to its peers in vain because its shields are up, such as "a subnet
    /// router".
    pub fn shielded_role(&self, node: &Node) -> Option<&'static str> {
        if !node.hostinfo.shields_up {
            return None;
        }
        let roles = [
            (node.hostinfo.app_connector == Some(true), "an app connector"),
            (node.subnets().next().is_some(), "a subnet router"),
            (node.active_routes().next().is_some(), "an exit node"),
            (self.may_host(node.id), "the host of a service"),
            (node.hostinfo.peer_relay, "a peer relay"),
        ];
        roles.into_iter().find_map(|(has, role)| has.then_some(role))
    }

    /// Returns true if the node has active routes that its peers can use, whatever its probes show.
    pub(crate) fn is_usable_router(&self, id: NodeId) -> bool {
        self.is_online_router(id) && self.router_rank(id).availability < Availability::Offline
    }

    pub(crate) fn is_online_router(&self, id: NodeId) -> bool {
        let node = self.node(id).filter(|_| self.is_online(id));
        node.is_some_and(|node| node.active_routes().next().is_some() || self.may_host(id))
    }

    /// Returns true if Tailnet Lock is on and the node lacks a valid signature.
    pub fn is_locked_out(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| self.lock.locks_out(node))
    }

    pub(crate) fn router_row(&self, id: NodeId) -> RouterRow {
        let row = self.routers.get(&id).copied().unwrap_or_default();
        RouterRow { node_id: id.0, ..row }
    }

    pub(crate) fn routers_of(&self, prefix: IpNet) -> impl Iterator<Item = NodeId> {
        self.index
            .routers_by_subnet
            .get(prefix)
            .copied()
            .filter(|id| !self.index.pending.contains(id))
    }

    pub(crate) fn subnet_routers(&self) -> impl Iterator<Item = &(IpNet, NodeId)> {
        self.index.routers_by_subnet.iter().filter(|(_, id)| !self.index.pending.contains(id))
    }

    pub(crate) fn index_router(
        &mut self,
        id: &NodeId,
        _old: Option<&RouterRow>,
        new: Option<&RouterRow>,
    ) {
        let end = new
            .filter(|row| row.has_failed && !row.failing && row.returned_at_ms != 0)
            .map(|row| Timestamp::from_unix_ms(row.returned_at_ms).saturating_add(FAILBACK_DELAY));
        self.index.deadlines.set(Deadline::Failback(*id), end);
    }

    pub(crate) fn validate_router(&self, router: &RouterRow) -> Result<(), RowError> {
        self.require_node(NodeId(router.node_id))
    }

    pub(crate) fn validate_primary(&self, primary: &Primary) -> Result<(), RowError> {
        self.require_node(primary.node_id)
    }
}

impl Node {
    /// Returns the routes that are both advertised and approved, sorted; none if the node is not
    /// authorized.
    pub fn active_routes(&self) -> impl Iterator<Item = IpNet> {
        let approved = if self.is_authorized() { &self.approved_routes[..] } else { &[] };
        approved.iter().copied().filter(|route| self.hostinfo.advertises(route))
    }

    /// Returns true if the route is approved, whether or not the node advertises it.
    pub(crate) fn has_approved(&self, route: &IpNet) -> bool {
        self.approved_routes.binary_search(route).is_ok()
    }

    /// Returns true if two versions of a node have the same routes in the indexes.
    pub(crate) fn has_routes_of(&self, other: &Self) -> bool {
        self.awaits_approval == other.awaits_approval
            && self.owner_suspended == other.owner_suspended
            && self.approved_routes == other.approved_routes
            && (Arc::ptr_eq(&self.hostinfo, &other.hostinfo)
                || self.hostinfo.sorted_routes == other.hostinfo.sorted_routes)
    }

    /// Returns the value of the attribute [`ROUTER_PRIORITY`]; 0 without a valid one.
    pub fn router_priority(&self) -> u16 {
        self.attributes
            .of_kind(AttributeKind::Capability)
            .find(|(name, _)| *name == ROUTER_PRIORITY)
            .and_then(|(_, values)| parse_router_priority(&values))
            .unwrap_or(0)
    }

    /// Like [`Self::subnets`], but a pending node keeps its subnets.
    pub(crate) fn indexed_subnets(&self) -> impl Iterator<Item = IpNet> {
        let is_indexed = !self.awaits_approval && !self.owner_suspended;
        let approved = self.approved_routes.iter().copied().take_while(move |_| is_indexed);
        approved.filter(|route| route.prefix_len() > 0 && self.hostinfo.advertises(route))
    }

    /// Returns the active routes without exit routes.
    pub(crate) fn subnets(&self) -> impl Iterator<Item = IpNet> {
        self.active_routes().filter(|route| route.prefix_len() > 0)
    }
}

/// Primary router of a subnet that has several routers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Primary {
    pub(crate) prefix: IpNet,
    pub(crate) node_id: NodeId,
}

impl Codec for Primary {
    type Message = PrimaryRow;

    fn to_bytes(&self) -> Bytes {
        encode(&PrimaryRow { prefix: self.prefix.to_string(), node_id: self.node_id.0 })
    }

    fn from_message(row: PrimaryRow) -> Result<Self, RowError> {
        let prefix = row.prefix.parse().map_err(|_| RowError::Field("prefix"))?;
        Ok(Self { prefix, node_id: NodeId(row.node_id) })
    }
}
