//! Routes of app connectors: remembered when they are learned, and withdrawn with their application.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_proto::state::v1::{Refusal, RefusalCode, SetLearnedRoutes};
use hydrascale_types::NodeId;
use ipnet::IpNet;

use crate::apply::result::{OpResult, done, refuse};
use crate::apply::txn::Txn;
use crate::routes::apply::parse_route;
use crate::{LEARNED_DOMAINS_MAX, LearnedRoutes, reason};

impl Txn<'_> {
    /// Applies the result of the policy. Only a route that was learned before can lose its approval,
    /// so an administrator's approval in the meantime stays.
    pub(crate) fn set_learned_routes(&mut self, op: &SetLearnedRoutes) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        if op.policy_version != self.state.current_policy_version() {
            let reason = reason::routes_policy_changed(node.id);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        let learned = parse_routes(&op.learned)?;
        let withdrawn = parse_routes(&op.withdrawn)?;
        let advertised = BTreeSet::from_iter(node.hostinfo.routable_ips.iter().copied());
        let old = node.learned.take().unwrap_or_default();
        let has_ended = |route: &IpNet| withdrawn.contains(route) || !advertised.contains(route);
        node.approved_routes.retain(|route| !(old.routes.contains(route) && has_ended(route)));
        let domains = BTreeSet::from_iter(op.domains.iter().take(LEARNED_DOMAINS_MAX).cloned());
        let has_lost_domain = !old.domains.is_subset(&domains);
        let removed_at = has_lost_domain.then(|| self.now());
        let new = LearnedRoutes {
            routes: &(&old.routes | &learned) & &advertised,
            domains,
            domain_removed_at: removed_at.or(old.domain_removed_at),
        };
        let is_empty = new.routes.is_empty() && new.domains.is_empty();
        node.learned = (!is_empty).then(|| Arc::new(new));
        self.put_node(node);
        Ok(done(op.node_id))
    }
}

fn parse_routes(texts: &[String]) -> Result<BTreeSet<IpNet>, Refusal> {
    texts.iter().map(|text| parse_route(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, refusal};

    const ROUTE: &str = "198.51.100.7/32";

    #[test]
    fn a_late_withdrawal_ends_no_newer_decision() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        net.report(id, &format!(r#"{{"RoutableIPs":["{ROUTE}"]}}"#));
        net.set_policy("{}");
        let command = |learned: &[&str], withdrawn: &[&str]| SetLearnedRoutes {
            node_id: id.0,
            policy_version: 1,
            domains: Vec::new(),
            learned: learned.iter().map(ToString::to_string).collect(),
            withdrawn: withdrawn.iter().map(ToString::to_string).collect(),
        };
        net.ok(command(&[ROUTE], &[]));
        net.set_routes(id, &[ROUTE]);
        net.ok(command(&[], &[ROUTE]));
        assert_eq!(net.state.node(id).unwrap().approved_routes.len(), 1);

        net.ok(command(&[ROUTE], &[]));
        net.set_policy("{ }");
        let late = net.apply(command(&[], &[ROUTE]));
        assert_eq!(refusal(&late).0, RefusalCode::Precondition);
    }
}
