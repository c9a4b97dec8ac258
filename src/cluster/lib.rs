//! Typed interface to the replicated state machine: proposals, reads, change subscriptions, soft
//! state.
//!
//! All durable writes go through [`Cluster::propose`]. [`Cluster::state`] is lock-free and never
//! older than a state that this replica returned before. A client or administrator that needs the
//! current state reads it with [`Cluster::linearizable`].

mod acme;
mod additional;
mod administration;
mod attempt;
mod audit;
pub mod backup;
mod caller;
mod conflicts;
mod consensus;
mod drill;
mod error;
mod freshness;
mod handle;
mod jobs;
mod leadership;
mod lifecycle;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests")]
mod local;
mod machine;
mod metrics;
mod paths;
mod policy;
mod proposals;
mod replicated;
mod report;
mod route_approval;
mod running_time;
mod sandbox;
pub mod secrets;
mod settings;
mod soft;
mod stale_service;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod undecided;
mod view;

pub use self::attempt::Attempt;
pub use self::audit::event::AuditEvent;
pub use self::audit::spool::spawn_audit_spool;
pub use self::conflicts::{
    ConflictIo, ConflictSearch, QUESTION_BYTES_MAX, Route, Successor, URL_QUESTIONS,
    anonymous_question, read_introduction,
};
pub use self::consensus::{BackupBytes, Consensus, MemberChange, SealingPlan};
pub use self::error::{ProposeError, ReadError};
pub use self::handle::{Cluster, StreamGuard};
pub use self::jobs::{JOBS, Job, JobInput, run_jobs};
pub use self::lifecycle::announce::{
    Announcement, AnnouncementRefused, InitCheck, spawn_announcer,
};
pub use self::lifecycle::members::spawn_membership_task;
pub use self::lifecycle::presence::spawn_presence;
pub use self::lifecycle::silent_relays::spawn_silent_relays;
#[cfg(any(test, feature = "testing"))]
pub use self::local::LocalControl;
pub use self::machine::Machine;
pub use self::metrics::{ClusterMetrics, Limit};
pub use self::paths::{PathLinks, PathReports, PathStreamGuard, SessionStart};
pub use self::policy::attach_references;
pub use self::report::alarms::{Alarm, alarm_findings};
pub use self::report::busiest::Busiest;
pub use self::report::health::describe_offset;
pub use self::report::history::History;
pub use self::report::inventories::inventory_warnings;
pub use self::report::join_settings::JoinSettings;
pub use self::report::repairs::spawn_repair_reports;
pub use self::report::reviews::review_warnings;
pub use self::report::rights::{exposure_warnings, namesakes, retired_tag_warnings};
pub use self::report::stored::{key_scopes_warning, storage_warning};
pub use self::route_approval::{reverted_routes, spawn_route_approval};
pub use self::sandbox::Sandbox;
#[cfg(any(test, feature = "testing"))]
pub use self::secrets::imported_secrets::testing::{argon2_of, bcrypt_of};
pub use self::secrets::noise_key::{NoiseKeyError, NoiseKeySource, raw_noise_key};
pub use self::secrets::sealing::{seal_noise_key, seal_noise_key_under, unseal_noise_key};
pub use self::view::{Applied, AppliedChange};
