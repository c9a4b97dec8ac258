//! Cost of the rules of a document, counted in linear time and without compiling them.

mod terms;

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::Service;

use self::terms::{Extent, NODE_STEPS, Postures, Terms};
use super::{ENTRY_BYTES, PRINCIPAL_BYTES, RULE_BYTES, RuleId, caps_bytes, product, strings_bytes};
use crate::document::{Acl, Document, Grant, NodeAttr, SshRule, localpart_domain};
use crate::funnel::FunnelPorts;
use crate::plan::companions;
use crate::selector::{LocatedSelector, Selector};

/// Number of nodes that all costs assume: the default quota of a tailnet. A policy therefore has
/// the same cost before and after its nodes have joined.
const NODES: usize = 10_000;

/// Steps of one more pass over the routes of all routers in a netmap.
const ROUTE_PASS_STEPS: usize = 500_000;

/// Memory of a link between two terms, or of a destination in a compiled rule.
const LINK_BYTES: usize = 24;

/// Memory of a compiled rule without its destinations.
const PLANNED_BYTES: usize = 192;

/// Number of steps for finding the number of a term, or for copying and sorting a range.
const LOOKUP_STEPS: usize = 16;

/// Assumed number of nodes in a visibility class.
const NODES_PER_CLASS: usize = 16;

/// Resources that a part of a policy needs.
#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    pub(super) steps: usize,
    pub(super) bytes: usize,
    /// Size in the netmap of a node that is every destination, without the addresses of source nodes.
    pub(super) netmap_bytes: usize,
    /// Estimated size of those addresses.
    pub(super) source_bytes: usize,
    /// Ranges, members and conditions that one resolution of the new terms reads.
    pub(super) term_entries: usize,
}

/// Counter of rules. Terms and source lists count only for the first rule that has them.
pub(super) struct Counter<'a> {
    document: &'a Document,
    terms: Terms<'a>,
    /// Protocols that are used with each list of sources. Filters merge the rules of such a pair.
    lists: BTreeMap<(Vec<&'a Selector>, usize), BTreeSet<Option<u8>>>,
    funnel_ports: BTreeSet<&'a str>,
    via_lists: BTreeSet<&'a [String]>,
    via_tags: BTreeSet<&'a String>,
    cost: Cost,
}

/// Returns the rules that give access.
pub(super) fn access_rules(document: &Document) -> impl Iterator<Item = RuleId> {
    let grants = (0..document.grants.as_ref().map_or(0, Vec::len)).map(RuleId::Grant);
    let acls = (0..document.acls.as_ref().map_or(0, Vec::len)).map(RuleId::Acl);
    let ssh = (0..document.ssh.as_ref().map_or(0, Vec::len)).map(RuleId::Ssh);
    document
        .allows_all()
        .then_some(RuleId::Default)
        .into_iter()
        .chain(grants)
        .chain(acls)
        .chain(ssh)
}

