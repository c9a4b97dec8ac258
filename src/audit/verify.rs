//! Verification of the hash chains in a sequence of audit records.

use std::collections::BTreeMap;

use hydrascale_core::state::{AuditChain, audit_hash};
use serde::Serialize;

use super::AuditRecord;

/// Evidence that records were edited or removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VerifyError {
    #[error("record {0:.20} does not match its hash: it was edited")]
    Edited(String),
    #[error("record {0} is repeated or out of order: records must be sorted by id")]
    Order(u64),
    #[error("a record between {0} and {1} was removed or replaced")]
    Removed(u64, u64),
}

/// Verified part of one chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChainSummary {
    pub(crate) chain: &'static str,
    pub(crate) records: u64,
    pub(crate) first_id: u64,
    pub(crate) last_id: u64,
    /// False if the chain has older records, which retention may have deleted.
    pub(crate) is_complete: bool,
    pub(crate) last_hash: String,
}

/// Checks records in the order of their IDs.
#[derive(Debug, Default)]
pub(crate) struct Verifier {
    chains: BTreeMap<AuditChain, ChainSummary>,
    last_id: Option<u64>,
    /// The latest records with IDs missing between them, unless retention explains that.
    gap: Option<(u64, u64)>,
}

impl Verifier {
    pub(crate) fn push(&mut self, record: &AuditRecord) -> Result<(), VerifyError> {
        let row = record.to_row().filter(|row| audit_hash(row) == row.hash);
        let row = row.ok_or_else(|| VerifyError::Edited(record.id.clone()))?;
        match self.last_id.replace(row.id) {
            Some(last) if row.id <= last => return Err(VerifyError::Order(row.id)),
            Some(last) if row.id - last > 1 => self.gap = Some((last, row.id)),
            Some(_) | None => {}
        }
        let chain = AuditChain::of(&row);
        let summary = self.chains.entry(chain).or_insert_with(|| {
            let is_complete = record.previous_hash.is_empty();
            // The missing IDs so far may be the deleted records of this chain.
            self.gap = self.gap.filter(|_| is_complete);
            ChainSummary {
                chain: chain.name(),
                records: 0,
                first_id: row.id,
                last_id: row.id,
                is_complete,
                last_hash: record.previous_hash.clone(),
            }
        });
        if summary.last_hash != record.previous_hash {
            return Err(VerifyError::Removed(summary.last_id, row.id));
        }
        summary.records += 1;
        summary.last_id = row.id;
        summary.last_hash.clone_from(&record.hash);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Vec<ChainSummary>, VerifyError> {
        match self.gap {
            Some((before, after)) => Err(VerifyError::Removed(before, after)),
            None => Ok(self.chains.into_values().collect()),
        }
    }
}
