//! Viewers that may get other routes of their peers between two engines.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::comparison::EngineComparison;
use crate::engine::Engine;
use crate::sets::node_set::NodeSet;

/// Maximum number of routes that are read for all classes and rules. Beyond it, all nodes are reported.
const COMPARED_ROUTES_MAX: usize = 10_000_000;

/// Effect of a rule on the choice of routers. The order of such rules does not matter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Steering<'a> {
    via: &'a [String],
    /// Subnet routes that both engines have, by their later numbers.
    subnets: NodeSet,
    is_internet: bool,
}

impl EngineComparison<'_> {
    /// Returns the nodes that may get other routes of a peer while the primaries stay the same.
    pub(super) fn routes(&self) -> NodeSet {
        let (before, after) = (self.before, self.after);
        if self.engines().iter().all(|engine| engine.table.approved_routes.routes.is_empty()) {
            return NodeSet::default();
        }
        if self.engines().into_iter().any(|engine| self.has_too_many_routes(engine)) {
            return after.table.all();
        }
        let mut viewers = before.classes.differing(&after.classes, |old, new| {
            self.common_routes(before, &old.routes) != self.common_routes(after, &new.routes)
        });
        viewers.add(&self.changed_nodes);
        let routers = self.changed_routers();
        for engine in self.engines() {
            viewers.add(&engine.viewers_at(&routers));
        }
        let [old, mut new] = self.engines().map(|engine| self.steered_nodes(engine));
        for (steering, nodes) in &old {
            viewers.add_difference(nodes, &new.remove(steering).unwrap_or_default());
        }
        new.values().for_each(|nodes| viewers.add(nodes));
        viewers
    }

    fn has_too_many_routes(&self, engine: &Engine) -> bool {
        let routes = engine.table.approved_routes.routes.len();
        // Sets with the same numbering are compared 64 routes at a time.
        let per_set = if self.has_same_routes { routes / 64 } else { routes };
        let destinations: usize = engine.plan.via_routing.iter().map(|rule| rule.dst.len()).sum();
        let exceeds = |classes: usize| (classes + destinations) * per_set > COMPARED_ROUTES_MAX;
        // The first condition usually saves counting the classes.
        exceeds(engine.table.size()) && exceeds(engine.class_count())
    }

    /// Returns the changed routers, and those that `via` may choose in their place.
    fn changed_routers(&self) -> NodeSet {
        let mut routers = NodeSet::default();
        for engine in self.engines() {
            let approved = &engine.table.approved_routes;
            let changed = self.changed_nodes.intersection(&approved.nodes_with_routes);
            routers.add(&changed);
            if engine.plan.has_via {
                let subnets = engine.table.nodes_at(&changed).flat_map(|node| &node.subnets);
                let numbers = NodeSet::of(subnets.filter_map(|route| approved.number(route)));
                routers.add(&approved.routers_of(&numbers));
            }
        }
        routers
    }

    /// Returns the later numbers of those routes of an engine that both engines have. Only changed
    /// routers have the other routes.
    fn common_routes<'r>(&self, engine: &Engine, routes: &'r NodeSet) -> Cow<'r, NodeSet> {
        if self.has_same_routes {
            return Cow::Borrowed(routes);
        }
        Cow::Owned(NodeSet::of(routes.iter().filter_map(|number| {
            let route = &engine.table.approved_routes.routes.get(number)?.route;
            match std::ptr::eq(engine, self.after) {
                true => self.before.table.approved_routes.number(route).and(Some(number)),
                false => self.after.table.approved_routes.number(route),
            }
        })))
    }

    /// Returns the sources of the rules of an engine, by their effect on the choice of routers.
    fn steered_nodes<'e>(&self, engine: &'e Engine) -> BTreeMap<Steering<'e>, NodeSet> {
        let approved = engine.table.approved_routes.routes.iter().enumerate();
        let exits = NodeSet::of(approved.filter(|(_, route)| route.is_exit()).map(|(at, _)| at));
        let mut steered: BTreeMap<Steering<'e>, NodeSet> = BTreeMap::new();
        for rule in &engine.plan.via_routing {
            let mut routes = NodeSet::default();
            engine.terms.each(&rule.dst).for_each(|term| routes.add(&term.routes));
            let subnets = self.common_routes(engine, &routes.without(&exits)).into_owned();
            if let Some(source) = engine.plan.sources.get(rule.from)
                && (rule.is_internet || !subnets.is_empty())
            {
                let steering = Steering { via: &rule.via, subnets, is_internet: rule.is_internet };
                steered
                    .entry(steering)
                    .or_default()
                    .add(&engine.terms.matched_nodes(&source.terms));
            }
        }
        steered
    }
}
