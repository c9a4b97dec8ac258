//! Resolution of single selectors, whether the policy in force has them or not.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Selector;
use super::resolved_terms::{ResolvedTerm, resolve};
use crate::cost_limits::admission::Omitted;
use crate::engine::Engine;
use crate::node_table::NodeTable;
use crate::plan::term::{Term, TermNo};
use crate::services::named_addresses;
use crate::sets::address_scope::AddressScope;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// Resolver of selectors that keeps its results.
pub(crate) struct Resolver<'a> {
    engine: &'a Engine,
    numbers: BTreeMap<&'a Term, TermNo>,
    known: BTreeMap<Term, Arc<AddressScope>>,
    conforming: BTreeMap<Vec<String>, Arc<NodeSet>>,
}

impl<'a> Resolver<'a> {
    pub(crate) fn new(engine: &'a Engine) -> Self {
        Self {
            engine,
            numbers: engine.plan.numbers(),
            known: BTreeMap::new(),
            conforming: BTreeMap::new(),
        }
    }

    pub(crate) const fn table(&self) -> &'a NodeTable {
        self.engine.table()
    }

    pub(crate) fn omitted(&self) -> &'a Omitted {
        &self.engine.plan.omitted
    }

    pub(crate) fn resolve(&mut self, selector: &Selector) -> Arc<AddressScope> {
        self.source(selector, &[])
    }

    /// Resolves a selector as a destination, which includes the services that it names.
    pub(crate) fn destination(&mut self, selector: &Selector) -> Arc<AddressScope> {
        let mut scope = self.resolve(selector);
        let names = &self.engine.document().names;
        let services = self.engine.services();
        let named =
            services.filter_map(|hosted| named_addresses(&[selector], &hosted.service, names));
        let named = AddressSet::of(named.flatten().map(Into::into));
        if !named.is_empty() {
            Arc::make_mut(&mut scope).addresses = scope.addresses.union(&named);
        }
        scope
    }

    /// Resolves a selector as a source: of its nodes, those that meet one of the postures.
    pub(crate) fn source(&mut self, selector: &Selector, postures: &[String]) -> Arc<AddressScope> {
        let term = Term::Named(selector.clone(), postures.to_vec());
        if let Some(known) = self.known.get(&term) {
            return Arc::clone(known);
        }
        let scope = Arc::new(self.resolved(&term).scope.clone());
        self.known.insert(term, Arc::clone(&scope));
        scope
    }

    fn resolved(&self, term: &Term) -> Arc<ResolvedTerm> {
        let number = self.numbers.get(term);
        let planned = number.and_then(|number| self.engine.terms.resolved(*number));
        let names = &self.engine.document().names;
        planned.map_or_else(|| resolve(term.clone(), names, self.table()), Arc::clone)
    }

    /// Returns the nodes that meet one of the postures; `None` if there are no postures.
    pub(crate) fn conforming(&mut self, postures: &[String]) -> Option<Arc<NodeSet>> {
        if postures.is_empty() {
            return None;
        }
        if let Some(known) = self.conforming.get(postures) {
            return Some(Arc::clone(known));
        }
        let named = &self.engine.document().names.postures;
        let named: Vec<_> = postures.iter().filter_map(|name| named.get(name).cloned()).collect();
        let conforming = Arc::new(self.table().conforming(&self.table().all(), &named));
        let known = self.conforming.entry(postures.to_vec());
        Some(Arc::clone(known.or_insert(conforming)))
    }
}
