//! Audit log: records of changes and of refused attempts, their hash chains and their retention.

mod apply;
mod chain;
mod changes;
mod configuration;
mod history;
mod objects;
mod user_changes;

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1::{AuditRow, TrimAudit};
use imbl::{OrdMap, OrdSet};
use prost::Message;

pub use self::chain::AuditChain;
pub(super) use self::changes::{describe_changes, describe_deletion, describe_identity};
pub use self::history::AuditHistory;
pub use self::user_changes::is_user_change;
use crate::State;

/// Maximum size of each text of a record, in bytes: enough for an e-mail address or a reason.
pub const AUDIT_TEXT_BYTES_MAX: usize = 256;

/// Action of the record with the hash of a recorded session.
pub const AUDIT_ARCHIVE_ACTION: &str = "ssh.archive";
/// Action of the record of a deletion. Its changes have the names of the chains as objects, and the
/// IDs of their oldest records as values.
pub const AUDIT_TRIM_ACTION: &str = "audit.trim";
/// Action of the first record after a restore, before which IDs are skipped. Its only change has the
/// ID of the previous record as the old value.
pub const AUDIT_SKIP_ACTION: &str = "audit.skip";
/// Action of the record of an automatic repair. Each leader may propose it, and it is stored once.
pub const AUDIT_REPAIR_ACTION: &str = "replica.repair";
/// Action of the record of routes that the policy withdraws, which an app connector can cause.
pub const AUDIT_WITHDRAWAL_ACTION: &str = "node.withdraw_routes";
/// Action of the record of routes that the policy approves, which a node can cause.
pub const AUDIT_APPROVAL_ACTION: &str = "node.approve_routes";

/// Returns the value that the field `hash` of this record must have. It does not cover the search
/// index, which exports do not contain.
pub fn audit_hash(row: &AuditRow) -> Bytes {
    let without_hash = AuditRow { hash: Bytes::new(), objects: Vec::new(), ..row.clone() };
    Bytes::copy_from_slice(blake3::hash(&without_hash.encode_to_vec()).as_bytes())
}

/// Records of the audit log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuditLog {
    pub(super) records: OrdMap<u64, Arc<AuditRow>>,
    chains: OrdMap<AuditChain, Members>,
}

/// Records of one chain.
#[derive(Clone, Debug, Default, PartialEq)]
struct Members {
    ids: OrdSet<u64>,
    encoded_bytes: u64,
    /// ID of the newest record for which [`is_user_change`] is true.
    last_user_change: Option<u64>,
}

impl AuditLog {
    /// Returns the ID of the newest record; 0 if there is none.
    pub fn last_id(&self) -> u64 {
        self.records.get_max().map_or(0, |(id, _)| *id)
    }

    /// Returns the records with a lower ID than `id`, the newest first.
    pub fn before(&self, id: u64) -> impl Iterator<Item = &AuditRow> {
        self.records.range(..id).rev().map(|(_, record)| &**record)
    }

    /// Returns the records with a greater ID than `id`, the oldest first.
    pub fn after(&self, id: u64) -> impl Iterator<Item = &AuditRow> {
        let later = self.records.range(id.saturating_add(1)..);
        later.map(|(_, record)| &**record)
    }

    /// Returns the IDs of the records that are beyond these limits, the oldest of each chain first.
    pub fn excess<'a>(&'a self, limits: &'a TrimAudit) -> impl Iterator<Item = u64> + 'a {
        self.chains.iter().flat_map(move |(chain, members)| {
            let mut bytes = members.encoded_bytes;
            // The newest record stays: the next one needs its hash and its ID.
            let older = members.ids.iter().take(members.ids.len().saturating_sub(1));
            let records = older.filter_map(|id| self.records.get(id));
            let excess = records.take_while(move |record| {
                let is_excess = record.id < limits.before_id
                    || record.at_ms < limits.before_ms
                    || bytes > chain.bytes_max(limits);
                bytes -= encoded_bytes(record);
                is_excess
            });
            excess.map(|record| record.id)
        })
    }

