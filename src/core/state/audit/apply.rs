//! Recording of changes and refused attempts in the audit log, and deletion of old records.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AuditChange, AuditEntry, AuditRow, Done, Rank, RecordAudit, Refusal, TrimAudit,
};
use hydrascale_types::{NodeId, ReplicaId};

use super::chain::Kind;
use super::objects::changed_objects;
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::audit::{describe_changes, describe_deletion, describe_identity};
use crate::{
    AUDIT_REPAIR_ACTION, AUDIT_SKIP_ACTION, AUDIT_TEXT_BYTES_MAX, AUDIT_TRIM_ACTION, Node, State,
    reason,
};

/// Maximum number of records that one command deletes; the leader proposes further ones.
const TRIMMED_MAX: usize = 2000;

/// Bound on the average rate at which a tailnet writes audit records.
const RECORDS_PER_MS_MAX: u64 = 5;
/// Number of IDs that a restore skips even if its state is new.
const SKIPPED_IDS_MIN: u64 = 10_000;
/// Maximum number of IDs that one restore skips, whatever its clock says. The IDs of the journal
/// leave room for four times as many.
const SKIPPED_IDS_MAX: u64 = 1 << 42;

impl Txn<'_> {
    pub(crate) fn record_audit(&mut self, op: &RecordAudit) -> OpResult {
        for entry in &op.entries {
            let is_same = |recorded: &AuditEntry| {
                recorded.action == entry.action && recorded.target == entry.target
            };
            if entry.action == AUDIT_REPAIR_ACTION
                && self
                    .state
                    .audit
                    .before(u64::MAX)
                    .any(|record| record.entry.as_ref().is_some_and(is_same))
            {
                continue;
            }
            let rank = entry.rank.or_else(|| Some(Kind::of(entry, false).usual_rank().into()));
            self.append_record(AuditEntry { rank, ..entry.clone() }, AuditRow::default())?;
        }
        Ok(done(0))
    }

    /// Records the operation that started in `before` and had this result, and returns the result.
    pub(crate) fn audit(
        &mut self,
        entry: &AuditEntry,
        before: &State,
        result: Done,
        is_of_joins: bool,
    ) -> OpResult {
        let mut entry = AuditEntry { rank: None, ..entry.clone() };
        if let Some((kind, _)) = entry.action.split_once('.')
            && entry.target.is_empty()
            && result.id != 0
        {
            entry.target = format!("{kind} {}", result.id);
        }
        if self.change.keys {
            self.work.add((before.api_keys.len() + before.pre_auth_keys.len()) / 4);
        }
        let (changes, has_more_changes) = describe_changes(before, &self.state, &self.change);
        let objects = changed_objects(before, &self.state);
        let record =
            AuditRow { changes, has_more_changes, is_of_joins, objects, ..AuditRow::default() };
        self.append_record(entry, record)?;
        Ok(result)
    }

    /// Records a login with a pre-auth key, or a name that a node has taken itself.
    pub(crate) fn audit_node(
        &mut self,
        id: NodeId,
        old: Option<&Node>,
        source: &str,
        replica_id: u64,
    ) -> Result<(), Refusal> {
        let Some(new) = self.state.node(id) else {
            return Ok(());
        };
        let is_same_login = old.is_some_and(|old| {
            (old.node_key, old.user_id, &old.tags) == (new.node_key, new.user_id, &new.tags)
        });
        let target = || format!("node {id} ({})", new.given_name);
        let (actor, action) = match new.pre_auth_key_id {
            Some(key) if !is_same_login => (format!("pre-auth key {key}"), "node.login"),
            _ if old.is_some_and(|old| old.given_name != new.given_name) => {
                (target(), "node.set_hostname")
            }
            _ => return Ok(()),
        };
        let entry = AuditEntry {
            actor,
            source: source.to_owned(),
            replica_id,
            action: action.to_owned(),
            target: target(),
            count: 1,
            ..AuditEntry::default()
        };
        let record = AuditRow {
            changes: describe_identity(old, new),
            objects: old.map(Node::audit_owner).unwrap_or_default(),
            is_of_joins: true,
            ..AuditRow::default()
        };
        self.append_record(entry, record)
    }

    /// Records that an inactive ephemeral node is about to be deleted.
    pub(crate) fn audit_inactivity(&mut self, id: NodeId) {
        let Some(node) = self.state.node(id) else {
            return;
        };
        let entry = AuditEntry {
            actor: "node.ephemeral.inactivity_timeout".to_owned(),
            action: "node.delete".to_owned(),
            target: format!("node {id} ({})", node.given_name),
            count: 1,
            ..AuditEntry::default()
        };
        let record =
            AuditRow { changes: describe_deletion(node), is_of_joins: true, ..AuditRow::default() };
        // It fails only for a text that is too long.
        let _ = self.append_record(entry, record);
    }

    pub(crate) fn trim_audit(&mut self, op: &TrimAudit) -> OpResult {
        let ids: Vec<u64> = self.state.audit.excess(op).take(TRIMMED_MAX).collect();
        if ids.is_empty() {
            return Ok(done(0));
        }
        let entry = AuditEntry {
            actor: "retention".to_owned(),
            replica_id: op.replica_id,
            action: AUDIT_TRIM_ACTION.to_owned(),
            target: format!("{} records", ids.len()),
            count: 1,
            ..AuditEntry::default()
        };
        let before = self.state.audit.starts();
        for id in ids {
            self.delete::<AuditRow>(id);
        }
        let starts = before.into_iter().zip(self.state.audit.starts());
        let changes = starts.map(|((chain, before), (_, after))| AuditChange {
            object: chain.name(),
            field: "oldest record".to_owned(),
            before: before.to_string(),
            after: after.to_string(),
        });
        let record = AuditRow { changes: changes.collect(), ..AuditRow::default() };
        self.append_record(entry, record)?;
        Ok(done(0))
    }

    /// Records a restore, and leaves out the IDs that records of the time `lost` may have had.
    pub(crate) fn skip_audit_ids(&mut self, lost: Duration) {
        let lost_ms = u64::try_from(lost.as_millis()).unwrap_or(u64::MAX);
        let count = lost_ms.saturating_mul(RECORDS_PER_MS_MAX).saturating_add(SKIPPED_IDS_MIN);
        let last = self.state.audit.last_id();
        let id = last + count.min(SKIPPED_IDS_MAX) + 1;
        let entry = AuditEntry {
            actor: "restore".to_owned(),
            action: AUDIT_SKIP_ACTION.to_owned(),
            count: 1,
            rank: Some(Rank::Operator.into()),
            ..AuditEntry::default()
        };
        let change = AuditChange {
            object: "audit log".to_owned(),
            field: "last record".to_owned(),
            before: last.to_string(),
            after: id.to_string(),
        };
        // It fails only for a text that is too long.
        let _ = self
            .append_record(entry, AuditRow { id, changes: vec![change], ..AuditRow::default() });
    }

    /// Stores a record. Unless the entry names a rank, it gets that of the operation in progress.
    pub(crate) fn append_record(
        &mut self,
        mut entry: AuditEntry,
        mut record: AuditRow,
    ) -> Result<(), Refusal> {
        let texts = [&entry.actor, &entry.source, &entry.action, &entry.target];
        let is_too_long = |text: &String| text.len() > AUDIT_TEXT_BYTES_MAX;
        if texts.into_iter().chain(&entry.refusal).any(is_too_long) {
            return Err(invalid(reason::audit_text_too_long(AUDIT_TEXT_BYTES_MAX)));
        }
        let replica = self.state.replica(ReplicaId(entry.replica_id));
        let mut replica_name =
            replica.map_or_else(|| entry.replica_id.to_string(), |known| known.name.clone());
        // The administrators of an additional tailnet learn nothing about replicas.
        if !self.state.is_first() {
            (entry.replica_id, replica_name) = (0, String::new());
        }
        let kind = Kind::of(&entry, record.is_of_joins);
        let rank = entry.rank.map_or(self.rank, |_| entry.rank());
        // The flag and the rank are part of the hash of the record.
        record.is_of_joins = kind == Kind::Joins;
        entry.rank = self.stored_rank(rank).filter(|_| rank != kind.usual_rank());
        let record = self.state.audit.link(AuditRow {
            at_ms: self.now().unix_ms(),
            replica_name,
            entry: Some(entry),
            ..record
        });
        self.put(record);
        Ok(())
    }
}
