//! Comparison of the audit log with the copy that a stream has written. It does no IO.
//!
//! Root on a replica can forge the record of a trim or of a restore, and the stream then copies that
//! record too. Neither can change what the copy has, so the result says which records they cover.

mod agreement;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use hydrascale_api_types::audit::{AuditRecord, Verifier};
use hydrascale_state::{AUDIT_SKIP_ACTION, AUDIT_TRIM_ACTION};
use hydrascale_types::Timestamp;
use serde::Deserialize;

pub(super) use self::agreement::Agreement;
use self::agreement::Span;

/// Maximum number of records and notices in a copy, which take about 100 bytes of memory each.
const ENTRIES_MAX: usize = 20_000_000;

/// Reason why a copy does not confirm the log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    /// The line with this number has an unknown form.
    #[error("line {0} is neither an audit record nor a notice")]
    Line(usize),
    /// The copy exceeds the limit.
    #[error("the copy has more than {ENTRIES_MAX} records; move the oldest out of the prefix")]
    TooLarge,
    /// The copy has no record.
    #[error(
        "the bucket has no audit records under this prefix; compare it with `audit streams list`"
    )]
    Empty,
    /// The copy's record with this ID differs from its hash.
    #[error("record {0:.20} of the copy does not match its hash: it was edited")]
    Edited(String),
    /// The copy has different records with this ID.
    #[error(
        "the copy has two different records with the ID {0}: the log was rewritten, or two logs share the prefix"
    )]
    Twice(u64),
    /// The record with this ID has another hash in the log.
    #[error(
        "record {0} differs between the log and the copy: the log was rewritten, or the copy belongs to another tailnet"
    )]
    Differs(u64),
    /// The log lacks the record with this ID.
    #[error(
        "record {0} is in the copy but not in the log, and neither retention nor a restore explains it"
    )]
    NotInLog(u64),
    /// The copy lacks the record with this ID.
    #[error(
        "record {0} is in the log but not in the copy, which has later records and no notice of a gap"
    )]
    NotInCopy(u64),
    /// The log has none of the copy's records.
    #[error(
        "the log and the copy have no record in common, so nothing can be verified; check the prefix"
    )]
    Disjoint,
}

/// IDs and hashes of the records in a copy of the audit log.
#[derive(Default)]
pub struct LogCopy {
    records: BTreeMap<u64, Copied>,
    chains: Vec<String>,
    /// Hashes of the records that the receiver has rejected.
    rejected: BTreeMap<u64, Option<Hash>>,
    gaps: Gaps,
    restores: Gaps,
}

type Hash = [u8; 32];

struct Copied {
    hash: Option<Hash>,
    time: Timestamp,
    /// Index in [`LogCopy::chains`].
    chain: usize,
}

#[derive(Deserialize)]
#[serde(tag = "notice", rename_all = "lowercase")]
enum Notice {
    Gap {
        after: String,
        before: String,
    },
    Rejected {
        id: String,
        hash: String,
    },
    #[serde(other)]
    Other,
}

/// Ranges of IDs without their bounds: the lower bound by the upper one.
#[derive(Default)]
struct Gaps(BTreeMap<u64, u64>);

impl Gaps {
    fn add(&mut self, after: u64, before: u64) {
        let lower = self.0.entry(before).or_insert(after);
        *lower = after.min(*lower);
    }

    /// Returns the upper bound of the first range that contains the ID.
    fn end_of(&self, id: u64) -> Option<u64> {
        self.0.range(id..).find(|&(&before, &after)| after < id && id < before).map(|gap| *gap.0)
    }
}

impl LogCopy {
    /// Adds the JSON lines of one object. Objects can overlap, and come in any order.
    pub fn add(&mut self, lines: &[u8]) -> Result<(), CopyError> {
        for (number, line) in (1..).zip(lines.split(|byte| *byte == b'\n')) {
            if let Ok(record) = serde_json::from_slice(line) {
                self.add_record(&record)?;
            } else if !line.trim_ascii().is_empty() {
                self.add_notice(line).ok_or(CopyError::Line(number))?;
            }
        }
        let count = self.records.len() + self.rejected.len() + self.gaps.0.len();
        if count > ENTRIES_MAX { Err(CopyError::TooLarge) } else { Ok(()) }
    }

    fn add_record(&mut self, record: &AuditRecord) -> Result<(), CopyError> {
        // A verifier checks its first record against nothing but the record's own hash.
        Verifier::default().push(record).map_err(|_| CopyError::Edited(record.id.clone()))?;
        let id = id_of(record);
        let hash = parse_hash(&record.hash);
        let chain =
            self.chains.iter().position(|name| *name == record.chain).unwrap_or_else(|| {
                self.chains.push(record.chain.clone());
                self.chains.len() - 1
            });
        if self.records.entry(id).or_insert(Copied { hash, time: record.time, chain }).hash != hash
        {
            return Err(CopyError::Twice(id));
        }
        self.note_restore(record);
        Ok(())
    }

