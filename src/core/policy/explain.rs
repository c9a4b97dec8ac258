//! Explanation of why a connection is allowed or denied: the rules that allow it, and those that
//! nearly match.
//!
//! The rules of the file are tried one by one for each pair of a source and a destination. The
//! result is the same as the result of the packet filter of the destination node or, for an address
//! that belongs to no node, of the routers that the source uses. Nothing is decided here: `filter`,
//! `visibility` and `routing` compute the data for nodes, and tests compare the explanations with
//! it.

mod access;
mod answer;
mod context;
mod endpoint;
mod evaluator;
mod finding;
mod question;
mod report;
mod rules;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeMap;

pub use self::access::{
    AccessChanges, AccessEnd, AccessEntry, AccessList, HostsReport, Owners, access, access_changes,
};
pub use self::context::ExplainContext;
use self::context::Explainer;
use self::endpoint::{Endpoint, EndpointResolver};
use self::finding::{Finding, ROUTERS_MAX};
pub use self::question::{Connection, ExplainError, ExplainErrorReason, Part, Question};
pub use self::report::{
    Answer, EndReport, Explanation, OverallResult, PairReport, RouterReport, RuleKind, RuleReport,
};
use super::node_table::NodeTable;
use super::ports::protocol_name;
use super::resolver::Resolver;

/// Maximum number of pairs that are evaluated: each is tried against every rule.
const PAIRS_MAX: usize = 256;
/// Maximum number of comparisons with the entries of rules, about a second: fewer pairs are evaluated
/// for a very large policy.
const COMPARISONS_MAX: usize = 32_000_000;
/// Maximum number of different answers in an explanation.
const ANSWERS_MAX: usize = 8;

impl ExplainContext<'_> {
    /// Answers a question.
    ///
    /// # Errors
    /// An end of the question does not exist, or is ambiguous.
    pub fn explain(&self, question: &Question) -> Result<Explanation, ExplainError> {
        let table = self.engine.table();
        let document = self.engine.document();
        let mut endpoints = EndpointResolver {
            state: self.state,
            document,
            table,
            resolver: Resolver::new(self.engine),
        };
        let at = |part| move |reason| ExplainError { part, reason };
        let sources = endpoints.resolve(&question.src).map_err(at(Part::Src))?;
        if let Some(name) = sources.iter().find_map(|source| source.service.clone()) {
            return Err(at(Part::Src)(ExplainErrorReason::ServiceAsSource(name)));
        }
        let destinations = endpoints.resolve(&question.dst).map_err(at(Part::Dst))?;
        let is_other = |(src, dst): &(&Endpoint, &Endpoint)| !src.includes(dst, table);
        let pairs = sources
            .iter()
            .flat_map(|src| destinations.iter().map(move |dst| (src, dst)));
        let rules = rules::rules(document, &mut endpoints.resolver);
        let pairs_max = pairs_max(&rules, &destinations, table);
        let evaluated: Vec<(&Endpoint, &Endpoint)> =
            pairs.filter(is_other).take(pairs_max).collect();
        if evaluated.is_empty() {
            return Err(at(Part::Dst)(ExplainErrorReason::Same));
        }
        let explainer = Explainer {
            context: self,
            table,
            rules,
            logins: rules::logins(document, &mut endpoints.resolver),
            question,
        };
        let all = count_pairs(&sources, &destinations, table);
        Ok(explainer.explanation(&evaluated, all.saturating_sub(evaluated.len())))
    }
}

/// Returns the number of pairs that can be tried against these rules.
fn pairs_max(rules: &[rules::Rule<'_>], destinations: &[Endpoint], table: &NodeTable) -> usize {
    let is_routed = destinations.iter().any(|dst| dst.index.is_none());
    let routers = table.approved_routes.nodes_with_routes.len();
    let receivers = if is_routed {
        routers.min(ROUTERS_MAX)
    } else {
        1
    };
    let comparisons = rules.iter().map(rules::Rule::comparisons).sum::<usize>() * receivers;
    (COMPARISONS_MAX / comparisons.max(1)).clamp(1, PAIRS_MAX)
}

/// Returns the number of pairs of a source and another destination, without listing them.
fn count_pairs(sources: &[Endpoint], destinations: &[Endpoint], table: &NodeTable) -> usize {
    let mut at: BTreeMap<usize, usize> = BTreeMap::new();
    for index in sources.iter().filter_map(|source| source.index) {
        *at.entry(index).or_default() += 1;
    }
    let same = destinations.iter().map(|dst| match dst.index {
        Some(index) => at.get(&index).copied().unwrap_or_default(),
        // An address that belongs to no node: a question has at most one.
        None => sources
            .iter()
            .filter(|src| src.includes(dst, table))
            .count(),
    });
    let all = sources.len().saturating_mul(destinations.len());
    all.saturating_sub(same.sum())
}

impl Explainer<'_> {
    fn explanation(
        &self,
        evaluated: &[(&Endpoint, &Endpoint)],
        unjudged_pairs: usize,
    ) -> Explanation {
        let mut groups: Vec<(Finding, Vec<(&Endpoint, &Endpoint)>)> = Vec::new();
        let mut allowed_pairs = 0;
        for pair in evaluated {
            let finding = self.finding(pair.0, pair.1);
            allowed_pairs += usize::from(finding.allowed);
            match groups.iter_mut().find(|(known, _)| *known == finding) {
                Some((_, pairs)) => pairs.push(*pair),
                None => groups.push((finding, vec![*pair])),
            }
        }
        let verdict = match allowed_pairs {
            0 => OverallResult::Denied,
            all if all == evaluated.len() => OverallResult::Allowed,
            _ => OverallResult::Mixed,
        };
        let answers = groups.iter().take(ANSWERS_MAX);
        let question = self.question;
        Explanation {
            src: question.src.clone(),
            dst: question.dst.clone(),
            port: question.connection.port,
            protocol: question.connection.protocol.map(protocol_name),
            policy_version: self.context.state.policy().map(|policy| policy.version),
            fault: self.context.engine.parse_errors().map(ToString::to_string),
            verdict,
            pairs: evaluated.len(),
            allowed_pairs,
            unjudged_pairs,
            answers: answers.map(|(f, pairs)| self.answer(f, pairs)).collect(),
            more_answers: groups.len().saturating_sub(ANSWERS_MAX),
        }
    }
}
