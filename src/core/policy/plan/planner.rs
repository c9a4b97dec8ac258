//! Conversion of a document to its [`Plan`]: selectors are replaced by term numbers.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_types::tailcfg::CapMap;
use serde_json::Value;

use super::normalized_rule::{NormalizedRule, normalized_rules};
use super::term::{Term, TermNo, fixed_addresses, is_internet};
use super::{Caps, Plan, Rule, Source, SourceFormat, SourceNo, Target, ViaLink, ViaRouting};
use crate::attributes::{AttributeGrant, DISABLE_IPV4};
use crate::cost_limits::RuleId;
use crate::cost_limits::admission::Omitted;
use crate::document::{Document, Names, SshRule, localpart_domain};
use crate::login::{LoginRule, login_users};
use crate::recorders::tags_of_capabilities;
use crate::selector::{Autogroup, LocatedSelector, Selector};
use crate::services::{
    HostedService, PlannedService, ServiceRule, addresses_in_sources, named_addresses,
};
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;
use crate::sets::ranges::covers_internet;

/// Pairs of capabilities: if a rule grants the first one, its destinations get the second one on
/// its sources.
const COMPANIONS: [(&str, &str); 2] = [
    ("tailscale.com/cap/drive", "tailscale.com/cap/drive-sharer"),
    ("tailscale.com/cap/relay", "tailscale.com/cap/relay-target"),
];

impl Plan {
    /// Creates the plan; `services` are in the order of their names.
    pub(crate) fn of(document: &Document, services: Vec<HostedService>) -> Self {
        let mut planner = Planner {
            names: &document.names,
            numbers: BTreeMap::new(),
            source_numbers: BTreeMap::new(),
            plan: Self::default(),
        };
        let omitted = Omitted::of(document, &services);
        let rules = normalized_rules(document, &omitted);
        planner.plan.has_via = rules.iter().any(|rule| !rule.via.is_empty());
        planner.plan.services_in_sources = addresses_in_sources(document, &services);
        for hosted in services {
            planner.add_service(hosted);
        }
        // The parts of one rule of `acls` have the same sources.
        let mut sources = BTreeMap::new();
        for rule in rules.iter().filter(|rule| !rule.src.is_empty() && !rule.dst.is_empty()) {
            let source = sources
                .entry(rule.origin)
                .or_insert_with(|| planner.source(&rule.src, rule.src_posture));
            planner.add_rule(rule, *source);
            planner.plan.origins.resize(planner.plan.rules.len(), rule.origin);
        }
        (planner.plan.login_origins, planner.plan.login_rules) =
            login_rules(document, &omitted, &mut planner);
        planner.plan.omitted = omitted;
        planner.plan.attribute_grants = attribute_grants(document, &mut planner);
        planner.finish()
    }
}

/// Builder of a plan.
struct Planner<'a> {
    names: &'a Names,
    numbers: BTreeMap<Term, TermNo>,
    source_numbers: BTreeMap<Source, SourceNo>,
    plan: Plan,
}

