//! Commands, one module per group.

pub mod access;
pub mod apikeys;
mod attributes;
pub mod audit;
pub mod auth;
pub mod certificate;
pub mod cluster;
pub mod credentials;
pub mod debug;
mod device_approval;
pub mod dns;
pub mod federated_identities;
pub mod health;
pub mod login;
pub mod nodes;
pub mod oauth_clients;
pub mod oidc;
pub mod policy;
pub mod preauthkeys;
pub mod reservations;
pub mod routes;
pub mod services;
pub mod settings;
pub mod tailnets;
pub mod undo;
pub mod users;
pub mod webhooks;
