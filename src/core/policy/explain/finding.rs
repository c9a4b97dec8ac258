//! The rules of the file that concern a pair of ends.

use hydrascale_state::State;

use super::endpoint::{Endpoint, EndpointResolver};
use super::evaluator::{Outcome, RuleEvaluator, RuleMatch, has_family};
use super::posture::FailedPosture;
use super::question::{Connection, ExplainErrorReason};
use super::report::{AllowingRule, RuleReport, Truncated};
use super::rules::{self, ResolvedSshRule, Rule};
use super::text;
use crate::engine::Engine;
use crate::selector::resolver::Resolver;

/// The rules of a policy in the form in which the file has them.
pub struct Rulebook<'a> {
    engine: &'a Engine,
    endpoints: EndpointResolver<'a>,
    rules: Vec<Rule<'a>>,
    logins: Vec<ResolvedSshRule<'a>>,
}

/// What the rules say about a connection.
#[derive(Clone, Debug)]
pub struct Finding<'a> {
    /// Conditions of all rules that allow it, in file order.
    pub allowing: Vec<AllowingRule<'a>>,
    /// Reports on these rules.
    pub rules: Truncated<RuleReport>,
    /// Rules that fail one condition only, the nearest first.
    pub close: Truncated<RuleReport>,
    /// Posture of the nearest rule, if that is the only condition that the rule fails.
    pub posture: Option<FailedPosture>,
    /// Rules of `ssh` for the two nodes, if the connection includes SSH.
    pub logins: Truncated<RuleReport>,
    /// If no rule allows the connection, one that allows any in the other direction.
    pub reverse: Option<RuleReport>,
}

impl<'a> Rulebook<'a> {
    /// Resolves the rules of an engine. They apply to nodes that are not authorized only if the
    /// engine comes from [`Engine::with_unauthorized`].
    pub fn new(engine: &'a Engine, state: &'a State) -> Self {
        let document = engine.document();
        let mut resolver = Resolver::new(engine);
        Self {
            engine,
            rules: rules::rules(document, &mut resolver),
            logins: rules::logins(document, &mut resolver),
            endpoints: EndpointResolver { state, document, table: engine.table(), resolver },
        }
    }

    /// Returns the ends that a name in a question stands for, nodes in id order; at least one.
    ///
    /// # Errors
    /// The name stands for nothing, or is ambiguous.
    pub fn resolve(&mut self, name: &str) -> Result<Vec<Endpoint>, ExplainErrorReason> {
        self.endpoints.resolve(name)
    }

    /// Returns the number of comparisons that one call of [`Self::find`] takes.
    pub fn comparisons(&self) -> usize {
        2 * self.rules.iter().map(Rule::comparisons).sum::<usize>() + self.logins.len()
    }

    /// Tries all rules for a connection.
    pub fn find(&self, src: &Endpoint, dst: &Endpoint, connection: Connection) -> Finding<'a> {
        let table = self.engine.table();
        let evaluator = RuleEvaluator::new(table, src, dst, connection);
        let outcomes = self.rules.iter().map(|rule| (rule, evaluator.outcome(rule)));
        let (allows, mut others): (Vec<_>, Vec<_>) =
            outcomes.partition(|(_, outcome)| outcome.result == RuleMatch::Allows);
        // If the connection is allowed, rules for other destinations are irrelevant.
        let limit = match allows.is_empty() {
            true => RuleMatch::OtherDestination,
            false => RuleMatch::OtherSource,
        };
        others.retain(|(rule, outcome)| outcome.result <= limit && rule.ssh.is_none());
        others.sort_by_key(|(_, outcome)| outcome.rank());
        let report = |(rule, outcome): &(&Rule<'a>, Outcome)| {
            text::report(rule, *outcome, connection, &table.users)
        };
        let allowing = allows.iter().map(|(rule, outcome)| {
            let mut addresses = dst.addresses.clone();
            addresses.retain(|ip| has_family(outcome.families, *ip));
            AllowingRule { postures: rule.postures, via: rule.via, addresses }
        });
        let nearest = others.first().filter(|_| allows.is_empty());
        Finding {
            allowing: allowing.collect(),
            rules: Truncated::of(&allows, report),
            close: Truncated::of(&others, report),
            posture: nearest.and_then(|(rule, outcome)| self.failed_posture(rule, *outcome, src)),
            logins: Truncated::of(self.logins(src, dst, connection), text::login_report),
            reverse: allows.is_empty().then(|| self.reverse(src, dst)).flatten(),
        }
    }

    fn failed_posture(
        &self,
        rule: &Rule<'_>,
        outcome: Outcome,
        src: &Endpoint,
    ) -> Option<FailedPosture> {
        let table = self.engine.table();
        let node = table.node(src.index(table)?)?;
        let names = &self.engine.document().names;
        let is_reason = outcome.result == RuleMatch::OtherPosture;
        is_reason.then(|| FailedPosture::nearest(rule.postures, names, node))?
    }

    /// Returns a rule that allows any connection from the destination node to the source node.
    fn reverse(&self, src: &Endpoint, dst: &Endpoint) -> Option<RuleReport> {
        let table = self.engine.table();
        let any = Connection::default();
        let from = Endpoint::of_node(table, dst.index(table)?);
        let to = Endpoint::of_node(table, src.index(table)?);
        let evaluator = RuleEvaluator::new(table, &from, &to, any);
        self.rules.iter().find_map(|rule| {
            let outcome = evaluator.outcome(rule);
            let reaches =
                [RuleMatch::Allows, RuleMatch::OnlyCapabilities].contains(&outcome.result);
            reaches.then(|| text::report(rule, outcome, any, &table.users))
        })
    }

    /// Returns the rules of `ssh` that apply to logins from one node at the other, if the connection
    /// includes SSH.
    fn logins(
        &self,
        src: &Endpoint,
        dst: &Endpoint,
        connection: Connection,
    ) -> Vec<&ResolvedSshRule<'a>> {
        let table = self.engine.table();
        let nodes = src.index(table).zip(dst.index(table));
        let Some((src, dst)) = nodes.filter(|_| connection.is_ssh()) else {
            return Vec::new();
        };
        let owner = |index: usize| table.node(index).and_then(|node| node.owner);
        let same_owner = owner(src).is_some() && owner(src) == owner(dst);
        let applies = |login: &&ResolvedSshRule<'_>| {
            login.src.contains(src) && (login.dst.contains(dst) || (login.is_self && same_owner))
        };
        self.logins.iter().filter(applies).collect()
    }
}
