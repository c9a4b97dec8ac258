//! Explanation of why one node can or cannot reach another node, a service or an address.
//!
//! ```text
//! question ─► names ─► for each pair of ends:  delivery   the verdict, from netmaps and filters
//!                                              way        the router or host that is meant
//!                                              steps      what stands in the way, and its remedy
//! ```
//!
//! Only `delivery` decides. The steps and the cited rules put its result into words.

mod answer;
mod delivery;
mod names;
mod own;
mod remedy;
mod report;
mod request;
mod steps;
#[cfg(test)]
mod tests;
mod way;

use hydrascale_netmap::{NetmapConfig, NetmapInput, NodeContext};
use hydrascale_policy::explain::{
    Endpoint, ExplainError, ExplainErrorReason, Part, Question, Rulebook,
};
use hydrascale_types::Timestamp;

pub use self::names::needs_tailscale_dns;
pub use self::own::{OwnAnswer, explain_own};
pub use self::remedy::{Problem, Remedy};
pub use self::report::{
    Answer, EndReport, Explanation, PairReport, RouterReport, Stage, Step, Verdict,
};
use self::way::Way;

/// Maximum number of pairs that are evaluated.
const PAIRS_MAX: usize = 256;
/// Effort after which no further pair is evaluated, in comparisons: about a second.
const EFFORT_MAX: usize = 32_000_000;
/// Effort of a node for one pair: it can be a peer, a router, and a source in a packet filter.
const NODE_EFFORT: usize = 64;
/// Effort of a route for one pair: several lookups, for each direction.
const ROUTE_EFFORT: usize = 64;
/// Number of bytes of a packet filter that are built in the time of one comparison.
const FILTER_BYTES_PER_EFFORT: usize = 16;
/// Effort of the search for a requestable group, in pairs: it compiles several copies of the state.
const REQUEST_EFFORT_PAIRS: usize = 32;

/// Maximum number of different answers in an explanation.
const ANSWERS_MAX: usize = 8;

/// Answers a question for the netmaps of an input; `now` is the time of this replica.
///
/// # Errors
/// An end of the question does not exist, or is ambiguous.
pub fn explain(
    input: &NetmapInput,
    config: &NetmapConfig,
    question: &Question,
    now: Timestamp,
) -> Result<Explanation, ExplainError> {
    let now = input.state.effective_now(now);
    let context = NodeContext { config, input, now };
    let engine = input.engine.with_unauthorized(&input.state);
    let mut rulebook = Rulebook::new(&engine, &input.state);
    let at = |part| move |reason| ExplainError { part, reason };
    let mut resolve = |name, part| names::resolve(context, &mut rulebook, name).map_err(at(part));
    let sources = resolve(&question.src, Part::Src)?;
    let destinations = resolve(&question.dst, Part::Dst)?;
    if let Some(name) = sources.iter().find_map(|source| source.service.clone()) {
        return Err(at(Part::Src)(ExplainErrorReason::ServiceAsSource(name)));
    }
    let (answers, unjudged_pairs) =
        answer_pairs(context, &rulebook, question, &sources, &destinations);
    if answers.is_empty() && unjudged_pairs > 0 {
        return Err(at(Part::Src)(ExplainErrorReason::TooManyCandidates));
    }
    if answers.is_empty() {
        return Err(at(Part::Dst)(ExplainErrorReason::Same));
    }
    Ok(summarize(input, question, answers, unjudged_pairs))
}

/// Returns an answer for each pair within the limits, and the number of further pairs.
fn answer_pairs(
    context: NodeContext<'_>,
    rulebook: &Rulebook<'_>,
    question: &Question,
    sources: &[Endpoint],
    destinations: &[Endpoint],
) -> (Vec<Answer>, usize) {
    let all = sources.len().saturating_mul(destinations.len());
    // Each pair builds the filter of its destination or of a router.
    let engine = &context.input.engine;
    let receivers =
        destinations.iter().filter_map(|dst| dst.node).chain(engine.nodes_with_routes());
    let built_bytes = |id| match question.connection.is_ssh_port() && context.input.runs_ssh(id) {
        true => engine.filter_bytes_max(id) + engine.ssh_policy_bytes_max(id),
        false => engine.filter_bytes_max(id),
    };
    let filter_bytes = receivers.take(PAIRS_MAX).map(built_bytes).max();
    let effort = filter_bytes.unwrap_or(0) / FILTER_BYTES_PER_EFFORT
        + rulebook.comparisons()
        + NODE_EFFORT * context.input.state.node_count()
        + routing_effort(context.input, sources.iter().chain(destinations));
    // The first pair can be a node with itself.
    let tried = (EFFORT_MAX / effort.max(1)).clamp(2, PAIRS_MAX);
    let pairs = sources.iter().flat_map(|src| destinations.iter().map(move |dst| (src, dst)));
    let suggests_requests = all == 1 || all <= tried / REQUEST_EFFORT_PAIRS;
    let mut unjudged = all.saturating_sub(tried);
    let answers = pairs
        .take(tried)
        .filter_map(|(src, dst)| {
            let finding = rulebook.find(src, dst, question.connection);
            let mut way = Way::of(context, src, dst, question.connection, &finding)?;
            // Without a rule, the choice of the router does not matter.
            if way.has_untried_senders && !finding.allowing.is_empty() {
                unjudged += 1;
                return None;
            }
            if suggests_requests {
                way.requestable = way.missing_group(&finding);
            }
            Some(Answer::of(&way, finding, all == 1))
        })
        .collect();
    (answers, unjudged)
}

/// Returns the effort of finding the routers for one pair. Only an end that is not a node needs them.
fn routing_effort<'a>(input: &NetmapInput, mut ends: impl Iterator<Item = &'a Endpoint>) -> usize {
    if ends.all(|end| end.node.is_some()) {
        return 0;
    }
    let routes = input
        .state
        .nodes()
        .map(|node| node.hostinfo.routable_ips.len() + node.approved_routes.len());
    ROUTE_EFFORT * routes.sum::<usize>()
        + input.engine.nodes_with_routes().count() * input.engine.rule_count()
}

fn summarize(
    input: &NetmapInput,
    question: &Question,
    each: Vec<Answer>,
    unjudged_pairs: usize,
) -> Explanation {
    let pairs = each.len();
    let count = |verdict| each.iter().filter(|answer| answer.verdict == verdict).count();
    let allowed_pairs = count(Verdict::Allowed);
    let verdicts = [Verdict::Allowed, Verdict::Denied, Verdict::Blocked];
    let verdict = verdicts.into_iter().find(|verdict| count(*verdict) == pairs);
    let mut answers = Answer::grouped(each);
    let more_answers = answers.len().saturating_sub(ANSWERS_MAX);
    answers.truncate(ANSWERS_MAX);
    Explanation {
        src: question.src.clone(),
        dst: question.dst.clone(),
        port: question.connection.port,
        protocol: question.connection.protocol_name(),
        policy_version: input.state.policy().map(|policy| policy.version),
        fault: input.engine.parse_errors().map(ToString::to_string),
        verdict: verdict.unwrap_or(Verdict::Mixed),
        pairs,
        allowed_pairs,
        unjudged_pairs,
        answers,
        more_answers,
    }
}
