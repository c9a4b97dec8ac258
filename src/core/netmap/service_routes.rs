//! The host to which each viewer is routed for a service.
//!
//! A client uses one peer for an address, so the server chooses. The choice is a function of the
//! state: rendezvous hashing among the best hosts, those in the viewer's region first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_policy::Engine;
use hydrascale_state::{Availability, Change, Service, State};
use hydrascale_types::{Meter, NodeId, RegionId};
use ipnet::IpNet;

use super::NetmapInput;

/// Number of groups into which the viewers of a region are divided. All viewers of a group use the
/// same hosts, so they can share their messages.
const SLOTS: u64 = 64;

/// Steps for finding a service and a viewer. Ranking one host is one step.
const LOOKUP_STEPS: usize = 16;

/// All that the choice of hosts and routers needs to know about a viewer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Placement {
    slot: u64,
    region: Option<RegionId>,
    /// The viewer, if it gets connections for some service.
    host: Option<NodeId>,
}

/// Hosts that get traffic, for one state.
#[derive(Debug, Default, PartialEq)]
pub struct ServiceRoutes {
    /// Services that have such hosts, by name.
    services: BTreeMap<String, RoutedService>,
    /// Names of the services by host, sorted.
    by_host: BTreeMap<NodeId, Vec<String>>,
}

#[derive(Debug, PartialEq)]
struct RoutedService {
    routes: Vec<IpNet>,
    /// Hosts, in the order of their IDs.
    candidates: Vec<Candidate>,
}

#[derive(Debug, PartialEq)]
struct Candidate {
    id: NodeId,
    region: Option<RegionId>,
    /// Hash of the service and the host.
    seed: u64,
}

impl ServiceRoutes {
    pub(super) fn of(state: &State, engine: &Engine) -> Self {
        let mut routes = Self::default();
        for hosted in engine.services() {
            let service = &hosted.service;
            let candidates = candidates(state, service, &hosted.hosts);
            for candidate in &candidates {
                let names = routes.by_host.entry(candidate.id).or_default();
                names.push(service.name.clone());
            }
            if !candidates.is_empty() {
                let routed = RoutedService {
                    routes: service.addresses.iter().copied().map(IpNet::from).collect(),
                    candidates,
                };
                routes.services.insert(service.name.clone(), routed);
            }
        }
        routes
    }

    /// Returns the routes of a later state; the same `Arc` if they are equal.
    pub(super) fn follow(
        self: &Arc<Self>,
        state: &State,
        engine: &Engine,
        change: &Change,
    ) -> Arc<Self> {
        let advertises = |id: &NodeId| state.services().report(*id).is_some();
        let may_differ = change.services
            || change.policy
            || change.signatures
            || change.nodes.keys().any(advertises);
        let next = may_differ.then(|| Self::of(state, engine)).filter(|next| *next != **self);
        next.map_or_else(|| Arc::clone(self), Arc::new)
    }

    /// Returns true if some viewers may be routed to this node for this service.
    pub fn serves(&self, id: NodeId, service: &Service) -> bool {
        let names = self.by_host.get(&id);
        names.is_some_and(|names| names.binary_search(&service.name).is_ok())
    }

    /// Returns the number of services for which some viewers may be routed to this node.
    pub fn count_on(&self, id: NodeId) -> usize {
        self.by_host.get(&id).map_or(0, Vec::len)
    }

    /// Returns true if some viewers may be routed to this node.
    pub fn has_host(&self, id: NodeId) -> bool {
        self.by_host.contains_key(&id)
    }
}

/// Returns the hosts with the best availability among those that are not drained and serve all
/// ports. A host that is offline stays a candidate if no other is better: it may only have lost
/// its connection to the replicas.
fn candidates(state: &State, service: &Service, hosts: &[NodeId]) -> Vec<Candidate> {
    let ready = || hosts.iter().copied().filter(move |id| is_ready(state, service, *id));
    let best = ready()
        .map(|id| state.availability(id))
        .min()
        .filter(|best| *best != Availability::Expired);
    let chosen = ready().filter(|id| Some(state.availability(*id)) == best);
    let [a, b, c, d, e, f, g, h, ..] = *blake3::hash(service.name.as_bytes()).as_bytes();
    let of_service = u64::from_le_bytes([a, b, c, d, e, f, g, h]);
    let candidate = |id: NodeId| Candidate {
        id,
        region: state.node(id).and_then(|node| state.services().region_of(node)),
        seed: mix(of_service ^ id.0),
    };
    chosen.map(candidate).collect()
}

/// Returns true if a host is not drained and serves all ports of a service.
pub fn is_ready(state: &State, service: &Service, host: NodeId) -> bool {
    let advertised = state.services().advertised(host, &service.name);
    advertised
        .is_some_and(|advertised| advertised.active && service.missing_port(advertised).is_none())
}

impl RoutedService {
    fn host_for(&self, placement: Placement) -> Option<NodeId> {
        self.candidates.iter().max_by_key(|host| host.rank(placement)).map(|host| host.id)
    }

    /// Returns true if [`Self::host_for`] returns this node. It stops at the first better host, so
    /// testing all hosts takes n log n steps on average.
    fn chooses(&self, id: NodeId, placement: Placement) -> bool {
        let rank = self.candidate(id).map(|host| host.rank(placement));
        rank.is_some_and(|rank| self.candidates.iter().all(|other| other.rank(placement) <= rank))
    }

