//! The compiled rules of an engine, grouped by the rule of the file and by destination.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::Meter;

use super::super::rules::OpenPorts;
use super::region::Owners;
use super::services::{Services, capability_names};
use crate::cost_limits::{RuleId, caps_bytes};
use crate::document::Document;
use crate::engine::Engine;
use crate::login::LoginRule;
use crate::plan::term::{Term, TermNo};
use crate::plan::{Caps, Connections, Rule, Source, Target};
use crate::selector::{Autogroup, Selector};

/// Steps for one lookup in a map.
pub(super) const LOOKUP_STEPS: usize = 16;

static ANY: Selector = Selector::Any;
static OWN_NODES: Selector = Selector::Auto(Autogroup::SelfNodes);

/// What one rule of the file allows at one of its destinations.
pub(super) struct Permit<'a> {
    pub(super) rule: RuleId,
    pub(super) sources: &'a [TermNo],
    pub(super) destination: Destination<'a>,
    pub(super) ports: Vec<&'a Connections>,
    pub(super) caps: Vec<&'a Caps>,
    pub(super) login: Option<&'a LoginRule>,
}

/// Destination of a compiled rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Destination<'a> {
    pub(super) selector: &'a Selector,
    /// Absent where `*` or `autogroup:self` is compiled without a term.
    pub(super) term: Option<TermNo>,
    pub(super) via: &'a [String],
}

impl<'a> Permit<'a> {
    /// Returns the permits in the order of `acls`, `grants` and `ssh`, with SSH logins last. The list
    /// is incomplete if `steps` is exceeded.
    pub(super) fn all(engine: &'a Engine, steps: &Meter) -> Vec<Self> {
        let mut permits = Self::of_filters(engine, steps);
        permits.extend(Self::of_logins(engine));
        permits.sort_by_key(|permit| {
            (permit.login.is_some(), !matches!(permit.rule, RuleId::Acl(_)), permit.rule)
        });
        permits
    }

    fn of_filters(engine: &'a Engine, steps: &Meter) -> Vec<Self> {
        let plan = &engine.plan;
        let mut permits = Vec::new();
        let mut positions = BTreeMap::new();
        let rules = plan.rules.iter().zip(&plan.origins);
        for (rule, origin) in rules.take_while(|_| !steps.is_exceeded()) {
            let sources = plan.sources.get(rule.source()).map_or(&[][..], Source::named_terms);
            for destination in Destination::of_rule(engine, rule) {
                steps.add(LOOKUP_STEPS);
                let key = (*origin, rule.source(), destination.selector);
                let position = *positions.entry(key).or_insert_with(|| {
                    permits.push(Self::new(*origin, sources, destination));
                    permits.len() - 1
                });
                if let Some(permit) = permits.get_mut(position) {
                    permit.add(rule);
                }
            }
        }
        permits
    }

    fn of_logins(engine: &'a Engine) -> Vec<Self> {
        let mut permits = Vec::new();
        for (login, origin) in engine.plan.login_rules.iter().zip(&engine.plan.login_origins) {
            if login.must_record && engine.terms.matched_nodes(&login.recorder).is_empty() {
                continue;
            }
            let named = login.dst.iter().filter_map(|term| Destination::of_term(engine, *term));
            // As in Tailscale, a rule with `localpart:` also applies between the nodes of a source.
            let own = (login.has_localparts() && !login.is_self)
                .then(|| Destination::without_term(&OWN_NODES));
            permits.extend(named.chain(own).map(|destination| Self {
                login: Some(login),
                ..Self::new(*origin, &login.src, destination)
            }));
        }
        permits
    }

    const fn new(rule: RuleId, sources: &'a [TermNo], destination: Destination<'a>) -> Self {
        Self { rule, sources, destination, ports: Vec::new(), caps: Vec::new(), login: None }
    }

    fn add(&mut self, rule: &'a Rule) {
        match rule {
            Rule::Ports { connections, .. }
            | Rule::SelfPorts { connections, .. }
            | Rule::Via { connections, .. } => self.ports.push(connections),
            Rule::Caps { caps, .. }
            | Rule::SelfCaps { caps, .. }
            | Rule::SelfCompanion { caps, .. } => self.caps.push(caps),
        }
    }

