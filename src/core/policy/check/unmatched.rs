//! Rules that match nothing, in any tailnet or with the present nodes, routes and services.

mod ends;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hydrascale_state::State;
use hydrascale_syntax::Position;
use hydrascale_types::Meter;

use self::ends::{End, Ends};
use crate::cost_limits::RuleId;
use crate::document::{Acl, Document, Grant, SshRule};
use crate::engine::Engine;
use crate::explain::Connection;
use crate::funnel::FUNNEL_INGRESS;
use crate::sets::node_set::NodeSet;

/// Maximum number of pairs of an SSH rule and a rule for port 22 that are compared: well under a
/// second. For further SSH rules, the port counts as open.
const SSH_PAIRS_MAX: u64 = 1_000_000;

/// A rule that matches nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnmatchedRule {
    /// Position of the rule.
    pub at: Position,
    /// True if no new node, route or service can make it match.
    pub is_permanent: bool,
    /// The name of the rule and the reason, as a sentence.
    pub message: String,
}

/// Reason why a rule matches nothing.
#[derive(Clone, Debug)]
struct Gap {
    is_permanent: bool,
    reason: String,
}

impl Gap {
    fn permanent(reason: impl Into<String>) -> Self {
        Self { is_permanent: true, reason: reason.into() }
    }

    fn at_present(reason: impl Into<String>) -> Self {
        Self { is_permanent: false, reason: reason.into() }
    }
}

/// Returns the rules that match nothing, in file order. Without a state, it returns only those that
/// match nothing in every tailnet.
pub fn unmatched_rules(document: &Arc<Document>, state: Option<&State>) -> Vec<UnmatchedRule> {
    let empty = State::default();
    let engine = Engine::new(Arc::clone(document), state.unwrap_or(&empty));
    let mut checker = Checker {
        document,
        ends: Ends::new(&engine, state),
        ssh_servers: engine.ssh_servers(state.unwrap_or(&empty)),
        ssh_links: Vec::new(),
        ssh_pairs: Meter::new("ssh_pairs", SSH_PAIRS_MAX),
        found: Vec::new(),
    };
    checker.check_rules();
    checker.check_other_sections();
    let mut found = checker.found;
    found.retain(|rule| rule.is_permanent || state.is_some());
    found.sort_by_key(|rule| rule.at);
    found
}

struct Checker<'a> {
    document: &'a Document,
    ends: Ends<'a>,
    /// Nodes that run Tailscale SSH.
    ssh_servers: NodeSet,
    /// Sources and destinations of the rules that open port 22.
    ssh_links: Vec<(NodeSet, NodeSet)>,
    ssh_pairs: Meter,
    found: Vec<UnmatchedRule>,
}

impl Checker<'_> {
    fn check_rules(&mut self) {
        let document = self.document;
        for (index, acl) in document.acls.iter().flatten().enumerate() {
            let gap = self.check_acl(acl).err();
            self.report(&RuleId::Acl(index).to_string(), acl.at, gap);
        }
        for (index, grant) in document.grants.iter().flatten().enumerate() {
            let gap = self.check_grant(grant).err();
            self.report(&RuleId::Grant(index).to_string(), grant.at, gap);
        }
        for (index, rule) in document.ssh.iter().flatten().enumerate() {
            let gap = self.check_ssh(rule).err();
            self.report(&RuleId::Ssh(index).to_string(), rule.at, gap);
        }
    }

    fn check_other_sections(&mut self) {
        let document = self.document;
        for (index, entry) in document.node_attrs.iter().enumerate() {
            // The engine's table has no ingresses.
            let is_ingress = entry.attr.iter().any(|name| name == FUNNEL_INGRESS);
            if let Some(first) = entry.target.first().filter(|_| !is_ingress) {
                let gap = self.ends.of(&entry.target, "target").err();
                self.report(&RuleId::NodeAttr(index).to_string(), first.at, gap);
            }
        }
        let auto = &document.auto_approvers;
        for approvers in auto.routes.iter().map(|(_, owners)| owners).chain([&auto.exit_node]) {
            if let Some(first) = approvers.first() {
                // Approvers are written for nodes that join later.
                let gap = self.ends.of(approvers, "approver").err().filter(|gap| gap.is_permanent);
                self.report("an autoApprovers entry", first.at, gap);
            }
        }
    }

    fn report(&mut self, rule: &str, at: Position, gap: Option<Gap>) {
        self.found.extend(gap.map(|Gap { is_permanent, reason }| {
            let verdict =
                if is_permanent { "can never match" } else { "currently matches nothing" };
            UnmatchedRule { at, is_permanent, message: format!("{rule} {verdict}: {reason}") }
        }));
    }

    fn check_acl(&mut self, acl: &Acl) -> Result<(), Gap> {
        let destinations = acl.dst.iter().map(|(located, _)| located);
        self.ends.check_families(&acl.src, destinations.clone())?;
        let src = self.ends.sources(&acl.src, &acl.src_posture);
        let (src, all) = both(src, self.ends.of(destinations, "destination"))?;
        self.ends.check_connection(&src, &all)?;
        let with_ssh =
            acl.dst.iter().filter(|(_, ports)| Connection::SSH.is_within(acl.protocol, ports));
        if let Ok(dst) = self.ends.of(with_ssh.map(|(located, _)| located), "destination") {
            self.ssh_links.push((src.nodes, dst.nodes));
        }
        Ok(())
    }

    fn check_grant(&mut self, grant: &Grant) -> Result<(), Gap> {
        self.ends.check_families(&grant.src, &grant.dst)?;
        let src = self.ends.sources(&grant.src, &grant.src_posture);
        if !grant.via.is_empty() {
            return both(src, self.ends.behind(&grant.dst, &grant.via)).map(drop);
        }
        let (src, dst) = both(src, self.ends.of(&grant.dst, "destination"))?;
        // An application can read the capabilities that a node has on itself.
        if !grant.ip.is_empty() {
            self.ends.check_connection(&src, &dst)?;
        }
        if grant.ip.iter().any(|entry| Connection::SSH.is_within(entry.protocol, &entry.ports)) {
            self.ssh_links.push((src.nodes, dst.nodes));
        }
        Ok(())
    }

    fn check_ssh(&mut self, rule: &SshRule) -> Result<(), Gap> {
        let src = self.ends.sources(&rule.src, &rule.src_posture);
        let (src, dst) = both(src, self.ends.of(&rule.dst, "destination"))?;
        self.ends.check_connection(&src, &dst)?;
        self.ssh_pairs.add(self.ssh_links.len());
        let is_open = self.document.allows_all()
            || self.ssh_pairs.is_exceeded()
            || src.nodes.is_empty()
            || self
                .ssh_links
                .iter()
                .any(|(from, to)| from.intersects(&src.nodes) && to.intersects(&dst.nodes));
        if !is_open {
            Err(Gap::at_present("no rule opens port 22 from its sources to its destinations"))
        } else if !dst.nodes.intersects(&self.ssh_servers) {
            Err(Gap::at_present("none of its destinations runs Tailscale SSH"))
        } else {
            Ok(())
        }
    }
}

/// Returns both ends, or the reason for which one is empty. A permanent reason comes first.
fn both(src: Result<End, Gap>, dst: Result<End, Gap>) -> Result<(End, End), Gap> {
    match (src, dst) {
        (Ok(src), Ok(dst)) => Ok((src, dst)),
        (_, Err(gap)) if gap.is_permanent => Err(gap),
        (Err(gap), _) | (_, Err(gap)) => Err(gap),
    }
}
