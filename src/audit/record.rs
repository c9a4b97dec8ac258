//! JSON form of an audit record, in the API and in exports.

use data_encoding::HEXLOWER;
use hydrascale_core::state::AuditChain;
use hydrascale_core::types::Timestamp;
use hydrascale_proto::state::v1::{AuditChange, AuditEntry, AuditRow};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Change or refused attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AuditRecord {
    pub(crate) id: String,
    #[schema(value_type = String, format = DateTime)]
    pub(crate) time: Timestamp,
    /// Empty for a caller without valid credentials.
    pub(crate) actor: String,
    pub(crate) source: String,
    pub(crate) replica: String,
    pub(crate) replica_id: String,
    pub(crate) action: String,
    pub(crate) target: String,
    pub(crate) result: AuditResult,
    pub(crate) reason: String,
    /// Number of equal attempts.
    pub(crate) count: u64,
    pub(crate) changes: Vec<FieldChange>,
    /// True if further fields have changed.
    pub(crate) more_changes: bool,
    /// One of changes, logins, refusals and anonymous.
    pub(crate) chain: String,
    /// Hash of the previous record of the same chain; empty for the first.
    pub(crate) previous_hash: String,
    pub(crate) hash: String,
}

/// Result of a recorded action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AuditResult {
    Done,
    Requested,
    Refused,
}

/// Value of a field before and after the action; an empty text means no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FieldChange {
    object: String,
    field: String,
    before: String,
    after: String,
}

impl AuditRecord {
    pub(crate) fn new(row: &AuditRow) -> Self {
        let entry = row.entry.clone().unwrap_or_default();
        let change = |it: AuditChange| FieldChange {
            object: it.object,
            field: it.field,
            before: it.before,
            after: it.after,
        };
        Self {
            id: row.id.to_string(),
            time: Timestamp::from_unix_ms(row.at_ms),
            actor: entry.actor,
            source: entry.source,
            replica: row.replica_name.clone(),
            replica_id: entry.replica_id.to_string(),
            action: entry.action,
            target: entry.target,
            result: match entry.refusal {
                Some(_) => AuditResult::Refused,
                None if entry.requested => AuditResult::Requested,
                None => AuditResult::Done,
            },
            reason: entry.refusal.unwrap_or_default(),
            count: entry.count,
            changes: row.changes.iter().cloned().map(change).collect(),
            more_changes: row.has_more_changes,
            chain: AuditChain::of(row).name().to_owned(),
            previous_hash: HEXLOWER.encode(&row.previous_hash),
            hash: HEXLOWER.encode(&row.hash),
        }
    }

    /// Returns the stored row; `None` if no row has this form.
    pub(super) fn to_row(&self) -> Option<AuditRow> {
        let change = |it: FieldChange| AuditChange {
            object: it.object,
            field: it.field,
            before: it.before,
            after: it.after,
        };
        let entry = AuditEntry {
            actor: self.actor.clone(),
            source: self.source.clone(),
            replica_id: self.replica_id.parse().ok()?,
            action: self.action.clone(),
            target: self.target.clone(),
            refusal: (self.result == AuditResult::Refused).then(|| self.reason.clone()),
            count: self.count,
            requested: self.result == AuditResult::Requested,
        };
        let row = AuditRow {
            id: self.id.parse().ok()?,
            at_ms: self.time.unix_ms(),
            entry: Some(entry),
            replica_name: self.replica.clone(),
            changes: self.changes.iter().cloned().map(change).collect(),
            has_more_changes: self.more_changes,
            previous_hash: HEXLOWER.decode(self.previous_hash.as_bytes()).ok()?.into(),
            hash: HEXLOWER.decode(self.hash.as_bytes()).ok()?.into(),
        };
        (Self::new(&row) == *self).then_some(row)
    }
}
