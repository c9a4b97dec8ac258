//! Rules of a document with their resolved selectors, to be tried one by one.

use std::sync::Arc;

use hydrascale_syntax::Position;
use hydrascale_types::tailcfg::PortRange;

use super::report::RuleKind;
use crate::cost_limits::RuleId;
use crate::document::{Acl, Document, Grant, SshRule};
use crate::login::RECORDER_PORT;
use crate::plan::Caps;
use crate::selector::resolver::Resolver;
use crate::selector::{Autogroup, LocatedSelector, Selector};
use crate::sets::address_scope::AddressScope;
use crate::sets::node_set::NodeSet;
use crate::sets::ports::TCP;

static ANY: Selector = Selector::Any;
static ANY_PORT: [PortRange; 1] = [PortRange::ANY];
static RECORDER_PORTS: [PortRange; 1] = [PortRange { first: RECORDER_PORT, last: RECORDER_PORT }];

/// A rule of `acls` or `grants`, the default rule if there are none, or the access to recorders
/// that a rule of `ssh` implies.
pub(super) struct Rule<'a> {
    pub(super) kind: RuleKind,
    /// Index in the list of its kind, from 0.
    pub(super) index: usize,
    pub(super) at: Position,
    pub(super) src: Vec<RuleSelector<'a>>,
    /// Postures of which a source must meet one; empty: no condition.
    pub(super) postures: &'a [String],
    pub(super) dst: Vec<Destination<'a>>,
    pub(super) via: &'a [String],
    pub(super) app: Option<&'a Caps>,
    /// Rule of `ssh` whose recorders this rule opens.
    pub(super) ssh: Option<&'a SshRule>,
}

impl Rule<'_> {
    /// Returns the number of comparisons that it takes to try the rule for one pair.
    pub(super) fn comparisons(&self) -> usize {
        let ports: usize =
            self.dst.iter().flat_map(|dst| &dst.open_ports).map(|open| open.ports.len()).sum();
        self.dst.len() * (1 + 2 * self.src.len()) + ports
    }
}

/// A selector and what it resolves to.
pub(super) struct RuleSelector<'a> {
    pub(super) text: &'a str,
    pub(super) selector: &'a Selector,
    pub(super) scope: Arc<AddressScope>,
    /// For a source, the part that meets the postures of the rule.
    pub(super) conforming: Arc<AddressScope>,
}

/// A destination of a rule, and the ports that the rule opens there.
pub(super) struct Destination<'a> {
    pub(super) named: RuleSelector<'a>,
    pub(super) open_ports: Vec<OpenPorts<'a>>,
}

/// Protocol and ports.
pub(super) struct OpenPorts<'a> {
    /// Absent: TCP, UDP, ICMP and ICMPv6.
    pub(super) protocol: Option<u8>,
    pub(super) ports: &'a [PortRange],
}

/// A rule of `ssh`.
pub(super) struct ResolvedSshRule<'a> {
    pub(super) index: usize,
    pub(super) rule: &'a SshRule,
    /// Sources that meet the postures.
    pub(super) src: NodeSet,
    pub(super) dst: NodeSet,
    pub(super) is_self: bool,
    /// True if sessions must be recorded and no recorder exists.
    pub(super) is_refusal: bool,
}

/// Returns all rules in file order, acls first.
pub(super) fn rules<'a>(document: &'a Document, resolver: &mut Resolver<'_>) -> Vec<Rule<'a>> {
    let omitted = resolver.omitted();
    if document.allows_all() && !omitted.contains(RuleId::Default) {
        let mut rules = vec![allow_all(document, resolver)];
        rules.extend(recorders(document, resolver));
        return rules;
    }
    let acls = document
        .acls
        .iter()
        .flatten()
        .enumerate()
        .filter(|(index, _)| !omitted.contains(RuleId::Acl(*index)));
    let mut rules: Vec<Rule<'a>> = acls.map(|(index, acl)| of_acl(index, acl, resolver)).collect();
    let grants = document
        .grants
        .iter()
        .flatten()
        .enumerate()
        .filter(|(index, _)| !omitted.contains(RuleId::Grant(*index)));
    rules.extend(grants.map(|(index, grant)| of_grant(index, grant, resolver)));
    rules.extend(recorders(document, resolver));
    rules
}

/// Returns the access that rules of `ssh` imply: nodes reach the recorders of their SSH sessions.
fn recorders<'a>(document: &'a Document, resolver: &mut Resolver<'_>) -> Vec<Rule<'a>> {
    let rules = resolver.omitted().ssh_rules(document);
    let recorded = rules.filter(|(_, rule)| !rule.recorder.is_empty());
    recorded.map(|(index, rule)| of_recorder(index, rule, resolver)).collect()
}

