//! Commands of credentials that are limited to users or tags. Such a credential changes only the
//! nodes, keys and services within its limit, and undoes no decision of an administrator.
//!
//! The check is part of apply, because the node can change between a request and its command.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Refusal, RefusalCode};
use hydrascale_types::NodeId;

use super::result::refuse;
use super::txn::Txn;
use crate::reason::{self, Reason};
use crate::rights::OwnerLimit;
use crate::{Node, State};

impl Txn<'_> {
    /// Checks and completes an operation that has just run on the state `before`.
    pub(super) fn enforce_limit(
        &mut self,
        limit: &OwnerLimit,
        op: &Op,
        before: &State,
    ) -> Result<(), Refusal> {
        let owners = || format!("{:.256}", limit.to_string());
        let forbidden = |reason| Err(refuse(RefusalCode::Forbidden, reason));
        if let Op::ExpirePreAuthKey(op) = op
            && let Some(key) = before.pre_auth_key(op.key_id)
            && !limit.includes(key.user_id, &key.tags)
        {
            return forbidden(reason::limit_excludes_auth_key(key.id, owners()));
        }
        if let Some(name) = changed_service(op) {
            let states = [before, &self.state];
            let mut versions = states.iter().filter_map(|it| it.services.get(name));
            if !versions.all(|service| limit.includes(None, &service.tags)) {
                return forbidden(reason::limit_excludes_service(name, owners()));
            }
            if let Some(id) = undone_refusal(before, &self.state, name) {
                return forbidden(reason::limit_keeps_refusal(id, name));
            }
        }
        let Some(old) = changed_node(op).and_then(|id| before.node(id)) else {
            return Ok(());
        };
        if !limit.includes(old.user_id, &old.tags) {
            return forbidden(reason::limit_excludes_node(old.id, owners()));
        }
        let Some(mut node) = self.state.node(old.id).map(|node| (**node).clone()) else {
            // The device could return as a new node, which has no revocation.
            return match old.approval_revoked {
                true => forbidden(reason::limit_keeps_revocation(old.id)),
                false => Ok(()),
            };
        };
        if !limit.includes(node.user_id, &node.tags) {
            return forbidden(reason::limit_excludes_tags(owners()));
        }
        if let Op::SetNodeTags(_) = op {
            node.expires_at = old.expires_at;
        }
        if !node.has_owner_of(old) {
            node.end_grants();
        }
        // The credential can take back a revocation of its own.
        node.approval_revoked &= old.approval_revoked;
        if let Some(decision) = undone_decision(old, &node) {
            return forbidden(decision);
        }
        self.put_node(node);
        Ok(())
    }
}

/// Returns the decision of an administrator that the change of a node would undo. The lifetime of
/// keys in the settings is such a decision, too.
fn undone_decision(old: &Node, new: &Node) -> Option<Reason> {
    let expires_later = old
        .expires_at
        .is_some_and(|at| new.expires_at.is_none_or(|new| new > at));
    if old.owner_suspended && !new.has_owner_of(old) {
        Some(reason::limit_keeps_suspension(old.id))
    } else if expires_later {
        Some(reason::limit_keeps_expiry(old.id))
    } else if old.approval_revoked && !new.awaits_approval {
        Some(reason::limit_keeps_revocation(old.id))
    } else {
        None
    }
}

/// Returns a host of a service that was refused and no longer is, also because the service is deleted.
fn undone_refusal(before: &State, after: &State, name: &str) -> Option<NodeId> {
    let is_refused = |state: &State, id: &NodeId| {
        let service = state.services.get(name);
        service.is_some_and(|it| it.decisions.get(id) == Some(&false))
    };
    let mut decided = before.services.get(name)?.decisions.keys().copied();
    decided.find(|id| is_refused(before, id) && !is_refused(after, id))
}

/// Returns the name of the service that an operation changes.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "few commands name a service"
)]
fn changed_service(op: &Op) -> Option<&str> {
    match op {
        Op::PutService(op) => Some(&op.definition.as_ref()?.name),
        Op::DeleteService(op) => Some(&op.name),
        Op::DecideServiceHost(op) => Some(&op.name),
        _ => None,
    }
}

/// Returns the node that an operation of the API changes.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test sends every route of a node"
)]
fn changed_node(op: &Op) -> Option<NodeId> {
    Some(NodeId(match op {
        Op::DeleteNode(op) => op.node_id,
        Op::RenameNode(op) => op.node_id,
        Op::MoveNode(op) => op.node_id,
        Op::SetNodeExpiry(op) => op.node_id,
        Op::SetNodeTags(op) => op.node_id,
        Op::SetNodeIpv4(op) => op.node_id,
        Op::SetNodeAttributes(op) => op.node_id,
        Op::SetApprovedRoutes(op) => op.node_id,
        Op::ApproveNode(op) => op.node_id,
        Op::RevokeNodeApproval(op) => op.node_id,
        Op::DecideServiceHost(op) => op.node_id,
        _ => return None,
    }))
}
