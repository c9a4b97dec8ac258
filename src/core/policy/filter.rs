//! Packet filter of a node: the tailnet's rules, reduced to what concerns the node.

mod demands;
pub(crate) mod source_sets;
pub(crate) mod sources;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_types::tailcfg::{CapGrant, FilterRule, NetPortRange, PortRange};
use ipnet::IpNet;

pub(crate) use self::demands::demands;
use self::sources::{Sources, is_empty, texts};
use super::cost_limits::allowance::Allowance;
use super::node_table::NodeTable;
use super::plan::{Caps, Connections, Plan, Rule, SourceNo, Target};
use crate::node_table::policy_node::PolicyNode;
use crate::selector::resolved_terms::{ResolvedTerm, ResolvedTerms};
use crate::sets::address_scope::{AddressScope, filter_entries};
use crate::sets::address_set::{AddressSet, Range, address_text, prefix_text};
use crate::sets::node_set::NodeSet;
use crate::sets::ranges::internet;

/// Input for the computation of filters.
#[derive(Clone, Copy)]
pub(super) struct FilterInput<'a> {
    pub(super) plan: &'a Plan,
    pub(super) terms: &'a ResolvedTerms,
    pub(super) sources: &'a Sources,
    pub(super) table: &'a NodeTable,
}

/// Returns the packet filter of the node at this index
/// (`tailcfg.MapResponse.PacketFilters["base"]`).
pub(super) fn reduce(
    input: FilterInput<'_>,
    index: usize,
    allowance: &Allowance,
) -> Vec<FilterRule> {
    let Some(node) = input.table.node(index) else {
        return Vec::new();
    };
    let subject = Subject::new(input, index, node);
    let mut filter = FilterBuilder { input, merged: BTreeMap::new(), grants: BTreeMap::new() };
    for (number, (rule, origin)) in input.plan.rules.iter().zip(&input.plan.origins).enumerate() {
        if !allowance.omits(*origin) {
            filter.add_rule(number, rule, &subject);
        }
    }
    filter.finish(allowance)
}

/// Node for which a filter is computed.
struct Subject<'a> {
    input: FilterInput<'a>,
    index: usize,
    node: &'a PolicyNode,
    /// Addresses behind the node's subnet routes.
    routed: AddressSet,
}

/// Sources of a filter rule.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum FilterSource {
    /// A source list of the plan.
    List(SourceNo),
    /// Nodes of the same owner.
    Nodes(NodeSet),
}

/// Filter under construction. Rules with equal sources and protocol are merged at the position of
/// the first of them.
struct FilterBuilder<'a> {
    input: FilterInput<'a>,
    merged: BTreeMap<(FilterSource, Option<u8>), (usize, Vec<NetPortRange>)>,
    grants: BTreeMap<usize, (FilterSource, Vec<CapGrant>)>,
}

