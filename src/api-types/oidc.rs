//! Single sign-on: the grace period, and test sign-ins.

use hydrascale_state::rights::Area::Users;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::Text;
use crate::parameter::path;
use crate::{Endpoint, NoBody, UserJson};

pub const GET_GRACE_PERIOD: Endpoint<NoBody, GraceUsers> =
    Endpoint::v1(Get, "/oidc/grace", Read(Users), "grace.get")
        .openapi("getGracePeriod", "List the users who got a grace period");

pub const END_GRACE_PERIOD: Endpoint<NoBody, GraceDecision> =
    Endpoint::v1(Post, "/oidc/grace/end", Write(Users), "grace.end")
        .openapi("endGracePeriod", "Suspend the users in a grace period now");

pub const LIFT_GRACE_PERIOD: Endpoint<NoBody, GraceDecision> =
    Endpoint::v1(Post, "/oidc/grace/lift", Write(Users), "grace.lift")
        .openapi("liftGracePeriod", "Restore the users of a grace period");

pub const START_OIDC_TEST: Endpoint<NoBody, TestLink> =
    Endpoint::v1(Post, "/oidc/test", Write(Users), "oidc_test.start")
        .openapi("startOidcTest", "Create the link of a test sign-in");

pub const GET_OIDC_TEST: Endpoint<NoBody, TestResult, 1> =
    Endpoint::v1(Get, "/oidc/test/{id}", Read(Users), "oidc_test.get")
        .openapi("getOidcTest", "Get the result of a test sign-in")
        .parameters(&[path("id", Text, "")]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct GraceUsers {
    /// Users in a grace period, and those whom its end has suspended.
    pub users: Vec<UserJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct GraceDecision {
    /// Number of users that were suspended or restored.
    pub changed: u64,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TestLink {
    pub id: String,
    /// Link to open in a browser within 15 minutes.
    pub url: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TestResult {
    /// Absent until the sign-in has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<TestReport>,
}

/// Result of a test sign-in.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = OidcTestReport)]
pub struct TestReport {
    pub provider: String,
    /// Claims that this server reads, as a JSON object.
    pub claims: String,
    pub name: String,
    pub email: String,
    /// Groups, as policies write them.
    pub groups: Vec<String>,
    pub role: String,
    /// `issued`, `stored`, or `not needed`.
    pub refresh_token: String,
    pub warnings: Vec<String>,
    /// Reason for which a login would be refused; empty if it would succeed.
    pub refusal: String,
}
