//! Sections of the configuration file, each with its type and its reader.

pub(crate) mod acme;
pub(crate) mod archive;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bootstrap;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod data_dir;
pub(crate) mod debug_access;
pub(crate) mod derp;
pub(crate) mod derp_sources;
pub(crate) mod dns;
pub(crate) mod dns_provider;
pub(crate) mod extra_records;
mod grpc;
pub(crate) mod headscale_database;
pub(crate) mod listeners;
pub(crate) mod oidc;
pub(crate) mod policy;
pub(crate) mod probes;
pub(crate) mod proxy_protocol;
pub(crate) mod scim;
pub(crate) mod sealing;
pub(crate) mod tailnet;
pub(crate) mod telemetry_settings;
pub(crate) mod webhooks;
