//! Findings for a pair of ends.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::context::Explainer;
use super::endpoint::Endpoint;
use super::evaluator::{EndpointPair, Families, Outcome, RuleEvaluator, RuleMatch, families};
use super::question::Connection;
use super::rules::{ResolvedSshRule, Rule};

/// Maximum number of routers for one address that are evaluated: each is tried against every rule.
pub(super) const ROUTERS_MAX: usize = 16;
/// Maximum number of pairs, of rules and of routers that one answer lists.
const SHOWN_MAX: usize = 5;

/// Findings for a pair; pairs with equal findings share an answer.
#[derive(PartialEq)]
pub(super) struct Finding {
    pub(super) allowed: bool,
    pub(super) families: Families,
    /// Address families that both ends have.
    pub(super) common: Families,
    pub(super) allows: Truncated<(usize, Outcome)>,
    pub(super) close: Truncated<(usize, Outcome)>,
    pub(super) logins: Truncated<usize>,
    pub(super) visible: Option<bool>,
    pub(super) reverse: Option<(usize, Outcome)>,
    pub(super) routers: Truncated<Router>,
    /// Number of used routers beyond the limit, which were not evaluated.
    pub(super) skipped_routers: usize,
}

/// First entries of a list, and the number of further ones.
#[derive(PartialEq)]
pub(super) struct Truncated<T> {
    pub(super) shown: Vec<T>,
    pub(super) more: usize,
}

impl<T> Truncated<T> {
    pub(super) fn of(all: impl IntoIterator<Item = T>) -> Self {
        let mut all = all.into_iter();
        let shown = all.by_ref().take(SHOWN_MAX).collect();
        let more = all.count();
        Self { shown, more }
    }
}

/// A node with a route to the destination address.
#[derive(Clone, PartialEq)]
pub(super) struct Router {
    pub(super) index: usize,
    pub(super) route: IpNet,
    /// True if the source uses this router.
    pub(super) is_used: bool,
}