/// Returns the rules of `ssh` in file order.
pub(super) fn logins<'a>(
    document: &'a Document,
    resolver: &mut Resolver<'_>,
) -> Vec<ResolvedSshRule<'a>> {
    let rules = resolver.omitted().ssh_rules(document);
    let login = |(index, rule): (usize, &'a SshRule)| {
        let src = matched_nodes(&rule.src, resolver);
        let src = match resolver.conforming(&rule.src_posture) {
            Some(conforming) => src.intersection(&conforming),
            None => src,
        };
        ResolvedSshRule {
            index,
            rule,
            src,
            dst: matched_nodes(&rule.dst, resolver),
            is_self: rule.dst.iter().any(is_self),
            is_refusal: rule.enforce_recorder && matched_nodes(&rule.recorder, resolver).is_empty(),
        }
    };
    rules.map(login).collect()
}

fn is_self(located: &LocatedSelector) -> bool {
    located.selector == Selector::Auto(Autogroup::SelfNodes)
}

fn matched_nodes(selectors: &[LocatedSelector], resolver: &mut Resolver<'_>) -> NodeSet {
    let mut nodes = NodeSet::default();
    for located in selectors {
        nodes.add(&resolver.resolve(&located.selector).matched_nodes(resolver.table()));
    }
    nodes
}

impl<'a> RuleSelector<'a> {
    fn of(located: &'a LocatedSelector, postures: &[String], resolver: &mut Resolver<'_>) -> Self {
        Self {
            text: &located.text,
            selector: &located.selector,
            scope: resolver.resolve(&located.selector),
            conforming: resolver.source(&located.selector, postures),
        }
    }

    fn destination(located: &'a LocatedSelector, resolver: &mut Resolver<'_>) -> Self {
        Self { scope: resolver.destination(&located.selector), ..Self::of(located, &[], resolver) }
    }

    fn any(postures: &[String], resolver: &mut Resolver<'_>) -> Self {
        Self {
            text: "*",
            selector: &ANY,
            scope: resolver.resolve(&ANY),
            conforming: resolver.source(&ANY, postures),
        }
    }
}

fn allow_all<'a>(document: &'a Document, resolver: &mut Resolver<'_>) -> Rule<'a> {
    let postures = &document.default_src_posture;
    let open = OpenPorts { protocol: None, ports: &ANY_PORT };
    Rule {
        kind: RuleKind::Default,
        index: 0,
        at: Position::default(),
        src: vec![RuleSelector::any(postures, resolver)],
        postures,
        dst: vec![Destination { named: RuleSelector::any(&[], resolver), open_ports: vec![open] }],
        via: &[],
        app: None,
        ssh: None,
    }
}

fn of_acl<'a>(index: usize, acl: &'a Acl, resolver: &mut Resolver<'_>) -> Rule<'a> {
    let postures = &acl.src_posture;
    let src = acl.src.iter().map(|located| RuleSelector::of(located, postures, resolver)).collect();
    let dst = acl.dst.iter().map(|(located, ports)| Destination {
        named: RuleSelector::destination(located, resolver),
        open_ports: vec![OpenPorts { protocol: acl.protocol, ports }],
    });
    Rule {
        kind: RuleKind::Acl,
        index,
        at: acl.at,
        src,
        postures,
        dst: dst.collect(),
        via: &[],
        app: None,
        ssh: None,
    }
}

fn of_grant<'a>(index: usize, grant: &'a Grant, resolver: &mut Resolver<'_>) -> Rule<'a> {
    let postures = &grant.src_posture;
    let src =
        grant.src.iter().map(|located| RuleSelector::of(located, postures, resolver)).collect();
    let dst = grant.dst.iter().map(|located| Destination {
        named: RuleSelector::destination(located, resolver),
        open_ports: grant
            .ip
            .iter()
            .map(|entry| OpenPorts { protocol: entry.protocol, ports: &entry.ports })
            .collect(),
    });
    Rule {
        kind: RuleKind::Grant,
        index,
        at: grant.at,
        src,
        postures,
        dst: dst.collect(),
        via: &grant.via,
        app: (!grant.app.is_empty()).then_some(&grant.app),
        ssh: None,
    }
}

fn of_recorder<'a>(index: usize, rule: &'a SshRule, resolver: &mut Resolver<'_>) -> Rule<'a> {
    let is_own = rule.dst.iter().any(is_self);
    let servers = rule
        .dst
        .iter()
        .chain(rule.src.iter().filter(|_| is_own))
        .filter(|located| !is_self(located))
        .map(|located| RuleSelector::of(located, &[], resolver))
        .collect();
    let recorders = rule.recorder.iter().map(|located| Destination {
        named: RuleSelector::destination(located, resolver),
        open_ports: vec![OpenPorts { protocol: Some(TCP), ports: &RECORDER_PORTS }],
    });
    Rule {
        kind: RuleKind::Ssh,
        index,
        at: rule.at,
        src: servers,
        postures: &[],
        dst: recorders.collect(),
        via: &[],
        app: None,
        ssh: Some(rule),
    }
}
