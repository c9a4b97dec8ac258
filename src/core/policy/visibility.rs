//! Peer visibility by classes: nodes that are in the same terms see the same peers.

mod follow;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::node_table::NodeTable;
use super::plan::{Plan, ViaLink};
use crate::node_table::policy_node::PolicyNode;
use crate::plan::term::{Term, TermNo};
use crate::selector::resolved_terms::{ResolvedTerm, ResolvedTerms};
use crate::sets::node_set::NodeSet;

/// Index of a class in [`Classes::classes`].
type ClassNo = u32;
/// Class of an index without a node.
const NONE: ClassNo = ClassNo::MAX;
const BITS: usize = 64;

/// Class of nodes that are in the same signature terms. Peers of the same owner (`autogroup:self`)
/// are not part of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Class {
    /// Terms that the nodes are in, followed by the [`Plan::via_links`] of which they are routers.
    signature: NodeSet,
    /// Terms that rules link with the terms of the signature.
    links: NodeSet,
    /// Subset of [`Self::links`] whose routes the nodes may use.
    route_terms: NodeSet,
    /// True if the nodes are routers of a grant with `via`.
    is_via_router: bool,
    /// All peers; can include the viewer itself.
    pub(super) peers: NodeSet,
    /// Routes that the nodes may use, by number.
    pub(super) routes: NodeSet,
}

impl Class {
    /// Returns true if a rule links the nodes with a term.
    pub(super) fn is_linked_with(&self, term: TermNo) -> bool {
        self.links.contains(term)
    }

    /// Returns true if the nodes of both classes are in the same terms of one plan.
    pub(super) fn has_same_terms(&self, other: &Self) -> bool {
        self.signature == other.signature
    }
}

/// The classes of a tailnet and the class of each node.
#[derive(Clone, Debug, Default)]
pub(super) struct Classes {
    /// Classes by number; absent for a number that is free.
    classes: Vec<Option<Arc<Class>>>,
    /// Class by node index.
    class_of: Vec<ClassNo>,
    /// Routers by index in [`Plan::via_links`].
    routers: Arc<[NodeSet]>,
    /// Number of classes after the last full computation.
    full_count: usize,
}

/// Input for the computation of classes.
#[derive(Clone, Copy)]
pub(super) struct ClassInput<'a> {
    pub(super) plan: &'a Plan,
    pub(super) terms: &'a ResolvedTerms,
    pub(super) table: &'a NodeTable,
}

impl Classes {
    /// Computes all classes.
    pub(super) fn of(input: ClassInput<'_>) -> Self {
        let mut classes = Self {
            classes: Vec::new(),
            class_of: Vec::with_capacity(input.table.size()),
            routers: via_routers(input),
            full_count: 0,
        };
        let (signatures, width) = classes.signatures(input);
        let mut known: HashMap<&[u64], ClassNo> = HashMap::new();
        let mut signatures = signatures.chunks_exact(width);
        for (index, signature) in (0..input.table.size()).zip(&mut signatures) {
            if input.table.node(index).is_none() {
                classes.class_of.push(NONE);
                continue;
            }
            let class = *known.entry(signature).or_insert_with(|| {
                let class = classes.compute(NodeSet::of_words(signature.to_vec()), input);
                classes.put(classes.classes.len(), class)
            });
            classes.class_of.push(class);
        }
        classes.full_count = classes.classes.len();
        classes
    }

    /// Returns the signatures of all node indexes, one after the other, and the length of each in
    /// words.
    fn signatures(&self, input: ClassInput<'_>) -> (Vec<u64>, usize) {
        let terms = input.plan.terms.len();
        let width = (terms + self.routers.len()).div_ceil(BITS).max(1);
        let mut words = vec![0; width * input.table.size()];
        let mut sign = |nodes: &NodeSet, number: usize| {
            for index in nodes.iter() {
                if let Some(word) = words.get_mut(index * width + number / BITS) {
                    *word |= 1 << (number % BITS);
                }
            }
        };
        for term in input.plan.signature_terms.iter() {
            let resolved = input.terms.resolved(term).into_iter();
            for nodes in resolved.flat_map(|resolved| resolved.concerned_nodes()) {
                sign(nodes, term);
            }
        }
        for (number, routers) in self.routers.iter().enumerate() {
            sign(routers, terms + number);
        }
        (words, width)
    }

    /// Stores a class under a free number, or under the one after the last.
    fn put(&mut self, number: usize, class: Class) -> ClassNo {
        let class = Some(Arc::new(class));
        match self.classes.get_mut(number) {
            Some(free) => *free = class,
            None => self.classes.push(class),
        }
        ClassNo::try_from(number).unwrap_or(NONE)
    }

    fn compute(&self, signature: NodeSet, input: ClassInput<'_>) -> Class {
        let (links, route_terms) = links(&signature, input.plan);
        let mut peers = NodeSet::default();
        for resolved in resolved_terms(&links, input.terms) {
            resolved.concerned_nodes().for_each(|nodes| peers.add(nodes));
        }
        let mut routes = NodeSet::default();
        for resolved in resolved_terms(&route_terms, input.terms) {
            routes.add(&resolved.routes);
        }
        let mut is_via_router = false;
        let via_links = input.plan.via_links.iter().zip(&*self.routers);
        for (number, (link, routers)) in via_links.enumerate() {
            let is_router = signature.contains(input.plan.terms.len() + number);
            let only = (!is_router).then_some(routers);
            add_via_peers(link, &signature, only, input, &mut peers);
            if is_router {
                is_via_router = true;
                add_via_routes(link, &signature, input, &mut routes);
            }
        }
        Class { signature, links, route_terms, is_via_router, peers, routes }
    }

