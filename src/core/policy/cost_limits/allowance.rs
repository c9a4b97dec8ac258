//! The part of the rules that fits into the packet filter or the SSH policy of one node.
//!
//! Administrators decide the size of rules, but members decide the length of lists of sources, by
//! adding nodes and routes. So a rule is left out only if the rules are too large with a small share
//! for each user. Otherwise the owners with the most nodes or routes lose some of theirs.

mod tally;

use std::collections::{BTreeMap, BTreeSet};

use self::tally::{Precision, Tally};
use super::share::Share;
use super::{Excess, HARD_FACTOR, RuleId};
use crate::engine::Engine;
use crate::plan::SourceNo;
use crate::sets::address_scope::{AddressScope, filter_entries};

/// Number of nodes, and of routes, that every user keeps.
const SHARE_MIN: usize = 8;

/// Shares that are tried, in this order.
const SHARES: [usize; 4] = [4096, 512, 64, SHARE_MIN];

/// Start of an entry that stands for the list of sources with the number that follows.
pub(crate) const LIST_REFERENCE: char = '#';

/// What one compiled rule adds to the netmap of a node.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub(crate) rule: RuleId,
    /// Size without the sources.
    pub(crate) bytes: usize,
    pub(crate) sources: Listing,
    /// True if the rule demands that `kubectl` sessions are recorded.
    pub(crate) has_recorders: bool,
}

/// The way in which a rule lists its sources.
#[derive(Clone, Copy)]
pub(crate) enum Listing {
    /// Once for all rules with this list and this protocol.
    Merged(SourceNo, Option<u8>),
    /// This number of copies of a list.
    Copied(SourceNo, usize),
    /// Up to this number of nodes of the same owner.
    Owned(usize),
    /// As the principals of the SSH rule with this index in the plan.
    Login(usize),
}

/// Rules and sources that a node gets; by default all.
#[derive(Default)]
pub(crate) struct Allowance {
    /// Present if something is left out.
    pub(super) excess: Option<Excess>,
    pub(super) omitted: BTreeSet<RuleId>,
    pub(crate) share: Option<Share>,
    /// True if the share also applies to merged lists, which open the node's ports.
    trims_merged: bool,
    /// True if a list that is not written yet becomes a [`LIST_REFERENCE`].
    pub(crate) abridges: bool,
    /// Lists that were written while counting, by number and by whether the share applied.
    lists: BTreeMap<(SourceNo, bool), Vec<String>>,
}

impl Allowance {
    /// Fits the demands of the node at `index` into the hard limits.
    pub(crate) fn of(engine: &Engine, index: usize, demands: &[Demand]) -> Self {
        let tally = |precision| Tally::new(engine, index, precision, HARD_FACTOR);
        if tally(Precision::Bound).finish(demands).is_ok() {
            return Self::default();
        }
        let over = match tally(Precision::Exact).finish(demands) {
            Ok(complete) => return complete,
            Err(over) => over,
        };
        let sorted = tally(Precision::Bound).cheapest_first(demands);
        let heaviest = sorted.last().map_or(RuleId::Default, |demand| demand.rule);
        let omitted = oversized_rules(engine, index, demands);
        let kept = Vec::from_iter(
            demands.iter().copied().filter(|demand| !omitted.contains(&demand.rule)),
        );
        let shares = [false, true].into_iter().flat_map(|trims_merged| {
            SHARES.into_iter().map(move |size| tally(Precision::Exact).sharing(size, trims_merged))
        });
        let complete = (!omitted.is_empty()).then(|| tally(Precision::Exact));
        let fitting = complete
            .into_iter()
            .chain(shares)
            .find_map(|tally| tally.finish(&kept).ok())
            .or_else(|| without_newest_tagged(engine, index, &kept));
        let excess = Some(Excess::new(heaviest, over));
        match fitting {
            Some(fitting) => Self { excess, omitted, ..fitting },
            None => Self {
                excess,
                omitted: demands.iter().map(|demand| demand.rule).collect(),
                ..Self::default()
            },
        }
    }

    /// Returns an upper bound of the bytes of all demands, and whether they certainly fit.
    pub(super) fn load(engine: &Engine, index: usize, demands: &[Demand]) -> (u64, bool) {
        Tally::new(engine, index, Precision::Bound, HARD_FACTOR).load(demands)
    }

    /// Returns true if a rule is left out.
    pub(crate) fn omits(&self, rule: RuleId) -> bool {
        self.omitted.contains(&rule)
    }

    /// Returns the sources that may have lost a rule that demands a recording.
    pub(crate) fn unrecorded_sources(&self, engine: &Engine, demands: &[Demand]) -> Vec<String> {
        let mut trimmed = AddressScope::default();
        for demand in demands.iter().filter(|demand| demand.has_recorders) {
            if self.omits(demand.rule) {
                return vec!["*".to_owned()];
            }
            // The share does not apply to the sources of `autogroup:self`.
            if let (Some(share), Listing::Copied(number, _)) = (&self.share, demand.sources)
                && let Some(source) = engine.plan.sources.get(number)
            {
                trimmed.nodes.add(&engine.terms.matched_nodes(&source.terms).without(&share.nodes));
            }
        }
        if trimmed.nodes.is_empty() {
            return Vec::new();
        }
        filter_entries(&trimmed.addresses, &trimmed.node_addresses(&engine.table))
    }

    /// Returns the entries of a list; `None` if the list is complete and not written yet.
    pub(crate) fn sources(&self, source: SourceNo, is_merged: bool) -> Option<Vec<String>> {
        let written = self.lists.get(&(source, self.share_for(is_merged).is_some())).cloned();
        written.or_else(|| self.abridges.then(|| vec![format!("{LIST_REFERENCE}{source}")]))
    }

    fn share_for(&self, is_merged: bool) -> Option<&Share> {
        self.share.as_ref().filter(|_| self.trims_merged || !is_merged)
    }
}

/// Keeps as many of the oldest tagged nodes as fit. One member can own many tags, each with a share.
fn without_newest_tagged(engine: &Engine, index: usize, demands: &[Demand]) -> Option<Allowance> {
    let mut counts = 0..engine.table.iter().filter(|(_, node)| node.is_tagged()).count();
    let mut best = None;
    while !counts.is_empty() {
        let count = usize::midpoint(counts.start, counts.end);
        let tally = Tally::new(engine, index, Precision::Exact, HARD_FACTOR).keeping_tagged(count);
        match tally.finish(demands) {
            Ok(fitting) => {
                best = Some(fitting);
                counts.start = count + 1;
            }
            Err(_) => counts.end = count,
        }
    }
    best
}

/// Returns the most expensive rules, if the rules do not fit even with the smallest share for each user
/// and without tagged sources.
fn oversized_rules(engine: &Engine, index: usize, demands: &[Demand]) -> BTreeSet<RuleId> {
    let tally = |precision, factor| Tally::new(engine, index, precision, factor).keeping_tagged(0);
    if tally(Precision::Exact, HARD_FACTOR).finish(demands).is_ok() {
        return BTreeSet::new();
    }
    let sorted = tally(Precision::Bound, HARD_FACTOR).cheapest_first(demands);
    // The rest of the cost limit is for the sources beyond the smallest share.
    let mut kept = tally(Precision::Exact, HARD_FACTOR - 1);
    sorted.iter().skip_while(|demand| kept.add(demand).is_ok()).map(|demand| demand.rule).collect()
}
