//! Decides if the rules allow a connection of `tests`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_types::tailcfg::PortRange;
use ipnet::IpNet;

use super::effort::RANGE_STEPS;
use super::{Destination, TestRunner, matched_nodes};
use crate::plan::term::TermNo;
use crate::plan::{Connections, Rule, Target};
use crate::selector::resolved_terms::ResolvedTerm;
use crate::sets::address_set::Range;
use crate::sets::node_set::NodeSet;
use crate::sets::ports::{ICMP, ICMP_V6, PortError, SCTP, TCP, UDP, parse_protocol};

/// IP protocol of a test; absent: TCP or UDP.
#[derive(Clone, Copy)]
pub(super) struct Protocols(Option<u8>);

impl Protocols {
    pub(super) fn parse(text: &str) -> Result<Self, PortError> {
        let protocol = (!text.is_empty()).then(|| parse_protocol(text));
        protocol.transpose().map(Self)
    }

    pub(super) const fn have_ports(self) -> bool {
        matches!(self.0, None | Some(TCP | UDP | SCTP))
    }

    /// Returns true if a client lets a packet of this protocol pass by a rule. Every rule allows
    /// ICMP between its addresses.
    fn pass(self, rule: &Connections, port: u16) -> bool {
        let has_port = || rule.ports.iter().any(|range| (range.first..=range.last).contains(&port));
        match (self.0, rule.protocol) {
            (Some(ICMP | ICMP_V6), _) => true,
            (None, None | Some(TCP | UDP)) | (Some(TCP | UDP), None) => has_port(),
            (wanted, allowed) if wanted != allowed => false,
            _ if self.have_ports() => has_port(),
            _ => rule.ports.contains(&PortRange::ANY),
        }
    }
}

/// Source lists of the rules that open a destination.
#[derive(Default)]
struct OpenLists {
    for_all: NodeSet,
    /// Lists of `autogroup:self`: they count only for nodes of the destination's owners.
    for_owners: NodeSet,
}

/// Sources of a test that may reach its destination.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Allowed {
    All,
    Some,
    None,
}

