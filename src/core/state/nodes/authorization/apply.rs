//! Suspension of users, and approval of devices.

use hydrascale_proto::state::v1::{
    ApproveNode, Refusal, RefusalCode, RevokeNodeApproval, SetDeviceApproval, SetUserSuspended,
};
use hydrascale_types::{NodeId, UserId};

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Approval, Entity, Node, SuspendedBy, User, reason};

impl Txn<'_> {
    pub(crate) fn set_user_suspended(&mut self, op: &SetUserSuspended) -> OpResult {
        let mut user = self.existing_user(UserId(op.user_id))?;
        if matches!(op.by(), SuspendedBy::Unspecified | SuspendedBy::EndDate) {
            return Err(invalid(reason::suspension_source_unknown()));
        }
        if op.suspended {
            user.suspended_by.insert(op.by());
        } else {
            user.suspended_by.remove(&op.by());
        }
        Ok(done(self.put_user_with_nodes(user)))
    }

    /// Stores a user whose suspension may have changed, and passes that on to the user's nodes.
    pub(crate) fn put_user_with_nodes(&mut self, user: User) -> u64 {
        let nodes = self.state.nodes_by_user(user.id);
        let outdated: Vec<NodeId> = nodes
            .filter(|node| node.owner_suspended != user.is_suspended())
            .map(|node| node.id)
            .collect();
        let id = self.put_changed_user(user);
        self.follow_suspension(outdated);
        id
    }

    /// Refuses a login of a suspended user.
    pub(crate) fn check_not_suspended(&self, user: Option<UserId>) -> Result<(), Refusal> {
        if self.state.is_suspended(user) {
            return Err(refuse(RefusalCode::Precondition, reason::user_suspended()));
        }
        Ok(())
    }

    pub(crate) fn set_device_approval(&mut self, op: &SetDeviceApproval) -> OpResult {
        if self.state.requires_device_approval() != op.required {
            self.with_tailnet(|tailnet| tailnet.device_approval = op.required)?;
        }
        Ok(done(0))
    }

    pub(crate) fn revoke_node_approval(&mut self, op: &RevokeNodeApproval) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        node.awaits_approval = true;
        // A limited credential can take back a revocation of its own.
        node.approval_revoked |= !self.authority().is_limited();
        self.put_node(node);
        Ok(done(op.node_id))
    }

    pub(crate) fn approve_node(&mut self, op: &ApproveNode) -> OpResult {
        let node = self.existing_node(NodeId(op.node_id))?;
        let approval = Entity::Approval(node.id, Approval::Device);
        let is_new = node.awaits_approval;
        self.put_node(Node { awaits_approval: false, ..node });
        if is_new {
            self.record_creation(&approval, None);
        }
        Ok(done(op.node_id))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{CreatePreAuthKey, MoveNode, RegisterMethod};

    use super::*;
    use crate::testing::{Tailnet, done_id, refusal, registration};

    fn suspension(by: SuspendedBy, suspended: bool) -> SetUserSuspended {
        SetUserSuspended { user_id: 1, by: by.into(), suspended }
    }

    fn is_authorized(net: &Tailnet, id: NodeId) -> bool {
        net.state.node(id).unwrap().is_authorized()
    }

    #[test]
    fn nodes_are_cut_off_while_any_source_suspends_their_user() {
        let mut net = Tailnet::new();
        let (own, other) = (net.add_node(1), net.add_node(2));
        let check = net.start_ssh_check(own, other);
        net.ok(suspension(SuspendedBy::Scim, true));
        assert!(net.state.ssh_check(&check).is_none());
        let again = net.ok(suspension(SuspendedBy::Scim, true));
        assert!(again.writes.is_empty());
        net.ok(suspension(SuspendedBy::Admin, true));
        net.ok(suspension(SuspendedBy::Scim, false));
        assert!(!is_authorized(&net, own) && is_authorized(&net, other));
        let node_id = other.0;
        let user_id = 1;
        net.ok(MoveNode { node_id, user_id });
        assert!(!is_authorized(&net, other));
        net.ok(suspension(SuspendedBy::Admin, false));
        assert!(is_authorized(&net, own) && is_authorized(&net, other));
    }

    #[test]
    fn a_suspended_user_cannot_log_in_or_escape_to_a_tag() {
        let mut net = Tailnet::new();
        let user = net.create_user("alice");
        let key = net.auth_key(user);
        let tagged = net.create_key(CreatePreAuthKey {
            user_id: Some(user.0),
            tags: vec!["tag:a".into()],
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        });
        net.register(1, &key);
        let login = net.start_login(3, 3);
        net.ok(suspension(SuspendedBy::Admin, true));
        for applied in [
            net.apply(registration(2, 2, &key)),
            net.apply(registration(1, 1, &tagged)),
            net.apply(net.approve(&login, user)),
        ] {
            let text = "the user is suspended: ask an administrator";
            assert_eq!(refusal(&applied).1, text);
        }
        let restarted = net.register(1, &key);
        assert!(!is_authorized(&net, restarted));
    }

    #[test]
    fn a_tagged_key_without_a_user_does_not_revive_a_suspended_node() {
        let mut net = Tailnet::new();
        net.add_node(1);
        let key = net.create_key(CreatePreAuthKey {
            tags: vec!["tag:a".into()],
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        });
        net.ok(suspension(SuspendedBy::Admin, true));
        let applied = net.apply(registration(1, 1, &key));
        assert!(refusal(&applied).1.contains("belongs to a suspended user"));
    }

    #[test]
    fn only_an_approval_ends_the_wait_of_a_new_node() {
        let mut net = Tailnet::new();
        let old = net.add_node(1);
        net.ok(SetDeviceApproval { required: true });
        let key = net.auth_key(UserId(1));
        let new = net.register(2, &key);
        net.ok(registration(1, 11, &key));
        net.ok(SetDeviceApproval { required: false });
        net.ok(registration(2, 12, &key));
        assert!(is_authorized(&net, old) && !is_authorized(&net, new));
        net.ok(ApproveNode { node_id: new.0 });
        assert!(is_authorized(&net, new));
    }

    #[test]
    fn preapproved_keys_and_registration_by_an_administrator_need_no_approval() {
        let mut net = Tailnet::new();
        net.ok(SetDeviceApproval { required: true });
        let user = net.create_user("alice");
        let key = net.create_key(CreatePreAuthKey {
            user_id: Some(user.0),
            preapproved: true,
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        });
        let node = net.register(1, &key);
        assert!(is_authorized(&net, node));
        for (device, method) in [(2, RegisterMethod::Cli), (3, RegisterMethod::Oidc)] {
            let login = net.start_login(device, device);
            let mut op = net.approve(&login, user);
            op.set_method(method);
            let node = NodeId(done_id(&net.ok(op)));
            assert_eq!(is_authorized(&net, node), method == RegisterMethod::Cli);
        }
    }
}
