//! Scheduled backups: where they are stored, when they are written, and which ones are kept.
//!
//! [`hydrascale_cluster::backup`] interprets the content of a backup.

mod archive_bucket;
mod audit_objects;
mod bucket;
mod catalog;
mod directory;
mod error;
mod failure;
mod generations;
mod lineage;
mod location;
mod name;
mod schedule;
mod secret;
mod sharing;
#[cfg(test)]
mod tests;
mod transport;
mod variables;
mod writer;

pub use self::archive_bucket::{ARCHIVE_SUFFIX, ArchiveBucket};
pub use self::audit_objects::AuditObjects;
pub use self::error::Error;
pub use self::failure::Failure;
pub use self::location::{Backup, Location, Newest};
pub use self::name::Name;
pub use self::secret::RecoverySecret;
pub use self::variables::Variables;
pub use self::writer::{BackupMetrics, Options, report_foreign_backups, run};