    /// Returns the number of the class of a node.
    pub(super) fn number(&self, index: usize) -> Option<u32> {
        self.class_of.get(index).copied().filter(|class| *class != NONE)
    }

    /// Returns the class of a node.
    pub(super) fn class(&self, index: usize) -> Option<&Arc<Class>> {
        let number = usize::try_from(self.number(index)?).ok()?;
        self.classes.get(number)?.as_ref()
    }

    /// Returns the nodes whose class here `differs` from their class in `later`, which has equal node
    /// indexes. Each pair of classes is compared once.
    pub(super) fn differing(
        &self,
        later: &Self,
        differs: impl Fn(&Class, &Class) -> bool,
    ) -> NodeSet {
        let compare = |old: usize, new: usize| match (self.classes.get(old), later.classes.get(new))
        {
            (Some(Some(old)), Some(Some(new))) => differs(old, new),
            _ => false,
        };
        // Most nodes keep the number of their class.
        let kept = Vec::from_iter((0..self.classes.len()).map(|number| compare(number, number)));
        if !kept.contains(&true) && later.class_of.starts_with(&self.class_of) {
            return NodeSet::default();
        }
        let mut moved = BTreeMap::new();
        let mut nodes = NodeSet::default();
        for (index, (old, new)) in self.class_of.iter().zip(&later.class_of).enumerate() {
            let (old, new) = (*old as usize, *new as usize);
            let is_different = match old == new {
                true => kept.get(old) == Some(&true),
                false => *moved.entry((old, new)).or_insert_with(|| compare(old, new)),
            };
            if is_different {
                nodes.insert(index);
            }
        }
        nodes
    }

    /// Returns the number of classes with nodes.
    pub(super) fn count(&self) -> usize {
        let used = NodeSet::of(self.class_of.iter().filter(|c| **c != NONE).map(|c| *c as usize));
        used.iter().count()
    }
}

/// Returns the terms that rules link with a signature, and the subset whose routes it may use:
/// links of exit nodes and of the hosts of services give no routes.
fn links(signature: &NodeSet, plan: &Plan) -> (NodeSet, NodeSet) {
    let mut links = NodeSet::default();
    let mut route_terms = NodeSet::default();
    for term in signature.iter() {
        let Some(linked) = plan.links.get(term) else {
            continue;
        };
        let gives_routes = matches!(plan.terms.get(term), Some(Term::Named(..) | Term::Subnets));
        for other in linked {
            links.insert(*other);
            if gives_routes {
                route_terms.insert(*other);
            }
        }
    }
    (links, route_terms)
}

fn resolved_terms<'a>(
    numbers: &'a NodeSet,
    terms: &'a ResolvedTerms,
) -> impl Iterator<Item = &'a Arc<ResolvedTerm>> {
    numbers.iter().filter_map(|term| terms.resolved(term))
}

/// Returns the routers of each grant with `via`: nodes with its tags whose routes lead to one of its
/// targets.
fn via_routers(input: ClassInput<'_>) -> Arc<[NodeSet]> {
    let routers = |link| {
        let indexes = input.table.approved_routes.nodes_with_routes.iter();
        NodeSet::of(indexes.filter(|index| is_router(link, *index, input)))
    };
    input.plan.via_links.iter().map(routers).collect()
}

fn is_router(link: &ViaLink, index: usize, input: ClassInput<'_>) -> bool {
    let node = input.table.node(index);
    node.is_some_and(|node| {
        let mut targets = input.terms.each(&link.targets);
        node.has_tag(&link.via) && targets.any(|target| leads_to(index, node, target))
    })
}

/// Adds the peers that a node with this signature sees by a grant with `via`: only routers, unless
/// the node is one itself.
fn add_via_peers(
    link: &ViaLink,
    signature: &NodeSet,
    only: Option<&NodeSet>,
    input: ClassInput<'_>,
    peers: &mut NodeSet,
) {
    let is_in = |terms: &[usize]| terms.iter().any(|term| signature.contains(*term));
    for (own, others) in [(&link.from, &link.to), (&link.to, &link.from)] {
        if !is_in(own) {
            continue;
        }
        for nodes in input.terms.each(others).flat_map(|other| other.concerned_nodes()) {
            match only {
                Some(only) => peers.add_intersection(nodes, only),
                None => peers.add(nodes),
            }
        }
    }
}

/// Adds the routes that a router with this signature may use by a grant with `via`.
fn add_via_routes(
    link: &ViaLink,
    signature: &NodeSet,
    input: ClassInput<'_>,
    routes: &mut NodeSet,
) {
    let is_in = |terms: &[usize]| terms.iter().any(|term| signature.contains(*term));
    for (own, others) in [(&link.from, &link.to), (&link.targets, &link.from)] {
        if is_in(own) {
            for other in input.terms.each(others) {
                routes.add(&other.routes);
            }
        }
    }
}

/// Returns true if a router's routes lead to a destination.
fn leads_to(index: usize, node: &PolicyNode, target: &ResolvedTerm) -> bool {
    target.is_behind(index) || (!node.exits.is_empty() && target.scope.is_internet)
}
