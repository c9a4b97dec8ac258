//! Audit log outside the state machine: retention, and export to syslog. `cluster` proposes the
//! records.

pub mod retention;
pub mod syslog;
#[cfg(test)]
mod tests;
