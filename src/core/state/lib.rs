//! State of the tailnet, and the pure function that changes it.
//!
//! [`State::apply`] takes a command and returns the rows to write, an outcome for the proposer and
//! a [`Change`] for readers. [`State::load`] rebuilds the same state from the rows. No code here
//! does IO, reads a clock or generates randomness. Invariants and design decisions:
//! `DESIGN.md`.

mod access_history;
mod apply;
mod audit;
mod change;
mod cluster;
mod credentials;
mod deadline;
mod dns;
mod import;
pub mod inventories;
pub mod lock;
mod log_streams;
mod logins;
mod managed;
mod names;
mod nodes;
mod policies;
mod reason;
mod restore;
mod reviews;
pub mod rights;
mod routes;
pub mod secret;
mod services;
pub mod settings;
mod stored;
mod tables;
mod tailnet;
mod undo;
mod users;
mod webhooks;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use hydrascale_proto::state::v1::dependency::Part;
pub use hydrascale_proto::state::v1::{
    ConfigSection, RefreshDenial, RegisterMethod, SuspendedBy, UserRole,
};

pub use self::access_history::{
    AccessHistory, PastNode, PastNodes, Replay, ReplayCause, ReplayStep,
};
pub use self::apply::precondition::state_changed;
pub use self::apply::work::{is_entry_full, is_operation_too_large};
pub use self::apply::{
    Applied, ApplyContext, ApplyError, Queue, Undoable, decode_outcome, encode_outcome,
    is_cluster_command, is_policy_changed, login_not_found, required_level,
};
pub use self::audit::{
    AUDIT_APPROVAL_ACTION, AUDIT_ARCHIVE_ACTION, AUDIT_REPAIR_ACTION, AUDIT_SKIP_ACTION,
    AUDIT_TEXT_BYTES_MAX, AUDIT_TRIM_ACTION, AUDIT_WITHDRAWAL_ACTION, AuditChain, AuditHistory,
    AuditLog, audit_hash, is_user_change,
};
pub use self::change::{Change, NodeChange};
pub use self::cluster::derp_sources::{DERP_SOURCE_BYTES_MAX, DERP_SOURCES_MAX, SourceRegions};
pub use self::cluster::replicas::{Relay, Replica};
pub use self::cluster::reset_time::{ExpiryChange, KeyKind};
pub use self::cluster::running_time::RunningTime;
pub use self::credentials::api_keys::ApiKey;
pub use self::credentials::cli_logins::CLI_LOGIN_LIFETIME;
pub use self::credentials::creators::Leftover;
pub use self::credentials::entity::{Approval, Entity, InvalidEntity};
pub use self::credentials::holders::operators::OPERATOR_ACTOR;
pub use self::credentials::keys::KEY_SCOPES_MAX;
pub use self::credentials::lifetimes::{LifetimeLimit, MaxLifetimes, lifetime_text};
pub use self::credentials::oauth::OAUTH_TOKEN_LIFETIME;
pub use self::credentials::oauth::tags::token_tags;
pub use self::credentials::pre_auth_keys::PreAuthKey;
pub use self::credentials::trust::{admits_strangers, claim_path};
pub use self::dns::aliases::{ALIAS, AliasTarget};
pub use self::dns::extra_records::ExtraRecords;
pub use self::dns::extra_records::apply::EXTRA_RECORDS_MAX;
pub use self::import::apply::IMPORTED_ID_MAX;
pub use self::import::origins::{LastIds, free_label, node_origin, storable_text};
pub use self::lock::state::Lock;
pub use self::log_streams::is_stream_name;
pub use self::logins::interactive::PendingLogin;
pub use self::logins::ssh::limit::SshLoginLimit;
pub use self::logins::ssh::{SshApproval, SshCheck, SshLogin};
pub use self::managed::section_area;
pub use self::names::reservations::{InvalidName, Name, References};
pub use self::names::{
    Reserved, label_of, normal_domain, profile_text_problem, tag_problem, tags_not_permitted,
};
pub use self::nodes::attributes::{AttributeError, AttributeKind, NodeAttributes};
pub use self::nodes::duplicates::Processes;
pub use self::nodes::hostinfo::{HostinfoSummary, MAX_HOSTINFO_BYTES};
pub use self::nodes::map_streams::{MapStream, MapStreamNo};
pub use self::nodes::node::{Endpoint, Node};
pub use self::nodes::paths::{PathReport, Paths, PathsVersion};
pub use self::nodes::prune::{PRUNE_AFTER_MIN, PRUNED_MAX, PruneRule};
pub use self::policies::PolicyVersion;
pub use self::policies::apply::POLICY_BYTES_MAX;
pub use self::reason::{AUTH_KEY_STOPPED, DEVICE_STOLEN, TAILNET_CLOSED, USER_SUSPENDED};
pub use self::restore::undelete::{InvalidUndelete, Undelete};
pub use self::restore::{RestorePlan, RestoreReport, is_restore_too_large};
pub use self::reviews::{
    REVIEW_INTERVAL, REVIEW_ITEMS_MAX, Reviews, awaits_decision, awaits_removal, is_followed,
    is_reviewer,
};
pub use self::rights::authority::{Authority, is_owner_scope};
pub use self::routes::learned::{LEARNED_DOMAINS_MAX, LearnedRoutes};
pub use self::routes::overlap::{ROUTE_GAPS_MAX, RouteConflict, VIA_RANGE};
pub use self::routes::regional::RegionalRoutes;
pub use self::routes::routers::local::{LocalHealth, RouterVerdict};
pub use self::routes::routers::{Availability, ROUTER_PRIORITY, RouterRank, parse_router_priority};
pub use self::routes::table::{RouteTable, exit_routes};
pub use self::services::{
    SERVICE_PREFIX, SERVICES_MAX, Service, Services, is_advertised_port, is_served, is_service_name,
};
pub use self::settings::Settings;
pub use self::stored::quota::is_storage_full;
pub use self::tables::convert::MAX_ENDPOINTS;
pub use self::tables::load::{DecodedRow, Loader};
pub use self::tables::load_error::LoadError;
pub use self::tables::query::MAX_PENDING_LOGINS;
pub use self::tables::{State, table_name};
pub use self::tailnet::Tailnet;
pub use self::tailnet::additional::apply::tailnet_not_found;
pub use self::tailnet::additional::reserved_names::is_tailnet_names_full;
pub use self::tailnet::additional::{
    AdditionalTailnets, FIRST_TAILNET_NAME, is_in_domain, removal_time,
};
pub use self::tailnet::locator::Locator;
pub use self::tailnet::quotas::{QUOTAS, quota_name, quota_of};
#[cfg(any(test, feature = "testing"))]
pub use self::testing::unique::assert_unique;
pub use self::undo::plan::{Obstacle, UndoPlan, UndoRequest};
pub use self::undo::{Deleted, UNDO_RETENTION};
pub use self::users::access::is_listed;
pub use self::users::guests::invitation_hash;
pub use self::users::links::LINKS_MAX;
pub use self::users::provider::{USER_GROUPS_MAX, provider_group, provider_id};
pub use self::users::scim::{Directories, Directory, ScimKey};
pub use self::users::sign_ins::{SIGN_IN_LIFE, TEST_SIGN_IN_ACCOUNT};
pub use self::users::user::User;
pub use self::users::{UserKey, Users, email_domain};
pub use self::webhooks::Webhooks;
pub use self::webhooks::event_types::{event_name, subscribed_kinds, subscription_names};
