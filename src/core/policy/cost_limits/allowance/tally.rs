//! Sum of the steps and bytes that rules need in the netmap of one node.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::{LimitExceeded, Meter};

use super::{Allowance, Demand, Listing, SHARE_MIN};
use crate::cost_limits::share::Share;
use crate::cost_limits::{ENTRY_BYTES, NETMAP_BYTES, NETMAP_STEPS, RuleId, product};
use crate::engine::Engine;
use crate::filter::sources::texts;
use crate::plan::{SourceFormat, SourceNo};

/// Assumed number of rules that share a merged list, when rules are ranked by their cost.
const RULES_PER_MERGED_LIST: usize = 256;

/// The way in which lists of sources are measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Precision {
    /// Two entries for each node. Nothing is formatted.
    Bound,
    /// By writing each list once, so that consecutive addresses count as one entry.
    Exact,
}

/// One attempt to fit rules into the cost limit.
pub(super) struct Tally<'a> {
    engine: &'a Engine,
    index: usize,
    precision: Precision,
    steps: Meter,
    bytes: Meter,
    merged: BTreeSet<(SourceNo, Option<u8>)>,
    allowance: Allowance,
}

impl<'a> Tally<'a> {
    /// Starts an attempt with `factor` times the limits.
    pub(super) fn new(engine: &'a Engine, index: usize, precision: Precision, factor: u64) -> Self {
        Self {
            engine,
            index,
            precision,
            steps: NETMAP_STEPS.meter(factor),
            bytes: NETMAP_BYTES.meter(factor),
            merged: BTreeSet::new(),
            allowance: Allowance::default(),
        }
    }

    /// Limits the nodes and routes of each owner.
    pub(super) fn sharing(mut self, size: usize, trims_merged: bool) -> Self {
        self.allowance.share = Some(Share::of(&self.engine.table, size, None));
        self.allowance.trims_merged = trims_merged;
        self
    }

    /// Applies the smallest share to all lists, and keeps only this number of the oldest tagged nodes.
    pub(super) fn keeping_tagged(mut self, count: usize) -> Self {
        self.allowance.share = Some(Share::of(&self.engine.table, SHARE_MIN, Some(count)));
        self.allowance.trims_merged = true;
        self
    }

    /// Returns the allowance if all demands fit.
    pub(super) fn finish(mut self, demands: &[Demand]) -> Result<Allowance, LimitExceeded> {
        demands.iter().try_for_each(|demand| self.add(demand))?;
        Ok(self.allowance)
    }

    /// Returns the bytes of all demands, and whether they fit.
    pub(super) fn load(mut self, demands: &[Demand]) -> (u64, bool) {
        let refused = demands.iter().filter(|demand| self.add(demand).is_err()).count();
        (self.bytes.usage(), refused == 0)
    }

    /// Sorts demands by the cost of their rules.
    pub(super) fn cheapest_first(&self, demands: &[Demand]) -> Vec<Demand> {
        let mut weights: BTreeMap<RuleId, usize> = BTreeMap::new();
        for demand in demands {
            let (_, bytes) = self.bound(demand.sources);
            let is_merged = matches!(demand.sources, Listing::Merged(..));
            let own = if is_merged { bytes / RULES_PER_MERGED_LIST } else { bytes };
            *weights.entry(demand.rule).or_default() += demand.bytes + own;
        }
        let mut sorted = demands.to_vec();
        sorted.sort_by_cached_key(|demand| (weights.get(&demand.rule).copied(), demand.rule));
        sorted
    }