    /// Returns the line of the rule; 0 if it is not in the file.
    pub(super) fn line(&self, document: &Document) -> u32 {
        self.rule.position(document).map_or(0, |position| position.line)
    }

    /// Returns the ports and capabilities.
    pub(super) fn services(&self, steps: &Meter) -> Services {
        let mut names = BTreeSet::new();
        for caps in self.caps.iter().take_while(|_| !steps.is_exceeded()) {
            steps.add(caps_bytes(caps) / LOOKUP_STEPS);
            names.extend(capability_names(caps));
        }
        let mut ports = Vec::new();
        for open in self.ports.iter().take_while(|_| !steps.is_exceeded()) {
            steps.add(open.ports.len());
            ports.push(OpenPorts { protocol: open.protocol, ports: &open.ports });
        }
        Services::new(&ports, names)
    }

    /// Returns the SSH users as the file lists them.
    pub(super) fn login_users<'d>(&self, document: &'d Document) -> &'d [String] {
        let (RuleId::Ssh(index), Some(_)) = (self.rule, self.login) else {
            return &[];
        };
        let rule = document.ssh.as_ref().and_then(|rules| rules.get(index));
        rule.map_or(&[], |rule| &rule.users[..])
    }

    /// Returns true if an SSH login needs a check.
    pub(super) fn needs_check(&self) -> bool {
        self.login.is_some_and(|login| login.check_period.is_some())
    }
}

impl<'a> Destination<'a> {
    fn of_rule(engine: &'a Engine, rule: &'a Rule) -> Vec<Self> {
        let named = |term: &TermNo| Self::of_term(engine, *term);
        match rule {
            Rule::Ports { targets, .. } => {
                Vec::from_iter(targets.iter().filter_map(|target| match target {
                    Target::Any => Some(Self::without_term(&ANY)),
                    Target::Term(term) => named(term),
                }))
            }
            Rule::Caps { targets, .. } => targets.iter().flatten().filter_map(named).collect(),
            Rule::Via { targets, via, .. } => {
                targets.iter().filter_map(named).map(|direct| Self { via, ..direct }).collect()
            }
            Rule::SelfPorts { .. } | Rule::SelfCaps { .. } | Rule::SelfCompanion { .. } => {
                vec![Self::without_term(&OWN_NODES)]
            }
        }
    }

    fn of_term(engine: &'a Engine, term: TermNo) -> Option<Self> {
        let (selector, _) = named_term(engine, term)?;
        Some(Self { selector, term: Some(term), via: &[] })
    }

    const fn without_term(selector: &'a Selector) -> Self {
        Self { selector, term: None, via: &[] }
    }

    pub(super) fn owners(self) -> Owners {
        if *self.selector == OWN_NODES { Owners::Same } else { Owners::Any }
    }
}

/// Returns the selector of a term and its postures.
pub(super) fn named_term(engine: &Engine, term: TermNo) -> Option<(&Selector, &[String])> {
    match engine.plan.terms.get(term)? {
        Term::Named(selector, postures) => Some((selector, postures.as_slice())),
        Term::Subnets | Term::ExitNodes | Term::ServiceHosts(..) => None,
    }
}

/// The selectors of a policy as its file writes them.
#[derive(PartialEq, Eq)]
pub(super) struct Spellings<'a>(BTreeMap<&'a Selector, &'a str>);

impl<'a> Spellings<'a> {
    pub(super) fn of(document: &'a Document) -> Self {
        let recorders = document.ssh.iter().flatten().flat_map(|rule| &rule.recorder);
        let written = document.located_selectors().chain(recorders);
        let mut texts = BTreeMap::from([(&ANY, "*"), (&OWN_NODES, "autogroup:self")]);
        texts.extend(written.map(|located| (&located.selector, located.text.as_str())));
        Self(texts)
    }

    pub(super) fn get(&self, selector: &Selector) -> &'a str {
        self.0.get(selector).copied().unwrap_or_default()
    }
}
