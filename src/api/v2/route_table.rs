//! Permission and audit action of every route of API v2. A route that is not listed is refused.

use axum::http::Method;
use hydrascale_core::rights::Area;

use super::error::unsupported;
use crate::error::ApiError;
use crate::route_table::Need::{Any, Read, ReadKeys, Write, WriteKeys};
use crate::route_table::{Route, find_in};

#[rustfmt::skip]
pub(in crate) const ROUTES: &[Route] = &[
    ("GET", "/tailnet/{tailnet}/devices", "node.list", Read(Area::Devices)),
    ("GET", "/device/{id}", "node.get", Read(Area::Devices)),
    ("DELETE", "/device/{id}", "node.delete", Write(Area::Devices)),
    ("POST", "/device/{id}/authorized", "node.set_approval", Write(Area::Devices)),
    ("POST", "/device/{id}/name", "node.rename", Write(Area::Devices)),
    ("POST", "/device/{id}/tags", "node.set_tags", Write(Area::Devices)),
    ("POST", "/device/{id}/key", "node.expire", Write(Area::Devices)),
    ("POST", "/device/{id}/expire", "node.expire", Write(Area::Devices)),
    ("POST", "/device/{id}/ip", "node.set_address", Write(Area::Devices)),
    ("GET", "/device/{id}/routes", "node.get_routes", Read(Area::Routes)),
    ("POST", "/device/{id}/routes", "node.set_routes", Write(Area::Routes)),
    ("GET", "/device/{id}/attributes", "node.get_posture", Read(Area::Posture)),
    ("POST", "/device/{id}/attributes/{attribute}", "node.set_posture", Write(Area::Posture)),
    ("DELETE", "/device/{id}/attributes/{attribute}", "node.delete_posture", Write(Area::Posture)),
    ("GET", "/tailnet/{tailnet}/acl", "policy.get", Read(Area::Policy)),
    ("POST", "/tailnet/{tailnet}/acl", "policy.set", Write(Area::Policy)),
    ("POST", "/tailnet/{tailnet}/acl/validate", "policy.check", Read(Area::Policy)),
    ("GET", "/tailnet/{tailnet}/dns/nameservers", "dns.get", Read(Area::Dns)),
    ("POST", "/tailnet/{tailnet}/dns/nameservers", "dns.set", Write(Area::Dns)),
    ("GET", "/tailnet/{tailnet}/dns/searchpaths", "dns.get", Read(Area::Dns)),
    ("POST", "/tailnet/{tailnet}/dns/searchpaths", "dns.set", Write(Area::Dns)),
    ("GET", "/tailnet/{tailnet}/dns/preferences", "dns.get", Read(Area::Dns)),
    ("POST", "/tailnet/{tailnet}/dns/preferences", "dns.set", Write(Area::Dns)),
    ("GET", "/tailnet/{tailnet}/dns/configuration", "dns.get", Read(Area::Dns)),
    ("POST", "/tailnet/{tailnet}/dns/configuration", "dns.set", Write(Area::Dns)),
    ("DELETE", "/tailnet/{tailnet}/dns/configuration", "dns.reset", Write(Area::Dns)),
    ("GET", "/tailnet/{tailnet}/dns/split-dns", "dns.get", Read(Area::Dns)),
    ("PUT", "/tailnet/{tailnet}/dns/split-dns", "dns.set", Write(Area::Dns)),
    ("PATCH", "/tailnet/{tailnet}/dns/split-dns", "dns.update_split", Write(Area::Dns)),
    ("GET", "/tailnet/{tailnet}/users", "user.list", Read(Area::Users)),
    ("GET", "/users/{id}", "user.get", Read(Area::Users)),
    ("POST", "/users/{id}/role", "user.set_role", Write(Area::Users)),
    ("POST", "/users/{id}/suspend", "user.suspend", Write(Area::Users)),
    ("POST", "/users/{id}/restore", "user.restore", Write(Area::Users)),
    ("POST", "/users/{id}/delete", "user.delete", Write(Area::Users)),
    ("GET", "/tailnet/{tailnet}/settings", "settings.get", Read(Area::Settings)),
    ("PATCH", "/tailnet/{tailnet}/settings", "settings.update", Write(Area::Settings)),
    ("DELETE", "/tailnet/{tailnet}/settings", "settings.reset", Write(Area::Settings)),
    ("GET", "/tailnet/{tailnet}/vip-services", "service.list", Any),
    ("GET", "/tailnet/{tailnet}/vip-services/{id}", "service.get", Any),
    ("PUT", "/tailnet/{tailnet}/vip-services/{id}", "service.set", Write(Area::Services)),
    ("DELETE", "/tailnet/{tailnet}/vip-services/{id}", "service.delete", Write(Area::Services)),
    ("GET", "/tailnet/{tailnet}/keys", "key.list", ReadKeys),
    ("POST", "/tailnet/{tailnet}/keys", "key.create", WriteKeys),
    ("GET", "/tailnet/{tailnet}/keys/{id}", "key.get", ReadKeys),
    ("PUT", "/tailnet/{tailnet}/keys/{id}", "key.update", Write(Area::OauthKeys)),
    ("DELETE", "/tailnet/{tailnet}/keys/{id}", "key.delete", WriteKeys),
    ("GET", "/tailnet/{tailnet}/webhooks", "webhook.list", Read(Area::Webhooks)),
    ("POST", "/tailnet/{tailnet}/webhooks", "webhook.create", Write(Area::Webhooks)),
    ("GET", "/webhooks/{id}", "webhook.get", Read(Area::Webhooks)),
    ("PATCH", "/webhooks/{id}", "webhook.update", Write(Area::Webhooks)),
    ("DELETE", "/webhooks/{id}", "webhook.delete", Write(Area::Webhooks)),
    ("POST", "/webhooks/{id}/test", "webhook.test", Write(Area::Webhooks)),
    ("POST", "/webhooks/{id}/rotate", "webhook.rotate", Write(Area::Webhooks)),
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
    ("/tailnet/{tailnet}/device-attributes", "batches of posture attributes; set each one"),
    ("/tailnet/{tailnet}/logging/configuration", "this format of the audit log; use /api/v1/audit"),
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
pub(crate) fn find(method: &Method, path: &str) -> Result<Route, ApiError> {
    match UNSUPPORTED.iter().find(|(known, _)| *known == path) {
        Some((_, feature)) => Err(unsupported(feature)),
        None => find_in(ROUTES, method, path),
    }
}
