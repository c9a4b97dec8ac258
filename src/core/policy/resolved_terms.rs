//! Resolution of the terms of a plan to the nodes, addresses and routes of a tailnet.

mod term_index;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

pub(super) use self::term_index::named_users;
use hydrascale_types::UserId;

use self::term_index::{TermIndex, named_postures};
use super::address_scope::AddressScope;
use super::address_set::AddressSet;
use super::document::Names;
use super::node_set::NodeSet;
use super::node_table::NodeTable;
use super::policy_node::{ChangedNode, PolicyNode};
use super::term::{Term, TermNo, is_internet};

/// Nodes, addresses and routes that a term resolves to.
#[derive(Debug, Default)]
pub(super) struct ResolvedTerm {
    pub(super) scope: AddressScope,
    /// Nodes with an address in [`AddressScope::addresses`].
    by_address: NodeSet,
    /// Nodes with a subnet route to an address of the term.
    routers: NodeSet,
    /// Routes that contain an address of the term.
    pub(super) routes: NodeSet,
    /// Entries for filters, if they differ from the addresses of `scope`.
    shown: Vec<String>,
    texts: OnceLock<Arc<[String]>>,
}

impl ResolvedTerm {
    /// Returns true if the term names the node or one of its addresses.
    pub(super) fn matches(&self, index: usize) -> bool {
        self.scope.nodes.contains(index) || self.by_address.contains(index)
    }

    /// Returns true if the term names the node or one of its addresses, or if the node has a subnet
    /// route to the term.
    pub(super) fn concerns(&self, index: usize) -> bool {
        self.matches(index) || self.routers.contains(index)
    }

    /// Returns the nodes that the term names, directly or by address.
    pub(super) fn matched_nodes(&self) -> impl Iterator<Item = &NodeSet> {
        [&self.scope.nodes, &self.by_address].into_iter()
    }

    /// Returns the matched nodes, and the nodes with a subnet route to the term.
    pub(super) fn concerned_nodes(&self) -> impl Iterator<Item = &NodeSet> {
        self.matched_nodes().chain([&self.routers])
    }

    /// Returns all addresses of the term as filters write them.
    pub(super) fn texts(&self, table: &NodeTable) -> &Arc<[String]> {
        self.texts.get_or_init(|| {
            let mut texts = self.shown.clone();
            if texts.is_empty() {
                texts = self.scope.texts(table);
            }
            texts.sort_unstable();
            texts.into()
        })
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
pub(super) struct ResolvedTerms {
    term_index: Arc<TermIndex>,
    /// Results by term number.
    resolved_terms: Vec<Arc<ResolvedTerm>>,
}

impl ResolvedTerms {
    /// Resolves the terms.
    pub(super) fn of(terms: &[Term], names: &Names, table: &NodeTable) -> Self {
        Self::with(terms, names, table, |_| None)
    }

    /// Resolves the terms, except those for which `known` returns the result.
    pub(super) fn with(
        terms: &[Term],
        names: &Names,
        table: &NodeTable,
        known: impl Fn(&Term) -> Option<Arc<ResolvedTerm>>,
    ) -> Self {
        let term_index = Arc::new(TermIndex::of(terms, names, &table.users));
        let known: Vec<_> = terms.iter().map(known).collect();
        let mut named = vec![NodeSet::default(); terms.len()];
        if known.iter().any(Option::is_none) {
            for (index, node) in table.iter() {
                for term in term_index.naming(node) {
                    if let Some(nodes) = named.get_mut(term) {
                        nodes.insert(index);
                    }
                }
            }
        }
        let mut conforming: BTreeMap<&[String], NodeSet> = BTreeMap::new();
        for (term, postures) in terms.iter().zip(&term_index.postures) {
            if let Some(postures) = postures {
                let nodes = conforming.entry(named_postures(term));
                nodes.or_insert_with(|| table.conforming(postures));
            }
        }
        let all = terms
            .iter()
            .zip(&term_index.addresses)
            .zip(named)
            .zip(known);
        let resolved_terms = all.map(|(((term, addresses), nodes), known)| {
            let allowed = conforming.get(named_postures(term));
            known.unwrap_or_else(|| {
                let named = AddressScope {
                    nodes,
                    addresses: addresses.clone(),
                    is_internet: is_internet(term, names),
                };
                Arc::new(resolve_term(term, named, allowed, table))
            })
        });
        Self {
            resolved_terms: resolved_terms.collect(),
            term_index: Arc::clone(&term_index),
        }
    }

    /// Returns the terms for changed users, and the users whose nodes are now named by other terms.
    /// The nodes of these users must still be updated with [`Self::after`].
    pub(super) fn renamed(
        &self,
        terms: &[Term],
        names: &Names,
        table: &NodeTable,
    ) -> (Self, BTreeSet<UserId>) {
        let term_index = TermIndex::of(terms, names, &table.users);
        let users = self.term_index.changed_users(&term_index);
        let renamed = Self {
            term_index: Arc::new(term_index),
            resolved_terms: self.resolved_terms.clone(),
        };
        (renamed, users)
    }

    /// Updates the terms after nodes have changed and routes have not. Returns `None` if a change
    /// affects more than the changed node.
    pub(super) fn after(&self, changed_nodes: &[ChangedNode], table: &NodeTable) -> Option<Self> {
        if self.term_index.has_posture_addresses {
            return None;
        }
        let mut next = self.clone();
        for changed_node in changed_nodes {
            // No need to compare routes: callers use this only if no route has changed.
            let index = changed_node.index;
            let had = |resolved: &ResolvedTerm, addresses: &AddressSet| {
                resolved.scope.nodes.contains(index)
                    || (!addresses.is_empty() && resolved.by_address.contains(index))
            };
            let all = self
                .resolved_terms
                .iter()
                .zip(&self.term_index.addresses)
                .enumerate();
            let had = all.filter(|(_, (resolved, addresses))| had(resolved, addresses));
            let mut changed = NodeSet::of(had.map(|(term, _)| term));
            if let Some(node) = &changed_node.new {
                changed.add(&NodeSet::of(self.term_index.naming(node)));
                let addressed = self.term_index.addresses.iter().enumerate();
                let addressed = addressed.filter(|(_, set)| contains_node(set, node));
                changed.add(&NodeSet::of(addressed.map(|(term, _)| term)));
            }
            for term in changed.iter() {
                next.update_term(term, changed_node, table)?;
            }
        }
        Some(next)
    }

    /// Updates a term after a node has changed.
    fn update_term(
        &mut self,
        term: TermNo,
        changed_node: &ChangedNode,
        table: &NodeTable,
    ) -> Option<()> {
        let index = changed_node.index;
        let new = changed_node.new.as_deref();
        let is_named = new.is_some_and(|node| self.term_index.names(term, node, table));
        let addresses = self.term_index.addresses.get(term)?;
        let is_addressed = new.is_some_and(|node| contains_node(addresses, node));
        let resolved = self.resolved_terms.get_mut(term)?;
        let addresses = |node: &Option<Arc<PolicyNode>>| node.as_ref().map(|m| m.addresses.clone());
        let is_same = resolved.scope.nodes.contains(index) == is_named
            && resolved.by_address.contains(index) == is_addressed
            && addresses(&changed_node.old) == addresses(&changed_node.new);
        if is_same {
            return Some(());
        }
        let mut scope = resolved.scope.clone();
        scope.nodes.set(index, is_named);
        let mut by_address = resolved.by_address.clone();
        by_address.set(index, is_addressed);
        let routes = table.approved_routes.overlapping(&scope, table);
        if routes != resolved.routes {
            return None;
        }
        *resolved = Arc::new(ResolvedTerm {
            scope,
            by_address,
            routers: resolved.routers.clone(),
            routes,
            shown: resolved.shown.clone(),
            texts: OnceLock::new(),
        });
        Some(())
    }

    /// Replaces results by equal earlier ones, so that a pointer comparison finds them equal.
    pub(super) fn share(&mut self, earlier: impl Fn(TermNo) -> Option<Arc<ResolvedTerm>>) {
        for (term, resolved) in self.resolved_terms.iter_mut().enumerate() {
            if let Some(same) = earlier(term).filter(|earlier| earlier.is_equal(resolved)) {
                *resolved = same;
            }
        }
    }

    /// Returns the terms with another result in `later`.
    pub(super) fn changed(&self, later: &Self) -> NodeSet {
        let pairs = self
            .resolved_terms
            .iter()
            .zip(&later.resolved_terms)
            .enumerate();
        let changed = pairs.filter(|(_, (one, other))| !Arc::ptr_eq(one, other));
        NodeSet::of(changed.map(|(term, _)| term))
    }

    /// Returns the result for a term.
    pub(super) fn resolved(&self, term: TermNo) -> Option<&Arc<ResolvedTerm>> {
        self.resolved_terms.get(term)
    }

    /// Returns the results for these terms, in order.
    pub(super) fn each<'a>(
        &'a self,
        terms: &'a [TermNo],
    ) -> impl Iterator<Item = &'a Arc<ResolvedTerm>> + Clone {
        terms
            .iter()
            .filter_map(|term| self.resolved_terms.get(*term))
    }