impl FilterBuilder<'_> {
    /// Adds the part of a rule that concerns the node.
    fn add_rule(&mut self, number: usize, rule: &Rule, subject: &Subject<'_>) {
        match rule {
            Rule::Ports { source, connections, targets } => {
                let targets = targets.iter();
                let ports = targets.flat_map(|target| subject.ports(target, connections));
                self.merge(number, *source, connections, ports);
            }
            Rule::Via { source, connections, targets, via } => {
                if subject.node.has_tag(via) {
                    let targets = self.input.terms.each(targets);
                    let ports = targets.flat_map(|target| subject.via_ports(target, connections));
                    self.merge(number, *source, connections, ports);
                }
            }
            Rule::SelfPorts { source, connections } => {
                if let Some((from, _)) = subject.self_sources(*source) {
                    let from = self.sources_of(from);
                    self.merge_from(number, from, connections, subject.own_ports(connections));
                }
            }
            Rule::Caps { source, targets, caps } => {
                let grants = targets.iter().filter_map(|terms| subject.grant(terms, caps));
                self.grant(number, FilterSource::List(*source), grants);
            }
            Rule::SelfCaps { source, caps } => {
                if let Some((from, _)) = subject.self_sources(*source) {
                    let grant = cap_grant(subject.own_prefixes(), caps);
                    self.grant(number, FilterSource::Nodes(from), grant);
                }
            }
            Rule::SelfCompanion { source, caps } => {
                if let Some((from, owned)) = subject.self_sources(*source)
                    && from.contains(subject.index)
                {
                    let grant = cap_grant(subject.own_prefixes(), caps);
                    self.grant(number, FilterSource::Nodes(owned), grant);
                }
            }
        }
    }

    /// Returns the source list that consists of these nodes, or the nodes themselves.
    fn sources_of(&self, nodes: NodeSet) -> FilterSource {
        let FilterInput { plan, terms, sources, table } = self.input;
        let source = sources.of_nodes(&nodes, plan, terms, table);
        source.map_or(FilterSource::Nodes(nodes), FilterSource::List)
    }

    /// Merges ports with the ports of rules with equal sources; ignores rules without sources.
    fn merge(
        &mut self,
        number: usize,
        source: SourceNo,
        connections: &Connections,
        ports: impl Iterator<Item = NetPortRange>,
    ) {
        let FilterInput { plan, terms, .. } = self.input;
        if !is_empty(plan, terms, source) {
            let from = FilterSource::List(self.input.sources.same(source));
            self.merge_from(number, from, connections, ports.collect());
        }
    }

    fn merge_from(
        &mut self,
        number: usize,
        from: FilterSource,
        connections: &Connections,
        ports: Vec<NetPortRange>,
    ) {
        if ports.is_empty() {
            return;
        }
        let first_rule = match &from {
            FilterSource::List(source) => self.input.sources.first(*source, connections.protocol),
            FilterSource::Nodes(_) => None,
        };
        let first = first_rule.unwrap_or(number);
        let key = (from, connections.protocol);
        let entry = self.merged.entry(key).or_insert((first, Vec::new()));
        entry.0 = entry.0.min(number);
        entry.1.extend(ports);
    }

    fn grant(
        &mut self,
        number: usize,
        from: FilterSource,
        grants: impl IntoIterator<Item = CapGrant>,
    ) {
        let grants: Vec<CapGrant> = grants.into_iter().collect();
        if !grants.is_empty() {
            self.grants.insert(number, (from, grants));
        }
    }

    fn finish(self, allowance: &Allowance) -> Vec<FilterRule> {
        let FilterInput { plan, terms, table, .. } = self.input;
        let texts = |from: FilterSource, is_merged: bool| match from {
            FilterSource::List(source) => allowance
                .sources(source, is_merged)
                .or_else(|| Some(texts(plan.sources.get(source)?, terms, table)))
                .unwrap_or_default(),
            FilterSource::Nodes(nodes) => {
                let addresses = AddressScope::nodes(nodes).node_addresses(table);
                filter_entries(&AddressSet::default(), &addresses)
            }
        };
        let merged = self.merged.into_iter().map(|((from, protocol), (number, ports))| {
            let mut rule = FilterRule::ports(texts(from, true), ports);
            rule.ip_proto = protocol.map(i32::from).into_iter().collect();
            (number, rule)
        });
        let grants = self.grants.into_iter().map(|(number, (from, grants))| {
            (number, FilterRule::grant(texts(from, false), grants))
        });
        let mut all: Vec<_> = merged.chain(grants).collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, rule)| rule).collect()
    }
}

/// Returns a range for each pair of an address entry and a port range.
pub(super) fn port_ranges<'a>(
    texts: impl Iterator<Item = String> + 'a,
    connections: &'a Connections,
) -> impl Iterator<Item = NetPortRange> + 'a {
    texts.flat_map(|ip| {
        let copies = std::iter::repeat_n(ip, connections.ports.len());
        copies.zip(connections.ports.iter()).map(|(ip, ports)| NetPortRange { ip, ports: *ports })
    })
}

fn cap_grant(dsts: Vec<IpNet>, caps: &Arc<Caps>) -> Option<CapGrant> {
    (!dsts.is_empty()).then(|| CapGrant { dsts, cap_map: (**caps).clone() })
}

impl<'a> Subject<'a> {
    fn new(input: FilterInput<'a>, index: usize, node: &'a PolicyNode) -> Self {
        Self { input, index, node, routed: AddressSet::of(node.subnets.iter().copied()) }
    }

    /// Returns true if a range of a destination concerns the node: the node has one of the addresses,
    /// a subnet route leads to them, or it is an exit node and they are on the internet.
    fn concerns(&self, scope: &AddressScope, range: &Range) -> bool {
        // A range of the internet can be joined with private addresses next to it.
        let is_public = || match scope.is_internet {
            true => internet().overlaps_range(range),
            false => internet().covers_range(range),
        };
        self.has_or_routes(range) || (!self.node.exits.is_empty() && is_public())
    }

