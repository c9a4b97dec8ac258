//! Access in the past.

use hydrascale_policy::explain::ReportRow;
use hydrascale_state::rights::Area::Audit;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Read;
use crate::access::{REPORT_FILTERS, ReportResponse};
use crate::parameter::Kind::DateTime;
use crate::parameter::query;
use crate::schema::{AccessReportRow, Time};
use crate::{Endpoint, NoBody};

pub const GET_PAST_ACCESS: Endpoint<NoBody, ReportResponse> =
    Endpoint::v1(Get, "/access/past", Read(Audit), "access.past")
        .openapi("getPastAccess", "Show the access report as it was at a past time")
        .parameters(&[
            query("at", DateTime, "").required(),
            REPORT_FILTERS[0],
            REPORT_FILTERS[1],
            REPORT_FILTERS[2],
            REPORT_FILTERS[3],
        ])
        .expensive();

pub const GET_ACCESS_HISTORY: Endpoint<NoBody, AccessHistory> =
    Endpoint::v1(Get, "/access/history", Read(Audit), "access.history")
        .openapi("getAccessHistory", "List everyone who had access at any time in a period")
        .parameters(&[
            query("since", DateTime, "Start of the period; by default, the start of the history."),
            query("until", DateTime, "End of the period; by default, now."),
            REPORT_FILTERS[0],
            REPORT_FILTERS[1],
            REPORT_FILTERS[2],
            REPORT_FILTERS[3],
        ])
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessHistory {
    /// Start of the period, or of the history if that is later.
    #[schema(value_type = Time)]
    pub since: Timestamp,
    /// End of the period, or the present if that is earlier.
    #[schema(value_type = Time)]
    pub until: Timestamp,
    /// Time from which the history lacks no change, except as `warnings` say.
    #[schema(value_type = Time)]
    pub complete_since: Timestamp,
    /// Sorted by kind, name and start.
    pub rows: Vec<AccessPeriod>,
    /// Reasons why rows may be missing.
    pub warnings: Vec<String>,
}

/// Time for which one holder had the same access without a break.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessPeriod {
    /// The access at `start`. `hosts` and `devices` are empty.
    #[schema(value_type = AccessReportRow)]
    pub access: ReportRow,
    /// Version of the policy to which the rule and its line refer; 0 if there was no policy.
    pub policy_version: u64,
    /// First instant with the access, within the period.
    #[schema(value_type = Time)]
    pub start: Timestamp,
    /// First instant without the access; null if it outlasts the period.
    #[schema(value_type = Option<Time>)]
    pub end: Option<Timestamp>,
    /// Null if the access is older than the period.
    pub granted: Option<AccessCause>,
    pub ended: Option<AccessCause>,
    /// Approver of temporary access.
    pub approver: String,
    /// Reason in the request for temporary access, or else the comment of the policy that granted it.
    pub reason: String,
}

/// Change that has granted or ended access.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AccessCause {
    /// Such as `policy version 12` or `user suspended`.
    pub change: String,
    /// Empty if time has run out, or if a client has reported the change.
    pub author: String,
    /// Comment of a policy.
    pub reason: String,
    /// ID of the audit record, which retention may have deleted.
    pub record: Option<String>,
}
