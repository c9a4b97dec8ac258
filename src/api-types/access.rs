//! Access on request: membership in a group of the policy for a limited time.

use hydrascale_policy::explain::AccessReport;
use hydrascale_state::rights::Area::Policy;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post, Put};
use crate::Permission::{Read, ReadOwn, Write, WriteOwn};
use crate::parameter::Kind::{DateTime, Id, Text};
use crate::parameter::{Parameter, path, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, IdText, NoBody};

const GROUP: Parameter = path("name", Text, "Such as group:prod.");
const REQUEST_ID: Parameter = path("requestId", Id, "");
const REASON: Parameter =
    query("reason", Text, "Reason for the decision, for the audit log; at most 100 bytes.");

pub(crate) const REPORT_FILTERS: [Parameter; 4] = [
    query(
        "destination",
        Text,
        "Node, tag, address, subnet, host, service or internet; may end in :PORT.",
    ),
    query("user", Text, "Only the access of the user with this name, email address or ID."),
    query("group", Text, "Only the access that this group gives."),
    query("proto", Text, "IP protocol."),
];

pub const GET_ACCESS_REPORT: Endpoint<NoBody, ReportResponse> =
    Endpoint::v1(Get, "/access/report", Read(Policy), "access.report")
        .openapi("getAccessReport", "List the people and tagged nodes that have access")
        .parameters(&[
            REPORT_FILTERS[0],
            REPORT_FILTERS[1],
            REPORT_FILTERS[2],
            REPORT_FILTERS[3],
            query("unusedSince", DateTime, "Only access that is known to be unused since then."),
        ])
        .expensive();

pub const LIST_REQUESTABLE_GROUPS: Endpoint<NoBody, RequestableGroups> =
    Endpoint::v1(Get, "/access/group", ReadOwn(Some(Policy)), "access_group.list")
        .openapi("listRequestableGroups", "List the groups that users can request");

pub const PUT_REQUESTABLE_GROUP: Endpoint<GroupDeclaration, Empty, 1> =
    Endpoint::v1(Put, "/access/group/{name}", Write(Policy), "access_group.set")
        .sentence("made", "make % requestable")
        .openapi("putRequestableGroup", "Let users request a policy group")
        .parameters(&[GROUP])
        .validated_field("body");

pub const DELETE_REQUESTABLE_GROUP: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/access/group/{name}", Write(Policy), "access_group.delete")
        .sentence("stopped", "stop requests for %")
        .openapi(
            "deleteRequestableGroup",
            "Revoke all requests for a group and stop accepting new ones",
        )
        .parameters(&[GROUP]);

pub const LIST_ACCESS_REQUESTS: Endpoint<NoBody, AccessRequests> =
    Endpoint::v1(Get, "/access/request", ReadOwn(Some(Policy)), "access.list")
        .openapi("listAccessRequests", "List open requests and requests from the last day");

pub const REQUEST_ACCESS: Endpoint<NewRequest, AccessRequestJson> =
    Endpoint::v1(Post, "/access/request", WriteOwn(None), "access.request")
        .sentence("requested", "request access for %")
        .openapi("requestAccess", "Request membership in a group")
        .validated_field("body");

pub const GET_ACCESS_REQUEST: Endpoint<NoBody, AccessRequestJson, 1> =
    Endpoint::v1(Get, "/access/request/{id}", ReadOwn(Some(Policy)), "access.get")
        .openapi(
            "getAccessRequest",
            "Show a request, the access it grants, and whether connections can outlast it",
        )
        .parameters(&[REQUEST_ID])
        .expensive();

pub const APPROVE_ACCESS: Endpoint<NoBody, AccessRequestJson, 1> =
    Endpoint::v1(Post, "/access/request/{id}/approve", WriteOwn(Some(Policy)), "access.approve")
        .sentence("approved", "approve access for %")
        .openapi("approveAccess", "Approve another user's request")
        .parameters(&[REQUEST_ID, REASON]);

pub const DENY_ACCESS: Endpoint<NoBody, AccessRequestJson, 1> =
    Endpoint::v1(Post, "/access/request/{id}/deny", WriteOwn(Some(Policy)), "access.deny")
        .sentence("denied", "deny access for %")
        .openapi("denyAccess", "Deny a request")
        .parameters(&[REQUEST_ID, REASON]);

