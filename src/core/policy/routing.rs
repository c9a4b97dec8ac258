//! Routes of a peer that are sent to a viewer.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::node_table::NodeTable;
use super::plan::term::TermNo;
use super::visibility::{Class, ClassInput};
use crate::node_table::policy_node::PolicyNode;
use crate::selector::resolved_terms::ResolvedTerms;

/// Chooses a viewer's router among equally healthy ones, which are in the order of preference.
pub type ChooseRouter<'a> = &'a dyn Fn(&[NodeId]) -> Option<NodeId>;

/// Returns the routes of a peer beside its addresses: those to destinations that the viewer may
/// reach, changed by grants with `via`. `primary` are the routes for which the peer is the primary
/// of the viewer, `class` is the viewer's.
pub(super) fn routes_of(
    input: ClassInput<'_>,
    viewer: usize,
    peer: usize,
    primary: &[IpNet],
    class: &Class,
    choose: Option<ChooseRouter<'_>>,
) -> BTreeSet<IpNet> {
    let table = input.table;
    let (Some(own), Some(other)) = (table.node(viewer), table.node(peer)) else {
        return BTreeSet::new();
    };
    if !other.has_routes() {
        return BTreeSet::new();
    }
    let via_routes = ViaRoutes::of(input, viewer, peer, other, choose);
    let visible = |route: &IpNet| {
        let number = table.approved_routes.number(route);
        number.is_some_and(|number| class.routes.contains(number))
    };
    let available = primary.iter().chain(&other.exits).copied();
    let mut routes: BTreeSet<IpNet> =
        available.filter(|route| visible(route) && !via_routes.exclude.contains(route)).collect();
    routes.extend(via_routes.include.difference(&via_routes.use_primary));
    routes.extend(primary.iter().filter(|route| via_routes.use_primary.contains(*route)));
    // A viewer that advertises the same route still uses the primary for it.
    let shared = primary.iter().filter(|route| {
        !own.subnets.is_empty()
            && route.prefix_len() > 0
            && table.approved_routes.nodes_with(route).binary_search(&viewer).is_ok()
    });
    routes.extend(shared);
    routes
}

/// Effect of grants with `via` on the routes of a peer.
#[derive(Default)]
struct ViaRoutes {
    include: BTreeSet<IpNet>,
    exclude: BTreeSet<IpNet>,
    use_primary: BTreeSet<IpNet>,
}

impl ViaRoutes {
    fn of(
        input: ClassInput<'_>,
        viewer: usize,
        peer: usize,
        other: &PolicyNode,
        choose: Option<ChooseRouter<'_>>,
    ) -> Self {
        let mut via_routes = Self::default();
        if !input.plan.has_via {
            return via_routes;
        }
        let (terms, table) = (input.terms, input.table);
        let mut by_via = destinations_by_via(input, viewer, peer);
        let no_tags: &[String] = &[];
        let direct = by_via.remove(no_tags).unwrap_or_default();
        if by_via.is_empty() {
            return via_routes;
        }
        let mut elsewhere = Destinations::default();
        for (via, destinations) in by_via {
            if !other.has_tag(via) {
                elsewhere.add(destinations.terms, destinations.is_internet);
                continue;
            }
            let routes = destinations.routes(terms, table, other);
            let routers = |route: &IpNet| {
                // Clients choose among exit nodes themselves. One whose choice loses its default
                // routes sends its traffic directly.
                (route.prefix_len() > 0).then(|| table.approved_routes.nodes_with(route))
            };
            for alike in routes.chunk_by(|one, next| routers(one) == routers(next)) {
                let candidates = alike.first().and_then(routers);
                match candidates.is_none_or(|all| is_selected(other, via, all, table, choose)) {
                    true => via_routes.include.extend(alike),
                    false => via_routes.exclude.extend(alike),
                }
            }
        }
        via_routes.exclude.extend(elsewhere.routes(terms, table, other));
        for route in direct.routes(terms, table, other) {
            via_routes.exclude.remove(&route);
            if route.prefix_len() > 0 && via_routes.include.contains(&route) {
                via_routes.use_primary.insert(route);
            }
        }
        via_routes
    }
}

/// Destinations of several grants.
#[derive(Default)]
struct Destinations {
    terms: BTreeSet<TermNo>,
    is_internet: bool,
}

impl Destinations {
    fn add(&mut self, terms: impl IntoIterator<Item = TermNo>, is_internet: bool) {
        self.terms.extend(terms);
        self.is_internet |= is_internet;
    }

    /// Returns the routes of a router that lead to the destinations.
    fn routes(&self, terms: &ResolvedTerms, table: &NodeTable, router: &PolicyNode) -> Vec<IpNet> {
        let resolved = Vec::from_iter(self.terms.iter().filter_map(|term| terms.resolved(*term)));
        let leads = |route: &&IpNet| {
            let number = table.approved_routes.number(route);
            number.is_some_and(|number| resolved.iter().any(|term| term.routes.contains(number)))
        };
        let subnets = router.subnets.iter().take_while(|_| !resolved.is_empty()).filter(leads);
        let exits = router.exits.iter().filter(|_| self.is_internet);
        subnets.chain(exits).copied().collect()
    }
}

/// Returns the destinations of a viewer that can be behind a peer, by the `via` of their grants.
fn destinations_by_via(
    input: ClassInput<'_>,
    viewer: usize,
    peer: usize,
) -> BTreeMap<&[String], Destinations> {
    let (plan, terms) = (input.plan, input.terms);
    let is_behind = |term: &TermNo| terms.resolved(*term).is_some_and(|dst| dst.concerns(peer));
    let mut by_via: BTreeMap<&[String], Destinations> = BTreeMap::new();
    for grant in &plan.via_routing {
        let source = plan.sources.get(grant.from);
        if (grant.is_internet || grant.dst.iter().any(is_behind))
            && source.is_some_and(|source| terms.any_match(&source.terms, viewer))
        {
            let behind = grant.dst.iter().copied().filter(is_behind);
            by_via.entry(&*grant.via).or_default().add(behind, grant.is_internet);
        }
    }
    by_via
}

/// Returns true if a router is used for a subnet route that these nodes have. Of those with one of the
/// tags, it is the first with the best rank, or the choice among the healthiest.
fn is_selected(
    router: &PolicyNode,
    via: &[String],
    indexes: &[usize],
    table: &NodeTable,
    choose: Option<ChooseRouter<'_>>,
) -> bool {
    let mut nodes = indexes.iter().filter_map(|index| table.node(*index));
    let Some(choose) = choose else {
        return !nodes
            .any(|node| (node.rank, node.id) < (router.rank, router.id) && node.has_tag(via));
    };
    let mut candidates = Vec::from_iter(nodes.filter(|node| node.has_tag(via)));
    candidates.sort_by_key(|node| node.rank);
    let best = candidates.first().map(|node| node.rank.health());
    let healthiest = candidates.iter().filter(|node| Some(node.rank.health()) == best);
    choose(&Vec::from_iter(healthiest.map(|node| node.id))) == Some(router.id)
}