    /// Returns the union of the nodes and addresses of these terms.
    pub(super) fn union(&self, terms: &[TermNo]) -> AddressScope {
        AddressScope::union_of(self.each(terms).map(|resolved| &resolved.scope))
    }

    /// Returns true if one of the terms names the node or one of its addresses.
    pub(super) fn any_match(&self, terms: &[TermNo], index: usize) -> bool {
        self.each(terms).any(|resolved| resolved.matches(index))
    }

    /// Returns the nodes that the terms match, and the nodes with a subnet route to them.
    pub(super) fn concerned_nodes(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for set in self
            .each(terms)
            .flat_map(|resolved| resolved.concerned_nodes())
        {
            nodes.add(set);
        }
        nodes
    }

    /// Returns the nodes that one of the terms names, directly or by address.
    pub(super) fn matched_nodes(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for set in self
            .each(terms)
            .flat_map(|resolved| resolved.matched_nodes())
        {
            nodes.add(set);
        }
        nodes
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
        Term::Named(..) => allowed
            .map(|allowed| named.restricted_to(table, allowed))
            .unwrap_or(named),
        Term::Subnets => {
            let routes = approved_routes
                .subnet_routes()
                .map(|route| AddressSet::of([*route]));
            let routes: Vec<AddressSet> = routes.collect();
            // Each route is a separate entry.
            shown = routes.iter().flat_map(AddressSet::texts).collect();
            let prefixes = routes.iter().flat_map(AddressSet::prefixes);
            AddressScope {
                addresses: AddressSet::of(prefixes),
                ..AddressScope::default()
            }
        }
    };
    let routes = approved_routes.overlapping(&scope, table);
    ResolvedTerm {
        by_address: table.with_address_in(&scope.addresses),
        routers: approved_routes.routers_of(&routes),
        routes,
        scope,
        shown,
        texts: OnceLock::new(),
    }
}

/// Resolves a term that need not be in a plan.
pub(super) fn resolve(term: Term, names: &Names, table: &NodeTable) -> Arc<ResolvedTerm> {
    let mut terms = ResolvedTerms::of(&[term], names, table);
    terms.resolved_terms.pop().unwrap_or_default()
}
