//! The query and the result of an access report, as the API has them.

use hydrascale_types::{LimitExceeded, Timestamp};
use serde::{Deserialize, Serialize};

use crate::explain::ExplainErrorReason;

/// Filters of a report. At least one of the first three is required.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportQuery {
    /// Node, address, subnet, `internet` or selector of the policy, with an optional `:PORT`.
    pub destination: Option<String>,
    /// Name, email address or ID of the only user to list.
    pub user: Option<String>,
    /// Group through which the access is given.
    pub group: Option<String>,
    /// IP protocol.
    pub proto: Option<String>,
}

/// Access at one point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessReport {
    /// Time at which expiries were evaluated.
    pub at: Timestamp,
    /// Rows, sorted by kind and name.
    pub rows: Vec<ReportRow>,
    /// Reasons why the report may have fewer rows than expected.
    pub warnings: Vec<String>,
}

/// Access of one holder through one source and one destination of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReportRow {
    /// Kind of the holder.
    pub kind: HolderKind,
    /// ID of the user or node; otherwise empty.
    pub id: String,
    /// Name of the holder.
    pub name: String,
    /// Names of the holder's nodes to which the rule applies. Empty for a user without an active node.
    pub devices: Vec<String>,
    /// Whether the access is permanent, temporary or available on request.
    pub access: Tenure,
    /// The rule, such as `grants[0]`.
    pub rule: String,
    /// Line of the rule; 0 if it is not in the file.
    pub line: u32,
    /// Source of the rule that includes the holder.
    pub source: String,
    /// Destination of the rule.
    pub destination: String,
    /// Nodes, services and addresses that are reached. A selector stands for all of its nodes, and
    /// `A within B` for the nodes in both. In the report on a group,
    /// only the group's own rows have this list.
    pub hosts: Vec<String>,
    /// Ports as in the `ip` of a grant, and capabilities as `app:NAME VALUE`.
    pub ports: Vec<String>,
    /// Accounts for Tailscale SSH.
    pub ssh_users: Vec<String>,
    /// Conditions of the access, such as postures.
    pub notes: Vec<String>,
    /// Approver of temporary access, or the declared approvers of requestable access.
    pub approvers: Vec<String>,
    /// End of temporary or guest access.
    pub until: Option<Timestamp>,
    /// What the connection logs tell, if the report has read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

/// Use of some access. If both times are absent, nothing is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// Last use that an agent has seen.
    pub last_used: Option<Timestamp>,
    /// Time since which the access is certain to be unused; `None` if a use could have been missed.
    pub unused_since: Option<Timestamp>,
}

/// Kind of a holder of access.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HolderKind {
    /// The queried group.
    Group,
    /// A person.
    #[default]
    User,
    /// A tagged node.
    Node,
    /// Addresses behind subnet routers.
    Subnet,
}

/// The terms on which access is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Tenure {
    /// The policy gives it.
    #[default]
    Permanent,
    /// An approved request gives it.
    Temporary,
    /// The user does not have it, but may request it.
    Requestable,
    /// As a guest, until the end date.
    Guest,
}

/// Reason why there is no report.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// The query has no filter.
    #[error("specify a destination, a user or a group; the destination * selects all access")]
    EmptyQuery,
    /// A name or port of the query is invalid.
    #[error(transparent)]
    Query(#[from] ExplainErrorReason),
    /// The report exceeds a cost limit.
    #[error("{0}; narrow it with a destination, a port, a user, a group or a shorter period")]
    TooLarge(LimitExceeded),
    /// The cluster has not reached the feature level that keeps a history.
    #[error(
        "there is no history of access yet: it starts when the upgrade of the cluster is finished"
    )]
    NoHistory,
    /// The query is about a time before the start of the history.
    #[error("the history of access starts at {0}: choose a later time")]
    BeforeHistory(Timestamp),
    /// The subject of a review has no supported form.
    #[error(
        "cannot review {0:.80}: name a group, a tag or a role, such as group:ops, tag:db or role:admin"
    )]
    Subject(String),
}

impl ReportError {
    pub(super) fn unknown(name: &str) -> Self {
        Self::Query(ExplainErrorReason::NotInPolicy(name.to_owned()))
    }
}

impl From<LimitExceeded> for ReportError {
    fn from(over: LimitExceeded) -> Self {
        Self::TooLarge(over)
    }
}