impl Explainer<'_> {
    /// Evaluates all rules for a source and a destination.
    pub(super) fn finding(&self, src: &Endpoint, dst: &Endpoint) -> Finding {
        let routers = self.routers(src, dst);
        let used = routers.iter().filter(|router| router.is_used).count();
        let evaluator = RuleEvaluator {
            table: self.table,
            connection: self.question.connection,
        };
        let outcomes = self.rules.iter().enumerate();
        let outcomes = outcomes.map(|(number, rule)| {
            let outcome = rule_outcome(&evaluator, rule, src, dst, &routers);
            (number, outcome)
        });
        let (allows, mut others): (Vec<_>, Vec<_>) =
            outcomes.partition(|(_, outcome)| outcome.result == RuleMatch::Allows);
        // If the connection is allowed, rules for other destinations are irrelevant.
        let limit = if allows.is_empty() {
            RuleMatch::OtherDestination
        } else {
            RuleMatch::OtherRouter
        };
        let is_ssh = |number: usize| {
            self.rules
                .get(number)
                .is_some_and(|rule| rule.ssh.is_some())
        };
        others.retain(|(number, outcome)| outcome.result <= limit && !is_ssh(*number));
        others.sort_by_key(|(_, outcome)| outcome.result);
        let nodes = src.index.zip(dst.index);
        let reverse = nodes.filter(|_| allows.is_empty());
        Finding {
            allowed: !allows.is_empty(),
            families: allows.iter().fold(0, |all, (_, one)| all | one.families),
            common: families(&src.addresses, |_| true) & families(&dst.addresses, |_| true),
            allows: Truncated::of(allows),
            close: Truncated::of(others),
            logins: Truncated::of(self.logins(nodes)),
            visible: nodes.and_then(|(src, dst)| self.sees(src, dst)),
            reverse: reverse.and_then(|(src, dst)| self.reverse(src, dst)),
            skipped_routers: used.saturating_sub(ROUTERS_MAX),
            routers: Truncated::of(routers),
        }
    }

    fn sees(&self, viewer: usize, peer: usize) -> Option<bool> {
        let viewer = self.table.node(viewer)?.id;
        let peer = self.table.node(peer)?.id;
        Some(self.context.engine.sees(viewer, peer))
    }

    /// Returns a rule that allows any connection from the destination to the source.
    fn reverse(&self, src: usize, dst: usize) -> Option<(usize, Outcome)> {
        let evaluator = RuleEvaluator {
            table: self.table,
            connection: Connection::default(),
        };
        let (from, to) = (
            Endpoint::of_node(self.table, dst),
            Endpoint::of_node(self.table, src),
        );
        let outcomes = self.rules.iter().enumerate().map(|(number, rule)| {
            let outcome = rule_outcome(&evaluator, rule, &from, &to, &[]);
            (number, outcome)
        });
        let reaches = [RuleMatch::Allows, RuleMatch::OnlyCapabilities];
        let mut reaching = outcomes.filter(|(_, outcome)| reaches.contains(&outcome.result));
        reaching.next()
    }

    /// Returns the rules of `ssh` that apply to logins from one node at the other, if the question
    /// includes SSH.
    fn logins(&self, nodes: Option<(usize, usize)>) -> Vec<usize> {
        let Some((src, dst)) = nodes.filter(|_| self.question.connection.is_ssh()) else {
            return Vec::new();
        };
        let owner = |index: usize| self.table.node(index).and_then(|m| m.owner);
        let same_owner = owner(src).is_some() && owner(src) == owner(dst);
        let applies = |login: &&ResolvedSshRule<'_>| {
            login.src.contains(src) && (login.dst.contains(dst) || (login.is_self && same_owner))
        };
        let logins = self.logins.iter().enumerate();
        let logins = logins.filter(|(_, login)| applies(login));
        logins.map(|(number, _)| number).collect()
    }

    /// Returns the nodes with a route to an address that belongs to no node; those that the source
    /// uses come first.
    fn routers(&self, src: &Endpoint, dst: &Endpoint) -> Vec<Router> {
        let (None, None, Some(address)) = (dst.index, &dst.service, dst.addresses.first()) else {
            return Vec::new();
        };
        let mut indexes: BTreeSet<usize> = self
            .table
            .approved_routes
            .nodes_with_routes
            .iter()
            .collect();
        src.index.map(|own| indexes.remove(&own));
        let mut routers: Vec<Router> = Vec::new();
        for index in indexes {
            let Some(node) = self.table.node(index) else {
                continue;
            };
            let routes = node.subnets.iter().chain(&node.exits);
            let routes = routes.filter(|route| route.contains(address));
            let Some(route) = routes.max_by_key(|route| route.prefix_len()).copied() else {
                continue;
            };
            let is_used = src
                .index
                .is_none_or(|src| self.gets_route(src, index, route));
            routers.push(Router {
                index,
                route,
                is_used,
            });
        }
        // Clients use the most specific route.
        let used = routers.iter().filter(|router| router.is_used);
        let best = used.map(|router| router.route.prefix_len()).max();
        for router in &mut routers {
            router.is_used &= Some(router.route.prefix_len()) == best;
        }
        routers.sort_by_key(|router| (!router.is_used, router.index));
        routers
    }

    /// Returns true if a node gets the route of a router in its netmap.
    fn gets_route(&self, src: usize, router: usize, route: IpNet) -> bool {
        let (src, router) = (self.table.node(src), self.table.node(router));
        let Some((src, router)) = src.zip(router) else {
            return false;
        };
        let engine = self.context.engine;
        let primary = (self.context.primary)(router.id);
        engine.sees(src.id, router.id)
            && engine.routes(src.id, router.id, &primary).contains(&route)
    }
}

/// Returns the result of a rule on the destination node, or on the routers to the destination.
fn rule_outcome(
    evaluator: &RuleEvaluator<'_>,
    rule: &Rule<'_>,
    src: &Endpoint,
    dst: &Endpoint,
    routers: &[Router],
) -> Outcome {
    // All hosts of a service have the same rules for it, so any node can stand for them.
    let host = dst
        .service
        .as_ref()
        .and_then(|_| evaluator.table.iter().next());
    if let Some(receiver) = dst.index.or_else(|| host.map(|(index, _)| index)) {
        return evaluator.outcome(rule, EndpointPair { src, dst, receiver });
    }
    let is_routed = routers.iter().any(|router| router.is_used);
    let counting = routers.iter().filter(|router| router.is_used == is_routed);
    let mut best = Outcome::UNRELATED;
    for router in counting.take(ROUTERS_MAX) {
        let receiver = router.index;
        best = best.or(evaluator.outcome(rule, EndpointPair { src, dst, receiver }));
    }
    if !is_routed && best.result == RuleMatch::Allows {
        best.result = RuleMatch::NotRouted;
    }
    best
}
