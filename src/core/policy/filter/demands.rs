//! Sizes of the rules in the packet filter of a node, computed without building them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::sources::is_empty;
use super::{FilterInput, Subject};
use crate::cost_limits::allowance::{Demand, Listing};
use crate::cost_limits::{ENTRY_BYTES, RULE_BYTES, RuleId, caps_bytes, product};
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::plan::{Caps, Connections, Rule, SourceNo, Target};
use crate::recorders::{RECORDERS_MAX, names_recorders, tags_of_capabilities};
use crate::sets::address_set::Range;

/// Returns the demands of the rules that concern the node at this index, or the services it hosts.
pub(crate) fn demands(engine: &Engine, index: usize) -> Vec<Demand> {
    let Some(node) = engine.table.node(index) else {
        return Vec::new();
    };
    let subject = Subject::new(engine.filter_input(), index, node);
    let mut own_lists = BTreeSet::new();
    let rules = engine.plan.rules.iter().zip(&engine.plan.origins);
    let mut demands = Vec::from_iter(
        rules.filter_map(|(rule, origin)| subject.demand(rule, *origin, &mut own_lists)),
    );
    // The services that one rule opens share its ports and capabilities.
    let mut measured = BTreeMap::new();
    for service in engine.plan.services.iter().filter(|service| service.hosted.has_host(node.id)) {
        for (rule, origin) in service.rules.iter().zip(&service.origins) {
            demands.push(*measured.entry(Arc::as_ptr(&rule.caps)).or_insert_with(|| {
                let ports: usize = rule.connections.iter().map(|open| open.ports.len()).sum();
                let copies = rule.connections.len() + usize::from(!rule.caps.is_empty());
                Demand {
                    rule: *origin,
                    bytes: 2 * (ports + copies) * ENTRY_BYTES + subject.caps_bytes(&rule.caps),
                    sources: Listing::Copied(rule.source, copies),
                    has_recorders: names_recorders(&rule.caps),
                }
            }));
        }
    }
    demands
}

impl Subject<'_> {
    /// Returns `None` if the rule adds nothing. `own_lists` are the merged lists of `autogroup:self`.
    fn demand(
        &self,
        rule: &Rule,
        origin: RuleId,
        own_lists: &mut BTreeSet<(SourceNo, Option<u8>)>,
    ) -> Option<Demand> {
        let FilterInput { plan, terms, sources, .. } = self.input;
        let ports = |entries: usize, open: &Connections, sources| Demand {
            rule: origin,
            bytes: product([entries, open.ports.len(), ENTRY_BYTES]),
            sources,
            has_recorders: false,
        };
        let merged = |entries: usize, open: &Connections| {
            (entries > 0 && !is_empty(plan, terms, rule.source())).then(|| {
                ports(entries, open, Listing::Merged(sources.same(rule.source()), open.protocol))
            })
        };
        let grants = |copies: usize, prefixes: usize, caps: &Caps, sources| Demand {
            rule: origin,
            bytes: RULE_BYTES
                + product([copies, self.caps_bytes(caps)])
                + product([prefixes, ENTRY_BYTES]),
            sources,
            has_recorders: names_recorders(caps),
        };
        match rule {
            Rule::Ports { connections, targets, .. } => {
                let entries = targets.iter().map(|target| match target {
                    Target::Any => usize::from(!self.input.table.guests.contains(self.index)),
                    Target::Term(term) => self.entries(*term, |_| 1),
                });
                merged(entries.sum(), connections)
            }
            Rule::Via { via, .. } if !self.node.has_tag(via) => None,
            Rule::Via { connections, targets, .. } => {
                let entries = terms.each(targets).map(|target| self.via_ranges(target).count());
                merged(entries.sum(), connections)
            }
            Rule::Caps { source, targets, caps } => {
                let prefixes = |list: &Vec<TermNo>| {
                    list.iter().map(|term| self.entries(*term, Range::prefixes_max)).sum::<usize>()
                };
                let sizes = Vec::from_iter(targets.iter().map(prefixes).filter(|size| *size > 0));
                (!sizes.is_empty()).then(|| {
                    grants(sizes.len(), sizes.iter().sum(), caps, Listing::Copied(*source, 1))
                })
            }
            Rule::SelfPorts { source, connections } => {
                let (from, _) = self.self_sources(*source)?;
                let is_new = own_lists.insert((*source, connections.protocol));
                Some(ports(2, connections, Listing::Owned(if is_new { from.len() } else { 0 })))
            }
            Rule::SelfCaps { source, caps } | Rule::SelfCompanion { source, caps } => {
                let (_, owned) = self.self_sources(*source)?;
                Some(grants(1, 2, caps, Listing::Owned(owned.len())))
            }
        }
    }

    /// Returns the number of entries that the node gets for a destination.
    fn entries(&self, term: TermNo, per_range: fn(&Range) -> usize) -> usize {
        let resolved =
            self.input.terms.resolved(term).filter(|resolved| self.may_concern(resolved));
        resolved.map_or(0, |resolved| {
            let scope = &resolved.scope;
            let ranges = scope.addresses.ranges().filter(|range| self.concerns(scope, range));
            let own = if scope.nodes.contains(self.index) { self.node.addresses.len() } else { 0 };
            own + ranges.map(per_range).sum::<usize>()
        })
    }

    /// Returns the size of capabilities, with the addresses of their recorders.
    fn caps_bytes(&self, caps: &Caps) -> usize {
        let FilterInput { plan, terms, .. } = self.input;
        let recorders = tags_of_capabilities(caps)
            .filter_map(|tag| terms.resolved(*plan.capability_recorders.get(tag)?));
        let listed: usize = recorders.map(|term| term.scope.nodes.len().min(RECORDERS_MAX)).sum();
        caps_bytes(caps) + 2 * ENTRY_BYTES * listed
    }
}