impl TestRunner<'_> {
    /// Returns which sources may reach one of the destination's addresses; `None` if the effort is
    /// exhausted.
    pub(super) fn allowed(
        &self,
        source: &ResolvedTerm,
        protocols: Protocols,
        dst: &Destination,
    ) -> Option<Allowed> {
        let lists = self.open_lists(protocols, dst)?;
        let mut open = self.terms.union(&self.terms_of(&lists.for_all)?);
        if !lists.for_owners.is_empty() {
            self.effort.spend(matched_nodes(&dst.resolved).len(), RANGE_STEPS)?;
            let sources = self.terms.matched_nodes(&self.terms_of(&lists.for_owners)?);
            open.nodes.add_intersection(&sources, &self.owned_with(&dst.resolved));
        }
        let unnamed = source.scope.nodes.without(&open.nodes);
        self.effort.spend(unnamed.len(), 1)?;
        let is_open = |prefix: &IpNet| open.overlaps(self.table, prefix);
        // One address of a node is sufficient, but a packet has one IP version at both ends.
        let targets = self.prefixes(&dst.resolved)?;
        let [has_v4, has_v6] = [false, true].map(|is_v6| {
            let mut named = targets.iter();
            let is_service = dst.service.as_ref().is_some_and(|service| service.address.is_none());
            is_service
                || !dst.resolved.scope.nodes.is_empty()
                || named.any(|prefix| prefix.addr().is_ipv6() == is_v6)
        });
        let is_usable = |ip: &&IpAddr| if ip.is_ipv6() { has_v6 } else { has_v4 };
        let nodes = self.table.nodes_at(&unnamed).map(|node| {
            let mut usable = node.addresses.iter().filter(is_usable);
            usable.any(|ip| open.addresses.contains(*ip))
        });
        let named = source.scope.nodes.intersects(&open.nodes).then_some(true);
        let ranges = self.prefixes(source)?;
        let results: BTreeSet<bool> =
            nodes.chain(named).chain(ranges.iter().map(is_open)).collect();
        Some(match (results.contains(&true), results.contains(&false)) {
            (_, false) => Allowed::All,
            (true, true) => Allowed::Some,
            (false, true) => Allowed::None,
        })
    }

    /// Tries every rule; `None` if the effort is exhausted.
    fn open_lists(&self, protocols: Protocols, dst: &Destination) -> Option<OpenLists> {
        let prefixes = self.prefixes(&dst.resolved)?;
        let resolved = |term: &TermNo| self.terms.resolved(*term);
        let has_destination = dst.resolved.scope.nodes.intersection_test();
        let nodes = &dst.resolved.scope.nodes;
        let is_guest =
            nodes.intersects(&self.table.guests) && nodes.without(&self.table.guests).is_empty();
        let reaches = |target: &Target| match target {
            Target::Any => !is_guest,
            Target::Term(term) => resolved(term).is_some_and(|term| {
                term.matched_nodes().any(&has_destination)
                    || prefixes.iter().any(|prefix| term.scope.overlaps(self.table, prefix))
            }),
        };
        // Rules with `via` exist only on routers, so they open no node of the tailnet.
        let is_routed = dst.resolved.matched_nodes().all(NodeSet::is_empty);
        let routes_to = |term: &TermNo| is_routed && reaches(&Target::Term(*term));
        let passes = |connections: &Connections, targets: usize| {
            self.effort.spend(connections.ports.len(), 1)?;
            let passes = protocols.pass(connections, dst.port);
            self.effort.spend(targets * usize::from(passes), 1 + prefixes.len())?;
            Some(passes)
        };
        let mut lists = OpenLists::default();
        self.effort.spend(self.plan.rules.len(), 1)?;
        if let Some(service) = &dst.service {
            for rule in self.service_rules(service) {
                for connections in &*rule.connections {
                    if passes(connections, 0)? {
                        lists.for_all.insert(rule.source);
                    }
                }
            }
            return Some(lists);
        }
        for rule in &self.plan.rules {
            let (is_open, found) = match rule {
                Rule::Ports { connections, targets, .. } => (
                    passes(connections, targets.len())? && targets.iter().any(reaches),
                    &mut lists.for_all,
                ),
                Rule::Via { connections, targets, .. } => (
                    passes(connections, targets.len())? && targets.iter().any(routes_to),
                    &mut lists.for_all,
                ),
                Rule::SelfPorts { connections, .. } => {
                    (passes(connections, 0)?, &mut lists.for_owners)
                }
                Rule::Caps { .. } | Rule::SelfCaps { .. } | Rule::SelfCompanion { .. } => continue,
            };
            if is_open {
                found.insert(rule.source());
            }
        }
        Some(lists)
    }

    /// Returns the terms of source lists, and counts the work of uniting them; `None` if the effort
    /// is exhausted.
    fn terms_of(&self, lists: &NodeSet) -> Option<Vec<TermNo>> {
        let lists = lists.iter().filter_map(|list| self.plan.sources.get(list));
        let terms: Vec<_> = lists.flat_map(|list| list.terms.iter().copied()).collect();
        self.effort.spend(terms.len(), 1)?;
        let terms: Vec<_> = NodeSet::of(terms).iter().collect();
        let resolved = self.terms.each(&terms);
        let ranges = resolved.map(|term| 1 + term.scope.addresses.ranges().len());
        self.effort.spend(ranges.sum(), RANGE_STEPS)?;
        Some(terms)
    }

    /// Returns the addresses that a term names directly; `None` if the effort is exhausted.
    fn prefixes(&self, term: &ResolvedTerm) -> Option<Vec<IpNet>> {
        let prefixes = term.scope.addresses.ranges().flat_map(Range::prefixes);
        let counted = prefixes.map(|prefix| self.effort.spend(1, RANGE_STEPS).map(|()| prefix));
        counted.collect()
    }
}
