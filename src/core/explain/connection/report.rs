//! Explanations in text form, as the API sends them: camelCase names, ids as strings, absent values
//! null. Lists are cut at the limits of [`super`]; a field beside them has the number of entries
//! that were left out.

use hydrascale_policy::explain::RuleReport;
use serde::{Deserialize, Serialize};

use super::remedy::{Problem, Remedy};

/// Explanation of a question by the present netmaps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// Source, as in the question.
    pub src: String,
    /// Destination, as in the question, without the port.
    pub dst: String,
    /// Port; null: any.
    pub port: Option<u16>,
    /// Name of the protocol; null: TCP or UDP if there is a port, otherwise any.
    pub protocol: Option<String>,
    /// Version of the policy; null if none was ever set.
    pub policy_version: Option<u64>,
    /// Errors of the policy in force if this version cannot parse it; it then allows nothing.
    pub fault: Option<String>,
    /// Result over all evaluated pairs.
    pub verdict: Verdict,
    /// Number of evaluated pairs of a source and a destination.
    pub pairs: usize,
    /// Number of evaluated pairs that are allowed.
    pub allowed_pairs: usize,
    /// Number of pairs beyond the limit, which were not evaluated.
    pub unjudged_pairs: usize,
    /// Answers; pairs with the same answer share one. Those with the most pairs come first.
    pub answers: Vec<Answer>,
    /// Number of answers that were left out.
    pub more_answers: usize,
}

impl Explanation {
    /// Removes the values of posture attributes, for a reader who may not see them.
    pub fn hide_posture_values(&mut self) {
        for step in self.answers.iter_mut().flat_map(|answer| &mut answer.steps) {
            let remedy = step.problem.as_mut().map(|problem| &mut problem.remedy);
            if let Some(Remedy::MeetPosture { posture, conditions }) = remedy {
                conditions.clear();
                step.text = format!(
                    "the source fails {posture}; its values are shown only with the permission \
                     devices:posture_attributes:read"
                );
            }
        }
    }
}

/// Result for one pair, or for several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// The netmaps and packet filters of both ends let the connection through.
    Allowed,
    /// No rule allows the connection.
    Denied,
    /// A rule allows the connection, but something else stops it.
    Blocked,
    /// The pairs have different results.
    Mixed,
}

/// Answer for one or more pairs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// True if the connection gets through.
    pub allowed: bool,
    /// Result; never [`Verdict::Mixed`].
    pub verdict: Verdict,
    /// Pairs with this answer.
    pub pairs: Vec<PairReport>,
    /// Number of pairs that were left out.
    pub more_pairs: usize,
    /// The whole way, in the order of [`Stage`].
    pub steps: Vec<Step>,
    /// Index of the first step with a problem, which is the first thing to fix; null if the
    /// connection is allowed.
    pub obstacle: Option<usize>,
    /// Rules that allow the connection, in file order, `acls` first.
    pub rules: Vec<RuleReport>,
    /// Number of entries of `rules` that were left out.
    pub more_rules: usize,
    /// Rules that fail one condition only, the nearest first.
    pub close: Vec<RuleReport>,
    /// Number of entries of `close` that were left out.
    pub more_close: usize,
    /// Rules that allow the source to log in by SSH, if the question includes SSH.
    pub logins: Vec<RuleReport>,
    /// Number of entries of `logins` that were left out.
    pub more_logins: usize,
    /// True if the two nodes see each other; null if an end is not a node.
    pub visible: Option<bool>,
    /// A rule that allows the reverse connection, if this one is denied: because of it the two
    /// nodes see each other. Its reason has the ends exchanged.
    pub reverse: Option<RuleReport>,
    /// Nodes that offer a route to the destination, if that is an address that belongs to no node.
    pub routers: Vec<RouterReport>,
    /// Number of entries of `routers` that were left out.
    pub more_routers: usize,
    /// Further facts, one sentence each.
    pub notes: Vec<String>,
}

/// Part of the way, in the order in which problems should be fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// The user of an end.
    Account,
    /// The node of an end.
    Node,
    /// The posture of the source.
    Posture,
    /// The rules of the policy.
    Rule,
    /// The route to an address, and its router.
    Route,
    /// A service, and its host.
    Service,
    /// Tailnet Lock.
    Lock,
    /// The connection of a node to the control server.
    Presence,
    /// The netmaps, if they stop a connection for none of the other reasons.
    Netmap,
}

/// One check on the way of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Part of the way.
    pub stage: Stage,
    /// Ids of the nodes that were checked, over all pairs of the answer.
    pub nodes: Vec<String>,
    /// Result of the check, as a sentence.
    pub text: String,
    /// Remedy; null if the check has passed.
    pub problem: Option<Problem>,
}

/// A source and a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairReport {
    /// Source.
    pub src: EndReport,
    /// Destination.
    pub dst: EndReport,
}

/// One end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EndReport {
    /// Id of the node; null for an address that belongs to no node.
    pub id: Option<String>,
    /// Given name of the node, or the address.
    pub name: String,
    /// Name of the owner; empty: none.
    pub user: String,
    /// Tags of the node.
    pub tags: Vec<String>,
    /// Addresses in question.
    pub ip_addresses: Vec<String>,
}

/// A node with a route to an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouterReport {
    /// Id of the node.
    pub id: String,
    /// Given name of the node.
    pub name: String,
    /// Route that contains the address.
    pub route: String,
    /// True if the way leads through this router, and the netmap of the source has the route.
    pub used: bool,
    /// State of the router, such as `ready`, `not primary`, `waits for approval` or `offline`.
    pub status: String,
}
