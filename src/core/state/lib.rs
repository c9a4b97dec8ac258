//! State of the tailnet, and the pure function that changes it.
//!
//! [`State::apply`] takes a command and returns the rows to write, an outcome for the proposer and
//! a [`Change`] for readers. [`State::load`] rebuilds the same state from the rows. No code here
//! does IO, reads a clock or generates randomness. Invariants and design decisions:
//! `DESIGN.md`.

mod access;
mod acme;
mod additional_tailnets;
mod allocate;
mod api_keys;
mod apply;
mod attributes;
mod audit;
mod authority;
mod authorization;
mod change;
mod cli_logins;
mod cluster_rows;
mod convert;
mod creators;
mod credentials;
mod deadline;
mod derp_map;
mod derp_sources;
mod difference;
mod dns_aliases;
mod dns_challenges;
mod duplicates;
mod entity;
mod event_types;
mod extra_records;
mod funnel_name;
mod funnel_records;
mod hostinfo;
mod imported_users;
mod index;
mod label_numbers;
mod learned_routes;
mod lifetimes;
mod load;
mod load_error;
mod locator;
pub mod lock;
mod lock_state;
mod login_rules;
mod map_streams;
mod name_reuse;
mod names;
mod node;
mod oauth;
mod origins;
mod overrides;
mod pending_logins;
mod planted;
mod policies;
mod pre_auth_keys;
mod provider;
mod prune;
mod query;
mod quotas;
mod reason;
mod refused_clients;
mod replicas;
mod reservations;
mod retention;
pub mod rights;
mod route_table;
mod routers;
mod schedule;
mod scim;
pub mod secret;
mod services;
pub mod settings;
mod sign_ins;
mod ssh_checks;
mod ssh_login_limit;
mod tables;
mod tailnet;
mod tailnet_routes;
mod trust;
mod user;
mod users;
mod webhooks;

#[cfg(test)]
mod refusal_tests;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
#[cfg(any(test, feature = "testing"))]
mod unique;

pub use hydrascale_proto::state::v1::{RefreshDenial, RegisterMethod, SuspendedBy, UserRole};

pub use self::access::is_listed;
pub use self::additional_tailnets::{
    AdditionalTailnets, FIRST_TAILNET_NAME, is_in_domain, removal_time,
};
pub use self::api_keys::ApiKey;
pub use self::apply::{
    Applied, ApplyContext, ApplyError, EXTRA_RECORDS_MAX, ExpiryChange, IMPORTED_ID_MAX, KeyKind,
    LINKS_MAX, POLICY_BYTES_MAX, Queue, decode_outcome, encode_outcome, is_policy_changed,
    login_not_found, required_level, tailnet_not_found,
};
pub use self::attributes::{AttributeError, AttributeKind, NodeAttributes};
pub use self::audit::{
    AUDIT_REPAIR_ACTION, AUDIT_TEXT_BYTES_MAX, AUDIT_TRIM_ACTION, AUDIT_WITHDRAWAL_ACTION,
    AuditChain, AuditLog, audit_hash,
};
pub use self::authority::{Authority, is_owner_scope};
pub use self::change::{Change, NodeChange};
pub use self::cli_logins::CLI_LOGIN_LIFETIME;
pub use self::convert::MAX_ENDPOINTS;
pub use self::creators::Leftover;
pub use self::derp_sources::{DERP_SOURCE_BYTES_MAX, DERP_SOURCES_MAX, SourceRegions};
pub use self::dns_aliases::{ALIAS, AliasTarget};
pub use self::duplicates::Processes;
pub use self::entity::{Approval, Entity, InvalidEntity};
pub use self::event_types::{event_name, subscribed_kinds, subscription_names};
pub use self::extra_records::ExtraRecords;
pub use self::hostinfo::{HostinfoSummary, MAX_HOSTINFO_BYTES};
pub use self::learned_routes::{LEARNED_DOMAINS_MAX, LearnedRoutes};
pub use self::lifetimes::{LifetimeLimit, MaxLifetimes, lifetime_text};
pub use self::load::{DecodedRow, Loader};
pub use self::load_error::LoadError;
pub use self::locator::Locator;
pub use self::lock_state::Lock;
pub use self::map_streams::{MapStream, MapStreamNo};
pub use self::names::{
    Reserved, label_of, normal_domain, profile_text_problem, tag_problem, tags_not_permitted,
};
pub use self::node::{Endpoint, Node};
pub use self::oauth::OAUTH_TOKEN_LIFETIME;
pub use self::origins::{LastIds, free_label, node_origin, storable_text};
pub use self::pending_logins::PendingLogin;
pub use self::policies::PolicyVersion;
pub use self::pre_auth_keys::PreAuthKey;
pub use self::provider::{USER_GROUPS_MAX, provider_group, provider_id};
pub use self::prune::{PRUNE_AFTER_MIN, PRUNED_MAX, PruneRule};
pub use self::query::MAX_PENDING_LOGINS;
pub use self::quotas::{QUOTAS, quota_name, quota_of};
pub use self::reason::{AUTH_KEY_STOPPED, TAILNET_CLOSED, USER_SUSPENDED};
pub use self::replicas::{Relay, Replica};
pub use self::reservations::{InvalidName, Name, References};
pub use self::route_table::{RouteTable, exit_routes};
pub use self::routers::{Availability, RouterRank};
pub use self::scim::{Directories, Directory, ScimKey};
pub use self::services::{
    SERVICE_PREFIX, SERVICES_MAX, Service, Services, is_advertised_port, is_served, is_service_name,
};
pub use self::settings::Settings;
pub use self::sign_ins::{SIGN_IN_LIFE, TEST_SIGN_IN_ACCOUNT};
pub use self::ssh_checks::{SshApproval, SshCheck, SshLogin};
pub use self::ssh_login_limit::SshLoginLimit;
pub use self::tables::{State, table_name};
pub use self::tailnet::Tailnet;
pub use self::tailnet_routes::{ROUTE_GAPS_MAX, RouteConflict, VIA_RANGE};
pub use self::trust::{admits_strangers, claim_path};
#[cfg(any(test, feature = "testing"))]
pub use self::unique::assert_unique;
pub use self::user::User;
pub use self::users::{UserKey, Users, email_domain};
pub use self::webhooks::Webhooks;
