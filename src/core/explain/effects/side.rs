//! One of the two compared states.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_netmap::dns::profiles_of;
use hydrascale_netmap::{NetmapInput, NodeContext};
use hydrascale_policy::StandIn;
use hydrascale_policy::inbound::{Inbound, InboundReader};
use hydrascale_state::Node;
use hydrascale_types::{Meter, NodeId, RegionId, UserId};
use ipnet::IpNet;
use smallvec::SmallVec;

/// Steps that it takes to test one rule, router or route for a node.
const TEST_STEPS: usize = 8;

/// Netmap input, with the nodes as they take part in connections.
pub(super) struct Side {
    pub(super) input: NetmapInput,
    pub(super) devices: Arc<BTreeMap<NodeId, Device>>,
    /// Usable routers and hosts of services.
    pub(super) carriers: BTreeSet<NodeId>,
    /// Steps that it takes to choose the routes of one router.
    routing_steps: usize,
}

/// Real node or stand-in.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Device {
    pub(super) owner: Option<UserId>,
    /// Addresses that peers get; none while the node cannot connect.
    pub(super) addresses: SmallVec<IpAddr, 2>,
    pub(super) is_expired: bool,
    pub(super) runs_ssh: bool,
    /// Region by which it is matched with routers.
    pub(super) region: Option<RegionId>,
    /// Targets of its DNS profiles.
    pub(super) profiles: Arc<[String]>,
}

/// Routes in the netmap of one viewer, by peer.
#[derive(Default, PartialEq)]
pub(super) struct Routes {
    pub(super) subnets: BTreeMap<NodeId, BTreeSet<IpNet>>,
    pub(super) services: BTreeMap<NodeId, BTreeSet<IpNet>>,
}

