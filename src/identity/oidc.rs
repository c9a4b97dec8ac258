//! Single sign-on with OpenID Connect: the pages of a login, the client of the identity providers,
//! and the token refresh. Design decisions: `oidc/DESIGN.md`.
//!
//! ```text
//! /register/ID, /auth/ID -> /oidc/start -> provider -> /oidc/callback -> /oidc/confirm
//! ```

mod admin_pages;
mod admin_task;
mod attempt;
mod candidate;
mod claims;
mod cli_tokens;
mod client_check;
mod confirmation;
mod context;
mod discovery;
mod failure;
mod grant;
mod group_names;
mod guests;
mod http;
mod id_token;
mod limits;
mod metrics;
mod mock;
mod monitor;
mod offline;
mod pace;
mod provider;
mod purpose;
mod refresh;
mod revocation;
mod round;
mod routes;
mod shared_tokens;
mod sign_in;
mod stored;
mod test_sign_in;
mod token_end;
mod tokens;
mod visit;

#[cfg(test)]
mod tests;

pub use self::client_check::check_client;
pub use self::context::Sso;
pub use self::failure::Failure;
pub use self::metrics::OidcMetrics;
pub use self::mock::{MockProvider, MockUser};
pub use self::monitor::alarms_of;
pub use self::provider::{check_available, check_client_secret};
pub use self::sign_in::tailnet_of_callback;
pub use self::stored::{StoredProviderError, open_provider, seal_provider, with_stored_provider};
pub use self::test_sign_in::TestId;