    pub(super) fn add(&mut self, demand: &Demand) -> Result<(), LimitExceeded> {
        let is_exact = self.precision == Precision::Exact;
        let (steps, bytes) = match demand.sources {
            Listing::Merged(source, protocol) if !self.merged.insert((source, protocol)) => (0, 0),
            Listing::Merged(source, _) if is_exact => (0, self.write(source, true, demand.rule)?),
            Listing::Copied(source, copies) if is_exact => {
                (0, product([self.write(source, false, demand.rule)?, copies]))
            }
            Listing::Merged(..) | Listing::Copied(..) | Listing::Owned(_) | Listing::Login(_) => {
                self.bound(demand.sources)
            }
        };
        self.bytes.charge(demand.bytes + bytes, demand.rule)?;
        self.steps.charge(steps, demand.rule)
    }

    /// Writes a list unless it is known, and returns its size in bytes.
    fn write(
        &mut self,
        number: SourceNo,
        is_merged: bool,
        rule: RuleId,
    ) -> Result<usize, LimitExceeded> {
        let Engine { plan, terms, table, .. } = self.engine;
        let share = self.allowance.share_for(is_merged);
        let key = (number, share.is_some());
        if let Some(source) = plan.sources.get(number)
            && !self.allowance.lists.contains_key(&key)
        {
            self.steps.charge(self.list_steps(number, is_merged), rule)?;
            let list = match share {
                Some(share) => share.texts(source, terms, table),
                None => texts(source, terms, table),
            };
            self.allowance.lists.insert(key, list);
        }
        let entries = self.allowance.lists.get(&key).map_or(0, Vec::len);
        Ok((entries + self.gaps(number)) * ENTRY_BYTES)
    }

    /// Returns upper bounds of the steps and the bytes of a listing.
    fn bound(&self, listing: Listing) -> (usize, usize) {
        let Engine { plan, terms, table, .. } = self.engine;
        let of_list = |source, is_merged, copies| {
            let steps = self.list_steps(source, is_merged);
            (steps, product([2 * steps + self.gaps(source), ENTRY_BYTES, copies]))
        };
        match listing {
            Listing::Merged(source, _) => of_list(source, true, 1),
            Listing::Copied(source, copies) => of_list(source, false, copies),
            Listing::Owned(nodes) => (nodes, 2 * nodes * ENTRY_BYTES),
            Listing::Login(number) => plan.login_rules.get(number).map_or((0, 0), |rule| {
                let sources =
                    rule.sources_for(terms, table, self.index, self.allowance.share.as_ref());
                (sources.len(), rule.bytes(&sources, terms, table))
            }),
        }
    }

    /// Returns the number of nodes, ranges and routes that are read for a list.
    fn list_steps(&self, number: SourceNo, is_merged: bool) -> usize {
        let Engine { plan, terms, table, .. } = self.engine;
        let share = self.allowance.share_for(is_merged);
        plan.sources.get(number).map_or(0, |source| {
            let named = terms.each(source.named_terms()).map(|term| {
                let nodes = &term.scope.nodes;
                let listed = share
                    .map_or_else(|| nodes.len(), |share| nodes.intersection(&share.nodes).len());
                listed + term.scope.addresses.ranges().len()
            });
            let routes = match (source.format, share) {
                (SourceFormat::Separate, Some(share)) => share.routes.len(),
                (SourceFormat::Separate, None) => table.approved_routes.routes.len(),
                (SourceFormat::Any | SourceFormat::Union, _) => 0,
            };
            named.sum::<usize>() + routes
        })
    }

    /// Returns the number of entries that a list can gain when the addresses of services and of
    /// Funnel's ingresses are cut out of its ranges.
    fn gaps(&self, number: SourceNo) -> usize {
        let Engine { plan, terms, table, funnel, .. } = self.engine;
        let ingresses = table.ids().get(self.index).map_or(0, |id| funnel.peers(*id).count());
        let gaps = plan.services_in_sources.ranges().len() + 2 * ingresses;
        let source = plan.sources.get(number).filter(|_| gaps > 0);
        let has_ranges = source.is_some_and(|source| {
            terms.each(&source.terms).any(|term| !term.scope.addresses.is_empty())
        });
        if has_ranges { gaps } else { 0 }
    }
}