impl<'a> Counter<'a> {
    pub(super) fn new(document: &'a Document, services: &[&'a Service]) -> Self {
        Self {
            document,
            terms: Terms::new(document, services),
            lists: BTreeMap::new(),
            funnel_ports: BTreeSet::new(),
            via_lists: BTreeSet::new(),
            via_tags: BTreeSet::new(),
            cost: Cost::default(),
        }
    }

    /// Forgets the rules that were counted.
    pub(super) fn reset(&mut self) {
        self.terms.reset();
        self.lists.clear();
        self.via_lists.clear();
        self.via_tags.clear();
    }

    /// Returns the cost that a rule adds to the earlier ones.
    pub(super) fn rule(&mut self, rule: RuleId) -> Cost {
        self.add_rule(rule);
        std::mem::take(&mut self.cost)
    }

    /// Returns the cost of the sections that have no rules. `tested` are the selectors of the tests.
    pub(super) fn sections(&mut self, tested: &'a [Selector]) -> [(RuleId, Cost); 3] {
        self.terms.add(tested, Postures::default(), &mut self.cost);
        let tests = Cost { term_entries: 0, ..std::mem::take(&mut self.cost) };
        // The state registers the prefixes of all ipsets.
        let ipsets = Cost {
            bytes: product([self.terms.ipset_prefixes(), 4 * ENTRY_BYTES]),
            ..Cost::default()
        };
        // Each host of a service is tested against the approvers.
        let approvers =
            self.document.auto_approvers.services.iter().map(|(_, tags)| 1 + tags.len());
        let hosts = Cost { steps: product([approvers.sum(), NODES]), ..Cost::default() };
        [("tests", tests), ("ipsets", ipsets), ("autoApprovers", hosts)]
            .map(|(name, cost)| (RuleId::Section(name), cost))
    }

    fn add_rule(&mut self, rule: RuleId) -> Option<()> {
        let document = self.document;
        match rule {
            RuleId::Default => {
                let postures = self.terms.postures(&document.default_src_posture);
                self.terms.add([&Selector::Any], postures, &mut self.cost);
            }
            RuleId::Grant(index) => self.add_grant(document.grants.as_ref()?.get(index)?),
            RuleId::Acl(index) => self.add_acl(document.acls.as_ref()?.get(index)?),
            RuleId::Ssh(index) => self.add_ssh(document.ssh.as_ref()?.get(index)?),
            RuleId::NodeAttr(index) => self.add_attributes(document.node_attrs.get(index)?),
            RuleId::Section(_) => {}
        }
        Some(())
    }

    fn add_acl(&mut self, acl: &'a Acl) {
        let src = self.add_sources(&acl.src, &acl.src_posture, [acl.protocol]);
        // The planner splits the rule into one for each destination.
        for (located, ports) in &acl.dst {
            let dst = self.add_terms(std::slice::from_ref(located));
            self.add_links(src, dst, 1);
            self.cost.netmap_bytes += product([dst.ranges, ports.len(), ENTRY_BYTES]);
            self.add_service_values(dst, ports.len());
        }
    }

    fn add_grant(&mut self, grant: &'a Grant) {
        let protocols = grant.ip.iter().map(|entry| entry.protocol);
        let src = self.add_sources(&grant.src, &grant.src_posture, protocols);
        let dst = self.add_terms(&grant.dst);
        self.add_links(src, dst, grant.ip.len());
        let ports = grant.ip.iter().map(|entry| entry.ports.len()).sum();
        self.cost.netmap_bytes += product([dst.ranges, ports, ENTRY_BYTES]);
        self.add_service_values(dst, ports);
        // Each router is tested against the tags and the destinations.
        if !grant.via.is_empty() {
            self.cost.steps += product([grant.via.len() + src.terms + dst.terms, NODES]);
            self.cost.steps += product([grant.via.len(), grant.ip.len(), LOOKUP_STEPS]);
            self.add_via(&grant.via);
        }
        if !grant.app.is_empty() {
            // Each destination gets a copy of the values.
            let bytes = caps_bytes(&grant.app);
            self.cost.bytes += 3 * bytes;
            self.add_service_values(dst, bytes / ENTRY_BYTES);
            self.add_capabilities(src, dst, product([dst.terms, bytes]));
            for _ in companions(&grant.app) {
                self.add_capabilities(dst, src, RULE_BYTES);
            }
        }
    }

    /// Counts the routes of routers, which are read again for each distinct list that has their tag.
    fn add_via(&mut self, via: &'a [String]) {
        if self.via_lists.insert(via) && via.iter().any(|tag| self.via_tags.contains(tag)) {
            self.cost.steps += ROUTE_PASS_STEPS;
        }
        self.via_tags.extend(via);
    }

    /// Counts ports or values, which the comparison of two plans reads once for each service.
    fn add_service_values(&mut self, dst: Extent, entries: usize) {
        self.cost.steps += product([dst.services.min(self.terms.service_count()), entries]);
    }

    fn add_capabilities(&mut self, src: Extent, dst: Extent, bytes: usize) {
        self.add_links(src, dst, 1);
        self.add_listing(src);
        self.cost.netmap_bytes += bytes + product([dst.prefixes, ENTRY_BYTES]);
    }

    fn add_ssh(&mut self, rule: &'a SshRule) {
        let src = self.add_sources(&rule.src, &rule.src_posture, []);
        let dst = self.add_terms(&rule.dst);
        self.cost.steps += src.lookup_steps + product([src.nodes + dst.nodes, NODE_STEPS]);
        let bytes = RULE_BYTES + 2 * strings_bytes(&rule.users) + strings_bytes(&rule.accept_env);
        self.cost.netmap_bytes += bytes;
        // With local parts, each user gets a copy of the rule.
        let has_localparts = rule.users.iter().any(|user| localpart_domain(user).is_some());
        let per_node = 2 * PRINCIPAL_BYTES + if has_localparts { bytes } else { 0 };
        self.cost.source_bytes += product([src.nodes.min(NODES), per_node]);
        if !rule.recorder.is_empty() {
            let recorders = self.add_terms(&rule.recorder);
            // Each rule ranks all of its recorders.
            self.cost.steps += recorders.nodes.min(NODES) * LOOKUP_STEPS;
            self.add_links(dst, recorders, 1);
            if dst.has_self {
                self.add_links(src, recorders, 1);
            }
        }
    }

    fn add_attributes(&mut self, entry: &'a NodeAttr) {
        let targets = self.add_terms(&entry.target);
        let bytes = strings_bytes(&entry.attr) + caps_bytes(&entry.app);
        self.cost.netmap_bytes += bytes;
        // Funnel and app connectors search the entries for each of their nodes.
        self.cost.steps +=
            product([targets.terms + entry.names.len() + bytes / RULE_BYTES, NODES / 2]);
        // An ingress gets the ports of each of its peers.
        for name in &entry.names {
            if FunnelPorts::is_attribute(&name.text) && self.funnel_ports.insert(name.text.as_str())
            {
                self.cost.netmap_bytes += product([name.text.split(',').count(), NODES]);
            }
        }
    }

    fn add_terms(&mut self, list: &'a [LocatedSelector]) -> Extent {
        self.terms.add(selectors(list), Postures::default(), &mut self.cost)
    }

    fn add_sources(
        &mut self,
        list: &'a [LocatedSelector],
        posture_names: &'a [String],
        protocols: impl IntoIterator<Item = Option<u8>>,
    ) -> Extent {
        let postures = self.terms.postures(posture_names);
        let src = self.terms.add(selectors(list), postures, &mut self.cost);
        let known = self.lists.entry((selectors(list).collect(), postures.number)).or_default();
        let added = protocols.into_iter().filter(|protocol| known.insert(*protocol)).count();
        for _ in 0..added {
            self.add_listing(src);
        }
        src
    }

    /// Counts one copy of a list of sources in a filter.
    fn add_listing(&mut self, src: Extent) {
        self.cost.steps += product([src.ranges, LOOKUP_STEPS]);
        self.cost.netmap_bytes += product([src.ranges, ENTRY_BYTES]);
        self.cost.source_bytes += product([src.nodes.min(NODES), 2 * ENTRY_BYTES]);
    }

    /// Counts the links between sources and destinations, and a number of compiled rules.
    fn add_links(&mut self, src: Extent, dst: Extent, rules: usize) {
        let services = dst.services.min(self.terms.service_count());
        let reached = dst.terms + services;
        self.cost.bytes += product([src.terms, reached, LINK_BYTES])
            + product([rules, dst.terms, LINK_BYTES])
            + product([1 + rules + services, PLANNED_BYTES]);
        // Each class reads the links of its terms.
        let read_links = product([src.nodes, dst.terms]) + product([dst.nodes, src.terms]);
        self.cost.steps += read_links / NODES_PER_CLASS
            + src.lookup_steps
            + product([dst.ranges, LOOKUP_STEPS])
            + product([rules, src.terms, if dst.has_self { NODES } else { LOOKUP_STEPS }])
            + product([src.terms + dst.terms, self.terms.service_count()]);
    }
}

fn selectors(list: &[LocatedSelector]) -> impl Iterator<Item = &Selector> {
    list.iter().map(|located| &located.selector)
}
