//! Undo of recent changes, and the return of deleted nodes and users.

use hydrascale_state::rights::Area::{Devices, Users};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Get, Post};
use crate::Permission::{Read, Undo, Write};
use crate::id::id_as_text;
use crate::parameter::Kind::Id;
use crate::parameter::query;
use crate::schema::Time;
use crate::{Endpoint, IdText, NoBody};

pub const UNDO: Endpoint<UndoRequest, UndoResponse> =
    Endpoint::v1(Post, "/undo", Undo, "audit.undo")
        .sentence("undid", "undo %")
        .openapi("undo", "Undo an audit record, or the changes of a credential or a user")
        .expensive()
        .with_dry_run_response();

pub const LIST_DELETED_NODES: Endpoint<NoBody, DeletedNodesResponse> =
    Endpoint::v1(Get, "/deleted/node", Read(Devices), "node.list_deleted")
        .openapi("listDeletedNodes", "List the deleted nodes that can be restored")
        .parameters(&[query("id", Id, "Filter by the id of the node.")])
        .expensive()
        .for_limited_keys();

pub const UNDELETE_NODES: Endpoint<UndeleteRequest, UndoResponse> =
    Endpoint::v1(Post, "/deleted/node/restore", Write(Devices), "node.undelete")
        .sentence("restored", "restore %")
        .openapi("undeleteNodes", "Restore deleted nodes")
        .expensive()
        .with_dry_run_response()
        .for_limited_keys();

pub const LIST_DELETED_USERS: Endpoint<NoBody, DeletedUsersResponse> =
    Endpoint::v1(Get, "/deleted/user", Read(Users), "user.list_deleted")
        .openapi("listDeletedUsers", "List the deleted users who can be restored")
        .expensive();

pub const UNDELETE_USERS: Endpoint<UndeleteRequest, UndoResponse> =
    Endpoint::v1(Post, "/deleted/user/restore", Write(Users), "user.undelete")
        .sentence("restored", "restore %")
        .openapi("undeleteUsers", "Restore deleted users")
        .expensive()
        .with_dry_run_response();

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct UndoRequest {
    /// Id of an audit record.
    pub record: Option<IdText>,
    /// Instead of `record`: a user's name or email address, `user:ID`, the prefix of an API key, the
    /// id of an OAuth client, or the whole actor of an audit record.
    pub actor: Option<String>,
    /// Time of the oldest change to undo; required with `actor`.
    #[schema(value_type = Option<Time>)]
    pub since: Option<Timestamp>,
    /// Leaves out the changes with a conflict, instead of refusing the request.
    pub skip_conflicts: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct UndeleteRequest {
    pub ids: Vec<IdText>,
    /// Leaves out the objects with a conflict, instead of refusing the request.
    pub skip_conflicts: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UndoResponse {
    /// All nodes that return.
    pub nodes: Vec<RestoredNode>,
    /// Everything else that is reverted.
    pub reverted: Vec<String>,
    /// Changes that `skipConflicts` has left out.
    pub conflicts: Vec<KeptChange>,
    /// Changes that cannot be undone.
    pub permanent: Vec<KeptChange>,
}

/// Change that an undo does not revert.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct KeptChange {
    pub subject: String,
    pub reason: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredNode {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    pub name: String,
    /// Name of the owner; empty for a tagged node.
    pub user: String,
    pub tags: Vec<String>,
    pub ip_addresses: Vec<String>,
    pub approved_routes: Vec<String>,
    /// True if its key has expired, so that it must log in again.
    pub expired: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeletedNode {
    #[serde(flatten)]
    pub node: RestoredNode,
    #[schema(value_type = Time)]
    pub deleted_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct DeletedNodesResponse {
    pub nodes: Vec<DeletedNode>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeletedUser {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    pub name: String,
    pub email: String,
    #[schema(value_type = Time)]
    pub deleted_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct DeletedUsersResponse {
    pub users: Vec<DeletedUser>,
}
