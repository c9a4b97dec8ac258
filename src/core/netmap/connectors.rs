//! App connectors: nodes that resolve the domains of an application for their peers, and advertise
//! routes to the addresses in the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use hydrascale_policy::{APP_CONNECTORS, Application, Engine};
use hydrascale_state::{Availability, Change, Node, State};
use hydrascale_types::tailcfg::{CapMap, Resolver};
use hydrascale_types::{NodeId, RegionId, Timestamp};

/// Maximum number of resolvers per application: a client sends each query to all of them.
const RESOLVERS_MAX: usize = 4;

fn applications(attributes: &CapMap) -> impl Iterator<Item = Application> {
    Application::all(attributes.get(APP_CONNECTORS).into_iter().flatten())
}

#[derive(Clone, PartialEq)]
struct Connector {
    peer_api: SocketAddrV4,
    tags: Vec<String>,
    availability: Availability,
    /// `None` while regional routing is off.
    region: Option<RegionId>,
}

impl Connector {
    /// Returns `None` unless the node offers to be a connector and the policy names it as one.
    fn of(node: &Node, state: &State, engine: &Engine) -> Option<Self> {
        let announced = state.effective_now(Timestamp::default());
        if node.hostinfo.app_connector != Some(true)
            || !node.has_access(announced)
            || state.lock().locks_out(node)
            || engine.hides_ipv4(node.id)
            || !engine.serves_application(node)
        {
            return None;
        }
        let mut services = node.hostinfo.peer_api.iter();
        let port = services.find(|service| service.proto == "peerapi4")?.port;
        Some(Self {
            peer_api: SocketAddrV4::new(node.ipv4?, port),
            tags: node.tags.clone(),
            availability: state.availability(node.id),
            region: state.routing_region(node.id),
        })
    }

    fn refuses(&self) -> bool {
        self.availability == Availability::ShieldsUp
    }

    fn resolver(&self) -> Resolver {
        Resolver { addr: format!("http://{}/dns-query", self.peer_api), ..Resolver::default() }
    }
}

/// App connectors of one state. Cloning is cheap.
#[derive(Clone, PartialEq)]
pub struct Connectors(imbl::OrdMap<NodeId, Connector>);

impl Connectors {
    pub(super) fn of(state: &State, engine: &Engine) -> Self {
        let nodes = state.nodes_offering_routes();
        Self(
            nodes.filter_map(|node| Some((node.id, Connector::of(node, state, engine)?))).collect(),
        )
    }

    /// Returns the connectors of the state after a change.
    pub(super) fn follow(&self, state: &State, engine: &Engine, change: &Change) -> Self {
        if change.policy || change.settings || change.signatures || !change.users.is_empty() {
            return Self::of(state, engine);
        }
        let mut next = self.clone();
        for id in change.nodes.keys() {
            match state.node(*id).and_then(|node| Connector::of(node, state, engine)) {
                Some(connector) => next.0.insert(*id, connector),
                None => next.0.remove(id),
            };
        }
        next
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the nodes that are app connectors.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// Returns true if the node is an app connector.
    pub fn contains(&self, id: NodeId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns true if the change from `before` may change the DNS routes of a viewer.
    pub(super) fn may_differ(&self, before: &Self, change: &Change, viewer: NodeId) -> bool {
        let is_changed = |id: &NodeId| change.nodes.get(id).is_some_and(|node| node.full);
        let by_policy = change.policy
            || !change.users.is_empty()
            || change.nodes.contains_key(&viewer)
            || self.0.keys().any(is_changed);
        self != before || (by_policy && !self.0.is_empty())
    }

    /// Returns the split DNS routes of a viewer. A connector gets none, because it would forward
    /// the queries of its peers to another connector, and that one back.
    pub(super) fn dns_routes(
        &self,
        state: &State,
        engine: &Engine,
        viewer: NodeId,
    ) -> BTreeMap<String, Vec<Resolver>> {
        let mut routes = BTreeMap::new();
        if self.0.is_empty() || self.contains(viewer) {
            return routes;
        }
        let queryable = engine.queryable(viewer, self.nodes());
        let usable = queryable.iter().filter_map(|id| self.0.get(id));
        let ranking = Ranking::new(usable.collect(), state.routing_region(viewer));
        for app in applications(&engine.attributes(viewer)) {
            let resolvers = ranking.resolvers(&app);
            if !resolvers.is_empty() {
                let suffixes = app.domains.iter().filter_map(|domain| suffix(domain));
                routes.extend(suffixes.map(|suffix| (suffix, resolvers.clone())));
            }
        }
        routes
    }
}

/// The connectors that one viewer may use.
struct Ranking<'a> {
    /// The best first.
    connectors: Vec<&'a Connector>,
    /// Positions of the best connectors of each tag, and of `*`.
    best: BTreeMap<&'a str, Vec<usize>>,
}

impl<'a> Ranking<'a> {
    fn new(mut connectors: Vec<&'a Connector>, region: Option<RegionId>) -> Self {
        connectors.sort_by_key(|connector| {
            (connector.refuses(), connector.availability, connector.region != region)
        });
        let mut best: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (position, connector) in connectors.iter().copied().enumerate() {
            for name in connector.tags.iter().map(String::as_str).chain(["*"]) {
                let positions = best.entry(name).or_default();
                if positions.len() < RESOLVERS_MAX {
                    positions.push(position);
                }
            }
        }
        Self { connectors, best }
    }

    fn resolvers(&self, app: &Application) -> Vec<Resolver> {
        let lists = app.connectors.iter().filter_map(|name| self.best.get(name.as_str()));
        let positions = BTreeSet::from_iter(lists.flatten().copied());
        let serving =
            positions.iter().filter_map(|position| self.connectors.get(*position).copied());
        // Without any resolver, the traffic of the application would bypass its connectors.
        let all_refuse = serving.clone().all(Connector::refuses);
        serving
            .filter(|connector| all_refuse || !connector.refuses())
            .take(RESOLVERS_MAX)
            .map(Connector::resolver)
            .collect()
    }
}

/// Returns the DNS suffix of `example.com` or `*.example.com`; `None` for an invalid domain.
fn suffix(domain: &str) -> Option<String> {
    let name = domain.strip_prefix("*.").unwrap_or(domain).trim_end_matches('.');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.chars().all(is_allowed);
    (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_ascii_lowercase())
}
