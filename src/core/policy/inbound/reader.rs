//! Decoding of packet filters and SSH policies.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use hydrascale_types::Meter;
use hydrascale_types::tailcfg::{FilterRule, PortRange, SshPolicy};

use super::source_list::{ListPart, SourceList};
use super::{Admission, ENTRY_STEPS, Inbound, Services, Sources};
use crate::cost_limits::allowance::LIST_REFERENCE;
use crate::cost_limits::caps_bytes;
use crate::engine::Engine;
use crate::explain::access::services::capability_names;
use crate::filter::source_sets::parse;
use crate::locked_out::LockedOut;
use crate::plan::term::TermNo;
use crate::plan::{SourceFormat, SourceNo};
use crate::sets::address_set::{AddressSet, Range};
use crate::sets::ranges::everything;

/// Reader for the nodes of one engine. It resolves each term and each list of sources once.
pub struct InboundReader<'a> {
    engine: &'a Engine,
    meter: &'a Meter,
    addresses: Rc<[IpAddr]>,
    subnets: AddressSet,
    /// Addresses of services and locked-out nodes, which netmaps remove from all sources.
    excluded: AddressSet,
    /// Lists of sources, by their entries.
    lists: BTreeMap<Vec<String>, Rc<SourceList>>,
    terms: BTreeMap<TermNo, Rc<ListPart>>,
}

impl<'a> InboundReader<'a> {
    /// Creates a reader for a tailnet whose nodes have these addresses.
    pub fn new(
        engine: &'a Engine,
        locked_out: &LockedOut,
        mut addresses: Vec<IpAddr>,
        meter: &'a Meter,
    ) -> Self {
        addresses.sort_unstable();
        let subnets = AddressSet::of(engine.table.approved_routes.subnet_routes().copied());
        Self {
            engine,
            meter,
            addresses: addresses.into(),
            subnets,
            excluded: engine.plan.services_in_sources.union(&locked_out.addresses),
            lists: BTreeMap::new(),
            terms: BTreeMap::new(),
        }
    }

    /// Reads the results of one node; the filter can be an [`Engine::abridged_filter`]. Rules are
    /// missing if the meter is exceeded afterwards.
    pub fn read(&mut self, rules: Vec<FilterRule>, ssh: SshPolicy) -> Inbound {
        let meter = self.meter;
        let mut merged: BTreeMap<(AddressSet, Services), Sources> = BTreeMap::new();
        let mut filter = Vec::new();
        for mut rule in rules.into_iter().take_while(|_| !meter.is_exceeded()) {
            let list = self.list(std::mem::take(&mut rule.src_ips));
            let sources = &list.sources;
            for opened in opened_by(&rule, meter).into_iter().take_while(|_| !meter.is_exceeded()) {
                let all = merged.entry(opened).or_default();
                all.nodes.add(&sources.nodes);
                all.subnets = all.subnets.union(&sources.subnets);
                meter
                    .add(all.nodes.words().len() + all.subnets.ranges().len() * size_of::<Range>());
            }
            // A rule without sources has no effect, whether or not it is sent.
            if !list.is_empty() {
                filter.push((list, rule));
            }
        }
        let mut logins: BTreeMap<IpAddr, Vec<usize>> = BTreeMap::new();
        for (index, rule) in ssh.rules.iter().enumerate() {
            let entries = rule.principals.len() + rule.ssh_users.len() + rule.accept_env.len();
            meter.add(entries * ENTRY_STEPS);
            for address in rule.principals.iter().filter_map(|source| source.node_ip.parse().ok()) {
                logins.entry(address).or_default().push(index);
            }
        }
        let admissions =
            merged.into_iter().map(|((to, services), from)| Admission { from, to, services });
        let addresses = Rc::clone(&self.addresses);
        Inbound { addresses, admissions: admissions.collect(), filter, ssh, logins }
    }

    fn list(&mut self, texts: Vec<String>) -> Rc<SourceList> {
        self.meter.add(texts.len() * ENTRY_STEPS);
        if let Some(known) = self.lists.get(&texts) {
            return Rc::clone(known);
        }
        let (mut parts, mut written) = (Vec::new(), Vec::new());
        for text in &texts {
            match text.strip_prefix(LIST_REFERENCE).and_then(|number| number.parse().ok()) {
                Some(number) => parts.extend(self.referenced(number)),
                None => written.extend(parse(text)),
            }
        }
        parts.push(self.part(&AddressSet::union_of(&written)));
        let ranges: usize = parts.iter().map(|part| part.addresses.ranges().len()).sum();
        self.meter.add(8 * ranges + (8 + parts.len()) * (self.addresses.len() / 64));
        let list = Rc::new(SourceList::new(parts));
        self.lists.insert(texts, Rc::clone(&list));
        list
    }

    /// Returns what a filter lists for a source of the plan.
    fn referenced(&mut self, number: SourceNo) -> Vec<Rc<ListPart>> {
        let (engine, meter) = (self.engine, self.meter);
        let Some(source) = engine.plan.sources.get(number) else {
            return Vec::new();
        };
        if source.format == SourceFormat::Any && engine.table.guests.is_empty() {
            return vec![self.part(everything())];
        }
        let terms = source.terms.iter().take_while(|_| !meter.is_exceeded());
        terms.filter_map(|term| self.term(*term)).collect()
    }

    fn term(&mut self, number: TermNo) -> Option<Rc<ListPart>> {
        if let Some(known) = self.terms.get(&number) {
            return Some(Rc::clone(known));
        }
        let Engine { terms, table, .. } = self.engine;
        let listed = terms.for_listing(terms.resolved(number)?);
        let part = self.part(&listed.scope.addresses.union(listed.node_addresses(table)));
        self.meter.add(part.addresses.ranges().len() * ENTRY_STEPS + self.addresses.len() / 8);
        self.terms.insert(number, Rc::clone(&part));
        Some(part)
    }

    fn part(&self, listed: &AddressSet) -> Rc<ListPart> {
        // An abridged filter lacks these addresses only in the lists that are written.
        let addresses = listed.minus(&self.excluded);
        Rc::new(ListPart::new(addresses, &self.addresses, &self.subnets))
    }
}

/// Returns the destinations of a rule, each with what the rule opens there.
fn opened_by(rule: &FilterRule, meter: &Meter) -> Vec<(AddressSet, Services)> {
    let mut by_entry: BTreeMap<&str, Vec<PortRange>> = BTreeMap::new();
    for open in rule.dst_ports.iter().flatten() {
        meter.add(ENTRY_STEPS);
        by_entry.entry(&open.ip).or_default().push(open.ports);
    }
    let mut by_services: BTreeMap<Services, Vec<AddressSet>> = BTreeMap::new();
    for (entry, ports) in by_entry {
        let services = Services::of_ports(&rule.ip_proto, &ports);
        by_services.entry(services).or_default().extend(parse(entry));
    }
    for grant in rule.cap_grant.iter().flatten() {
        meter.add(caps_bytes(&grant.cap_map) + grant.dsts.len() * ENTRY_STEPS);
        let services = Services::of_names(capability_names(&grant.cap_map));
        by_services.entry(services).or_default().push(AddressSet::of(grant.dsts.iter().copied()));
    }
    by_services
        .into_iter()
        .map(|(services, sets)| (AddressSet::union_of(&sets), services))
        .collect()
}
