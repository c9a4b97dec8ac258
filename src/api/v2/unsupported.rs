//! Paths of Tailscale's API that respond with 501.

use axum::Router;
use axum::routing::MethodRouter;
use hydrascale_api_types::V2;

use super::error::unsupported;
use crate::error::ApiError;
use crate::state::ApiState;

/// Paths and their features.
#[rustfmt::skip]
const UNSUPPORTED: &[(&str, &str)] = &[
    ("/tailnet/{tailnet}/contacts", "contacts: it sends no e-mail"),
    ("/tailnet/{tailnet}/contacts/{*rest}", "contacts: it sends no e-mail"),
    ("/tailnet/{tailnet}/posture/integrations", "this API for integrations; use /api/v1/posture/inventory"),
    ("/posture/integrations/{id}", "this API for integrations; use /api/v1/posture/inventory"),
    ("/tailnet/{tailnet}/logging/configuration", "this format of the audit log; use /api/v1/audit"),
    ("/tailnet/{tailnet}/logging/network", "this format of connection logs; use /api/v1/connection"),
    ("/tailnet/{tailnet}/logging/{type}/stream/status", "this status; use /api/v1/log-stream"),
    ("/tailnet/{tailnet}/aws-external-id", "AWS roles; stream logs with an access key"),
    ("/tailnet/{tailnet}/aws-external-id/{*rest}", "AWS roles; stream logs with an access key"),
    ("/tailnet/{tailnet}/acl/preview", "previews of rules; use `hydrascale policy explain`"),
    ("/tailnet/{tailnet}/oauth-apps", "OAuth apps; use an OAuth client"),
    ("/tailnet/{tailnet}/oauth-apps/{*rest}", "OAuth apps; use an OAuth client"),
    ("/tailnet/{tailnet}/user-invites", "this API for invitations; use /api/v1/user/invite"),
    ("/user-invites/{*rest}", "this API for invitations; use /api/v1/user/invite"),
    ("/users/{id}/approve", "approval of users"),
    ("/device/{id}/device-invites", "sharing devices"),
    ("/device-invites/{*rest}", "sharing devices"),
];

/// Adds the paths without a handler: [`check`] refuses them once the router has matched them.
pub(super) fn add(router: Router<ApiState>) -> Router<ApiState> {
    let add =
        |router: Router<ApiState>, (path, _): &(&str, _)| router.route(path, MethodRouter::new());
    UNSUPPORTED.iter().fold(router, add)
}

/// Refuses the path that the router has matched if it is one of these.
pub(crate) fn check(matched: &str) -> Result<(), ApiError> {
    let path = matched.strip_prefix(V2);
    match UNSUPPORTED.iter().find(|(known, _)| Some(*known) == path) {
        Some((_, feature)) => Err(unsupported(feature)),
        None => Ok(()),
    }
}