impl Planner<'_> {
    fn finish(self) -> Plan {
        let mut plan = self.plan;
        for links in &mut plan.links {
            links.sort_unstable();
            links.dedup();
        }
        let linked = plan.links.iter().enumerate().filter(|(_, links)| !links.is_empty());
        let mut signature_terms = NodeSet::of(linked.map(|(term, _)| term));
        let via_links = plan.via_links.iter().flat_map(|link| link.from.iter().chain(&link.to));
        signature_terms.add(&NodeSet::of(via_links.copied()));
        let via_routing = plan.via_routing.iter().map(|routing| &routing.from);
        let sources = plan
            .self_sources
            .iter()
            .chain(via_routing)
            .filter_map(|source| plan.sources.get(*source));
        let terms = sources.flat_map(|source| source.terms.iter().copied());
        signature_terms.add(&NodeSet::of(terms));
        plan.signature_terms = signature_terms;
        plan
    }

    fn term(&mut self, term: Term) -> TermNo {
        if let Some(number) = self.numbers.get(&term) {
            return *number;
        }
        let number = self.plan.terms.len();
        self.plan.terms.push(term.clone());
        self.plan.links.push(Vec::new());
        self.numbers.insert(term, number);
        number
    }

    fn selector_term(&mut self, selector: &Selector) -> TermNo {
        self.term(Term::Named(selector.clone(), Vec::new()))
    }

    fn selector_terms(&mut self, selectors: &[&Selector]) -> Vec<TermNo> {
        let terms = selectors.iter().map(|selector| self.selector_term(selector));
        terms.collect()
    }

    /// Returns the terms of a selector list of the file.
    fn terms_of_list(&mut self, selectors: &[LocatedSelector]) -> Vec<TermNo> {
        let terms = selectors.iter().map(|located| self.selector_term(&located.selector));
        terms.collect()
    }

    /// Returns the terms of source selectors: of their nodes, those that meet one of the postures.
    fn terms_with_postures<'s>(
        &mut self,
        selectors: impl Iterator<Item = &'s Selector>,
        postures: &[String],
    ) -> Vec<TermNo> {
        let named = selectors.map(|selector| Term::Named(selector.clone(), postures.to_vec()));
        named.map(|term| self.term(term)).collect()
    }

    /// Returns the terms of the sources of a rule.
    fn source_terms(&mut self, selectors: &[LocatedSelector], postures: &[String]) -> Vec<TermNo> {
        self.terms_with_postures(selectors.iter().map(|located| &located.selector), postures)
    }

    fn source(&mut self, selectors: &[&Selector], postures: &[String]) -> SourceNo {
        let mut terms = self.terms_with_postures(selectors.iter().copied(), postures);
        let danger_all = Selector::Auto(Autogroup::DangerAll);
        let format = if selectors.contains(&&danger_all) && postures.is_empty() {
            SourceFormat::Any
        } else if selectors.contains(&&Selector::Any) {
            terms.push(self.term(Term::Subnets));
            SourceFormat::Separate
        } else {
            SourceFormat::Union
        };
        let source = Source { terms, format };
        if let Some(number) = self.source_numbers.get(&source) {
            return *number;
        }
        let number = self.plan.sources.len();
        self.plan.sources.push(source.clone());
        self.source_numbers.insert(source, number);
        number
    }

    fn terms_in_source(&self, source: SourceNo) -> Vec<TermNo> {
        let source = self.plan.sources.get(source);
        source.map(|source| source.terms.clone()).unwrap_or_default()
    }

    fn add_rule(&mut self, rule: &NormalizedRule<'_>, source: SourceNo) {
        for tag in rule.app.into_iter().flat_map(tags_of_capabilities) {
            let term = self.selector_term(&Selector::Tag(tag.to_owned()));
            self.plan.capability_recorders.insert(tag.to_owned(), term);
        }
        if self.plan.has_via {
            self.add_via_routing(rule, source);
        }
        if !rule.via.is_empty() {
            self.add_via_grant(rule, source);
            return;
        }
        let own = Selector::Auto(Autogroup::SelfNodes);
        let dst: Vec<&Selector> = rule.dst.iter().copied().filter(|dst| **dst != own).collect();
        if !dst.is_empty() {
            self.add_ports(rule, &dst, source);
            self.add_caps(rule, &dst, source);
            self.open_services(rule, source);
        }
        if dst.len() < rule.dst.len() {
            self.add_self_rules(rule, source);
        }
    }

    fn add_service(&mut self, hosted: HostedService) {
        let name = hosted.service.name.clone();
        let term = self.term(Term::ServiceHosts(name, hosted.hosts.clone()));
        self.plan.services.push(PlannedService {
            hosted,
            term,
            rules: Vec::new(),
            origins: Vec::new(),
        });
    }

    /// Adds a rule to the services that it names, and links its sources with their hosts.
    fn open_services(&mut self, rule: &NormalizedRule<'_>, source: SourceNo) {
        let mut shared = None;
        let mut reached = Vec::new();
        for planned in &mut self.plan.services {
            let service = &planned.hosted.service;
            let Some(addresses) = named_addresses(&rule.dst, service, self.names) else {
                continue;
            };
            let shared = shared.get_or_insert_with(|| ServiceRule {
                source,
                addresses: Vec::new(),
                connections: rule.ip.as_slice().into(),
                caps: Arc::new(rule.app.cloned().unwrap_or_default()),
            });
            planned.rules.push(ServiceRule { addresses, ..shared.clone() });
            planned.origins.push(rule.origin);
            reached.push(planned.term);
        }
        if !reached.is_empty() {
            self.link(source, reached);
        }
    }

    fn add_ports(&mut self, rule: &NormalizedRule<'_>, dst: &[&Selector], source: SourceNo) {
        if rule.ip.is_empty() {
            return;
        }
        let mut reached = Vec::new();
        let mut targets = Vec::new();
        for dst in dst {
            let is_any = **dst == Selector::Any;
            let everything = Selector::Auto(Autogroup::DangerAll);
            let term = self.selector_term(if is_any { &everything } else { dst });
            reached.push(term);
            targets.push(if is_any { Target::Any } else { Target::Term(term) });
        }
        for connections in &rule.ip {
            self.plan.rules.push(Rule::Ports {
                source,
                connections: connections.clone(),
                targets: targets.clone(),
            });
        }
        self.link(source, reached);
    }

    /// Adds the exit nodes if the terms cover the internet: sources that may reach the internet may
    /// reach exit nodes.
    fn with_exits(&mut self, mut terms: Vec<TermNo>) -> Vec<TermNo> {
        let cover_together = || {
            let named = terms.iter().filter_map(|term| self.plan.terms.get(*term));
            let addresses: Vec<AddressSet> =
                named.filter_map(|term| fixed_addresses(term, self.names)).collect();
            covers_internet(&AddressSet::union_of(&addresses))
        };
        if self.has_internet(&terms) || (terms.len() > 1 && cover_together()) {
            terms.push(self.term(Term::ExitNodes));
        }
        terms
    }

    fn has_internet(&self, terms: &[TermNo]) -> bool {
        let mut named = terms.iter().filter_map(|term| self.plan.terms.get(*term));
        named.any(|term| is_internet(term, self.names))
    }

    fn link(&mut self, source: SourceNo, reached: Vec<TermNo>) {
        let reached = self.with_exits(reached);
        for from in self.terms_in_source(source) {
            for to in &reached {
                if let Some(links) = self.plan.links.get_mut(from) {
                    links.push(*to);
                }
                if let Some(links) = self.plan.links.get_mut(*to) {
                    links.push(from);
                }
            }
        }
    }

    fn add_caps(&mut self, rule: &NormalizedRule<'_>, dst: &[&Selector], source: SourceNo) {
        let Some(app) = rule.app.filter(|app| !app.is_empty()) else {
            return;
        };
        let reached = self.selector_terms(dst);
        self.plan.rules.push(Rule::Caps {
            source,
            targets: reached.iter().map(|term| vec![*term]).collect(),
            caps: Arc::new(app.clone()),
        });
        self.link(source, reached);
        for caps in companions(app) {
            // Reverse grant: the destinations get the companion capability on the sources.
            let source = self.source(dst, &[]);
            let reached = self.terms_with_postures(rule.src.iter().copied(), rule.src_posture);
            self.plan.rules.push(Rule::Caps {
                source,
                targets: vec![reached.clone()],
                caps: Arc::new(caps),
            });
            self.link(source, reached);
        }
    }

    /// Adds the rules for `autogroup:self` as a destination.
    fn add_self_rules(&mut self, rule: &NormalizedRule<'_>, source: SourceNo) {
        self.plan.self_sources.push(source);
        for connections in &rule.ip {
            let connections = connections.clone();
            self.plan.rules.push(Rule::SelfPorts { source, connections });
        }
        let Some(app) = rule.app.filter(|app| !app.is_empty()) else {
            return;
        };
        let caps = Arc::new(app.clone());
        self.plan.rules.push(Rule::SelfCaps { source, caps });
        for caps in companions(app) {
            let caps = Arc::new(caps);
            self.plan.rules.push(Rule::SelfCompanion { source, caps });
        }
    }

    /// Adds a grant with `via`, which exists only on the routers with these tags.
    fn add_via_grant(&mut self, rule: &NormalizedRule<'_>, source: SourceNo) {
        let targets = self.selector_terms(&rule.dst);
        // Unlike in other rules, only routes are listed beside `*`.
        let shown = if rule.src.contains(&&Selector::Any) {
            self.source(&[&Selector::Any], rule.src_posture)
        } else {
            source
        };
        let via: Arc<[String]> = rule.via.into();
        for connections in &rule.ip {
            self.plan.rules.push(Rule::Via {
                source: shown,
                connections: connections.clone(),
                targets: targets.clone(),
                via: Arc::clone(&via),
            });
        }
        let via_link = ViaLink {
            from: self.terms_in_source(source),
            to: self.with_exits(targets.clone()),
            targets,
            via,
        };
        self.plan.via_links.push(via_link);
    }

    fn add_via_routing(&mut self, rule: &NormalizedRule<'_>, source: SourceNo) {
        let net = Selector::Auto(Autogroup::Internet);
        let others: Vec<&Selector> = rule.dst.iter().copied().filter(|dst| **dst != net).collect();
        let dst = self.selector_terms(&others);
        let is_internet = others.len() < rule.dst.len() || self.has_internet(&dst);
        self.plan.via_routing.push(ViaRouting {
            from: source,
            dst,
            is_internet,
            via: rule.via.into(),
        });
    }
}

