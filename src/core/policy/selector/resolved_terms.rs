//! Resolution of the terms of a plan to the nodes, addresses and routes of a tailnet.

mod definition;
mod naming;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ipnet::IpNet;

use self::definition::{Definition, named_postures};
pub(crate) use self::naming::named_users;
use self::naming::{named_nodes, names_node};
use crate::document::Names;
use crate::node_table::NodeTable;
use crate::node_table::policy_node::{ChangedNode, PolicyNode};
use crate::plan::term::{Term, TermNo};
use crate::posture::Posture;
use crate::sets::address_scope::{AddressScope, filter_entries};
use crate::sets::address_set::{AddressSet, prefix_text};
use crate::sets::node_set::NodeSet;

/// Number of nodes up to which a term always keeps their addresses.
const SMALL_TERM_NODES_MAX: usize = 128;

/// Number of nodes, over all terms, after which larger terms no longer keep their addresses. Each
/// node takes about 200 bytes.
const CACHED_NODES_MAX: usize = 500_000;

/// Nodes, addresses and routes that a term resolves to.
#[derive(Debug, Default)]
pub(crate) struct ResolvedTerm {
    pub(crate) scope: AddressScope,
    /// Nodes with an address in [`AddressScope::addresses`].
    by_address: NodeSet,
    /// Nodes with a subnet route to an address of the term.
    routers: NodeSet,
    /// Routes that contain an address of the term.
    pub(crate) routes: NodeSet,
    /// Entries for filters, if they differ from the addresses of `scope`.
    shown: Vec<String>,
    node_addresses: OnceLock<AddressSet>,
    texts: OnceLock<Arc<[String]>>,
}

impl ResolvedTerm {
    /// Returns true if the term names the node or one of its addresses.
    pub(crate) fn matches(&self, index: usize) -> bool {
        self.scope.nodes.contains(index) || self.by_address.contains(index)
    }

    /// Returns true if the term names the node or one of its addresses, or if the node has a subnet
    /// route to the term.
    pub(crate) fn concerns(&self, index: usize) -> bool {
        self.matches(index) || self.routers.contains(index)
    }

    /// Returns true if the node has one of [`Self::routes`] as a subnet route.
    pub(crate) fn is_behind(&self, index: usize) -> bool {
        !self.routes.is_empty() && self.routers.contains(index)
    }

    /// Returns the nodes that the term names, directly or by address.
    pub(crate) fn matched_nodes(&self) -> impl Iterator<Item = &NodeSet> {
        [&self.scope.nodes, &self.by_address].into_iter()
    }

    /// Returns the matched nodes, and the nodes with a subnet route to the term.
    pub(crate) fn concerned_nodes(&self) -> impl Iterator<Item = &NodeSet> {
        self.matched_nodes().chain([&self.routers])
    }

    /// Returns all addresses of the term as filters write them.
    pub(crate) fn texts(&self, table: &NodeTable) -> &Arc<[String]> {
        self.texts.get_or_init(|| {
            if self.shown.is_empty() {
                return filter_entries(&self.scope.addresses, self.node_addresses(table)).into();
            }
            let mut texts = self.shown.clone();
            texts.sort_unstable();
            texts.into()
        })
    }

    /// Returns true if the term names so few nodes that its entries are cheap to keep.
    pub(crate) fn is_small(&self) -> bool {
        self.scope.nodes.len() <= SMALL_TERM_NODES_MAX
    }

    /// Returns the addresses of the nodes that the term names.
    pub(crate) fn node_addresses(&self, table: &NodeTable) -> &AddressSet {
        self.node_addresses.get_or_init(|| self.scope.node_addresses(table))
    }

