//! The command `Undo`. It reverts a field with the ordinary command that sets the field, so the
//! validation and the rights are the same.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, FieldKind, JournalRow, Refusal, RefusalCode, Undo};
use hydrascale_types::{NodeId, UserId};

use super::fields::{Field, Object, comparable_former, dns_parts, former};
use super::{is_deletion, policy};
use crate::apply::commands::Right;
use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::ROW_STEPS;
use crate::reason::{self, Reason};
use crate::rights::Rights;
use crate::rights::caller::require;
use crate::{AttributeKind, Entity, State};

/// Cost of the copy of the state with which the rights for one change are checked.
const CHANGE_STEPS: usize = 5 * ROW_STEPS;

impl Txn<'_> {
    pub(crate) fn undo(&mut self, op: &Undo) -> OpResult {
        if op.changes.is_empty() {
            return Err(invalid(reason::undo_empty()));
        }
        let before = State::clone(&self.state);
        let of_policy = self.revert_policy(op)?;
        for id in op.changes.iter().filter(|id| !of_policy.contains(*id)) {
            self.work.check()?;
            self.revert_change(*id)?;
        }
        self.backdate_kept_approvals(&before)?;
        Ok(done(0))
    }

    /// Reverts one change within the caller's authority, and deletes it from the journal.
    pub(super) fn revert_change(&mut self, id: u64) -> Result<(), Refusal> {
        self.work.add(CHANGE_STEPS);
        let found = self.state.journal.rows.get(&id).cloned();
        let change = found.ok_or_else(|| conflict(reason::undo_outdated()))?;
        let (object, area) = Field::of(&change).place();
        require(self.authority(), Rights::write(area))?;
        let before = State::clone(&self.state);
        self.check_object(&object, &change)?;
        if self.needs_revert(&object, &change)? {
            self.set_former_value(&change)?;
        }
        self.check_caller(&Undo::default().into(), &before)?;
        self.delete_change(id);
        Ok(())
    }

    /// Refuses the change of an object that is gone, or that belongs to someone else.
    fn check_object(&mut self, object: &Object, change: &JournalRow) -> Result<(), Refusal> {
        let is_edit = !matches!(change.kind(), FieldKind::Node | FieldKind::User);
        let missing = |is_restorable| match is_restorable {
            true => Err(conflict(reason::undo_object_deleted())),
            false => Err(conflict(reason::undo_object_gone())),
        };
        match object {
            Object::Node(id) => match self.state.node(*id).map(|node| node.is_pending) {
                None if is_edit => return missing(self.state.journal.has_deleted_node(*id)),
                Some(true) => return Err(conflict(reason::undo_node_pending(id))),
                None | Some(false) => self.touch(|| Entity::Node(*id)),
            },
            Object::User(id) if is_edit && self.state.user(*id).is_none() => {
                return missing(self.state.journal.index.by_deleted_user.contains_key(*id));
            }
            Object::User(id) => self.touch(|| Entity::User(*id)),
            Object::Service(name) => self.check_service_limit(name)?,
            Object::Policy if policy::text_of(&self.state, change.object_id).is_none() => {
                return Err(conflict(reason::undo_policy_gone(change.object_id)));
            }
            // `revert_policy` has taken all changes that have no later one.
            Object::Policy => return Err(conflict(reason::undo_changed_later())),
            Object::Overrides | Object::DnsRecords => {}
        }
        Ok(())
    }

    pub(super) fn check_service_limit(&self, name: &str) -> Result<(), Refusal> {
        let caller = self.authority();
        if self
            .state
            .services
            .get(name)
            .is_some_and(|service| !caller.includes(None, &service.tags))
        {
            return Err(forbidden(reason::limit_excludes_service(name, caller.limit_text())));
        }
        Ok(())
    }

    /// Returns false if the field already has its former value, and fails if it has changed again.
    fn needs_revert(&self, object: &Object, change: &JournalRow) -> Result<bool, Refusal> {
        let field = Field::of(change);
        // Logins and the policy change these too, so their handlers revert what is left of the change.
        if !matches!(field.kind, FieldKind::NodeExpiry | FieldKind::NodeRoutes) {
            let current = self.read_fields(&self.state, object).0.remove(&field);
            if current == comparable_former(change) || is_deletion(change) && current.is_some() {
                return Ok(false);
            } else if current != change.after {
                return Err(conflict(reason::undo_changed_later()));
            }
        }
        // Someone may have decided for the same value again.
        self.refuse_later_change(field, change.id).map(|()| true)
    }

    pub(super) fn refuse_later_change(&self, field: Field, id: u64) -> Result<(), Refusal> {
        let journal = &self.state.journal;
        for later in journal.index.by_field.get_from(field, id + 1) {
            self.work.add(1);
            if journal.rows.get(later).is_some_and(|change| !change.is_undo && !change.is_automatic)
            {
                return Err(conflict(reason::undo_changed_later()));
            }
        }
        Ok(())
    }

    fn set_former_value(&mut self, change: &JournalRow) -> Result<(), Refusal> {
        let node_id = change.object_id;
        let name = change.name.clone();
        let existed = change.before.is_some();
        let op: Op = match change.kind() {
            FieldKind::Policy => return Err(conflict(reason::undo_changed_later())),
            FieldKind::Setting => return self.restore_setting(&name, value(change)?),
            FieldKind::User if existed => return self.undelete_user(value(change)?),
            FieldKind::User => return self.delete_new_user(change),
            FieldKind::UserName => Op::RenameUser(value(change)?),
            FieldKind::UserRole => return self.restore_role(value(change)?),
            FieldKind::Node if existed => return self.undelete_node(value(change)?),
            FieldKind::Node => v1::DeleteNode { node_id }.into(),
            FieldKind::NodeOwner => return self.restore_owner(NodeId(node_id), value(change)?),
            FieldKind::NodeExpiry => return self.restore_expiry(change),
            FieldKind::NodeName => Op::RenameNode(value(change)?),
            FieldKind::NodeAddress => Op::SetNodeIpv4(value(change)?),
            FieldKind::NodeApproval if existed => v1::ApproveNode { node_id }.into(),
            FieldKind::NodeApproval => v1::RevokeNodeApproval { node_id }.into(),
            FieldKind::NodeRoutes => return self.restore_routes(change),
            FieldKind::NodePosture => attribute_command(change, AttributeKind::Assigned),
            FieldKind::NodeCapability => attribute_command(change, AttributeKind::Capability),
            FieldKind::Service if existed => {
                v1::PutService { definition: former(change), ..Default::default() }.into()
            }
            FieldKind::Service => return self.delete_new_service(name),
            FieldKind::ServiceHost if existed => Op::DecideServiceHost(value(change)?),
            FieldKind::ServiceHost => {
                v1::DecideServiceHost { name, node_id, approved: None }.into()
            }
            FieldKind::DnsSetting => return self.restore_dns_setting(change),
            FieldKind::DnsProfile if existed => {
                v1::PutDnsProfile { profile: former(change) }.into()
            }
            FieldKind::DnsProfile => v1::DeleteDnsProfile { target: name }.into(),
            FieldKind::DnsRecords => return self.restore_dns_records(change),
            FieldKind::RequestableGroup if existed => {
                v1::PutRequestableGroup { group: former(change) }.into()
            }
            FieldKind::RequestableGroup => v1::DeleteRequestableGroup { name }.into(),
        };
        self.run_for_caller(op)
    }

    /// Runs a command as if the caller of the undo had sent it.
    pub(super) fn run_for_caller(&mut self, command: impl Into<Op>) -> Result<(), Refusal> {
        let op = command.into();
        self.work.check()?;
        require(self.authority(), Right::of(&op).rights())?;
        self.finish_pending_target(&op);
        let before = State::clone(&self.state);
        self.call_handler(&op)?;
        self.check_caller(&op, &before)
    }

    /// Refuses to give anything back to a user who is deleted, suspended or off-boarded.
    pub(super) fn refuse_absent_user(&self, id: UserId) -> Result<(), Refusal> {
        match self.state.user(id) {
            None => Err(conflict(reason::undo_user_deleted(id))),
            Some(_) if self.state.has_left(id) => Err(conflict(reason::undo_user_suspended(id))),
            Some(_) => Ok(()),
        }
    }

    fn delete_new_service(&mut self, name: String) -> Result<(), Refusal> {
        if self.state.services.get(&name).is_some_and(|service| !service.decisions.is_empty()) {
            return Err(conflict(reason::undo_changed_later()));
        }
        self.run_for_caller(v1::DeleteService { name })
    }

    /// No command resets a single key, so this resets all of them and sets the others again.
    fn restore_dns_setting(&mut self, change: &JournalRow) -> Result<(), Refusal> {
        let parts = dns_parts(&self.state);
        self.run_for_caller(v1::OverrideDns { set: None })?;
        for (key, current) in parts {
            let part = if key == change.name { value(change)? } else { current };
            if part != v1::DnsOverrides::default() {
                self.run_for_caller(v1::OverrideDns { set: Some(part) })?;
            }
        }
        Ok(())
    }

    fn restore_dns_records(&mut self, change: &JournalRow) -> Result<(), Refusal> {
        if change.after.is_some() {
            self.run_for_caller(v1::DeleteDnsRecords { name: change.name.clone(), value: None })?;
        }
        let records: v1::ExtraRecordsRow = former(change).unwrap_or_default();
        for v1::ExtraRecord { name, kind, value } in records.added {
            self.run_for_caller(v1::AddDnsRecord { name, kind, value })?;
        }
        Ok(())
    }
}

/// An attribute without a value is deleted.
fn attribute_command(change: &JournalRow, kind: AttributeKind) -> Op {
    let deleted =
        || v1::Attribute { kind: kind.into(), name: change.name.clone(), ..Default::default() };
    let updates = vec![former(change).unwrap_or_else(deleted)];
    v1::SetNodeAttributes { node_id: change.object_id, updates }.into()
}

fn value<M: prost::Message + Default>(change: &JournalRow) -> Result<M, Refusal> {
    former(change).ok_or_else(damaged)
}

pub(super) fn damaged() -> Refusal {
    invalid(reason::undo_value_invalid())
}

pub(super) fn conflict(reason: Reason) -> Refusal {
    refuse(RefusalCode::Precondition, reason)
}
