//! The nodes of the user who has signed in, and what they can reach.

use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{ReadOwn, WriteOwn};
use crate::nodes::NODE_ID;
use crate::parameter::Kind::Text;
use crate::parameter::{path, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

pub const LIST_OWN_NODES: Endpoint<NoBody, OwnNodes> =
    Endpoint::v1(Get, "/me/node", ReadOwn(None), "node.list")
        .openapi("listOwnNodes", "List your own nodes with their problems");

pub const RENAME_OWN_NODE: Endpoint<NoBody, Empty, 2> =
    Endpoint::v1(Post, "/me/node/{id}/rename/{name}", WriteOwn(None), "node.rename")
        .openapi("renameOwnNode", "Rename one of your nodes")
        .parameters(&[NODE_ID, path("newName", Text, "")])
        .validated_field("path.newName");

pub const EXPIRE_OWN_NODE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Post, "/me/node/{id}/expire", WriteOwn(None), "node.expire")
        .openapi("expireOwnNode", "Log out one of your nodes")
        .parameters(&[NODE_ID]);

pub const DELETE_OWN_NODE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/me/node/{id}", WriteOwn(None), "node.delete")
        .openapi("deleteOwnNode", "Delete one of your nodes permanently")
        .parameters(&[NODE_ID]);

pub const LIST_REACHABLE: Endpoint<NoBody, Reachable> =
    Endpoint::v1(Get, "/me/reachable", ReadOwn(None), "node.list")
        .openapi("listReachable", "List the nodes and services that your nodes can reach")
        .parameters(&[query("name", Text, "Filter by a part of the name.")])
        .expensive();

pub const EXPLAIN_OWN: Endpoint<NoBody, OwnExplanation> =
    Endpoint::v1(Get, "/me/explain", ReadOwn(None), "policy.explain")
        .openapi("explainOwnConnection", "Explain why one of your nodes can or cannot connect")
        .parameters(&[
            query("src", Text, "Name or ID of one of your nodes.").required(),
            query("dst", Text, "DNS name, service or address, with or without a port.").required(),
            query("proto", Text, "IP protocol."),
        ])
        .expensive();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OwnExplanation {
    /// True if the connection gets through.
    pub allowed: bool,
    /// The result and what to do, in full sentences.
    pub text: String,
    /// A group that you can request, and that would give you this access.
    pub group: Option<String>,
    /// Link to the form for that request.
    pub request_url: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OwnNodes {
    /// Value for `tailscale up --login-server`.
    pub login_server: String,
    pub nodes: Vec<OwnNode>,
    /// Deleted nodes that an administrator can still restore, unless you delete them too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<OwnDeletedNode>,
    /// True if servers and routers may report your connections to them.
    #[serde(default)]
    pub logs_connections: bool,
    /// True if exit nodes may also report where you connect on the internet.
    #[serde(default)]
    pub logs_internet_destinations: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OwnDeletedNode {
    pub id: String,
    pub name: String,
    #[schema(value_type = Time)]
    pub deleted_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OwnNode {
    pub id: String,
    pub name: String,
    pub dns_name: String,
    pub addresses: Vec<String>,
    pub os: String,
    pub online: bool,
    #[schema(value_type = Time)]
    pub last_seen: Timestamp,
    /// Null if the node's key does not expire.
    #[schema(value_type = Option<Time>)]
    pub expiry: Option<Timestamp>,
    /// What keeps the node from all or some connections, or soon will, each with its remedy.
    pub problems: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Reachable {
    /// Services and then nodes, by name.
    pub destinations: Vec<Destination>,
    /// Number of additional results; use a filter to find them.
    pub more: u64,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// Name of a node, or `svc:NAME`.
    pub name: String,
    pub dns_name: String,
    /// Null for a service.
    pub online: Option<bool>,
    /// Ports of a service, such as `tcp:443`.
    pub ports: Vec<String>,
}