    /// Returns the result after nodes have changed; the same `Arc` if it is equal.
    fn after(
        self: &Arc<Self>,
        changed_nodes: &[ChangedNode],
        is_named: impl Fn(&PolicyNode) -> bool,
        table: &NodeTable,
        has_other_routes: bool,
    ) -> Arc<Self> {
        let mut nodes = Cow::Borrowed(&self.scope.nodes);
        let mut by_address = Cow::Borrowed(&self.by_address);
        let mut is_same = true;
        for changed in changed_nodes {
            let index = changed.index;
            let new = changed.new.as_deref();
            let is_addressed = new.is_some_and(|node| contains_node(&self.scope.addresses, node));
            for (set, is_in) in
                [(&mut nodes, new.is_some_and(&is_named)), (&mut by_address, is_addressed)]
            {
                if set.contains(index) != is_in {
                    set.to_mut().set(index, is_in);
                    is_same = false;
                }
            }
            is_same &= !(self.matches(index) && changed.is_readdressed());
        }
        if is_same && !has_other_routes {
            return Arc::clone(self);
        }
        let scope = AddressScope {
            nodes: nodes.into_owned(),
            addresses: self.scope.addresses.clone(),
            is_internet: self.scope.is_internet,
        };
        let routes = table.approved_routes.overlapping(&scope, table);
        let routers = table.approved_routes.routers_of(&routes);
        if is_same && routes == self.routes && routers == self.routers {
            return Arc::clone(self);
        }
        Arc::new(Self {
            node_addresses: self.node_addresses_after(changed_nodes, &scope.nodes),
            scope,
            by_address: by_address.into_owned(),
            routers,
            routes,
            shown: self.shown.clone(),
            texts: OnceLock::new(),
        })
    }

    /// Returns [`Self::node_addresses`] for the nodes that are named after a change, if they are known
    /// before it. All old addresses go first, because one node can have got the address of another.
    fn node_addresses_after(
        &self,
        changed_nodes: &[ChangedNode],
        named: &NodeSet,
    ) -> OnceLock<AddressSet> {
        let Some(known) = self.node_addresses.get() else {
            return OnceLock::new();
        };
        let addresses = |named: &NodeSet, side: fn(&ChangedNode) -> Option<&PolicyNode>| {
            let nodes = changed_nodes.iter().filter(|changed| named.contains(changed.index));
            let addresses = nodes.filter_map(side).flat_map(|node| &node.addresses);
            AddressSet::of(addresses.copied().map(IpNet::from))
        };
        let kept = known.minus(&addresses(&self.scope.nodes, |changed| changed.old.as_deref()));
        kept.union(&addresses(named, |changed| changed.new.as_deref())).into()
    }

    fn is_equal(&self, other: &Self) -> bool {
        self.scope == other.scope
            && self.by_address == other.by_address
            && self.routers == other.routers
            && self.routes == other.routes
            && self.shown == other.shown
    }
}

/// All terms of a plan, resolved for a node table.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResolvedTerms {
    /// Definitions and results by term number.
    definitions: Arc<[Definition]>,
    resolved_terms: Vec<Arc<ResolvedTerm>>,
}

impl ResolvedTerms {
    /// Resolves the terms.
    pub(crate) fn of(terms: &[Term], names: &Names, table: &NodeTable) -> Self {
        Self::default().for_plan(terms, names, table, &[])
    }

    /// Resolves the terms of another plan for the same table. `earlier` has the number that each has
    /// here; only the new and the redefined ones are resolved again.
    pub(crate) fn for_plan(
        &self,
        terms: &[Term],
        names: &Names,
        table: &NodeTable,
        earlier: &[Option<TermNo>],
    ) -> Self {
        let definitions: Arc<[_]> = terms.iter().map(|term| Definition::of(term, names)).collect();
        let mut postures = PostureResults::default();
        let of_guests = table.guest_addresses();
        let all = terms.iter().zip(&*definitions).enumerate();
        let resolved_terms = all.map(|(number, (term, definition))| {
            let earlier = earlier.get(number).copied().flatten();
            let same =
                earlier.filter(|old_number| self.definitions.get(*old_number) == Some(definition));
            if let Some(known) = same.and_then(|old_number| self.resolved(old_number)) {
                return Arc::clone(known);
            }
            let mut named = named_scope(term, definition, names, table);
            if !of_guests.is_empty() {
                named.addresses = named.addresses.minus(&of_guests);
            }
            let allowed = definition
                .postures
                .as_ref()
                .map(|all| postures.conforming(term, all, &named, table));
            Arc::new(resolve_term(term, named, allowed, table))
        });
        Self { resolved_terms: resolved_terms.collect(), definitions: Arc::clone(&definitions) }
    }