impl Side {
    /// Returns the sides before and after a change. They share their devices if these are equal.
    pub(super) fn pair([before, after]: [NodeContext<'_>; 2], meter: &Meter) -> [Self; 2] {
        let old = Arc::new(devices(before, before.input.state.nodes(), meter));
        let new = match has_devices(after, before, &old, meter) {
            true => Arc::clone(&old),
            false => Arc::new(devices(after, after.input.state.nodes(), meter)),
        };
        [Self::of(before.input, old), Self::of(after.input, new)]
    }

    fn of(input: &NetmapInput, devices: Arc<BTreeMap<NodeId, Device>>) -> Self {
        let engine = &input.engine;
        let hosts = engine.services().flat_map(|hosted| hosted.hosts.iter().copied());
        let has_via = engine.document().grants.iter().flatten().any(|grant| !grant.via.is_empty());
        let routing_steps = if has_via { engine.rule_count() / 2 } else { 0 };
        let side = Self { input: input.clone(), devices, carriers: BTreeSet::new(), routing_steps };
        let carriers =
            engine.nodes_with_routes().chain(hosts).filter(|id| side.is_usable(*id)).collect();
        Self { carriers, ..side }
    }

    pub(super) fn with_stand_ins(&self, stand_ins: &BTreeMap<NodeId, StandIn>) -> Self {
        let mut input = self.input.clone();
        input.engine = Arc::new(input.engine.with_stand_ins(stand_ins));
        let mut devices = BTreeMap::clone(&self.devices);
        for (id, stand_in) in stand_ins {
            devices.insert(
                *id,
                Device {
                    addresses: stand_in.addresses.iter().copied().collect(),
                    ..Device::default()
                },
            );
        }
        Self { input, devices: Arc::new(devices), carriers: self.carriers.clone(), ..*self }
    }

    pub(super) fn addresses(&self, id: NodeId) -> &[IpAddr] {
        self.devices.get(&id).map_or(&[], |device| device.addresses.as_slice())
    }

    /// Returns true if the node exists, is authorized, has not expired and is not locked out.
    pub(super) fn is_usable(&self, id: NodeId) -> bool {
        !self.addresses(id).is_empty()
    }

    /// Returns true if the node is sent peers and rules.
    pub(super) fn is_served(&self, id: NodeId) -> bool {
        self.devices.get(&id).is_some_and(|device| !device.is_expired)
    }

    pub(super) fn peers(&self, viewer: NodeId) -> Vec<NodeId> {
        match self.is_served(viewer) {
            true => self.input.engine.peers(viewer).collect(),
            false => Vec::new(),
        }
    }

    pub(super) fn reader<'a>(&'a self, meter: &'a Meter) -> InboundReader<'a> {
        let addresses = self.devices.values().flat_map(|device| device.addresses.iter().copied());
        InboundReader::new(&self.input.engine, &self.input.locked_out, addresses.collect(), meter)
    }

    /// Returns the filter of a node, and the SSH policy that it gets if it runs Tailscale SSH.
    pub(super) fn inbound(
        &self,
        id: NodeId,
        reader: &mut InboundReader<'_>,
        meter: &Meter,
    ) -> Inbound {
        let input = &self.input;
        meter.add(input.engine.rule_count() * TEST_STEPS);
        if !self.is_served(id) || meter.is_exceeded() {
            return Inbound::default();
        }
        let filter = input.complete_filter(id, input.engine.abridged_filter(id));
        reader.read(filter, input.ssh_server_policy(id))
    }

    /// Returns the routes of a viewer through the carriers in `among`.
    pub(super) fn routes(&self, viewer: NodeId, among: &BTreeSet<NodeId>, meter: &Meter) -> Routes {
        let input = &self.input;
        let mut routes = Routes::default();
        if !self.is_served(viewer) {
            return routes;
        }
        meter.add(among.len() * TEST_STEPS);
        let carriers =
            self.carriers.intersection(among).copied().take_while(|_| !meter.is_exceeded());
        for peer in carriers.filter(|peer| *peer != viewer && input.engine.sees(viewer, *peer)) {
            let subnets = input.subnet_routes(viewer, peer);
            let services = BTreeSet::from_iter(input.service_routes(viewer, peer));
            let hosted = input.services.count_on(peer);
            let tested = input.primary(peer).len() + subnets.len() + hosted;
            meter.add(self.routing_steps + tested * TEST_STEPS);
            routes.subnets.extend((!subnets.is_empty()).then_some((peer, subnets)));
            routes.services.extend((!services.is_empty()).then_some((peer, services)));
        }
        routes
    }
}

/// Returns true if `after` has the devices `known` of `before`. It reads only the nodes that differ,
/// and returns false if anything else differs on which a device depends.
fn has_devices(
    after: NodeContext<'_>,
    before: NodeContext<'_>,
    known: &BTreeMap<NodeId, Device>,
    meter: &Meter,
) -> bool {
    let (old, new) = (&before.input.state, &after.input.state);
    let has_same_basis = Arc::ptr_eq(&before.input.engine, &after.input.engine)
        && before.now == after.now
        && old.node_count() == new.node_count()
        && old.lock() == new.lock()
        && old.dns_profiles() == new.dns_profiles()
        && old.routes_regionally() == new.routes_regionally()
        && (!new.routes_regionally() || old.services() == new.services());
    has_same_basis && {
        let ids = new.differing_nodes(old);
        let changed = devices(after, ids.iter().filter_map(|id| new.node(*id)), meter);
        ids.iter().all(|id| changed.get(id) == known.get(id))
    }
}

fn devices<'a>(
    context: NodeContext<'_>,
    nodes: impl Iterator<Item = &'a Arc<Node>>,
    meter: &Meter,
) -> BTreeMap<NodeId, Device> {
    let (state, engine) = (&context.input.state, &context.input.engine);
    let groups = &engine.document().names.groups;
    let targets = state.dns_profiles().iter().map(|profile| groups.get(&profile.target));
    let profile_steps: usize = targets.map(|group| TEST_STEPS + group.map_or(0, Vec::len)).sum();
    let mut by_owner: BTreeMap<_, Arc<[String]>> = BTreeMap::new();
    let mut devices = Vec::with_capacity(nodes.size_hint().0);
    for node in nodes {
        let owner = (!state.dns_profiles().is_empty()).then_some((node.user_id, &node.tags));
        let profiles = by_owner.entry(owner).or_insert_with(|| {
            meter.add(profile_steps);
            let found = (!meter.is_exceeded()).then(|| profiles_of(state, engine, node));
            found.into_iter().flatten().map(|profile| profile.target.clone()).collect()
        });
        let ipv4 = node.ipv4.filter(|_| node.ipv6.is_none() || !engine.hides_ipv4(node.id));
        let addresses = [ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
        let is_usable = node.has_access(context.now) && !state.lock().locks_out(node);
        let device = Device {
            owner: node.user_id.filter(|_| !node.is_tagged()),
            addresses: addresses.into_iter().flatten().filter(|_| is_usable).collect(),
            is_expired: node.is_expired(context.now),
            runs_ssh: !node.hostinfo.ssh_host_keys.is_empty(),
            region: state.routing_region(node.id),
            profiles: Arc::clone(profiles),
        };
        devices.push((node.id, device));
    }
    BTreeMap::from_iter(devices)
}

/// Returns the IDs of the nodes of either side.
pub(super) fn all_ids(sides: &[Side; 2]) -> BTreeSet<NodeId> {
    sides.iter().flat_map(|side| side.devices.keys().copied()).collect()
}