    /// Returns the ID of the oldest record of each chain.
    pub(super) fn starts(&self) -> Vec<(AuditChain, u64)> {
        let start =
            |(chain, members): (&AuditChain, &Members)| Some((*chain, *members.ids.get_min()?));
        self.chains.iter().filter_map(start).collect()
    }

    /// Returns the record with its hashes as the next one. It keeps an ID that is higher than the next.
    pub(super) fn link(&self, mut record: AuditRow) -> AuditRow {
        let members = self.chains.get(&AuditChain::of(&record));
        let previous = members.and_then(|members| self.records.get(members.ids.get_max()?));
        record.previous_hash = previous.map(|previous| previous.hash.clone()).unwrap_or_default();
        record.id = record.id.max(self.last_id() + 1);
        record.hash = audit_hash(&record);
        record
    }
}

impl State {
    pub(crate) fn index_audit_record(
        &mut self,
        id: &u64,
        old: Option<&AuditRow>,
        new: Option<&AuditRow>,
    ) {
        if let Some(old) = old
            && let Some(members) = self.audit.chains.get_mut(&AuditChain::of(old))
        {
            members.ids.remove(id);
            members.encoded_bytes -= encoded_bytes(old);
            if members.last_user_change == Some(*id) {
                let records = &self.audit.records;
                let older = members.ids.iter().copied().take_while(|older| older < id);
                members.last_user_change = older
                    .filter(|older| records.get(older).is_some_and(|record| is_user_change(record)))
                    .last();
            }
        }
        if let Some(new) = new {
            let members = self.audit.chains.entry(AuditChain::of(new)).or_default();
            members.ids.insert(*id);
            members.encoded_bytes += encoded_bytes(new);
            if is_user_change(new) {
                members.last_user_change = members.last_user_change.max(Some(*id));
            }
        }
    }
}

fn encoded_bytes(record: &AuditRow) -> u64 {
    record.encoded_len() as u64
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::AuditEntry;

    use super::*;
    use crate::tables::Storage;

    fn add(state: &mut State, at_ms: i64, action: &str, refusal: Option<&str>) {
        let record = state.audit.link(AuditRow {
            at_ms,
            entry: Some(AuditEntry {
                action: action.to_owned(),
                refusal: refusal.map(str::to_owned),
                ..AuditEntry::default()
            }),
            ..AuditRow::default()
        });
        AuditRow::store(state, record.id, Some(record));
    }

    fn excess(state: &State, before_ms: i64, bytes_max: u64) -> Vec<u64> {
        let limits = TrimAudit { before_ms, bytes_max, ..TrimAudit::default() };
        state.audit.excess(&limits).collect()
    }

    #[test]
    fn floods_of_logins_and_refusals_do_not_erase_changes() {
        for refusal in [None, Some("forged")] {
            let mut state = State::default();
            add(&mut state, 1, "policy.set", None);
            add(&mut state, 1, "policy.set", None);
            (0..100).for_each(|_| add(&mut state, 1, "node.login", refusal));
            let ids = excess(&state, 0, 4000);
            assert_eq!(ids[..2], [3, 4]);
            ids.into_iter().for_each(|id| AuditRow::store(&mut state, id, None));
            assert!(excess(&state, 0, 4000).is_empty() && state.audit.records.len() > 10);
        }
    }

    #[test]
    fn old_records_are_removed_except_the_newest_of_each_chain() {
        let mut state = State::default();
        for (at_ms, refusal) in [(1, None), (2, Some("no")), (3, None), (4, None)] {
            add(&mut state, at_ms, "user.create", refusal);
        }
        assert_eq!(excess(&state, 3, u64::MAX), [1]);
        assert_eq!(excess(&state, 9, 0), [1, 3]);
    }
}
