//! Deleted nodes and users as an undo would bring them back, for restores from a backup.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::NodeLockRow;
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::revocations::entities_of;
use super::{saved_node, saved_user};
use crate::apply::txn::Txn;
use crate::cluster::new_keys::LOGIN_GRACE;
use crate::lock::state::NodeLock;
use crate::routes::withdrawals::withdrawn_in_either;
use crate::tables::Codec;
use crate::{Approval, Entity, Name, Node, State, User};

/// Node with the rows that were deleted with it.
pub(crate) struct ReturningNode {
    pub(crate) node: Node,
    pub(crate) lock: Option<NodeLock>,
    /// Approvals and refusals as a host, by service.
    pub(crate) decisions: BTreeMap<String, bool>,
}

impl ReturningNode {
    fn withdraw(&mut self, approval: &Approval) {
        let node = &mut self.node;
        match approval {
            Approval::Attributes => node.attributes = node.attributes.reported(),
            Approval::Device | Approval::Identity => {
                node.awaits_approval = true;
                node.approval_revoked = true;
            }
            Approval::Routes => {
                let routes = std::mem::take(&mut node.approved_routes);
                node.withdrawn_routes = withdrawn_in_either(&node.withdrawn_routes, &routes);
            }
            Approval::Host(service) => {
                self.decisions.retain(|name, approved| name != service || !*approved);
            }
        }
    }
}

impl State {
    /// Returns a deleted node without the approvals that were revoked since; `None` if its deletion
    /// is permanent.
    pub(crate) fn returning_node(&self, id: NodeId) -> Option<ReturningNode> {
        let change = self.journal.find(self.journal.index.by_deleted_node.get(id)).last()?;
        let saved = saved_node(change)?;
        let decisions = saved.decisions.into_iter();
        let mut returning = ReturningNode {
            node: self.as_deleted_node(change)?.row,
            lock: NodeLock::from_message(NodeLockRow { node_id: id.0, lock: saved.lock }).ok(),
            decisions: decisions.map(|decision| (decision.service, decision.approved)).collect(),
        };
        for entity in entities_of(self, id) {
            if let Entity::Approval(_, approval) = &entity
                && self.creation(&entity).is_some_and(|row| row.ended)
            {
                returning.withdraw(approval);
            }
        }
        Some(returning)
    }

    /// Returns a deleted user without what SCIM has taken away since; `None` if the deletion is
    /// permanent, or the account is barred.
    pub(crate) fn returning_user(&self, id: UserId, now: Timestamp) -> Option<User> {
        let change = self.journal.find(self.journal.index.by_deleted_user.get(id)).last()?;
        let saved = saved_user(change)?;
        let mut user = self.as_deleted_user(change)?.row;
        if self.reservation(&Name::Account(user.provider_id.clone())).is_some() {
            return None;
        }
        let mut scratch = Txn::outside_log(self.clone(), now);
        for login in &saved.logins {
            scratch.catch_up_with_scim(&mut user, login).ok()?;
        }
        Some(user.after_deletion(saved.had_refresh_token, now))
    }
}

impl User {
    /// Returns the user without temporary or guest access and without a pending link. Nothing checks
    /// a user at the provider whose refresh token is gone, so that user must log in again.
    pub(crate) fn after_deletion(mut self, had_refresh_token: bool, now: Timestamp) -> Self {
        self.access.clear();
        self.awaited_issuer.clear();
        self.close_if_guest();
        if had_refresh_token && self.is_confirmed() {
            self.grace_until = Some(now.saturating_add(LOGIN_GRACE));
        }
        self
    }
}
