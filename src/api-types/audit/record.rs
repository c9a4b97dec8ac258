//! JSON form of an audit record, in the API and in exports.

use data_encoding::HEXLOWER;
use hydrascale_proto::state::v1::{AuditChange, AuditEntry, AuditRow};
use hydrascale_state::{AUDIT_SKIP_ACTION, AuditChain, audit_hash};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Change or refused attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AuditRecord {
    /// Number of the record in the log.
    pub id: String,
    /// Time of the action.
    #[schema(value_type = String, format = DateTime)]
    pub time: Timestamp,
    /// Empty for a caller without valid credentials.
    pub actor: String,
    /// Address from which the request came.
    pub source: String,
    /// Name of the replica that got the request.
    pub replica: String,
    /// ID of the replica that got the request.
    pub replica_id: String,
    /// Name of the action, such as `user.create`.
    pub action: String,
    /// Object of the action.
    pub target: String,
    /// Result of the action.
    pub result: AuditResult,
    /// Reason for a refusal.
    pub reason: String,
    /// Number of equal attempts.
    pub count: u64,
    /// Fields that the action changed.
    pub changes: Vec<FieldChange>,
    /// True if more fields have changed.
    pub(crate) more_changes: bool,
    /// Kind of the record, and the rank of its actor unless that is the usual one: `changes`,
    /// `changes:admin`, `logins`, `refusals:scoped` and so on.
    pub chain: String,
    /// Hash of the previous record of the same chain; empty for the first.
    pub(crate) previous_hash: String,
    /// Hash of this record, which covers all earlier records of its chain.
    pub hash: String,
}

/// Result of a recorded action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AuditResult {
    /// The action took effect.
    Done,
    /// The action was requested; the record does not contain its result.
    Requested,
    /// The action was refused.
    Refused,
}

/// Value of a field before and after the action; an empty text means no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FieldChange {
    pub object: String,
    pub field: String,
    pub before: String,
    pub after: String,
}

impl AuditRecord {
    /// Converts a stored record.
    pub fn new(row: &AuditRow) -> Self {
        let entry = row.entry.clone().unwrap_or_default();
        let change = |change: AuditChange| FieldChange {
            object: change.object,
            field: change.field,
            before: change.before,
            after: change.after,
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
            chain: AuditChain::of(row).name(),
            previous_hash: HEXLOWER.encode(&row.previous_hash),
            hash: HEXLOWER.encode(&row.hash),
        }
    }

    /// Returns the ID of the record that the cluster wrote before this one. A restore skips IDs.
    pub fn previous_id(&self) -> u64 {
        let skip = self.changes.first().filter(|_| self.action == AUDIT_SKIP_ACTION);
        let stated = skip.and_then(|change| change.before.parse().ok());
        stated.unwrap_or_else(|| self.id.parse::<u64>().unwrap_or_default().saturating_sub(1))
    }

    /// Returns the stored row; `None` if no row has this form and this hash.
    pub(super) fn to_row(&self) -> Option<AuditRow> {
        let change = |change: FieldChange| AuditChange {
            object: change.object,
            field: change.field,
            before: change.before,
            after: change.after,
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
            rank: AuditChain::rank_in(&self.chain).map(i32::from),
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
            ..AuditRow::default()
        };
        // A record is in the chain of joins either by its action or by this flag.
        let flagged = AuditRow { is_of_joins: true, ..row.clone() };
        [row, flagged]
            .into_iter()
            .find(|row| audit_hash(row) == row.hash && Self::new(row) == *self)
    }
}