    fn has_or_routes(&self, range: &Range) -> bool {
        self.node.is_in(range) || self.routed.overlaps_range(range)
    }

    fn ports(&self, target: &Target, connections: &Connections) -> Vec<NetPortRange> {
        let texts = match target {
            Target::Any if self.input.table.guests.contains(self.index) => Vec::new(),
            Target::Any => vec!["*".to_owned()],
            Target::Term(term) => {
                let resolved =
                    self.input.terms.resolved(*term).filter(|resolved| self.may_concern(resolved));
                resolved.map(|resolved| self.relevant_entries(&resolved.scope)).unwrap_or_default()
            }
        };
        port_ranges(texts.into_iter(), connections).collect()
    }

    /// Returns true if the term can concern the node; most terms do not.
    fn may_concern(&self, resolved: &ResolvedTerm) -> bool {
        resolved.concerns(self.index) || !self.node.exits.is_empty()
    }

    /// Returns the part of a destination that concerns the node: its own addresses, ranges that its
    /// subnet routes overlap, and the internet on an exit node.
    fn relevant_entries(&self, scope: &AddressScope) -> Vec<String> {
        let ranges =
            scope.addresses.ranges().filter(|range| self.concerns(scope, range)).map(Range::text);
        let own = self.named_addresses(scope);
        ranges.chain(own.iter().map(prefix_text)).collect()
    }

    /// Returns the node's own addresses if the node is named, except those that a range includes.
    fn named_addresses(&self, scope: &AddressScope) -> Vec<IpNet> {
        let own = self.node.addresses.iter().copied();
        let is_named =
            |ip: &IpAddr| scope.nodes.contains(self.index) && !scope.addresses.contains(*ip);
        own.filter(is_named).map(IpNet::from).collect()
    }

    fn via_ports(&self, target: &ResolvedTerm, connections: &Connections) -> Vec<NetPortRange> {
        port_ranges(self.via_ranges(target).map(Range::text), connections).collect()
    }

    fn via_ranges<'t>(&self, target: &'t ResolvedTerm) -> impl Iterator<Item = &'t Range> {
        let scope = &target.scope;
        let exits = !self.node.exits.is_empty() && scope.is_internet;
        scope.addresses.ranges().filter(move |range| self.routed.overlaps_range(range) || exits)
    }

    /// Returns the owner's nodes that are among the sources, and all nodes of the owner; `None` if
    /// no node is among the sources.
    fn self_sources(&self, source: SourceNo) -> Option<(NodeSet, NodeSet)> {
        let owned = self.input.table.owned(self.node.owner?);
        let source = self.input.plan.sources.get(source)?;
        let is_source = |index: &usize| self.input.terms.any_match(&source.terms, *index);
        let from = NodeSet::of(owned.iter().copied().filter(is_source));
        (!from.is_empty()).then(|| (from, NodeSet::of(owned.iter().copied())))
    }

    fn own_ports(&self, connections: &Connections) -> Vec<NetPortRange> {
        let ports = connections.ports.iter();
        let entry = |ports: &PortRange| {
            let ports = *ports;
            let addresses = self.node.addresses.iter();
            addresses.map(move |address| NetPortRange { ip: address_text(*address), ports })
        };
        ports.flat_map(entry).collect()
    }

    fn own_prefixes(&self) -> Vec<IpNet> {
        let addresses = self.node.addresses.iter().copied();
        addresses.map(IpNet::from).collect()
    }

    /// Reduces the destinations of a grant to the node's own addresses; prefixes that overlap its
    /// subnet routes stay unchanged.
    fn grant(&self, terms: &[usize], caps: &Arc<Caps>) -> Option<CapGrant> {
        let mut resolved = self.input.terms.each(terms);
        if !resolved.any(|resolved| self.may_concern(resolved)) {
            return None;
        }
        let scope = self.input.terms.union(terms);
        let mut dsts = self.named_addresses(&scope);
        let ranges = scope.addresses.ranges().filter(|range| self.has_or_routes(range));
        for prefix in ranges.flat_map(Range::prefixes) {
            let own = self.node.addresses.iter().copied();
            dsts.extend(own.filter(|own| prefix.contains(own)).map(IpNet::from));
            if self.routed.overlaps(&prefix) {
                dsts.push(prefix);
            }
        }
        dsts.sort_unstable();
        dsts.dedup();
        cap_grant(dsts, caps)
    }
}
