//! The hosts at both ends of a permit. An address counts only if a route or a service has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_state::State;
use hydrascale_types::{Meter, Timestamp};

use super::permits::{Destination, Permit, named_term};
use super::region::{Hosts, Owners};
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::selector::Selector;
use crate::services::named_addresses;
use crate::sets::address_scope::AddressScope;
use crate::sets::address_set::{AddressSet, Range};
use crate::sets::node_set::NodeSet;
use crate::sets::ranges::{everything, internet};

/// Returns the nodes that can connect at the time `now`.
pub(super) fn active_nodes(engine: &Engine, state: &State, now: Timestamp) -> NodeSet {
    let at = state.effective_now(now);
    let nodes = state.nodes().filter(|node| node.has_access(at) && !state.lock().locks_out(node));
    NodeSet::of(nodes.filter_map(|node| engine.table.index(node.id)))
}

/// Reads hosts from the resolved terms of an engine, and keeps the results.
pub(super) struct HostResolver<'a> {
    engine: &'a Engine,
    steps: &'a Meter,
    /// Nodes that count as sources, destinations and routers.
    nodes: NodeSet,
    routes: Routes,
    sources: BTreeMap<TermNo, Arc<Hosts>>,
    destinations: BTreeMap<Destination<'a>, Arc<Hosts>>,
}

/// What a set of routers leads to.
struct Routes {
    subnets: AddressSet,
    has_exit: bool,
}

impl Routes {
    /// Collects the routes of the nodes that have one of the tags; without tags, of all `nodes`.
    fn of(engine: &Engine, nodes: &NodeSet, via: &[String]) -> Self {
        let indexes = engine.table.approved_routes.nodes_with_routes.intersection(nodes);
        let routers = Vec::from_iter(
            engine.table.nodes_at(&indexes).filter(|node| via.is_empty() || node.has_tag(via)),
        );
        Self {
            subnets: AddressSet::of(routers.iter().flat_map(|node| node.subnets.iter().copied())),
            has_exit: routers.iter().any(|node| !node.exits.is_empty()),
        }
    }

    /// Returns the addresses of a scope that the routers lead to.
    fn within(&self, scope: &AddressScope) -> AddressSet {
        let subnets = scope.addresses.intersection(&self.subnets);
        if !self.has_exit {
            return subnets;
        }
        let is_public = |range: &&Range| scope.is_internet || internet().covers_range(range);
        let public = scope.addresses.ranges().filter(is_public).flat_map(Range::prefixes);
        subnets.union(&AddressSet::of(public).intersection(internet()))
    }
}

impl<'a> HostResolver<'a> {
    pub(super) fn new(engine: &'a Engine, nodes: NodeSet, steps: &'a Meter) -> Self {
        let routes = Routes::of(engine, &nodes, &[]);
        Self {
            engine,
            steps,
            nodes,
            routes,
            sources: BTreeMap::new(),
            destinations: BTreeMap::new(),
        }
    }

    /// Returns the hosts of one of the sources of a permit.
    pub(super) fn source(&mut self, permit: &Permit<'a>, term: TermNo) -> Arc<Hosts> {
        let known = self.sources.remove(&term);
        let hosts = known.unwrap_or_else(|| Arc::new(self.resolve_source(term)));
        self.sources.insert(term, Arc::clone(&hosts));
        for_permit(permit, hosts)
    }

    /// Returns the hosts at which a permit applies.
    pub(super) fn destination(&mut self, permit: &Permit<'a>) -> Arc<Hosts> {
        let known = self.destinations.remove(&permit.destination);
        let hosts = known.unwrap_or_else(|| Arc::new(self.resolve_destination(permit.destination)));
        self.destinations.insert(permit.destination, Arc::clone(&hosts));
        for_permit(permit, hosts)
    }

    /// Returns the hosts of a source and those of `opened` that share an address family.
    pub(super) fn connected(
        &mut self,
        permit: &Permit<'a>,
        source: TermNo,
        opened: &Arc<Hosts>,
    ) -> [Arc<Hosts>; 2] {
        let ends = [self.source(permit, source), Arc::clone(opened)];
        let family_of = |term: TermNo| self.engine.terms.resolved(term)?.scope.only_family();
        let family = match (family_of(source), permit.destination.term.and_then(family_of)) {
            (None, None) => return ends,
            (Some(from), Some(to)) if from != to => return [Arc::default(), Arc::default()],
            (Some(only), _) | (None, Some(only)) => AddressSet::of([only]),
        };
        ends.map(|hosts| {
            self.steps.add(hosts.nodes.words().len() + hosts.addresses.ranges().len());
            let addresses = hosts.addresses.intersection(&family);
            Arc::new(Hosts { nodes: hosts.nodes.clone(), addresses })
        })
    }

