//! Resolution of the selectors of tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::document::{Document, Names};
use crate::node_table::NodeTable;
use crate::ports::split_ports;
use crate::resolved_terms::{ResolvedTerm, ResolvedTerms};
use crate::selector::Selector;
use crate::term::Term;

/// All selectors that tests name, resolved together: one by one, each would scan all nodes.
pub(super) struct TestSelectors(BTreeMap<Selector, Arc<ResolvedTerm>>);

impl TestSelectors {
    pub(super) fn of(document: &Document, names: &Names, table: &NodeTable) -> Self {
        let tests = document.tests.iter();
        let tests = tests.flat_map(|test| {
            let ends = test.accept.iter().chain(&test.deny);
            let ends = ends.filter_map(|end| Some(split_ports(end).ok()?.0));
            ends.chain([test.src.clone()])
        });
        let logins = document.ssh_tests.iter().flat_map(|test| {
            let dst = test.dst.iter().map(|dst| dst.text.clone());
            dst.chain([test.src.clone()])
        });
        let texts = tests.chain(logins);
        let selectors = texts.filter_map(|text| names.parse_selector(&text).ok());
        let mut all: Vec<Selector> = selectors.collect();
        all.sort_unstable();
        all.dedup();
        let term = |selector: &Selector| Term::Named(selector.clone(), Vec::new());
        let terms: Vec<Term> = all.iter().map(term).collect();
        let resolved_terms = ResolvedTerms::of(&terms, names, table);
        let resolved = |number| resolved_terms.resolved(number).cloned().unwrap_or_default();
        Self(all.into_iter().zip((0..).map(resolved)).collect())
    }

    /// Returns each selector, and whether it matches a node or an address.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Selector, bool)> {
        let all = self.0.iter();
        all.map(|(selector, term)| (selector, !term.scope.is_empty()))
    }

    pub(super) fn resolved(&self, selector: &Selector) -> Arc<ResolvedTerm> {
        self.0.get(selector).cloned().unwrap_or_default()
    }
}
