//! Permission and audit action of every route of API v2. A route that is not listed is refused.

use axum::http::Method;
use hydrascale_core::rights::Area;

use super::error::unsupported;
use crate::api::error::ApiError;
use crate::api::route_table::Need::{Any, Write};
use crate::api::route_table::{Route, find_in};

#[rustfmt::skip]
pub(in crate::api) const ROUTES: &[Route] = &[
    ("GET", "/tailnet/{tailnet}/vip-services", "service.list", Any),
    ("GET", "/tailnet/{tailnet}/vip-services/{id}", "service.get", Any),
    ("PUT", "/tailnet/{tailnet}/vip-services/{id}", "service.set", Write(Area::Services)),
    ("DELETE", "/tailnet/{tailnet}/vip-services/{id}", "service.delete", Write(Area::Services)),
];

/// Paths of Tailscale's API that respond with 501, and their features.
#[rustfmt::skip]
pub(super) const UNSUPPORTED: &[(&str, &str)] = &[
    ("/organizations/{*rest}", "several tailnets"),
    ("/tailnet/{tailnet}", "deleting the tailnet"),
    ("/tailnet/{tailnet}/contacts", "contacts: it sends no e-mail"),
    ("/tailnet/{tailnet}/contacts/{*rest}", "contacts: it sends no e-mail"),
    ("/tailnet/{tailnet}/posture/integrations", "posture integrations; set posture attributes"),
    ("/posture/integrations/{id}", "posture integrations; set posture attributes"),
    ("/tailnet/{tailnet}/logging/network", "network flow logs"),
    ("/tailnet/{tailnet}/logging/network/{*rest}", "network flow logs"),
    ("/tailnet/{tailnet}/logging/configuration/{*rest}", "log streaming"),
    ("/tailnet/{tailnet}/aws-external-id", "log streaming"),
    ("/tailnet/{tailnet}/aws-external-id/{*rest}", "log streaming"),
    ("/tailnet/{tailnet}/acl/preview", "previews of rules; use `hydrascale policy explain`"),
    ("/tailnet/{tailnet}/user-invites", "invitations"),
    ("/user-invites/{*rest}", "invitations"),
    ("/users/{id}/approve", "approval of users"),
    ("/device/{id}/device-invites", "sharing devices"),
    ("/device-invites/{*rest}", "sharing devices"),
];

/// Returns the entry for the path that the router has matched.
pub(in crate::api) fn find(method: &Method, path: &str) -> Result<Route, ApiError> {
    match UNSUPPORTED.iter().find(|(known, _)| *known == path) {
        Some((_, feature)) => Err(unsupported(feature)),
        None => find_in(ROUTES, method, path),
    }
}
