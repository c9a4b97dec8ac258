//! SCIM 2.0 at `/scim/v2` (RFC 7643 and 7644): identity providers provision users and groups.
//! Design decisions: `scim/DESIGN.md`.

mod call;
mod discovery;
mod error;
mod filter;
mod groups;
mod limits;
mod patch;
mod query;
mod schema;
mod service;
mod token;
mod users;

#[cfg(test)]
mod tests;

pub use self::limits::ScimMetrics;
pub use self::service::{Providers, router};
