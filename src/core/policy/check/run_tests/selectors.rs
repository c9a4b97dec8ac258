//! Resolution of the selectors of tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_syntax::{PolicyError, Position};

use crate::document::{Document, Names};
use crate::node_table::NodeTable;
use crate::node_table::policy_users::{PolicyUsers, local_name};
use crate::plan::term::Term;
use crate::selector::Selector;
use crate::selector::resolved_terms::{ResolvedTerm, ResolvedTerms};
use crate::sets::ports::split_ports;

/// All selectors that tests name, resolved together: one by one, each would scan all nodes.
pub(super) struct TestSelectors(BTreeMap<Selector, Arc<ResolvedTerm>>);

impl TestSelectors {
    pub(super) fn of(document: &Document, names: &Names, table: &NodeTable) -> Self {
        let mut all: Vec<Selector> = tested(document).map(|(_, selector)| selector).collect();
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

/// Returns the sources and destinations of all tests, with their positions.
pub(crate) fn tested(document: &Document) -> impl Iterator<Item = (Position, Selector)> {
    let tests = document.tests.iter().flat_map(|test| {
        let ends =
            test.accept.iter().chain(&test.deny).filter_map(|end| Some(split_ports(end).ok()?.0));
        ends.chain([test.src.clone()]).map(|text| (test.at, text))
    });
    let logins = document.ssh_tests.iter().flat_map(|test| {
        let dst = test.dst.iter().map(|dst| (dst.at, dst.text.clone()));
        dst.chain([(test.at, test.src.clone())])
    });
    let texts = tests.chain(logins);
    texts.filter_map(|(at, text)| Some((at, document.names.parse_selector(&text).ok()?)))
}

/// Returns a warning for each user that does not exist, at the first test that names the user.
pub(crate) fn absent_users(document: &Document, users: &PolicyUsers) -> Vec<PolicyError> {
    let mut seen = BTreeSet::new();
    let absent = tested(document).filter_map(|(at, selector)| {
        let Selector::User(token) = selector else {
            return None;
        };
        let is_absent = users.is_known() && users.named(&token).is_empty();
        (is_absent && seen.insert(local_name(&token).to_owned())).then(|| PolicyError {
            at,
            message: format!(
                "user {token:?} does not exist, and is tested as a member; check the spelling, \
                 unless this person has yet to log in"
            ),
        })
    });
    absent.collect()
}
