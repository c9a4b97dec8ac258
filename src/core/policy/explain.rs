//! What the policy file says about a connection: the rules that allow it, and those that nearly
//! match.
//!
//! The rules of the file are tried one by one for a source and a destination. Nothing is decided
//! here, and routes are not considered: the package `netmap` takes the verdict from the netmaps and
//! packet filters of both ends, and cites the rules that this module finds.

pub(crate) mod access;
mod endpoint;
mod evaluator;
mod finding;
mod groups;
mod names;
mod posture;
mod question;
mod reference;
mod report;
mod rules;
#[cfg(test)]
mod tests;
mod text;

pub use self::access::report::{
    AccessReport, Agent, AgentView, HolderKind, Initiator, Observations, PeriodReport, PeriodRow,
    Place, Removal, ReportError, ReportQuery, ReportRow, Reviewed, SeenUse, Tenure, Usage,
    access_report, complete_since, group_access, past_report, period_report, report_with_usage,
};
pub use self::access::{
    AccessEnd, AccessEntry, AccessFilter, AccessList, HostsReport, Owners, access,
};
pub use self::endpoint::Endpoint;
pub use self::finding::{Finding, Rulebook};
pub use self::groups::{Group, Member, MemberSource, groups, provider_groups};
pub use self::names::{PolicyNames, policy_names};
pub use self::posture::{FailedCondition, FailedPosture};
pub use self::question::{Connection, ExplainError, ExplainErrorReason, Part, Question};
pub use self::reference::{Named, Reference, matching_users, only_node, only_user};
pub use self::report::{AllowingRule, RuleKind, RuleReport, Truncated};