    fn candidate(&self, id: NodeId) -> Option<&Candidate> {
        self.candidates.get(self.candidates.binary_search_by_key(&id, |host| host.id).ok()?)
    }
}

impl Candidate {
    /// Returns a key that is highest for the best host, and differs for all hosts of a service.
    fn rank(&self, placement: Placement) -> (bool, u64) {
        let is_near = self.region.is_some() && self.region == placement.region;
        // Neighbouring slots rank the hosts in opposite orders, so that even two viewers differ.
        let score = mix(self.seed ^ (placement.slot / 2));
        let is_reversed = placement.slot % 2 == 1;
        (is_near, if is_reversed { !score } else { score })
    }
}

/// Returns a hash of a number (the last step of SplitMix64), which is equal in all builds.
const fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

impl NetmapInput {
    /// Returns the placement of a viewer; it is equal for all viewers if no service has a host and
    /// no route is regional.
    pub(super) fn placement(&self, viewer: NodeId) -> Placement {
        if self.services.by_host.is_empty() {
            let region = self.state.routing_region(viewer).filter(|_| !self.regional().is_empty());
            return Placement { region, ..Placement::default() };
        }
        let node = self.state.node(viewer);
        Placement {
            slot: viewer.0 % SLOTS,
            region: node.and_then(|node| self.state.services().region_of(node)),
            host: Some(viewer).filter(|id| self.services.has_host(*id)),
        }
    }

    /// Returns the addresses of the services that a viewer reaches through a peer.
    pub fn service_routes(&self, viewer: NodeId, peer: NodeId) -> impl Iterator<Item = IpNet> {
        let names = self.services.by_host.get(&peer).into_iter().flatten();
        names
            .filter_map(move |name| self.routed_for(viewer, name))
            .filter(move |service| service.chooses(peer, self.placement(viewer)))
            .flat_map(|service| &service.routes)
            .copied()
    }

    /// Returns the host of a service for a viewer, and the addresses of the service.
    fn service_route(&self, viewer: NodeId, name: &str) -> Option<(NodeId, &[IpNet])> {
        let service = self.routed_for(viewer, name)?;
        Some((service.host_for(self.placement(viewer))?, &service.routes))
    }

    /// Returns a service if the viewer gets a route to it.
    fn routed_for(&self, viewer: NodeId, name: &str) -> Option<&RoutedService> {
        let service = self.services.services.get(name)?;
        // A host that gets connections also answers its own.
        (self.engine.may_use_service(viewer, name) && service.candidate(viewer).is_none())
            .then_some(service)
    }

    /// Returns the viewers that get another route in a later input because a service has other
    /// candidates or addresses. Once the meter is exceeded, the remaining viewers of the hosts are included.
    pub(super) fn rerouted_viewers(&self, after: &Self, meter: &Meter) -> Vec<NodeId> {
        if Arc::ptr_eq(&self.services, &after.services) {
            return Vec::new();
        }
        let [old, new] = [self, after].map(|input| &input.services.services);
        let mut changed = BTreeSet::new();
        let mut hosts = BTreeSet::new();
        for (name, service) in old.iter().chain(new) {
            if old.get(name) != new.get(name) {
                changed.insert(name.as_str());
                hosts.extend(service.candidates.iter().map(|host| host.id));
            }
        }
        // The policy engine reports the viewers that gain or lose a host or a service.
        let engine = &after.engine;
        let mut usable_by_class = BTreeMap::new();
        let mut viewers = engine.viewers(&hosts);
        viewers.retain(|&viewer| {
            if meter.is_exceeded() {
                return true;
            }
            let usable = usable_by_class.entry(engine.route_class(viewer)).or_insert_with(|| {
                meter.add(changed.len() * LOOKUP_STEPS);
                let names = changed.iter().copied();
                Vec::from_iter(names.filter(|name| engine.may_use_service(viewer, name)))
            });
            let mut names = usable.iter();
            names.any(|name| {
                for service in [old, new].into_iter().filter_map(|services| services.get(*name)) {
                    meter.add(LOOKUP_STEPS + service.candidates.len());
                }
                self.service_route(viewer, name) != after.service_route(viewer, name)
            })
        });
        viewers
    }

    /// Returns the hosts through which a viewer reaches other addresses in a later input.
    pub(super) fn moved_hosts(&self, after: &Self, viewer: NodeId) -> BTreeSet<NodeId> {
        let mut moved = BTreeSet::new();
        if Arc::ptr_eq(&self.services, &after.services)
            && (self.services.by_host.is_empty()
                || self.placement(viewer) == after.placement(viewer)
                    && self.engine.has_same_services(&after.engine, viewer))
        {
            return moved;
        }
        for name in [self, after].iter().flat_map(|side| side.services.services.keys()) {
            let [old, new] = [self, after].map(|input| input.service_route(viewer, name));
            if old != new {
                moved.extend(old.into_iter().chain(new).map(|(host, _)| host));
            }
        }
        moved.retain(|id| self.engine.sees(viewer, *id) && after.engine.sees(viewer, *id));
        moved
    }
}
