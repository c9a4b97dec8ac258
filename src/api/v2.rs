//! API v2, compatible with Tailscale's public API. It shares authentication, permissions, audit
//! records and errors with v1; see `v2/DESIGN.md`.

mod device_json;
mod devices;
mod dns;
mod error;
mod keys;
pub(super) mod oauth_token;
mod policy;
mod posture;
pub(super) mod route_table;
mod services;
mod settings;
mod tailnet;
mod users;
mod webhooks;

#[cfg(test)]
mod tests;

use axum::{Router, middleware, routing};

pub(super) use self::error::render_error;
use super::state::ApiState;

/// Path below which the routes are served.
pub(super) const PREFIX: &str = "/api/v2";

/// Returns the routes that need authentication.
pub(super) fn routes(api: &ApiState) -> Router<ApiState> {
    let mut routes = Router::new()
        .merge(devices::routes())
        .merge(posture::routes())
        .merge(keys::routes())
        .merge(policy::routes())
        .merge(dns::routes())
        .merge(users::routes())
        .merge(settings::routes())
        .merge(services::routes())
        .merge(webhooks::routes());
    for (path, _) in route_table::UNSUPPORTED {
        // The route table refuses these paths, once the router has matched them.
        routes = routes.route(path, routing::MethodRouter::new());
    }
    routes.layer(middleware::from_fn_with_state(api.clone(), tailnet::check))
}
