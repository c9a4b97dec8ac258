//! Typed interface to the replicated state machine: proposals, reads, change subscriptions, soft
//! state.
//!
//! All durable writes go through [`Cluster::propose`]. [`Cluster::state`] is lock-free and never
//! older than a state that this replica returned before. A client or administrator that needs the
//! current state reads it with [`Cluster::linearizable`].

mod acme;
mod additional;
mod administration;
mod alarms;
mod announce;
mod audit;
mod audit_event;
mod audit_queue;
pub mod backup;
mod caller;
mod catch_up;
mod change_rate;
#[cfg(test)]
mod concurrent_proposals;
mod config_report;
mod conflicts;
mod consensus;
pub mod encryption;
mod error;
mod freshness;
mod handle;
mod hash_queue;
mod health;
mod history;
pub mod imported_hash;
mod imported_secrets;
mod jobs;
mod join_settings;
mod key_uses;
mod leadership;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests")]
mod local;
mod machine;
mod members;
mod metrics;
mod noise_key;
mod policy;
mod presence;
mod proposals;
mod refused_reports;
mod repairs;
mod replicated;
mod report;
mod rights_report;
mod route_approval;
mod sealing;
mod settings;
mod shields_report;
mod silent_relays;
mod soft;
mod stopping;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod upgrade;
mod view;

pub use self::alarms::{Alarm, alarm_findings};
pub use self::announce::{Announcement, AnnouncementRefused, InitCheck, spawn_announcer};
pub use self::audit_event::AuditEvent;
pub use self::conflicts::{Place, QUESTION_BYTES_MAX, anonymous_question, read_introduction};
pub use self::consensus::{BackupBytes, Consensus, MemberChange, SealingPlan};
pub use self::error::{ProposeError, ReadError};
pub use self::handle::{Cluster, StreamGuard};
pub use self::health::describe_offset;
pub use self::history::History;
#[cfg(any(test, feature = "testing"))]
pub use self::imported_secrets::testing::{argon2_of, bcrypt_of};
pub use self::jobs::{JOBS, Job, JobInput, run_jobs};
pub use self::join_settings::JoinSettings;
#[cfg(any(test, feature = "testing"))]
pub use self::local::LocalControl;
pub use self::machine::Machine;
pub use self::members::spawn_membership_task;
pub use self::metrics::{ClusterMetrics, Limit};
pub use self::noise_key::{NoiseKeyError, NoiseKeySource, raw_noise_key};
pub use self::presence::spawn_presence;
pub use self::repairs::spawn_repair_reports;
pub use self::rights_report::{namesakes, retired_tag_warnings};
pub use self::route_approval::spawn_route_approval;
pub use self::sealing::{seal_noise_key, seal_noise_key_under, unseal_noise_key};
pub use self::silent_relays::spawn_silent_relays;
pub use self::view::{Applied, AppliedChange};