    /// Updates the terms after nodes, their owners or their routes have changed. Returns `None` if a
    /// change affects more than the changed node.
    pub(crate) fn after(
        &self,
        changed_nodes: &[ChangedNode],
        terms: &[Term],
        names: &Names,
        table: &NodeTable,
        has_other_routes: bool,
    ) -> Option<Self> {
        let mut next = self.clone();
        let all = terms.iter().zip(&*self.definitions).zip(&mut next.resolved_terms);
        for ((term, definition), resolved) in all {
            let Term::Named(selector, _) = term else {
                let resolve = || resolve_term(term, AddressScope::default(), None, table);
                let later = has_other_routes.then(resolve);
                if let Some(later) = later.filter(|later| !later.is_equal(resolved)) {
                    *resolved = Arc::new(later);
                }
                continue;
            };
            if definition.has_posture_addresses && !changed_nodes.is_empty() {
                return None;
            }
            let is_named = |node: &PolicyNode| {
                let meets = |all: &Vec<Posture>| node.meets(all, None);
                names_node(selector, node, names, table)
                    && definition.postures.as_ref().is_none_or(meets)
            };
            *resolved = resolved.after(changed_nodes, is_named, table, has_other_routes);
        }
        Some(next)
    }

    /// Replaces results by equal earlier ones, so that a pointer comparison finds them equal.
    pub(crate) fn share<'a>(&mut self, earlier: impl Fn(TermNo) -> Option<&'a Arc<ResolvedTerm>>) {
        for (term, resolved) in self.resolved_terms.iter_mut().enumerate() {
            let is_equal = |other: &&Arc<ResolvedTerm>| {
                Arc::ptr_eq(other, resolved) || other.is_equal(resolved)
            };
            if let Some(same) = earlier(term).filter(is_equal) {
                *resolved = Arc::clone(same);
            }
        }
    }

    /// Returns true if the names in the terms of one plan mean the same in both.
    pub(crate) fn has_definitions_of(&self, other: &Self) -> bool {
        self.definitions == other.definitions
    }

    /// Returns the result for a term.
    pub(crate) fn resolved(&self, term: TermNo) -> Option<&Arc<ResolvedTerm>> {
        self.resolved_terms.get(term)
    }

    /// Returns the results for these terms, in order.
    pub(crate) fn each<'a>(
        &'a self,
        terms: &'a [TermNo],
    ) -> impl Iterator<Item = &'a Arc<ResolvedTerm>> + Clone {
        terms.iter().filter_map(|term| self.resolved_terms.get(*term))
    }

    /// Returns a result from which to read addresses and entries. A result keeps them, so it is a
    /// temporary copy once all terms together keep too many.
    pub(crate) fn for_listing(&self, term: &Arc<ResolvedTerm>) -> Arc<ResolvedTerm> {
        let is_cached = |term: &&Arc<ResolvedTerm>| term.node_addresses.get().is_some();
        let cached =
            self.resolved_terms.iter().filter(is_cached).map(|term| term.scope.nodes.len());
        if is_cached(&term) || term.is_small() || cached.sum::<usize>() < CACHED_NODES_MAX {
            return Arc::clone(term);
        }
        Arc::new(ResolvedTerm { scope: term.scope.clone(), ..ResolvedTerm::default() })
    }

    /// Returns the union of the nodes and addresses of these terms.
    pub(crate) fn union(&self, terms: &[TermNo]) -> AddressScope {
        AddressScope::union_of(self.each(terms).map(|resolved| &resolved.scope))
    }

    /// Returns true if one of the terms names the node or one of its addresses.
    pub(crate) fn any_match(&self, terms: &[TermNo], index: usize) -> bool {
        self.each(terms).any(|resolved| resolved.matches(index))
    }

    /// Returns the nodes that the terms match, and the nodes with a subnet route to them.
    pub(crate) fn concerned_nodes(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for set in self.each(terms).flat_map(|resolved| resolved.concerned_nodes()) {
            nodes.add(set);
        }
        nodes
    }

    /// Returns the nodes that one of the terms names, directly or by address.
    pub(crate) fn matched_nodes(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for set in self.each(terms).flat_map(|resolved| resolved.matched_nodes()) {
            nodes.add(set);
        }
        nodes
    }
}

