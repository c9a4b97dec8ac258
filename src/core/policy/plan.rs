//! The plan: the rules of a document, with selectors replaced by term numbers.
//!
//! Of the tailnet, a plan depends only on the services and their hosts. `resolved_terms` resolves
//! its terms for a node table, so another node that is added, removed or tagged does not change the
//! plan. The rules are in Tailscale's order:
//! grants before acls, each in file order, a rule of `acls` split into one rule per destination.
//! `filter` reduces this list to the rules that concern a node, and `visibility` derives the peers
//! of a node from the links between terms.

pub(crate) mod normalized_rule;
mod planner;
mod rule;
pub(crate) mod term;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use self::planner::companions;
pub(super) use self::rule::{Caps, Connections, Rule, SourceNo, Target};
use self::term::{Term, TermNo};
use super::attributes::AttributeGrant;
use super::cost_limits::RuleId;
use super::cost_limits::admission::Omitted;
use super::login::LoginRule;
use super::services::PlannedService;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// A list of sources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) terms: Vec<TermNo>,
    pub(super) format: SourceFormat,
}

impl Source {
    /// Returns the terms without [`Term::Subnets`], which ends a list that contains `*`.
    pub(super) fn named_terms(&self) -> &[TermNo] {
        match (self.format, self.terms.as_slice()) {
            (SourceFormat::Separate, [named @ .., _]) => named,
            (_, all) => all,
        }
    }
}

/// Format in which filters write a source list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SourceFormat {
    /// `*`
    Any,
    /// The list contains `*`: each term and each route is a separate entry.
    Separate,
    /// The union of the addresses of all terms.
    Union,
}

/// Link between terms by a grant with `via`: unlike in [`Plan::links`], it counts only for pairs in
/// which one node is a router with one of these tags.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ViaLink {
    pub(super) from: Vec<TermNo>,
    pub(super) to: Vec<TermNo>,
    /// Subset of [`Self::to`] that can be behind a router.
    pub(super) targets: Vec<TermNo>,
    pub(super) via: Arc<[String]>,
}

/// Effect of a rule on the choice of routers for its destinations.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ViaRouting {
    pub(super) from: SourceNo,
    pub(super) dst: Vec<TermNo>,
    pub(super) is_internet: bool,
    pub(super) via: Arc<[String]>,
}

/// The rules of a document; terms and source lists are referred to by index.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) terms: Vec<Term>,
    pub(super) sources: Vec<Source>,
    pub(super) rules: Vec<Rule>,
    /// For each of the rules, the rule of the file from which it comes.
    pub(super) origins: Vec<RuleId>,
    /// Rules of the file that are too expensive to compile.
    pub(super) omitted: Omitted,
    /// For each term, the terms that a rule links it with, as source or as destination. Nodes that
    /// may connect in one direction see each other in both.
    /// Sorted lists: sets of bits would take memory in proportion to the square of the terms.
    pub(super) links: Vec<Vec<TermNo>>,
    pub(super) via_links: Vec<ViaLink>,
    /// Sources of rules with `autogroup:self`.
    pub(super) self_sources: Vec<SourceNo>,
    /// Empty if no grant has `via`.
    pub(super) via_routing: Vec<ViaRouting>,
    pub(super) has_via: bool,
    /// Terms that determine peers: nodes that are in the same of these terms see the same peers.
    pub(super) signature_terms: NodeSet,
    pub(super) login_rules: Vec<LoginRule>,
    /// Like [`Self::origins`], for the SSH rules.
    pub(super) login_origins: Vec<RuleId>,
    /// Terms of the recorders that capabilities name, by tag.
    pub(super) capability_recorders: BTreeMap<String, TermNo>,
    pub(super) attribute_grants: Vec<AttributeGrant>,
    /// In the order of their names.
    pub(super) services: Vec<PlannedService>,
    /// Addresses of services that are in an address, range, host or ipset among the sources.
    pub(super) services_in_sources: AddressSet,
}

impl Plan {
    /// Returns the service with this name.
    pub(super) fn service(&self, name: &str) -> Option<&PlannedService> {
        let services = &self.services;
        let found = services.binary_search_by_key(&name, |planned| &planned.hosted.service.name);
        services.get(found.ok()?)
    }

    /// Returns the number of each term.
    pub(super) fn numbers(&self) -> BTreeMap<&Term, TermNo> {
        self.terms.iter().zip(0..).collect()
    }

    /// Returns for each term its number in another plan.
    pub(super) fn numbers_in(&self, other: &Self) -> Vec<Option<TermNo>> {
        if std::ptr::eq(self, other) || self.terms == other.terms {
            return (0..self.terms.len()).map(Some).collect();
        }
        let numbers = other.numbers();
        let terms = self.terms.iter();
        terms.map(|term| numbers.get(term).copied()).collect()
    }
}
