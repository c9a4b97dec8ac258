//! The policy, its earlier versions and its effects.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_explain::connection::Explanation;
use hydrascale_policy::UnmatchedRule;
use hydrascale_policy::explain::AccessList;
use hydrascale_state::POLICY_BYTES_MAX;
use hydrascale_state::rights::Area::Policy;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post, Put};
use crate::Permission::{Read, Write};
use crate::dry_run::DryRun;
use crate::parameter::Kind::{Count, Flag, Id, Text};
use crate::parameter::{Parameter, header, path, query};
use crate::schema::Time;
use crate::{Endpoint, IdText, NoBody};

/// Maximum size of a body with a policy: JSON may encode a byte as six.
const POLICY_BODY_BYTES_MAX: usize = 6 * POLICY_BYTES_MAX + 1024;

const IF_MATCH: Parameter = header("If-Match", Text, "ETag of the version to replace.");

pub const GET_POLICY: Endpoint<NoBody, PolicyResponse> =
    Endpoint::v1(Get, "/policy", Read(Policy), "policy.get")
        .openapi("getPolicy", "Show the policy, with the header ETag")
        .grpc("GetPolicy");

pub const SET_POLICY: Endpoint<PolicyRequest, PolicyResponse> =
    Endpoint::v1(Put, "/policy", Write(Policy), "policy.set")
        .sentence("saved", "save %")
        .openapi("setPolicy", "Replace the policy")
        .grpc("SetPolicy")
        .parameters(&[IF_MATCH])
        .body_bytes_max(POLICY_BODY_BYTES_MAX)
        .expensive();

pub const CHECK_POLICY: Endpoint<PolicyRequest, CheckResponse> =
    Endpoint::v1(Post, "/policy/check", Read(Policy), "policy.check")
        .openapi("checkPolicy", "Validate a policy and run its tests")
        .grpc("CheckPolicy")
        .body_bytes_max(POLICY_BODY_BYTES_MAX)
        .expensive();

pub const EXPLAIN_POLICY: Endpoint<NoBody, ExplainResponse> =
    Endpoint::v1(Get, "/policy/explain", Read(Policy), "policy.explain")
        .openapi("explainPolicy", "Explain why a connection is allowed or denied")
        .parameters(&[
            query("src", Text, "Source.").required(),
            query("dst", Text, "Destination, with or without a port, or a URL.").required(),
            query("proto", Text, "IP protocol."),
        ])
        .expensive();

pub const LIST_POLICY_NAMES: Endpoint<NoBody, PolicyNames> =
    Endpoint::v1(Get, "/policy/names", Read(Policy), "policy.names")
        .openapi("listPolicyNames", "List the tags and groups that the policy defines");

pub const LIST_ACCESS: Endpoint<NoBody, AccessResponse> =
    Endpoint::v1(Get, "/policy/access", Read(Policy), "policy.access")
        .openapi("listAccess", "List who can reach whom")
        .parameters(&[
            query("of", Text, "Node, user, group or tag at either end, or part of a selector."),
            query("port", Count, "Port that is open."),
            query("idle", Flag, "Also lists the rules that connect no hosts at present."),
        ])
        .expensive();

pub const PREVIEW_POLICY: Endpoint<PolicyRequest, Preview> =
    Endpoint::v1(Post, "/policy/preview", Read(Policy), "policy.preview")
        .openapi("previewPolicy", "Validate a policy and compare its access")
        .body_bytes_max(POLICY_BODY_BYTES_MAX)
        .expensive();

pub const LIST_POLICY_VERSIONS: Endpoint<NoBody, HistoryResponse> =
    Endpoint::v1(Get, "/policy/history", Read(Policy), "policy.list")
        .openapi("listPolicyVersions", "List stored versions, newest first");

pub const GET_POLICY_VERSION: Endpoint<NoBody, PolicyResponse, 1> =
    Endpoint::v1(Get, "/policy/history/{version}", Read(Policy), "policy.get")
        .openapi("getPolicyVersion", "Show a stored version")
        .parameters(&[path("version", Id, "")]);

pub const ROLL_BACK_POLICY: Endpoint<RollbackRequest, PolicyResponse> =
    Endpoint::v1(Post, "/policy/rollback", Write(Policy), "policy.roll_back")
        .sentence("rolled", "roll back the policy")
        .openapi("rollBackPolicy", "Roll back to a stored version")
        .parameters(&[IF_MATCH])
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyResponse {
    pub policy: String,
    #[schema(value_type = Time)]
    pub updated_at: Timestamp,
    /// Parts of the policy that have no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = PolicyVersion)]
pub struct PolicyVersionJson {
    pub version: u64,
    pub author: String,
    #[schema(value_type = Time)]
    pub updated_at: Timestamp,
    pub bytes: usize,
    pub etag: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct HistoryResponse {
    pub versions: Vec<PolicyVersionJson>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PolicyRequest {
    #[serde(default)]
    pub policy: String,
    /// Name of the author, as given by the caller.
    pub author: Option<String>,
    /// Reason for the change, at most 255 bytes.
    pub comment: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct CheckResponse {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same warnings, with their positions as numbers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diagnostics: Vec<PolicyDiagnostic>,
    /// Rules that match nothing, in file order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmatched: Vec<UnmatchedRuleJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = UnmatchedRule)]
pub struct UnmatchedRuleJson {
    pub line: u32,
    pub column: u32,
    /// False if a new node, route or service can make the rule match.
    pub permanent: bool,
    pub message: String,
}

impl From<UnmatchedRule> for UnmatchedRuleJson {
    fn from(UnmatchedRule { at, is_permanent, message }: UnmatchedRule) -> Self {
        Self { line: at.line, column: at.column, permanent: is_permanent, message }
    }
}

/// Warning about a place in the text of a policy.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct PolicyDiagnostic {
    /// From 1; 0 for the whole text.
    pub line: u32,
    /// In characters, from 1.
    pub column: u32,
    pub message: String,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RollbackRequest {
    pub version: IdText,
    pub author: Option<String>,
}

/// Verdict on a connection, with the steps and rules that lead to it.
#[derive(Serialize, Deserialize)]
pub struct ExplainResponse(pub Explanation);

/// Who can reach whom.
#[derive(Serialize, Deserialize)]
pub struct AccessResponse(pub AccessList);

/// Effect of a policy, compared with the one in force.
#[derive(Serialize, Deserialize)]
pub struct Preview {
    pub gained: AccessList,
    pub lost: AccessList,
    /// All effects.
    #[serde(rename = "dryRun")]
    pub dry_run: DryRun,
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyNames {
    pub tags: Vec<String>,
    /// True for a policy in YAML, in which a tag needs no definition.
    pub defines_all_tags: bool,
    pub groups: Vec<String>,
    /// Targets of the attribute `funnel`.
    pub funnel: BTreeSet<String>,
    /// Tags with the attribute `funnel-ingress`.
    pub funnel_ingresses: BTreeSet<String>,
    /// For each service, the lines that name it, one of its tags or one of its addresses.
    pub services: BTreeMap<String, BTreeSet<u32>>,
}
