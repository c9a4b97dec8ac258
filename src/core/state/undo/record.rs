//! Recording of changes in the journal, and its limits.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    DecideServiceHost, FieldKind, JournalRow, Quota, Rank, TrimJournal,
};
use hydrascale_types::{NodeId, UserId};

use super::fields::{Object, Values, node_values, route_list};
use super::{is_deletion, nodes, users};
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::apply::work::{BYTES_PER_STEP, ITEM_STEPS};
use crate::rights::rank::rank_of_row;
use crate::rights::{Area, Rights};
use crate::tables::codec::encode;
use crate::tables::difference::changed_keys;
use crate::tables::row_bytes;
use crate::tailnet::isolation::inner;
use crate::{Authority, Node, State, Undoable};

/// Maximum size of a journal: about 20,000 deleted nodes.
const JOURNAL_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of the changes of one operation, so that the journal cannot make a deletion slow.
const OPERATION_BYTES_MAX: u64 = 8 << 20;
/// IDs start anew from each audit record, so that the ID of an undone change is not assigned again.
const IDS_PER_RECORD: u64 = 1 << 20;

impl Txn<'_> {
    /// Records what an accepted operation has changed. This follows the check of the quotas, so
    /// the journal cannot cause a refusal.
    pub(crate) fn record_changes(&mut self, op: &Op, before: &State) {
        let Some((origin, keeps_nodes)) = self.origin_of_changes(op, before) else { return };
        let objects = self.changed_objects(before);
        let mut changes =
            Vec::from_iter(objects.iter().flat_map(|object| self.compare(object, before)));
        changes.extend(renewed_approvals(&objects, before, &self.state));
        changes.retain(|change| keeps_nodes || change.kind() != FieldKind::Node);
        // An undo starts with the newest change.
        changes.sort_by_key(|change| Reverse(change.kind));
        let mut bytes = 0;
        let total = changes.len();
        for (position, change) in changes.into_iter().enumerate() {
            let Some(change) = complete(change, before, &self.state) else { continue };
            bytes += row_bytes(Some(&change));
            if bytes > OPERATION_BYTES_MAX || self.exceeds_hard_limit() {
                self.change.journal_evictions += (total - position) as u64;
                break;
            }
            let last_id = self.state.journal.rows.get_max().map_or(0, |(id, _)| *id);
            let row = JournalRow {
                id: self.state.audit.last_id().saturating_mul(IDS_PER_RECORD).max(last_id + 1),
                records: self.records_of(&change, op, before),
                rank: self.stored_rank(self.rank),
                kind: change.kind,
                object_id: change.object_id,
                name: change.name,
                before: change.before,
                after: change.after,
                ..origin.clone()
            };
            self.append_change(row, before);
        }
    }

    /// Returns who makes the changes, and whether the nodes that they delete can be restored; `None`
    /// if the operation is not recorded.
    fn origin_of_changes(&self, op: &Op, before: &State) -> Option<(JournalRow, bool)> {
        let undoable = Undoable::of(op);
        if matches!(undoable, Undoable::No(_)) {
            return None;
        }
        let is_automatic = undoable == Undoable::FollowUp;
        let mut row =
            JournalRow { at_ms: self.now().unix_ms(), is_automatic, ..JournalRow::default() };
        let Op::Audited(audited) = op else { return is_automatic.then_some((row, true)) };
        let credential = audited.caller.as_ref().and_then(|caller| caller.credential.as_ref());
        let authority = Authority::of_caller(before, credential)?;
        let entity = credential.and_then(|credential| self.entity_of(credential));
        row.actor.clone_from(&audited.entry.as_ref()?.actor);
        row.credential = entity.as_ref().map(ToString::to_string).unwrap_or_default();
        row.person_id = authority.user().map(|id| id.0);
        if let Op::Undo(undo) = inner(op) {
            let undone = undo.changes.iter().filter_map(|id| before.journal.rows.get(id));
            row.is_undo = true;
            let is_own = undone
                .clone()
                .all(|change| change.is_automatic || change.actor == row.actor && !change.is_undo);
            row.corrects_from_ms = undone.map(|change| change.at_ms).min().filter(|_| is_own);
        }
        // A member removes a device because it is lost.
        Some((row, authority.rights.covers(Rights::write(Area::Devices))))
    }

    fn changed_objects(&self, before: &State) -> BTreeSet<Object> {
        let after: &State = &self.state;
        let nodes = changed_keys(&before.nodes, &after.nodes);
        let mut objects = BTreeSet::from_iter(nodes.map(Object::Node));
        objects.extend(self.change.users.iter().copied().map(Object::User));
        objects
            .extend(changed_keys(&before.services.rows, &after.services.rows).map(Object::Service));
        if before.current_policy_version() != after.current_policy_version() {
            objects.insert(Object::Policy);
        }
        if !Arc::ptr_eq(&before.overrides, &after.overrides)
            || before.requires_device_approval() != after.requires_device_approval()
        {
            objects.insert(Object::Overrides);
        }
        if self.change.extra_records {
            objects.insert(Object::DnsRecords);
        }
        objects
    }

    /// Returns a change for each field that differs. A node or a user that is created or deleted
    /// gets a single one.
    fn compare(&self, object: &Object, before: &State) -> Vec<JournalRow> {
        let old = self.read_fields(before, object).0;
        let new = self.read_fields(&self.state, object).0;
        let is_whole =
            matches!(object, Object::Node(_) | Object::User(_)) && old.is_empty() != new.is_empty();
        // A rollback changes the approvals of routes even if the text stays the same.
        let is_rollback = matches!(object, Object::Policy)
            && self.state.policy().is_some_and(|policy| policy.restores.is_some());
        BTreeSet::from_iter(old.keys().chain(new.keys()))
            .into_iter()
            .filter(|field| is_rollback || old.get(*field) != new.get(*field))
            .filter(|field| !is_whole || matches!(field.kind, FieldKind::Node | FieldKind::User))
            .map(|field| JournalRow {
                kind: field.kind.into(),
                object_id: field.id,
                name: field.name.clone(),
                before: old.get(field).cloned(),
                after: new.get(field).cloned(),
                ..JournalRow::default()
            })
            .collect()
    }

    /// Reads the fields of an object, and counts that work.
    pub(super) fn read_fields(&self, state: &State, object: &Object) -> Values {
        let values = Values::of(state, object);
        self.work
            .add(values.0.values().map(|value| ITEM_STEPS + value.len() / BYTES_PER_STEP).sum());
        values
    }

    /// Returns the audit record of the operation, and the one that it has added for the node alone.
    fn records_of(&self, change: &JournalRow, op: &Op, before: &State) -> Vec<u64> {
        // The policy would approve the routes again, so they are reverted only with their cause.
        if matches!(inner(op), Op::ApproveRoutes(_)) {
            return Vec::new();
        }
        let own = matches!(op, Op::Audited(_)).then(|| self.state.audit.last_id());
        let node = format!("node {} (", change.object_id);
        let records = self.state.audit.after(before.audit.last_id()).filter(|record| {
            Some(record.id) == own
                || record.entry.as_ref().is_some_and(|entry| entry.target.starts_with(&node))
        });
        records.map(|record| record.id).collect()
    }

    /// Stores a change. In a full journal it displaces the oldest changes of the largest share of
    /// the lowest rank, but none of a higher rank than its own.
    fn append_change(&mut self, change: JournalRow, before: &State) {
        if change.kind() == FieldKind::Node && is_deletion(&change) {
            self.keep_creators(NodeId(change.object_id), before);
        }
        let quota = self.state.quota(Quota::StoredBytes).unwrap_or(u64::MAX);
        // A lowered quota must not make one entry delete the whole journal.
        let least = self.state.stored.of::<JournalRow>().saturating_sub(row_bytes(Some(&change)));
        let limit = JOURNAL_BYTES_MAX.min(quota / 4).max(least);
        let rank = rank_of_row(change.rank);
        self.put(change);
        while self.state.stored.of::<JournalRow>() > limit
            && let Some(id) = self.change_to_evict(rank)
        {
            self.change.journal_evictions += 1;
            self.delete_change(id);
        }
    }

    fn change_to_evict(&self, rank_max: Rank) -> Option<u64> {
        let first = self.state.journal.eviction_order.get_min();
        let (_, Reverse((_, largest))) = first.filter(|(rank, _)| *rank <= rank_max)?;
        self.state.journal.index.by_share.get(largest.clone()).next().copied()
    }

    pub(crate) fn trim_journal(&mut self, op: &TrimJournal) -> OpResult {
        while !self.work.is_spent()
            && let Some(id) = self.state.journal.rows.get_min().map(|(id, _)| *id)
            && id < op.before_id
        {
            self.delete_change(id);
        }
        Ok(done(0))
    }
}

