//! Audit log outside the state machine: the JSON form of records, verification of their hash
//! chains, retention, and export to syslog. `cluster` proposes the records.

mod record;
pub(crate) mod retention;
pub(crate) mod syslog;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use self::record::{AuditRecord, AuditResult};
pub(crate) use self::verify::Verifier;