    /// Returns true if only an exit node leads to some of the hosts.
    pub(super) fn needs_exit_node(&self, hosts: &Hosts) -> bool {
        !self.routes.subnets.covers(&hosts.addresses.intersection(internet()))
    }

    /// Returns every host that a rule can open.
    pub(super) fn all(&self) -> Hosts {
        let scope = AddressScope {
            addresses: everything().clone(),
            is_internet: true,
            ..AddressScope::default()
        };
        let addresses = self.routes.within(&scope).union(&self.services(&Selector::Any));
        Hosts { nodes: self.nodes.clone(), addresses }
    }

    fn resolve_source(&self, term: TermNo) -> Hosts {
        let scope = self.scope(term);
        let addresses = match named_term(self.engine, term) {
            Some((Selector::Any, _)) => self.routes.subnets.clone(),
            _ => scope.addresses.intersection(&self.routes.subnets),
        };
        Hosts { nodes: self.matched_nodes(term), addresses }
    }

    fn resolve_destination(&self, destination: Destination<'_>) -> Hosts {
        match destination.term {
            Some(term) if !destination.via.is_empty() => self.resolve_via(term, destination.via),
            _ if destination.owners() == Owners::Same => {
                Hosts { nodes: self.nodes.clone(), ..Hosts::default() }
            }
            Some(term) => {
                let routed = self.routes.within(&self.scope(term));
                let addresses = routed.union(&self.services(destination.selector));
                Hosts { nodes: self.matched_nodes(term), addresses }
            }
            None => Hosts { nodes: self.nodes.without(&self.engine.table.guests), ..self.all() },
        }
    }

    fn resolve_via(&self, term: TermNo, via: &[String]) -> Hosts {
        let table = &self.engine.table;
        let routers = &table.approved_routes.nodes_with_routes;
        self.steps
            .add(table.nodes_at(routers).map(|node| via.len() + 16 * node.subnets.len()).sum());
        let scope = self.scope(term);
        let mut routes = Routes::of(self.engine, &self.nodes, via);
        routes.has_exit &= scope.is_internet;
        // A router's filter gets each whole range that overlaps its routes, even with its own address.
        let is_open = |index: &usize| {
            table.node(*index).filter(|node| node.has_tag(via)).is_some_and(|node| {
                let subnets = AddressSet::of(node.subnets.iter().copied());
                let mut own =
                    node.addresses.iter().filter_map(|ip| scope.addresses.range_with(*ip));
                own.any(|range| subnets.overlaps_range(range))
            })
        };
        let nodes = NodeSet::of(routers.iter().filter(is_open)).intersection(&self.nodes);
        Hosts { nodes, addresses: routes.within(&scope) }
    }

    /// Returns the scope of a term, and counts the work of resolving it, which can copy all routes.
    fn scope(&self, term: TermNo) -> AddressScope {
        let scope = self.engine.terms.union(&[term]);
        let prefixes: usize = scope.addresses.ranges().map(Range::prefixes_max).sum();
        self.steps
            .add(self.nodes.words().len() + prefixes + 4 * self.routes.subnets.ranges().len());
        scope
    }

    fn matched_nodes(&self, term: TermNo) -> NodeSet {
        self.engine.terms.matched_nodes(&[term]).intersection(&self.nodes)
    }

    /// Returns the addresses of the services that a selector names.
    fn services(&self, selector: &Selector) -> AddressSet {
        self.steps.add(self.engine.plan.services.len());
        let names = &self.engine.document().names;
        let services = self.engine.services();
        let named =
            services.filter_map(|hosted| named_addresses(&[selector], &hosted.service, names));
        AddressSet::of(named.flatten().map(Into::into))
    }
}

/// Removes the addresses for an SSH login, which only nodes can have.
fn for_permit(permit: &Permit<'_>, hosts: Arc<Hosts>) -> Arc<Hosts> {
    if permit.login.is_none() || hosts.addresses.is_empty() {
        return hosts;
    }
    Hosts::of_nodes(hosts.nodes.clone())
}