/// Returns a withdrawal for each host that is approved both before and after a change of its tags,
/// or of its service's tags. Reverting the tags ends the new approval, so the old one must return.
fn renewed_approvals(objects: &BTreeSet<Object>, before: &State, after: &State) -> Vec<JournalRow> {
    let is_approved = |state: &State, name: &str, id: NodeId| {
        state.services.get(name).is_some_and(|service| service.decisions.get(&id) == Some(&true))
    };
    let mut hosts: BTreeSet<(&str, NodeId)> = BTreeSet::new();
    for object in objects {
        if let Object::Node(id) = object
            && let Some((old, new)) = before.node(*id).zip(after.node(*id))
            && old.tags != new.tags
        {
            let decided =
                after.services.iter().filter(|service| service.decisions.contains_key(id));
            hosts.extend(decided.map(|service| (service.name.as_str(), *id)));
        } else if let Object::Service(name) = object
            && let Some((old, new)) = before.services.get(name).zip(after.services.get(name))
            && old.tags != new.tags
        {
            hosts.extend(new.decisions.keys().map(|id| (name.as_str(), *id)));
        }
    }
    hosts
        .into_iter()
        .filter(|&(name, id)| is_approved(before, name, id) && is_approved(after, name, id))
        .map(|(name, id)| {
            let approval =
                DecideServiceHost { name: name.to_owned(), node_id: id.0, approved: Some(true) };
            JournalRow {
                kind: FieldKind::ServiceHost.into(),
                object_id: id.0,
                name: name.to_owned(),
                before: Some(encode(&approval)),
                ..JournalRow::default()
            }
        })
        .collect()
}