/// Returns the capabilities that the destinations of a grant get on its sources.
pub(crate) fn companions(app: &Caps) -> impl Iterator<Item = Caps> {
    let granted = COMPANIONS.iter().filter(|(cap, _)| app.contains_key(*cap));
    granted.map(|(_, companion)| Caps::from([((*companion).to_owned(), Vec::new())]))
}

/// Returns the SSH rules of a document, those with a check first.
fn login_rules(
    document: &Document,
    omitted: &Omitted,
    planner: &mut Planner<'_>,
) -> (Vec<RuleId>, Vec<LoginRule>) {
    let mut rules: Vec<_> = omitted
        .ssh_rules(document)
        .map(|(index, rule)| (RuleId::Ssh(index), LoginRule::of(rule, planner)))
        .collect();
    rules.sort_by_key(|(_, rule)| rule.check_period.is_none());
    rules.into_iter().unzip()
}

impl LoginRule {
    fn of(rule: &SshRule, planner: &mut Planner<'_>) -> Self {
        let own = Selector::Auto(Autogroup::SelfNodes);
        let domains = rule.users.iter().filter_map(|user| localpart_domain(user));
        Self {
            src: planner.source_terms(&rule.src, &rule.src_posture),
            dst: planner.terms_of_list(&rule.dst),
            recorder: planner.terms_of_list(&rule.recorder),
            is_self: rule.dst.iter().any(|located| located.selector == own),
            users: login_users(&rule.users),
            localpart_domains: domains.collect(),
            check_period: rule.check_period,
            accept_env: rule.accept_env.clone(),
            must_record: rule.enforce_recorder,
        }
    }
}

/// Returns the attribute grants of a document, followed by the attributes of all nodes.
fn attribute_grants(document: &Document, planner: &mut Planner<'_>) -> Vec<AttributeGrant> {
    let mut all = Vec::new();
    for entry in &document.node_attrs {
        let bare = entry.attr.iter().map(|name| (name.clone(), Vec::new()));
        let mut attributes: CapMap = bare.collect();
        attributes.extend(entry.app.clone());
        all.push(AttributeGrant::new(Some(planner.terms_of_list(&entry.target)), attributes));
    }
    all.push(AttributeGrant::new(None, tailnet_attributes(document)));
    all
}

fn tailnet_attributes(document: &Document) -> CapMap {
    let one_cgnat = document.one_cgnat_route.map(|always| match always {
        true => "one-cgnat?v=true",
        false => "one-cgnat?v=false",
    });
    let randomize = document.randomize_client_port;
    let switches = [
        randomize.then_some("randomize-client-port"),
        document.disable_ipv4.then_some(DISABLE_IPV4),
        one_cgnat,
    ];
    let names = switches.into_iter().flatten();
    names.map(|name| (name.to_owned(), Vec::<Value>::new())).collect()
}