    fn add_notice(&mut self, line: &[u8]) -> Option<()> {
        match serde_json::from_slice(line).ok()? {
            Notice::Gap { after, before } => {
                self.gaps.add(after.parse().ok()?, before.parse().ok()?)
            }
            Notice::Rejected { id, hash } => {
                self.rejected.insert(id.parse().ok()?, parse_hash(&hash));
            }
            Notice::Other => {}
        }
        Some(())
    }

    fn note_restore(&mut self, record: &AuditRecord) {
        if record.action == AUDIT_SKIP_ACTION {
            self.restores.add(record.previous_id(), id_of(record));
        }
    }
}

/// Where the records of the log come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Cluster,
    /// A file, which ends before the records that were written after the export.
    Export,
}

/// Compares a copy with the records of the log, which a [`Verifier`] must accept.
pub(super) struct Comparison {
    /// Without the records that the log has.
    copy: LogCopy,
    origin: Origin,
    first_copied: u64,
    last_copied: u64,
    last_in_log: u64,
    /// ID of the log's first record of each chain.
    firsts: BTreeMap<String, u64>,
    /// ID below which the latest trim has deleted the records of each chain.
    trimmed_below: BTreeMap<String, u64>,
    result: Agreement,
}

impl Comparison {
    pub(super) fn new(copy: LogCopy, origin: Origin) -> Result<Self, CopyError> {
        Ok(Self {
            first_copied: *copy.records.keys().next().ok_or(CopyError::Empty)?,
            last_copied: *copy.records.keys().next_back().ok_or(CopyError::Empty)?,
            copy,
            origin,
            last_in_log: 0,
            firsts: BTreeMap::new(),
            trimmed_below: BTreeMap::new(),
            result: Agreement::default(),
        })
    }

    /// Compares the next record of the log.
    pub(super) fn push(&mut self, record: &AuditRecord) -> Result<(), CopyError> {
        let id = id_of(record);
        self.last_in_log = id;
        self.firsts.entry(record.chain.clone()).or_insert(id);
        self.copy.note_restore(record);
        if record.action == AUDIT_TRIM_ACTION {
            let starts = record.changes.iter();
            self.trimmed_below = starts
                .filter_map(|start| Some((start.object.clone(), start.after.parse().ok()?)))
                .collect();
            self.result.last_trim = Some(id);
        }
        let hash = parse_hash(&record.hash);
        let result = &mut self.result;
        let span = match (self.copy.records.remove(&id), self.copy.rejected.get(&id)) {
            (Some(copied), _) if copied.hash == hash => &mut result.identical,
            (None, Some(rejected)) if *rejected == hash => &mut result.not_delivered,
            (Some(_), _) | (None, Some(_)) => return Err(CopyError::Differs(id)),
            (None, None) if id > self.last_copied => &mut result.not_yet_copied,
            (None, None) if self.copy.gaps.end_of(id).is_some() => &mut result.not_delivered,
            (None, None) if id < self.first_copied => &mut result.before_copy,
            (None, None) => return Err(CopyError::NotInCopy(id)),
        };
        Span::extend(span, id, record.time);
        Ok(())
    }

    /// Accounts for the records that only the copy has.
    pub(super) fn finish(self) -> Result<Agreement, CopyError> {
        let Self { copy, mut result, .. } = self;
        for (id, copied) in copy.records {
            let chain = &copy.chains[copied.chain];
            // Retention deletes only the start of a chain, whatever the record of a trim states.
            let is_below = |starts: &BTreeMap<String, u64>| starts.get(chain) > Some(&id);
            let span = if let Some(restore) = copy.restores.end_of(id) {
                result.lost_in_restores.entry(restore).or_default()
            } else if is_below(&self.trimmed_below) && is_below(&self.firsts) {
                result.trimmed.entry(chain.clone()).or_default()
            } else if self.origin == Origin::Export && id > self.last_in_log {
                &mut result.after_export
            } else {
                return Err(CopyError::NotInLog(id));
            };
            Span::extend(span, id, copied.time);
        }
        if result.identical.is_some() { Ok(result) } else { Err(CopyError::Disjoint) }
    }
}

/// Returns the ID of a verified record.
fn id_of(record: &AuditRecord) -> u64 {
    record.id.parse().unwrap_or_default()
}

fn parse_hash(hex: &str) -> Option<Hash> {
    HEXLOWER.decode(hex.as_bytes()).ok()?.try_into().ok()
}
