//! Source lists as filters write them, and groups of equal lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::node_table::NodeTable;
use crate::plan::term::TermNo;
use crate::plan::{Plan, Rule, Source, SourceFormat, SourceNo, Target};
use crate::selector::resolved_terms::ResolvedTerms;
use crate::sets::address_scope::{AddressScope, filter_entries};
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;
use crate::visibility::ClassInput;

/// Number of nodes and routes up to which lists are compared as text.
const FORMATTED_MAX: usize = 64;

/// Groups of source lists that are equal in a tailnet; the rules of equal lists are merged.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sources {
    /// Hash of the content, by source list.
    hashes: Vec<u64>,
    /// First list with equal content, by source list.
    same: Vec<SourceNo>,
    /// Index of the first rule with a pair of sources and protocol, over all nodes. Rules with this
    /// pair are merged at its position, even on a node that the first rule does not concern.
    first: BTreeMap<(SourceNo, Option<u8>), usize>,
}

/// Content of a source list: equal only if the lists have the same addresses.
#[derive(PartialEq, Eq, Hash)]
enum SourceContent {
    /// Nodes with all their addresses, and no other addresses.
    Nodes(NodeSet),
    Texts(Vec<String>),
    /// A long list, and whether it also has all subnet routes.
    Unformatted(NodeSet, AddressSet, bool),
}

impl Sources {
    pub(crate) fn of(plan: &Plan, terms: &ResolvedTerms, table: &NodeTable) -> Self {
        let all = plan.sources.iter();
        let hashes = all.map(|source| content_hash(&content(source, terms, table)));
        Self::grouped(hashes.collect(), plan, terms, table)
    }

    /// Returns the groups for a later plan or later terms. Only lists with a changed term are read.
    pub(crate) fn follow(&self, earlier: ClassInput<'_>, input: ClassInput<'_>) -> Self {
        let ClassInput { plan, terms, table } = input;
        let numbers = plan.numbers_in(earlier.plan);
        let unchanged = |term: &TermNo| {
            let number = (*numbers.get(*term)?)?;
            let is_same = Arc::ptr_eq(earlier.terms.resolved(number)?, terms.resolved(*term)?);
            is_same.then_some(number)
        };
        if std::ptr::eq(plan, earlier.plan)
            && (0..numbers.len()).all(|term| unchanged(&term).is_some())
        {
            return self.clone();
        }
        let known = BTreeMap::from_iter(earlier.plan.sources.iter().zip(&self.hashes));
        let hashes = plan.sources.iter().map(|source| {
            let renumbered: Option<_> = source.terms.iter().map(unchanged).collect();
            let format = source.format;
            let known = renumbered.and_then(|terms| known.get(&Source { terms, format }).copied());
            known.map_or_else(|| content_hash(&content(source, terms, table)), |hash| *hash)
        });
        Self::grouped(hashes.collect(), plan, terms, table)
    }

    fn grouped(hashes: Vec<u64>, plan: &Plan, terms: &ResolvedTerms, table: &NodeTable) -> Self {
        let mut order: Vec<(u64, SourceNo)> = hashes.iter().copied().zip(0..).collect();
        order.sort_unstable();
        let mut same: Vec<SourceNo> = (0..hashes.len()).collect();
        for alike in order.chunk_by(|one, next| one.0 == next.0) {
            // Equal hashes can be collisions: compare the contents.
            let contents = alike.iter().filter_map(|(_, number)| {
                let source = plan.sources.get(*number).filter(|_| alike.len() > 1)?;
                Some((*number, content(source, terms, table)))
            });
            let mut known: Vec<(SourceNo, SourceContent)> = Vec::new();
            for (number, content) in contents {
                match known.iter().find(|(_, known)| *known == content) {
                    Some((first, _)) => {
                        if let Some(same) = same.get_mut(number) {
                            *same = *first;
                        }
                    }
                    None => known.push((number, content)),
                }
            }
        }
        let mut sources = Self { hashes, same, first: BTreeMap::new() };
        sources.first = sources.first_rules(plan, terms);
        sources
    }

    /// Returns the first rule for each pair of sources and protocol.
    fn first_rules(
        &self,
        plan: &Plan,
        terms: &ResolvedTerms,
    ) -> BTreeMap<(SourceNo, Option<u8>), usize> {
        let mut first = BTreeMap::new();
        for (number, rule) in plan.rules.iter().enumerate() {
            let Rule::Ports { source, connections, targets } = rule else {
                continue;
            };
            if has_matches(plan, terms, *source, targets) {
                let key = (self.same(*source), connections.protocol);
                first.entry(key).or_insert(number);
            }
        }
        first
    }

    /// Returns the first list that is equal to this one.
    pub(crate) fn same(&self, source: SourceNo) -> SourceNo {
        self.same.get(source).copied().unwrap_or(source)
    }