/// Nodes that were tested against each list of postures, and those that meet it.
#[derive(Default)]
struct PostureResults<'a>(BTreeMap<&'a [String], (NodeSet, NodeSet)>);

impl<'a> PostureResults<'a> {
    /// Returns nodes that meet the postures of a term, among them all such nodes of its scope.
    fn conforming(
        &mut self,
        term: &'a Term,
        postures: &[Posture],
        named: &AddressScope,
        table: &NodeTable,
    ) -> &NodeSet {
        let (tested, conforming) = self.0.entry(named_postures(term)).or_default();
        let untested = named.matched_nodes(table).without(tested);
        conforming.add(&table.conforming(&untested, postures));
        tested.add(&untested);
        conforming
    }
}

/// Returns the nodes and addresses that a term names, without regard to postures.
fn named_scope(
    term: &Term,
    definition: &Definition,
    names: &Names,
    table: &NodeTable,
) -> AddressScope {
    AddressScope {
        nodes: match term {
            Term::Named(selector, _) => named_nodes(selector, names, table),
            Term::Subnets | Term::ExitNodes | Term::ServiceHosts(..) => NodeSet::default(),
        },
        addresses: definition.addresses.clone(),
        is_internet: definition.is_internet,
    }
}

fn contains_node(addresses: &AddressSet, node: &PolicyNode) -> bool {
    let mut own = node.addresses.iter();
    own.any(|address| addresses.contains(*address))
}

/// Resolves a term. `named` are the nodes and addresses that it names; if `allowed` is given, only
/// nodes in it match.
fn resolve_term(
    term: &Term,
    named: AddressScope,
    allowed: Option<&NodeSet>,
    table: &NodeTable,
) -> ResolvedTerm {
    let approved_routes = &table.approved_routes;
    let mut shown = Vec::new();
    let scope = match term {
        Term::ExitNodes => {
            return ResolvedTerm {
                routers: approved_routes.exit_nodes.clone(),
                ..ResolvedTerm::default()
            };
        }
        Term::ServiceHosts(_, hosts) => {
            return ResolvedTerm {
                routers: NodeSet::of(hosts.iter().filter_map(|id| table.index(*id))),
                ..ResolvedTerm::default()
            };
        }
        Term::Named(..) => {
            allowed.map(|allowed| named.restricted_to(table, allowed)).unwrap_or(named)
        }
        Term::Subnets => {
            // Each route is a separate entry.
            shown = approved_routes.subnet_routes().map(prefix_text).collect();
            let prefixes = approved_routes.subnet_routes().copied();
            AddressScope { addresses: AddressSet::of(prefixes), ..AddressScope::default() }
        }
    };
    let routes = approved_routes.overlapping(&scope, table);
    ResolvedTerm {
        by_address: table.with_address_in(&scope.addresses),
        routers: approved_routes.routers_of(&routes),
        routes,
        scope,
        shown,
        ..ResolvedTerm::default()
    }
}

/// Resolves a term that need not be in a plan.
pub(crate) fn resolve(term: Term, names: &Names, table: &NodeTable) -> Arc<ResolvedTerm> {
    let mut terms = ResolvedTerms::of(&[term], names, table);
    terms.resolved_terms.pop().unwrap_or_default()
}
