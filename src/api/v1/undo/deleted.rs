//! Routes under `/deleted`. A restore is the undo of a deletion.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_api_types::undo::{
    DeletedNode, DeletedNodesResponse, DeletedUser, DeletedUsersResponse, RestoredNode,
    UndeleteRequest, UndoResponse,
};
use hydrascale_api_types::{IdText, NoBody};
use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::revert;
use super::selection::Selection;
use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;

pub(super) async fn list_nodes(
    call: Call,
    _: Path<0>,
    _: NoBody,
) -> ApiResult<DeletedNodesResponse> {
    let state = call.state();
    let only = call.params()?.id("id")?;
    let list = move || {
        let found = match only {
            Some(id) => Vec::from_iter(state.deleted_node(NodeId(id))),
            None => state.deleted_nodes().collect(),
        };
        let nodes = found
            .iter()
            .filter(|deleted| call.caller().sees(deleted.row.user_id, &deleted.row.tags))
            .map(|deleted| DeletedNode {
                node: describe(&state, &deleted.row, call.now()),
                deleted_at: deleted.deleted_at,
            });
        DeletedNodesResponse { nodes: nodes.collect() }
    };
    run_blocking(list).await
}

pub(super) async fn list_users(
    call: Call,
    _: Path<0>,
    _: NoBody,
) -> ApiResult<DeletedUsersResponse> {
    let state = call.state();
    let list = move || {
        let users = state.deleted_users().map(|deleted| DeletedUser {
            id: deleted.row.id.0,
            name: deleted.row.name,
            email: deleted.row.email,
            deleted_at: deleted.deleted_at,
        });
        DeletedUsersResponse { users: users.collect() }
    };
    run_blocking(list).await
}

pub(super) async fn restore_nodes(
    call: Call,
    _: Path<0>,
    body: UndeleteRequest,
) -> ApiResult<UndoResponse> {
    let UndeleteRequest { ids, skip_conflicts } = body;
    let caller = call.caller().clone();
    let select = move |state: &State| {
        select_deletions("node", &ids, |id| {
            let deleted = state.deleted_node(NodeId(id))?;
            caller
                .sees(deleted.row.user_id, &deleted.row.tags)
                .then_some((deleted.change, deleted.row.given_name))
        })
    };
    revert(call, select, skip_conflicts).await
}

pub(super) async fn restore_users(
    call: Call,
    _: Path<0>,
    body: UndeleteRequest,
) -> ApiResult<UndoResponse> {
    let UndeleteRequest { ids, skip_conflicts } = body;
    let select = move |state: &State| {
        select_deletions("user", &ids, |id| {
            state.deleted_user(UserId(id)).map(|deleted| (deleted.change, deleted.row.name))
        })
    };
    revert(call, select, skip_conflicts).await
}

/// Selects the deletions of nodes or users. `find` returns the change and the name for an ID.
fn select_deletions(
    kind: &str,
    ids: &[IdText],
    find: impl Fn(u64) -> Option<(u64, String)>,
) -> ApiResult<Selection> {
    let distinct = ids
        .iter()
        .map(|id| parse_id(id.as_str(), "body.ids"))
        .collect::<ApiResult<BTreeSet<u64>>>()?;
    if distinct.is_empty() {
        let detail = format!("ids is empty: send ids that GET /api/v1/deleted/{kind} lists");
        return Err(ApiError::bad_request(detail).at("body.ids"));
    }
    let mut changes = Vec::new();
    let mut target = format!("{} {kind}s", distinct.len());
    for id in &distinct {
        let (change, name) = find(*id).ok_or_else(|| {
            ApiError::not_found(format!(
                "there is no deleted {kind} {id} to restore: see `{kind}s deleted`"
            ))
        })?;
        changes.push(change);
        if distinct.len() == 1 {
            target = format!("{kind} {id} ({name})");
        }
    }
    Ok(Selection { changes, permanent: Vec::new(), target, is_repeated: false, is_of_actor: false })
}

/// Describes a node whose owner may be deleted.
pub(super) fn describe(state: &State, node: &Node, now: Timestamp) -> RestoredNode {
    let owner = node.user_id.filter(|_| node.tags.is_empty()).and_then(|id| {
        let current = state.user(id).map(|user| user.name.clone());
        current.or_else(|| Some(state.deleted_user(id)?.row.name))
    });
    let addresses = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
    RestoredNode {
        id: node.id.0,
        name: node.given_name.clone(),
        user: owner.unwrap_or_default(),
        tags: node.tags.clone(),
        ip_addresses: addresses.iter().flatten().map(ToString::to_string).collect(),
        approved_routes: node.approved_routes.iter().map(ToString::to_string).collect(),
        expired: node.is_expired(now),
    }
}