    /// Returns the list that consists of exactly these nodes.
    pub(crate) fn of_nodes(
        &self,
        nodes: &NodeSet,
        plan: &Plan,
        terms: &ResolvedTerms,
        table: &NodeTable,
    ) -> Option<SourceNo> {
        let wanted = SourceContent::Nodes(nodes.clone());
        let hash = content_hash(&wanted);
        let mut alike = self.hashes.iter().enumerate().filter(|(_, other)| **other == hash);
        let found = alike.find(|(number, _)| {
            let source = plan.sources.get(*number);
            source.is_some_and(|source| content(source, terms, table) == wanted)
        });
        found.map(|(number, _)| self.same(number))
    }

    /// Returns the index at which rules with these sources and this protocol are merged.
    pub(crate) fn first(&self, source: SourceNo, protocol: Option<u8>) -> Option<usize> {
        self.first.get(&(source, protocol)).copied()
    }
}

/// Returns true if a list matches nothing; rules without sources are ignored.
pub(crate) fn is_empty(plan: &Plan, terms: &ResolvedTerms, source: SourceNo) -> bool {
    let source = plan.sources.get(source).map(|source| source.terms.as_slice());
    let mut terms = terms.each(source.unwrap_or_default());
    terms.all(|resolved| resolved.scope.is_empty())
}

/// Returns true if a rule has sources and destinations.
fn has_matches(plan: &Plan, terms: &ResolvedTerms, source: SourceNo, targets: &[Target]) -> bool {
    let exists = |target: &Target| match target {
        Target::Any => true,
        Target::Term(term) => {
            let resolved = terms.resolved(*term);
            resolved.is_some_and(|resolved| !resolved.scope.is_empty())
        }
    };
    targets.iter().any(exists) && !is_empty(plan, terms, source)
}

/// Returns a hash of the content of a source list.
fn content_hash(content: &SourceContent) -> u64 {
    use std::hash::{DefaultHasher, Hash, Hasher};
    let mut hasher = DefaultHasher::new();
    match content {
        SourceContent::Nodes(nodes) => {
            // Faster than the hasher for long sets.
            let mix = |hash: u64, word: &u64| {
                (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
            };
            nodes.words().iter().fold(0, mix).hash(&mut hasher);
        }
        SourceContent::Texts(_) | SourceContent::Unformatted(..) => content.hash(&mut hasher),
    }
    hasher.finish()
}

fn content(source: &Source, terms: &ResolvedTerms, table: &NodeTable) -> SourceContent {
    if source.format == SourceFormat::Union {
        let union = terms.union(&source.terms);
        if let Some(nodes) = all_nodes(union, table) {
            return SourceContent::Nodes(nodes);
        }
    }
    let has_routes = source.format == SourceFormat::Separate;
    let routes = if has_routes { table.approved_routes.routes.len() } else { 0 };
    let nodes: usize = terms.each(source.named_terms()).map(|term| term.scope.nodes.len()).sum();
    if source.format != SourceFormat::Any && nodes + routes > FORMATTED_MAX {
        let union = terms.union(source.named_terms());
        return SourceContent::Unformatted(union.nodes, union.addresses, has_routes);
    }
    SourceContent::Texts(texts(source, terms, table))
}

/// Returns the nodes of a scope if it consists of complete nodes only.
fn all_nodes(scope: AddressScope, table: &NodeTable) -> Option<NodeSet> {
    if scope.addresses.is_empty() {
        return Some(scope.nodes);
    }
    let mut nodes = scope.nodes;
    for range in scope.addresses.ranges() {
        let (first, last) = range.ends();
        let index = table.with_address(first).filter(|_| first == last)?;
        let node = table.node(index)?;
        let mut addresses = node.addresses.iter();
        if !addresses.all(|address| scope.addresses.contains(*address)) && !nodes.contains(index) {
            return None;
        }
        nodes.insert(index);
    }
    Some(nodes)
}

/// Returns the entries of a source list as filters write them, sorted.
pub(crate) fn texts(source: &Source, terms: &ResolvedTerms, table: &NodeTable) -> Vec<String> {
    match source.format {
        SourceFormat::Any if table.guests.is_empty() => vec!["*".to_owned()],
        SourceFormat::Separate => {
            let mut texts: Vec<String> = Vec::new();
            for resolved in terms.each(&source.terms) {
                texts.extend(terms.for_listing(resolved).texts(table).iter().cloned());
            }
            // The stable sort merges the lists of the terms, which are sorted already.
            texts.sort();
            texts.dedup();
            texts
        }
        SourceFormat::Any | SourceFormat::Union => {
            if let [term] = source.terms.as_slice() {
                let resolved = terms.resolved(*term).map(|resolved| terms.for_listing(resolved));
                return resolved.map(|resolved| resolved.texts(table).to_vec()).unwrap_or_default();
            }
            let all = Vec::from_iter(terms.each(&source.terms).map(|term| terms.for_listing(term)));
            let direct = AddressSet::union_of(all.iter().map(|term| &term.scope.addresses));
            let of_nodes = AddressSet::union_of(all.iter().map(|term| term.node_addresses(table)));
            filter_entries(&direct, &of_nodes)
        }
    }
}