pub const REVOKE_ACCESS: Endpoint<NoBody, AccessRequestJson, 1> =
    Endpoint::v1(Post, "/access/request/{id}/end", WriteOwn(Some(Policy)), "access.end")
        .sentence("revoked", "revoke access for %")
        .openapi("endAccess", "Withdraw a request, or revoke its access now")
        .parameters(&[REQUEST_ID, REASON]);

pub const APPROVE_ACCESS_FOR: Endpoint<ShorterTime, AccessRequestJson, 1> = Endpoint::v1(
    Post,
    "/access/request/{id}/approve-for",
    WriteOwn(Some(Policy)),
    "access.approve",
)
.openapi("approveAccessFor", "Approve a request for less than the requested time")
.parameters(&[REQUEST_ID, REASON])
.validated_field("body");

pub const SHORTEN_ACCESS: Endpoint<ShorterTime, AccessRequestJson, 1> =
    Endpoint::v1(Post, "/access/request/{id}/shorten", WriteOwn(Some(Policy)), "access.shorten")
        .sentence("shortened", "shorten access for %")
        .openapi("shortenAccess", "Make access expire earlier")
        .parameters(&[REQUEST_ID, REASON])
        .validated_field("body");

pub const GRANT_ACCESS: Endpoint<NewGrant, AccessRequestJson> =
    Endpoint::v1(Post, "/access/grant", Write(Policy), "access.grant")
        .sentence("gave", "give access to %")
        .openapi("grantAccess", "Temporarily add another user to a requestable group")
        .validated_field("body");

/// The people and tagged nodes that have access.
#[derive(Serialize, Deserialize)]
pub struct ReportResponse(pub AccessReport);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct RequestableGroups {
    /// Without the permission `policy_file:read`, only those that the caller can request or approve.
    pub groups: Vec<RequestableGroupJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RequestableGroup)]
pub struct RequestableGroupJson {
    pub name: String,
    pub description: String,
    pub max_duration_ms: u64,
    /// Empty without the permission `policy_file:read`, as `approvers` is.
    pub requesters: Vec<String>,
    pub approvers: Vec<String>,
    /// True if the caller can ask for it.
    pub can_request: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct GroupDeclaration {
    /// Users, groups, `autogroup:member` or the autogroups of roles. Without any, nobody can ask.
    pub requesters: Vec<String>,
    /// The same. Whoever may change the policy can also approve.
    pub approvers: Vec<String>,
    /// Maximum access duration, up to 30 days.
    pub max_duration_ms: u64,
    pub description: String,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewRequest {
    pub group: String,
    pub reason: String,
    /// Duration, counted from the approval.
    pub duration_ms: u64,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewGrant {
    pub user: IdText,
    pub group: String,
    pub reason: String,
    pub duration_ms: u64,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ShorterTime {
    /// Time that remains from now on, or from the approval of a pending request.
    pub duration_ms: u64,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AccessRequests {
    /// The newest first. Without the permission `policy_file:read`, only the caller's own and those that
    /// the caller can decide.
    pub requests: Vec<AccessRequestJson>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = AccessState)]
pub enum RequestState {
    Waiting,
    Active,
    Denied,
    Ended,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AccessRequest)]
pub struct AccessRequestJson {
    pub id: String,
    /// E-mail address of the requester, or else the name.
    pub user: String,
    pub user_name: String,
    pub group: String,
    pub reason: String,
    pub duration_ms: u64,
    pub state: RequestState,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    /// End of the access, or of the wait for a decision; null after that.
    #[schema(value_type = Option<Time>)]
    pub until: Option<Timestamp>,
    /// Caller who approved or denied the request.
    pub decided_by: String,
    /// Caller who revoked the access or withdrew the request.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ended_by: String,
    /// Reason that the audit log has recorded; only in the response to a decision.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub decision_reason: String,
    /// True if it is the caller's own request.
    pub is_own: bool,
    /// True if the caller can approve or deny it, and revoke its access.
    pub can_decide: bool,
    /// What the group opens, one destination per line. Only when an approver reads a single request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opens: Vec<String>,
    /// Only for approvers, and not in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
