//! The policy file as the whole body, in HuJSON or JSON.

use hydrascale_state::POLICY_BYTES_MAX;
use hydrascale_state::rights::Area::Policy;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, header, query};
use crate::{Endpoint, File, NoBody};

const DETAILS: Parameter =
    query("details", Kind::Flag, "Return the policy in base64, with its warnings.");
const IF_MATCH: Parameter = header("If-Match", Kind::Text, "ETag of the policy to replace.");

pub const GET_POLICY: Endpoint<NoBody, File, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/acl", Read(Policy), "policy.get")
        .openapi("getPolicy", "Show the policy, with the header ETag")
        .parameters(&[TAILNET, DETAILS]);

pub const SET_POLICY: Endpoint<File, File, 1> =
    Endpoint::v2(Post, "/tailnet/{tailnet}/acl", Write(Policy), "policy.set")
        .body_bytes_max(POLICY_BYTES_MAX)
        .expensive()
        .openapi("setPolicy", "Replace the policy")
        .parameters(&[TAILNET, IF_MATCH, DETAILS]);

pub const VALIDATE_POLICY: Endpoint<File, ValidationResponse, 1> =
    Endpoint::v2(Post, "/tailnet/{tailnet}/acl/validate", Read(Policy), "policy.check")
        .body_bytes_max(POLICY_BYTES_MAX)
        .expensive()
        .openapi("validatePolicy", "Validate a policy and run its tests")
        .parameters(&[TAILNET]);

/// Response of [`GET_POLICY`] and [`SET_POLICY`] with `?details=true`.
#[derive(Clone, Serialize, Deserialize)]
pub struct DetailsResponse {
    /// Text of the policy in Base64.
    pub acl: String,
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ValidationResponse {
    /// Errors; absent if the policy is valid and passes its tests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Parts of a valid policy that have no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
