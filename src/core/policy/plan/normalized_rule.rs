//! Rules in a common form: grants, and rules of `acls` converted to grants, in Tailscale's order.

use std::sync::Arc;

use hydrascale_types::tailcfg::PortRange;

use super::{Caps, Connections};
use crate::cost_limits::RuleId;
use crate::cost_limits::admission::Omitted;
use crate::document::{Acl, Document, Grant, SshRule};
use crate::login::RECORDER_PORT;
use crate::selector::{Autogroup, LocatedSelector, Selector};
use crate::sets::ports::TCP;

/// A grant, or a rule of `acls` with one of its destinations.
pub(crate) struct NormalizedRule<'a> {
    pub(crate) origin: RuleId,
    pub(crate) src: Vec<&'a Selector>,
    /// Postures of which a source must meet one; empty: no condition.
    pub(crate) src_posture: &'a [String],
    pub(crate) dst: Vec<&'a Selector>,
    pub(crate) ip: Vec<Connections>,
    pub(crate) app: Option<&'a Caps>,
    pub(crate) via: &'a [String],
}

/// Returns the rules of a document in Tailscale's order.
pub(crate) fn normalized_rules<'a>(
    document: &'a Document,
    omitted: &Omitted,
) -> Vec<NormalizedRule<'a>> {
    let allows_all = document.allows_all() && !omitted.contains(RuleId::Default);
    let everything = allows_all.then(|| NormalizedRule {
        origin: RuleId::Default,
        src: vec![&Selector::Any],
        src_posture: &document.default_src_posture,
        dst: vec![&Selector::Any],
        ip: vec![Connections { protocol: None, ports: Arc::new([PortRange::ANY]) }],
        app: None,
        via: &[],
    });
    let grants = (0..)
        .map(RuleId::Grant)
        .zip(document.grants.iter().flatten())
        .filter(|(origin, _)| !omitted.contains(*origin))
        .map(|(origin, grant)| from_grant(origin, grant));
    let acls = (0..)
        .map(RuleId::Acl)
        .zip(document.acls.iter().flatten())
        .filter(|(origin, _)| !omitted.contains(*origin))
        .flat_map(|(origin, acl)| from_acl(origin, acl));
    let recorded = omitted
        .ssh_rules(document)
        .filter_map(|(index, rule)| for_recorder(RuleId::Ssh(index), rule));
    let rules = everything.into_iter().chain(grants).chain(acls);
    rules.chain(recorded).collect()
}

/// Returns the rule by which nodes reach the recorders of their SSH sessions; the file needs no
/// rule for this.
fn for_recorder(origin: RuleId, rule: &SshRule) -> Option<NormalizedRule<'_>> {
    if rule.recorder.is_empty() {
        return None;
    }
    let own = Selector::Auto(Autogroup::SelfNodes);
    let is_own = rule.dst.iter().any(|located| located.selector == own);
    let servers =
        rule.dst.iter().chain(rule.src.iter().filter(|_| is_own)).map(|located| &located.selector);
    let port = PortRange { first: RECORDER_PORT, last: RECORDER_PORT };
    Some(NormalizedRule {
        origin,
        src: servers.filter(|server| **server != own).collect(),
        src_posture: &[],
        dst: selectors(&rule.recorder),
        ip: vec![Connections { protocol: Some(TCP), ports: Arc::new([port]) }],
        app: None,
        via: &[],
    })
}

fn selectors(located: &[LocatedSelector]) -> Vec<&Selector> {
    located.iter().map(|located| &located.selector).collect()
}

fn from_grant(origin: RuleId, grant: &Grant) -> NormalizedRule<'_> {
    let connections = grant.ip.iter().map(|entry| Connections {
        protocol: entry.protocol,
        ports: entry.ports.as_slice().into(),
    });
    NormalizedRule {
        origin,
        src: selectors(&grant.src),
        src_posture: &grant.src_posture,
        dst: selectors(&grant.dst),
        ip: connections.collect(),
        app: Some(&grant.app),
        via: &grant.via,
    }
}

/// Returns one rule per destination. `autogroup:self` comes last, unless all destinations are
/// autogroups.
fn from_acl(origin: RuleId, acl: &Acl) -> Vec<NormalizedRule<'_>> {
    let mut dst: Vec<_> = acl.dst.iter().collect();
    let is_autogroup = |selector: &Selector| matches!(selector, Selector::Auto(_));
    if !dst.iter().all(|(located, _)| is_autogroup(&located.selector)) {
        dst.sort_by_key(|(located, _)| located.selector == Selector::Auto(Autogroup::SelfNodes));
    }
    dst.into_iter()
        .map(|(located, ports)| NormalizedRule {
            origin,
            src: selectors(&acl.src),
            src_posture: &acl.src_posture,
            dst: vec![&located.selector],
            ip: vec![Connections { protocol: acl.protocol, ports: ports.as_slice().into() }],
            app: None,
            via: &[],
        })
        .collect()
}
