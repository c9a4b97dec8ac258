//! Each audited command has one record, which stays unchanged until its retention ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_machine::RowWrite;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AuditEntry, TrimAudit};
use hydrascale_state::{AUDIT_TRIM_ACTION, AuditChain, Node, State, audit_hash, table_name};
use prost::Message;

use crate::Invariant::Audit;
use crate::operation::Operation;
use crate::violation::require;
use crate::{Step, Violation};

/// Actor of the records that apply adds for each user whose grace period ends.
const GRACE_ACTOR: &str = "grace period";
/// Actor of the records that apply adds before and at the end date of a user.
const END_DATE_ACTOR: &str = "time limit";
/// Actor of the records that apply adds when a replica announces other settings.
const CONFIGURATION_ACTOR: &str = "configuration file";
/// Actor of the records that apply adds for each inactive ephemeral node.
const EPHEMERAL_ACTOR: &str = "node.ephemeral.inactivity_timeout";
/// Action of the records that apply adds for each request for access whose time has passed.
pub(crate) const ACCESS_EXPIRY: &str = "access.expire";

pub(crate) fn last_id(state: &State) -> u64 {
    state.audit_log().before(u64::MAX).next().map_or(0, |record| record.id)
}

/// Returns the entries that a proposer has written. Apply can complete the target and the rank.
fn proposed<'a>(entries: impl Iterator<Item = &'a AuditEntry>) -> Vec<AuditEntry> {
    let entries = entries.filter(|entry| {
        ![GRACE_ACTOR, END_DATE_ACTOR, CONFIGURATION_ACTOR, EPHEMERAL_ACTOR]
            .contains(&entry.actor.as_str())
            && ![AUDIT_TRIM_ACTION, ACCESS_EXPIRY].contains(&entry.action.as_str())
    });
    entries.map(|entry| AuditEntry { target: String::new(), rank: None, ..entry.clone() }).collect()
}

/// Checks the records that an accepted operation has added and deleted.
pub(crate) fn check_records(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let added = || {
        operation
            .after
            .audit_log()
            .after(last_id(&operation.before))
            .filter_map(|record| record.entry.as_ref())
    };
    let own = if let Op::RecordAudit(op) = operation.op { &op.entries[..] } else { &[] };
    let expected = proposed(own.iter().chain(operation.entries.iter().copied()));
    let is_by_node = matches!(operation.op, Op::RegisterNode(_) | Op::UpdateNode(_));
    let own_records = usize::from(is_by_node && check_node_records(operation, found));
    let own_records = own_records + check_upkeep_records(operation, found);
    let recorded = proposed(added().skip(own_records));
    require!(
        found,
        Audit,
        recorded == expected,
        "the command has the entries {expected:?}, but recorded {recorded:?}"
    );
    for user in operation.after.users().filter(|user| user.is_suspended_by_provider()) {
        let had_grace =
            operation.before.user(user.id).is_some_and(|old| old.must_log_in_by().is_some());
        let target = format!("user {} ", user.id);
        let is_recorded =
            || added().any(|entry| entry.actor == GRACE_ACTOR && entry.target.starts_with(&target));
        let is_by_grace = had_grace && matches!(operation.op, Op::Tick(_) | Op::DecideGrace(_));
        require!(
            found,
            Audit,
            !is_by_grace || is_recorded(),
            "the suspension of {target}has no record"
        );
    }
    if let Op::TrimAudit(limits) = operation.op {
        let deleted = check_trim(operation, limits, found);
        let is_recorded = added().any(|entry| entry.action == AUDIT_TRIM_ACTION);
        require!(
            found,
            Audit,
            deleted == 0 || is_recorded,
            "the deletion of {deleted} records has no record"
        );
    }
}

/// Checks that a join, and a change of a node's owner or name, has a record. Returns true if it has.
fn check_node_records(operation: &Operation<'_>, found: &mut Vec<Violation>) -> bool {
    let identity =
        |node: &Node| (node.node_key, node.user_id, node.tags.clone(), node.given_name.clone());
    let is_new = |node: &&Arc<Node>| {
        operation.before.node(node.id).is_none_or(|old| identity(old) != identity(node))
    };
    let changed = operation.after.nodes().find(is_new).map(|node| format!("node {} ", node.id));
    let first = operation.after.audit_log().after(last_id(&operation.before)).next();
    let entry = first.filter(|record| record.is_of_joins).and_then(|record| record.entry.as_ref());
    let is_recorded = |node: &String| entry.is_some_and(|entry| entry.target.starts_with(node));
    require!(
        found,
        Audit,
        changed.iter().all(is_recorded),
        "the change of {changed:?} has no record"
    );
    entry.is_some()
}