/// Adds what an undo needs besides the compared values; returns `None` for a permanent change.
#[expect(clippy::wildcard_enum_match_arm, reason = "most fields need only their values")]
fn complete(mut change: JournalRow, before: &State, after: &State) -> Option<JournalRow> {
    let node_id = NodeId(change.object_id);
    match change.kind() {
        FieldKind::Policy => change.object_id = before.current_policy_version(),
        FieldKind::User if is_deletion(&change) => {
            change.before = Some(encode(&users::save(before, UserId(change.object_id))?));
        }
        FieldKind::Node if is_deletion(&change) => {
            change.before = Some(encode(&nodes::save(before, node_id)?));
        }
        // The saved node has the decisions about it.
        FieldKind::ServiceHost if before.node(node_id).zip(after.node(node_id)).is_none() => {
            return None;
        }
        FieldKind::NodeAddress if change.before.is_none() => return None,
        // A new owner ends an administrator's choice of routes.
        FieldKind::NodeOwner => {
            let [mut owner, _] = node_values(&change);
            owner.routes_set_under = before.node(node_id)?.routes_set_under;
            change.before = Some(encode(&owner));
        }
        FieldKind::NodeExpiry => {
            // A disabled expiry outlasts an absent one, which the next login may replace.
            let [old, new] = node_values(&change).map(|row| match row.expires_at_ms {
                Some(at) => (at, false),
                None => (i64::MAX, row.expiry_is_chosen),
            });
            return (new > old).then_some(change);
        }
        FieldKind::NodeRoutes => {
            let only_in = |one: &Node, other: &Node| {
                encode(&route_list(
                    one.approved_routes.iter().filter(|route| !other.has_approved(route)),
                ))
            };
            let (old, new) = (before.node(node_id)?, after.node(node_id)?);
            change.before = Some(only_in(old, new));
            change.after = Some(only_in(new, old));
        }
        _ => {}
    }
    Some(change)
}
