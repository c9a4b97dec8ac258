//! Nodes.

pub mod attributes;
pub mod c2n;
pub mod updates;

use hydrascale_state::rights::Area::{Devices, Routes};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::{DateTime, Flag, Id, Text};
use crate::parameter::{Parameter, path, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, IdText, NoBody, NodeJson};

pub(crate) const NODE_ID: Parameter = path("nodeId", Id, "");

pub const LIST_NODES: Endpoint<NoBody, NodesResponse> =
    Endpoint::v1(Get, "/node", Read(Devices), "node.list")
        .openapi("listNodes", "List nodes")
        .grpc("ListNodes")
        .parameters(&[
            query("user", Text, "Filter by the name of the owner."),
            query("userId", Id, "Filter by the ID of the owner."),
            query("name", Text, "Filter by the name, the MagicDNS name or an address."),
            query("waiting", Flag, "Filter by awaitsApproval."),
            query("routes", Flag, "Only nodes with an advertised or an approved route."),
            query("unapprovedRoutes", Flag, "Only nodes that advertise an unapproved route."),
            query("counts", Flag, "Add the numbers of all nodes, whatever the filters."),
        ])
        .for_limited_keys();

pub const GET_NODE: Endpoint<NoBody, NodeResponse, 1> =
    Endpoint::v1(Get, "/node/{id}", Read(Devices), "node.get")
        .openapi("getNode", "Show a node")
        .grpc("GetNode")
        .parameters(&[NODE_ID])
        .for_limited_keys();

pub const DELETE_NODE: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/node/{id}", Write(Devices), "node.delete")
        .sentence("removed", "remove %")
        .openapi("deleteNode", "Delete a node")
        .grpc("DeleteNode")
        .parameters(&[NODE_ID])
        .for_limited_keys();

pub const DELETE_STOLEN_NODE: Endpoint<NoBody, StolenResponse, 1> =
    Endpoint::v1(Delete, "/node/{id}/stolen", Write(Devices), "node.delete_stolen")
        .sentence("removed", "remove % as stolen")
        .openapi(
            "deleteStolenNode",
            "Delete a node permanently, even a deleted one, and refuse its device",
        )
        .parameters(&[NODE_ID])
        .for_limited_keys();

pub const PREVIEW_PRUNE: Endpoint<NoBody, PrunePreview> =
    Endpoint::v1(Get, "/node/prune", Read(Devices), "node.preview_prune")
        .openapi("previewPrune", "List the nodes that can be pruned")
        .parameters(&[
            query("notSeen", Text, "Minimum time offline, such as 90d.").required(),
            query("trustLastSeen", Flag, "As for pruneNodes."),
            query("user", Text, "Filter by the name of the owner."),
            query("tag", Text, "Filter by a tag."),
        ])
        .expensive()
        .for_limited_keys();

pub const PRUNE_NODES: Endpoint<PruneRequest, PruneResponse> =
    Endpoint::v1(Post, "/node/prune", Write(Devices), "node.prune")
        .with_dry_run_response()
        .sentence("cleaned", "clean up nodes")
        .openapi("pruneNodes", "Delete the given nodes if they are still offline")
        .validated_field("body.nodeIds")
        .for_limited_keys();

pub const APPROVE_NODE: Endpoint<NoBody, NodeResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/approve", Write(Devices), "node.approve")
        .sentence("approved", "approve %")
        .openapi("approveNode", "Approve a pending node")
        .parameters(&[NODE_ID]);

pub const EXPIRE_NODE: Endpoint<ExpireRequest, NodeResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/expire", Write(Devices), "node.expire")
        .sentence("changed", "change the key expiry of %")
        .openapi("expireNode", "Set the key expiry, by default to now")
        .grpc("ExpireNode")
        .parameters(&[
            NODE_ID,
            query("expiry", DateTime, "Overrides the body."),
            query("disableExpiry", Flag, "Overrides the body."),
        ])
        .validated_field("body.expiry")
        .for_limited_keys();

