//! Verification of the hash chains in a sequence of audit records.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::AuditChange;
use hydrascale_state::{AUDIT_TRIM_ACTION, AuditChain};
use serde::Serialize;

use super::AuditRecord;

/// Evidence that records were edited or removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The record with this ID differs from its hash.
    #[error("record {0:.20} does not match its hash: it was edited")]
    Edited(String),
    /// The record with this ID is repeated or out of order.
    #[error("record {0} is repeated or out of order: records must be sorted by id")]
    Order(u64),
    /// A record between these two IDs is missing.
    #[error("a record between {0} and {1} was removed or replaced")]
    Removed(u64, u64),
    /// The start of this chain is missing.
    #[error(
        "the oldest records of the chain {0} are missing, and retention has not deleted them; \
         an export with --after must be appended to the earlier one"
    )]
    Truncated(String),
}

/// Verified part of one chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChainSummary {
    /// Name of the chain.
    pub chain: String,
    /// Number of verified records.
    pub records: u64,
    /// ID of the first verified record.
    pub first_id: u64,
    /// ID of the last verified record.
    pub last_id: u64,
    /// False if retention has deleted older records.
    pub is_complete: bool,
    /// Hash of the last verified record.
    pub last_hash: String,
}

/// Checks records in the order of their IDs.
#[derive(Debug, Default)]
pub struct Verifier {
    chains: BTreeMap<AuditChain, ChainSummary>,
    last_id: u64,
    /// The latest records with IDs missing between them.
    gap: Option<(u64, u64)>,
    /// Oldest record of each chain after the latest deletion by retention.
    starts: BTreeMap<String, u64>,
}

impl Verifier {
    /// Checks the next record against the records before it.
    pub fn push(&mut self, record: &AuditRecord) -> Result<(), VerifyError> {
        let row = record.to_row().ok_or_else(|| VerifyError::Edited(record.id.clone()))?;
        match std::mem::replace(&mut self.last_id, row.id) {
            last if row.id <= last => return Err(VerifyError::Order(row.id)),
            last if last == record.previous_id() => {}
            last => self.gap = Some((last, row.id)),
        }
        if record.action == AUDIT_TRIM_ACTION {
            let start =
                |change: &AuditChange| Some((change.object.clone(), change.after.parse().ok()?));
            self.starts = row.changes.iter().filter_map(start).collect();
        }
        let chain = AuditChain::of(&row);
        let summary = self.chains.entry(chain).or_insert_with(|| ChainSummary {
            chain: chain.name(),
            records: 0,
            first_id: row.id,
            last_id: row.id,
            is_complete: record.previous_hash.is_empty(),
            last_hash: record.previous_hash.clone(),
        });
        if summary.last_hash != record.previous_hash {
            return Err(VerifyError::Removed(summary.last_id, row.id));
        }
        summary.records += 1;
        summary.last_id = row.id;
        summary.last_hash.clone_from(&record.hash);
        Ok(())
    }

    /// Returns the summary of each chain, after the last record.
    pub fn finish(self) -> Result<Vec<ChainSummary>, VerifyError> {
        let chains: Vec<ChainSummary> = self.chains.into_values().collect();
        let is_present = |name: &str| chains.iter().any(|summary| summary.chain == name);
        let absent = self.starts.keys().map(String::as_str).find(|name| !is_present(name));
        let is_cut = |summary: &&ChainSummary| {
            !summary.is_complete && self.starts.get(&summary.chain) < Some(&summary.first_id)
        };
        if let Some(name) = absent.or_else(|| Some(chains.iter().find(is_cut)?.chain.as_str())) {
            return Err(VerifyError::Truncated(name.to_owned()));
        }
        // Retention has deleted no record after the latest of these.
        let latest_start = self.starts.values().max();
        match self.gap.filter(|(_, after)| Some(after) > latest_start) {
            Some((before, after)) => Err(VerifyError::Removed(before, after)),
            None => Ok(chains),
        }
    }
}
