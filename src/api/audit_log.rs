//! Export of the audit log to syslog. `cluster` proposes and deletes the records.

pub mod syslog;
#[cfg(test)]
mod tests;
