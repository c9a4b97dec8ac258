//! Explanations in text form, as the API sends them: camelCase names, ids as strings, absent values
//! null. Lists are cut at the limits of [`super`]; a field beside them has the number of entries
//! that were left out.

use hydrascale_types::NodeId;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Explanation of a question by the policy in force.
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
    pub verdict: OverallResult,
    /// Number of evaluated pairs of a source and a destination.
    pub pairs: usize,
    /// Number of evaluated pairs that are allowed.
    pub allowed_pairs: usize,
    /// Number of pairs beyond the limit, which were not evaluated.
    pub unjudged_pairs: usize,
    /// Answers; pairs with the same answer share one.
    pub answers: Vec<Answer>,
    /// Number of answers that were left out.
    pub more_answers: usize,
}

/// Result over all pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OverallResult {
    /// All pairs are allowed.
    Allowed,
    /// No pair is allowed.
    Denied,
    /// Some pairs are allowed.
    Mixed,
}

/// Answer for one or more pairs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// True if the connection is allowed.
    pub allowed: bool,
    /// Pairs with this answer.
    pub pairs: Vec<PairReport>,
    /// Number of pairs that were left out.
    pub more_pairs: usize,
    /// Rules that allow the connection, in file order, `acls` first.
    pub rules: Vec<RuleReport>,
    /// Number of entries of `rules` that were left out.
    pub more_rules: usize,
    /// Rules that fail one condition only, the closest first.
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
    /// Routers with a route to the destination, if that is an address that belongs to no node.
    pub routers: Vec<RouterReport>,
    /// Number of entries of `routers` that were left out.
    pub more_routers: usize,
    /// Further facts, one sentence each.
    pub notes: Vec<String>,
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
    #[serde(serialize_with = "as_text", deserialize_with = "from_text")]
    pub id: Option<NodeId>,
    /// Given name of the node, or the address.
    pub name: String,
    /// Name of the owner; empty: none.
    pub user: String,
    /// Tags of the node.
    pub tags: Vec<String>,
    /// Addresses in question.
    pub ip_addresses: Vec<String>,
}

/// List of the policy file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuleKind {
    /// The default without `acls` and `grants`: everything is allowed.
    Default,
    /// `acls`
    Acl,
    /// `grants`
    Grant,
    /// `ssh`
    Ssh,
}

/// A rule, and the reason why it is listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleReport {
    /// List that contains the rule.
    pub kind: RuleKind,
    /// Index in that list, from 0.
    pub index: usize,
    /// Line in the policy file, from 1; 0 if the rule is not in the file.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// The rule in one line; long lists are cut.
    pub text: String,
    /// Reason why the rule allows the connection, or the condition that it fails.
    pub reason: String,
}

/// A node with a route to an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouterReport {
    /// Id of the node.
    #[serde(serialize_with = "as_text", deserialize_with = "from_text")]
    pub id: Option<NodeId>,
    /// Given name of the node.
    pub name: String,
    /// Route that contains the address.
    pub route: String,
    /// True if the source uses this router.
    pub used: bool,
}

/// Serializes an id as a string.
#[expect(clippy::ref_option, reason = "the signature that serde calls")]
fn as_text<S: Serializer>(id: &Option<NodeId>, serializer: S) -> Result<S::Ok, S::Error> {
    match id {
        Some(id) => serializer.collect_str(id),
        None => serializer.serialize_none(),
    }
}

/// Deserializes an id from a string.
fn from_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<NodeId>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    let id = text.map(|text| text.parse().map(NodeId));
    id.transpose().map_err(D::Error::custom)
}
