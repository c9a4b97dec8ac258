//! API v2, compatible with Tailscale's public API. It shares authentication, permissions, audit
//! records and errors with v1; see `v2/DESIGN.md`.

mod device_json;
mod devices;
pub(crate) mod dns;
mod error;
pub(crate) mod keys;
mod log_streams;
pub(super) mod oauth_token;
mod policy;
mod posture;
pub(crate) mod services;
mod settings;
mod tailnet;
mod tailnets;
mod token_exchange;
pub(super) mod unsupported;
mod users;
pub(crate) mod webhooks;

#[cfg(test)]
mod tests;

use axum::{Router, middleware};

pub(super) use self::device_json::DeviceView;
pub(super) use self::error::{ErrorBody, render_error};
use super::routes::Routes;
use super::state::ApiState;

/// Returns the routes that need authentication.
pub(super) fn router(api: &ApiState) -> Router<ApiState> {
    let check_tailnet = middleware::from_fn_with_state(api.clone(), tailnet::check);
    unsupported::add(routes().into_router()).layer(check_tailnet)
}

pub(super) fn routes() -> Routes {
    Routes::default()
        .merge(devices::routes())
        .merge(posture::routes())
        .merge(policy::routes())
        .merge(dns::routes())
        .merge(users::routes())
        .merge(settings::routes())
        .merge(services::routes())
        .merge(keys::routes())
        .merge(webhooks::routes())
        .merge(log_streams::routes())
        .merge(tailnets::routes())
}
