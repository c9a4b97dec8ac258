//! Endpoints of the REST APIs, with their requests and responses.
//!
//! Each [`Endpoint`] is one constant. The server derives its router, authorisation, limits, audit
//! actions, OpenAPI document and gRPC service from them, and a client its requests ([`Call`]).

#![expect(
    missing_docs,
    reason = "an endpoint has a summary, and the comment of a field is its text in OpenAPI"
)]

pub mod access;
pub mod access_history;
pub mod apikeys;
pub mod archive;
pub mod audit;
pub mod certificate;
pub mod cluster;
pub mod config;
pub mod creators;
pub mod dns;
pub mod dry_run;
mod endpoint;
pub mod enforcement;
pub mod groups;
pub mod health;
mod id;
pub mod inventory;
mod json;
pub mod log_streams;
pub mod logins;
pub mod member;
pub mod migration;
pub mod nodes;
pub mod oidc;
pub mod parameter;
pub mod policy;
pub mod posture;
pub mod preauthkeys;
pub mod readable;
pub mod reservations;
pub mod restore;
pub mod reviews;
mod schema;
pub mod session;
pub mod settings;
pub mod tailnets;
pub mod undo;
pub mod usage;
pub mod users;
pub mod v2;

pub use self::endpoint::call::Call;
pub use self::endpoint::permission::Permission;
pub use self::endpoint::{
    BodySchema, Endpoint, File, Method, NoBody, Operation, Route, Sentence, V1, V2,
};
pub use self::id::IdText;
pub use self::json::{
    ApiKeyJson, Empty, GuestJson, KeyNodes, NodeJson, NodeView, PreAuthKeyJson, ROLES, UserJson,
    Warnings, role_name,
};
