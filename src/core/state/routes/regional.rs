//! Regional routing: each region has its own primary router for a subnet, and a viewer uses the
//! primary of the nearest region. The choice is a function of the state, and is not stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hydrascale_types::{NodeId, RegionId};
use ipnet::IpNet;

use crate::{Node, State};

/// Unit in which latencies are compared. Clients ignore smaller differences between regions too.
const LATENCY_STEP_MS: u128 = 10;

/// Subnets whose routers are in several regions. It is empty while regional routing is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionalRoutes {
    /// Primaries of the regions by carried prefix, the preferred one first.
    pub(super) primaries: BTreeMap<IpNet, Vec<NodeId>>,
    /// All routers of these subnets, because a grant with `via` can select any of them.
    locations: BTreeMap<NodeId, Location>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Location {
    region: Option<RegionId>,
    /// Latencies to the relays as the router has reported them, in steps.
    latencies: BTreeMap<RegionId, u128>,
}

/// Distance of a router from a region; the nearest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    SameRegion,
    Measured(u128),
    Unknown,
}

impl RegionalRoutes {
    pub(super) fn of(state: &State) -> Self {
        let mut routes = Self::default();
        if !state.routes_regionally() {
            return routes;
        }
        for route in state.subnets() {
            let primaries = routes.add_routers(state, route);
            // As in the route table, the more specific of two routes keeps a prefix.
            routes.primaries.extend(
                state.carried_by(route).into_iter().map(|carried| (carried, primaries.clone())),
            );
        }
        routes.primaries.retain(|_, primaries| primaries.len() > 1);
        routes
    }

    /// Locates the routers of a subnet and returns its primaries, unless all are in one region.
    fn add_routers(&mut self, state: &State, route: IpNet) -> Vec<NodeId> {
        let nodes = || state.routers_of(route).filter_map(|id| state.node(id));
        if BTreeSet::from_iter(nodes().map(|node| state.services.region_of(node))).len() < 2 {
            return Vec::new();
        }
        for node in nodes() {
            self.locations.entry(node.id).or_insert_with(|| Location::of(state, node));
        }
        let primary = state.primary_router(route);
        let health = |id| state.router_rank(id).health();
        let best = state.routers_of(route).map(health).min();
        let mut routers =
            Vec::from_iter(state.routers_of(route).filter(|id| Some(health(*id)) == best));
        routers.sort_by_cached_key(|id| (Some(*id) != primary, state.router_rank(*id)));
        self.first_of_each_region(&routers).collect()
    }

    /// Returns the router for the viewers of a region. `routers` are equally healthy, and in the
    /// order of preference.
    pub fn nearest(&self, region: Option<RegionId>, routers: &[NodeId]) -> Option<NodeId> {
        self.first_of_each_region(routers).min_by_key(|id| {
            let ends = self.locations.get(id).zip(region);
            ends.map_or(Distance::Unknown, |(location, region)| location.distance(region))
        })
    }

    /// Skips a router without a region, unless it is the preferred one.
    fn first_of_each_region(&self, routers: &[NodeId]) -> impl Iterator<Item = NodeId> {
        let mut seen = BTreeSet::new();
        routers.iter().copied().filter(move |id| {
            let region = self.locations.get(id).and_then(|location| location.region);
            (region.is_some() || seen.is_empty()) && seen.insert(region)
        })
    }

    /// Returns true if the viewers of a region use another primary than `router` for a prefix.
    pub fn prefers_other(&self, region: Option<RegionId>, prefix: IpNet, router: NodeId) -> bool {
        let primaries = self.primaries.get(&prefix);
        primaries.is_some_and(|primaries| self.nearest(region, primaries) != Some(router))
    }

    /// Returns the nodes whose routes can depend on the region of the viewer.
    pub fn routers(&self) -> impl Iterator<Item = NodeId> {
        self.locations.keys().copied()
    }

    /// Returns true if the node is one of [`Self::routers`].
    pub fn has_router(&self, id: NodeId) -> bool {
        self.locations.contains_key(&id)
    }

    /// Returns true if no route depends on the region of the viewer.
    pub fn is_empty(&self) -> bool {
        self.locations.is_empty()
    }
}

impl Location {
    fn of(state: &State, node: &Node) -> Self {
        let mut latencies = BTreeMap::new();
        // The keys have the forms `900-v4` and `900-v6`.
        for (key, seconds) in node.full_hostinfo().net_info.unwrap_or_default().derp_latency {
            if let Some(region) = key.split_once('-').and_then(|(region, _)| region.parse().ok())
                && let Ok(latency) = Duration::try_from_secs_f64(seconds)
            {
                let steps = latency.as_millis() / LATENCY_STEP_MS;
                let lowest = latencies.entry(RegionId(region)).or_insert(steps);
                *lowest = steps.min(*lowest);
            }
        }
        Self { region: state.services.region_of(node), latencies }
    }

    fn distance(&self, region: RegionId) -> Distance {
        if self.region == Some(region) {
            return Distance::SameRegion;
        }
        self.latencies.get(&region).copied().map_or(Distance::Unknown, Distance::Measured)
    }
}

impl State {
    /// Returns true if regional routing is on.
    pub fn routes_regionally(&self) -> bool {
        self.settings().is_some_and(|settings| settings.regional_routing)
    }

    /// Returns the region by which a node is matched with routers; `None` if regional routing is off.
    pub fn routing_region(&self, id: NodeId) -> Option<RegionId> {
        self.routes_regionally().then(|| self.services.region_of(self.node(id)?))?
    }
}
