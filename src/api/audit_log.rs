//! Audit log outside the state machine: the JSON form of records, verification of their hash
//! chains, retention, and export to syslog. `cluster` proposes the records.

mod record;
pub mod retention;
pub mod syslog;
#[cfg(test)]
mod tests;
mod verify;

pub use self::record::{AuditRecord, AuditResult, FieldChange};
pub use self::verify::{ChainSummary, Verifier, VerifyError};