/// Checks that each node that was pruned or has passed on its name has a record. Returns the
/// number of these records.
fn check_upkeep_records(operation: &Operation<'_>, found: &mut Vec<Violation>) -> usize {
    if !matches!(operation.op, Op::PruneNodes(_) | Op::ReuseNames(_)) {
        return 0;
    }
    let is_changed = |old: &&Arc<Node>| {
        let new = operation.after.node(old.id);
        new.is_none_or(|new| new.given_name != old.given_name)
    };
    let changed = operation.before.nodes().filter(is_changed);
    let changed = Vec::from_iter(changed.map(|node| format!("node {} ", node.id)));
    for node in &changed {
        let records = operation.after.audit_log().after(last_id(&operation.before));
        let mut entries = records.filter_map(|record| record.entry.as_ref());
        require!(
            found,
            Audit,
            entries.any(|entry| entry.target.starts_with(node)),
            "the change of {node}has no record"
        );
    }
    changed.len()
}

/// Checks that only old records and those beyond the size of their chain were deleted, and returns
/// their number.
fn check_trim(operation: &Operation<'_>, limits: &TrimAudit, found: &mut Vec<Violation>) -> usize {
    let mut sizes = BTreeMap::<_, u64>::new();
    let mut deleted = 0;
    for record in operation.before.audit_log().before(u64::MAX) {
        let id = record.id;
        let chain = AuditChain::of(record);
        let size = sizes.entry(chain).or_default();
        *size += record.encoded_len() as u64;
        if operation.after.audit_log().before(id + 1).next().is_some_and(|kept| kept.id == id) {
            continue;
        }
        let bytes_max = chain.bytes_max(limits);
        let is_due = id < limits.before_id || record.at_ms < limits.before_ms || *size > bytes_max;
        require!(found, Audit, is_due, "record {id} was deleted within its retention");
        deleted += 1;
    }
    deleted
}

/// Checks that no record was replaced, and that only a command for this purpose deleted one.
pub(crate) fn check_writes(
    step: &Step<'_>,
    operations: &[Operation<'_>],
    found: &mut Vec<Violation>,
) {
    let may_delete = operations.iter().any(|operation| matches!(operation.op, Op::TrimAudit(_)));
    for write in &step.applied.writes {
        let (key, is_put) = match write {
            RowWrite::Put(row) => (&row.key, true),
            RowWrite::Delete(key) => (key, false),
        };
        if table_name(key) == Some("audit") {
            let id = key[1..].try_into().map_or(0, u64::from_be_bytes);
            let is_allowed = if is_put { id > last_id(step.before) } else { may_delete };
            require!(found, Audit, is_allowed, "record {id} was replaced or deleted");
        }
    }
}

/// Checks the hashes, so that a chain has no gap and no edited record.
pub(crate) fn check_chains(state: &State, found: &mut Vec<Violation>) {
    let mut previous = BTreeMap::new();
    for record in state.audit_log().after(0) {
        let previous = previous.insert(AuditChain::of(record), &record.hash);
        let is_linked = previous.is_none_or(|hash| *hash == record.previous_hash);
        require!(
            found,
            Audit,
            is_linked && record.hash == audit_hash(record),
            "record {} does not continue its chain",
            record.id
        );
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{AuditRow, Audited, Command};
    use hydrascale_state::testing::op;

    use super::*;
    use crate::check_stored;
    use crate::testing::{Monitored, edited, invariants};

    fn audited(op: Op) -> Op {
        Op::Audited(Box::new(Audited {
            command: Some(Box::new(Command { op: Some(op) })),
            entry: Some(AuditEntry::default()),
            caller: None,
            precondition: None,
        }))
    }

    #[test]
    fn a_missing_and_a_second_record_are_reported() {
        let tick = op::tick();
        let once = audited(op::tick());
        assert_eq!(Monitored::new().pretend(once.clone(), tick), [Audit]);
        assert_eq!(Monitored::new().pretend(once.clone(), audited(once)), [Audit]);
    }

    #[test]
    fn records_that_are_deleted_early_or_edited_are_reported() {
        let record = || audited(op::tick());
        let net = Monitored::new().with(record()).with(record());
        let trim = |bytes_max| Op::TrimAudit(TrimAudit { bytes_max, ..TrimAudit::default() });
        net.clone().apply(trim(0));
        assert_eq!(net.clone().pretend(trim(10_000), trim(0)), [Audit]);
        assert_eq!(net.clone().pretend(op::tick(), trim(0)), [Audit]);
        let state = edited(&net.state, "audit", |row: &mut AuditRow| row.at_ms = 1);
        assert_eq!(invariants(check_stored(state.rows().collect())), [Audit]);
    }
}