pub const RENAME_NODE: Endpoint<NoBody, NodeResponse, 2> =
    Endpoint::v1(Post, "/node/{id}/rename/{name}", Write(Devices), "node.rename")
        .sentence("renamed", "rename %")
        .openapi("renameNode", "Rename a node")
        .grpc("RenameNode")
        .parameters(&[NODE_ID, path("newName", Text, "")])
        .validated_field("path.newName")
        .for_limited_keys();

pub const MOVE_NODE: Endpoint<MoveRequest, NodeResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/user", Write(Devices), "node.move")
        .sentence("changed", "change the owner of %")
        .openapi("moveNode", "Move a node to another user")
        .parameters(&[NODE_ID]);

pub const SET_TAGS: Endpoint<TagsRequest, NodeResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/tags", Write(Devices), "node.set_tags")
        .sentence("changed", "change the tags of %")
        .openapi("setTags", "Replace the tags of a node")
        .grpc("SetTags")
        .parameters(&[NODE_ID])
        .validated_field("body.tags")
        .for_limited_keys();

pub const SET_APPROVED_ROUTES: Endpoint<RoutesRequest, NodeResponse, 1> =
    Endpoint::v1(Post, "/node/{id}/approve_routes", Write(Routes), "node.set_routes")
        .sentence("changed", "change the routes of %")
        .openapi("setApprovedRoutes", "Set approved routes")
        .grpc("SetApprovedRoutes")
        .parameters(&[NODE_ID])
        .validated_field("body.routes");

pub const BACKFILL_NODE_IPS: Endpoint<NoBody, BackfillResponse> =
    Endpoint::v1(Post, "/node/backfillips", Write(Devices), "addresses.backfill")
        .sentence("assigned", "assign missing node addresses")
        .openapi("backfillNodeIPs", "Update node addresses to match the configured prefixes")
        .grpc("BackfillNodeIPs")
        .parameters(&[query("confirmed", Flag, "Must be true.").required()]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodeResponse {
    pub node: NodeJson,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodesResponse {
    pub nodes: Vec<NodeJson>,
    /// Absent unless they were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<NodeCounts>,
}

/// Numbers of the nodes that the caller may read.
#[derive(Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeCounts {
    pub total: usize,
    pub online: usize,
    pub expired: usize,
    /// Nodes whose client is older than the recommended one.
    pub outdated: usize,
    pub awaiting_approval: usize,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct PrunePreview {
    pub nodes: Vec<NodeJson>,
    /// Number of additional nodes that `trustLastSeen` would add.
    pub unconfirmed: u64,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct PruneRequest {
    /// Nodes of the preview, at most 100. No other node is deleted.
    pub node_ids: Vec<IdText>,
    /// Minimum time offline, such as `90d`; at least `1d`.
    pub not_seen: String,
    /// Also counts the time in which the cluster could not see nodes: outages, clock jumps,
    /// and the time before an import or a restore.
    pub trust_last_seen: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct PruneResponse {
    /// Ids of the deleted nodes.
    pub deleted: Vec<IdText>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct BackfillResponse {
    pub changes: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct MoveRequest {
    pub user: Option<IdText>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExpireRequest {
    #[schema(value_type = Option<Time>)]
    pub expiry: Option<Timestamp>,
    #[serde(alias = "disable_expiry")]
    pub disable_expiry: Option<bool>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TagsRequest {
    pub tags: Option<Vec<String>>,
    /// Instead of `tags`: adds these, and keeps the others, even after concurrent changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<String>,
    /// Instead of `tags`: removes these, and keeps the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RoutesRequest {
    pub routes: Option<Vec<String>>,
    /// Instead of `routes`: adds these, and keeps the others, even after concurrent changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<String>,
    /// Instead of `routes`: removes these, and keeps the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// What a stolen device leaves behind.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct StolenResponse {
    /// Pre-auth keys with which the device has logged in.
    pub pre_auth_keys: Vec<UsedKey>,
    /// Ways in which the thief can still get in, with their remedies.
    pub warnings: Vec<String>,
}

/// Pre-auth key that a thief may have.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UsedKey {
    /// Name of the key as a credential, such as auth-key:3.
    pub credential: String,
    /// The key without its secret.
    pub key: String,
    /// True if it still admits devices.
    pub is_valid: bool,
}
