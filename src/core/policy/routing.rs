//! Routes of a peer that are sent to a viewer.

use std::collections::BTreeSet;

use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::node_table::NodeTable;
use super::plan::ViaRouting;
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
    let included = via_routes.include.into_iter();
    routes.extend(
        included.filter(|route| primary.contains(route) || !via_routes.use_primary.contains(route)),
    );
    // A viewer that advertises the same route still uses the primary for it.
    let shared = primary.iter().filter(|route| own.subnets.contains(route));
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
        let concerns = |grant: &&ViaRouting| {
            let source = input.plan.sources.get(grant.from);
            source.is_some_and(|source| terms.any_match(&source.terms, viewer))
        };
        // Each remaining grant is tested against all routes of the peer.
        let mut seen = BTreeSet::new();
        let grants: Vec<&ViaRouting> = input
            .plan
            .via_routing
            .iter()
            .filter(concerns)
            .filter(|grant| {
                grant.is_internet || terms.each(&grant.dst).any(|dst| dst.concerns(peer))
            })
            .filter(|&grant| seen.insert((&grant.dst, &grant.via, grant.is_internet)))
            .collect();
        for grant in grants.iter().filter(|grant| !grant.via.is_empty()) {
            let routes = matching_routes(grant, terms, table, other);
            if !other.has_tag(&grant.via) {
                via_routes.exclude.extend(routes);
                continue;
            }
            for route in routes {
                // Clients choose among exit nodes themselves. One whose choice loses its default
                // routes sends its traffic directly.
                if route.prefix_len() == 0
                    || selected_router(grant, table, &route, choose) == Some(other.id)
                {
                    via_routes.include.insert(route);
                } else {
                    via_routes.exclude.insert(route);
                }
            }
        }
        for grant in grants.iter().filter(|grant| grant.via.is_empty()) {
            for route in matching_routes(grant, terms, table, other) {
                via_routes.exclude.remove(&route);
                if route.prefix_len() > 0 && via_routes.include.contains(&route) {
                    via_routes.use_primary.insert(route);
                }
            }
        }
        via_routes
    }
}

/// Returns the routes of a router that lead to the destinations of a grant.
fn matching_routes(
    grant: &ViaRouting,
    terms: &ResolvedTerms,
    table: &NodeTable,
    router: &PolicyNode,
) -> Vec<IpNet> {
    let leads = |route: &&IpNet| {
        let number = table.approved_routes.number(route);
        let mut dst = terms.each(&grant.dst);
        number.is_some_and(|number| dst.any(|resolved| resolved.routes.contains(number)))
    };
    let subnets = router.subnets.iter().filter(leads);
    let exits = router.exits.iter().filter(|_| grant.is_internet);
    subnets.chain(exits).copied().collect()
}

/// Returns the router that is used for a subnet route. Of the routers with a tag of the grant, it is the
/// first with the best rank, or the choice among the healthiest.
fn selected_router(
    grant: &ViaRouting,
    table: &NodeTable,
    route: &IpNet,
    choose: Option<ChooseRouter<'_>>,
) -> Option<NodeId> {
    let nodes = table
        .approved_routes
        .nodes_with(route)
        .iter()
        .filter_map(|index| Some((*index, table.node(*index)?)));
    let candidates = nodes.filter(|(_, node)| node.has_tag(&grant.via));
    let (_, best) = candidates.clone().min_by_key(|(index, node)| (node.rank, *index))?;
    let Some(choose) = choose else {
        return Some(best.id);
    };
    let mut healthiest =
        Vec::from_iter(candidates.filter(|(_, node)| node.rank.health() == best.rank.health()));
    healthiest.sort_by_key(|(index, node)| (node.rank, *index));
    choose(&Vec::from_iter(healthiest.iter().map(|(_, node)| node.id)))
}
