//! The caller's own key.

use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::Any;
use crate::apikeys::KeyResponse;
use crate::parameter::Kind::Id;
use crate::parameter::path;
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody, UserJson};

pub const GET_SESSION: Endpoint<NoBody, SessionResponse> =
    Endpoint::v1(Get, "/session", Any, "session.get")
        .openapi("getSession", "Show the caller and its permissions")
        .for_limited_keys();

pub const CREATE_SESSION: Endpoint<NoBody, KeyResponse> =
    Endpoint::v1(Post, "/session", Any, "session.create")
        .sentence("started", "start a session")
        .openapi("createSession", "Exchange a sign-in link's key for a session key");

pub const DELETE_SESSION: Endpoint<NoBody, Empty> =
    Endpoint::v1(Delete, "/session", Any, "session.delete")
        .sentence("signed", "sign out")
        .openapi("deleteSession", "Delete the caller's key")
        .for_limited_keys();

pub const CHECK_NUMBER: Endpoint<NoBody, NumberResponse, 1> =
    Endpoint::v1(Get, "/number/{number}", Any, "number.check")
        .openapi("checkNumber", "Check whether a number is also the name of a user or a node")
        .parameters(&[path("number", Id, "")])
        .for_limited_keys();

/// Objects that have a number as their name, and another ID. Only an import creates them.
#[derive(Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NumberResponse {
    pub names_user: bool,
    pub names_node: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SessionResponse {
    pub actor: String,
    pub user: Option<UserJson>,
    pub role: Option<String>,
    /// True for a user's own sign-in, which can use the routes under `/me` and ask for access.
    #[serde(default)]
    pub is_person: bool,
    /// Current rights, as scopes.
    pub permissions: Vec<String>,
    /// Users (`user:ID`) and tags to which the key is limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limited_to: Vec<String>,
    /// Roles that the caller can give, and whose users it can change.
    pub grantable_roles: Vec<String>,
    /// Tags that the caller can give; absent if it can give all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignable_tags: Option<Vec<String>>,
    /// True if the policy comes from a file, so that no caller can change it.
    pub policy_is_file: bool,
    /// Name of the tailnet, unless it is the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tailnet: Option<String>,
    /// Domain below which MagicDNS names the nodes.
    #[serde(default)]
    pub base_domain: String,
    /// `suspended` or `deleted`; absent for a tailnet that is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tailnet_state: Option<String>,
    /// True if the cluster has several tailnets, and the caller can list them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sees_tailnets: bool,
    /// Cluster time, by which expiries are judged.
    #[schema(value_type = Time)]
    pub time: Timestamp,
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
}
