//! Permission and audit action of every route. A route that is not listed is refused for all
//! callers, even on the local socket, so its first test fails.

use axum::http::Method;
use hydrascale_core::rights::Area::{
    ApiKeys, Audit, AuthKeys, Cluster, Devices, Dns, Policy, Posture, Routes, Secrets, Settings,
    Users,
};
use hydrascale_core::rights::{Area, Rights};

use self::Need::{Any, Operate, Read, Write};
use super::error::{self, ApiError, ErrorKind};

/// Permission that a route needs, and the way in which it is recorded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need {
    /// Any valid key is enough.
    Any,
    /// The route changes nothing.
    Read(Area),
    /// The route proposes commands, each of which contains its audit record.
    Write(Area),
    /// The effect is not a command, so the request is recorded before it is executed.
    Operate(Area),
    /// Like `Read` of pre-auth keys or of OAuth clients; the handler requires the one that applies.
    ReadKeys,
    /// The same for `Write`.
    WriteKeys,
}

impl Need {
    pub(super) const fn rights(self) -> Rights {
        match self {
            Any => Rights::NONE,
            Read(area) => Rights::read(area),
            Write(area) | Operate(area) => Rights::write(area),
            Self::ReadKeys => Rights::read(AuthKeys),
            Self::WriteKeys => Rights::write(AuthKeys),
        }
    }

    /// Returns the rights that the route needs from a caller who has `held`.
    pub(super) fn rights_for(self, held: Rights) -> Rights {
        let other = match self {
            Self::ReadKeys => Rights::read(Area::OauthKeys),
            Self::WriteKeys => Rights::write(Area::OauthKeys),
            Any | Read(_) | Write(_) | Operate(_) => return self.rights(),
        };
        if held.covers(other) {
            other
        } else {
            self.rights()
        }
    }

    pub(super) const fn has_effect(self) -> bool {
        matches!(self, Write(_) | Operate(_) | Self::WriteKeys)
    }
}

/// Method, path, audit action and permission.
pub(super) type Route = (&'static str, &'static str, &'static str, Need);

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    ("GET", "/health", "health.get", Any),
    ("GET", "/session", "session.get", Any),
    ("DELETE", "/session", "session.delete", Any),
    ("GET", "/audit", "audit.list", Read(Audit)),
    ("GET", "/user", "user.list", Read(Users)),
    ("POST", "/user", "user.create", Write(Users)),
    ("DELETE", "/user/{id}", "user.delete", Write(Users)),
    ("POST", "/user/{id}/rename/{name}", "user.rename", Write(Users)),
    ("POST", "/user/{id}/role/{role}", "user.set_role", Write(Users)),
    ("POST", "/user/{id}/suspend", "user.suspend", Write(Users)),
    ("POST", "/user/{id}/restore", "user.restore", Write(Users)),
    ("GET", "/oidc/grace", "grace.get", Read(Users)),
    ("POST", "/oidc/grace/end", "grace.end", Write(Users)),
    ("POST", "/oidc/grace/lift", "grace.lift", Write(Users)),
    ("POST", "/oidc/test", "oidc_test.start", Write(Users)),
    ("GET", "/oidc/test/{id}", "oidc_test.get", Read(Users)),
    ("GET", "/preauthkey", "preauthkey.list", Read(AuthKeys)),
    ("POST", "/preauthkey", "preauthkey.create", Write(AuthKeys)),
    ("DELETE", "/preauthkey", "preauthkey.delete", Write(AuthKeys)),
    ("POST", "/preauthkey/expire", "preauthkey.expire", Write(AuthKeys)),
    ("GET", "/apikey", "apikey.list", Read(ApiKeys)),
    ("POST", "/apikey", "apikey.create", Write(ApiKeys)),
    ("POST", "/apikey/scoped", "apikey.create", Write(ApiKeys)),
    ("POST", "/apikey/expire", "apikey.expire", Write(ApiKeys)),
    ("DELETE", "/apikey/{prefix}", "apikey.delete", Write(ApiKeys)),
    ("GET", "/node", "node.list", Read(Devices)),
    ("GET", "/node/{id}", "node.get", Read(Devices)),
    ("DELETE", "/node/{id}", "node.delete", Write(Devices)),
    ("POST", "/node/{id}/approve", "node.approve", Write(Devices)),
    ("POST", "/node/{id}/expire", "node.expire", Write(Devices)),
    ("POST", "/node/{id}/rename/{name}", "node.rename", Write(Devices)),
    ("POST", "/node/{id}/user", "node.move", Write(Devices)),
    ("POST", "/node/{id}/tags", "node.set_tags", Write(Devices)),
    ("POST", "/node/{id}/approve_routes", "node.set_routes", Write(Routes)),
    ("GET", "/node/{id}/posture", "node.get_posture", Read(Posture)),
    ("POST", "/node/{id}/posture", "node.set_posture", Write(Posture)),
    ("GET", "/node/{id}/attributes", "node.get_attributes", Read(Policy)),
    ("POST", "/node/{id}/attributes", "node.set_attributes", Write(Policy)),
    ("POST", "/node/{id}/debug/ping", "node.ping", Read(Devices)),
    ("GET", "/node/{id}/debug/prefs", "node.get_prefs", Read(Devices)),
    ("POST", "/node/{id}/debug/sockstats", "node.sockstats", Operate(Devices)),
    ("POST", "/node/{id}/debug/log", "node.set_log", Operate(Devices)),
    ("POST", "/node/backfillips", "addresses.backfill", Write(Devices)),
    ("POST", "/node/register", "node.register", Write(Devices)),
    ("GET", "/auth", "auth.list", Read(Devices)),
    ("POST", "/auth/register", "node.register", Write(Devices)),
    ("POST", "/auth/approve", "auth.approve", Write(Devices)),
    ("POST", "/auth/reject", "auth.reject", Write(Devices)),
    ("POST", "/debug/node", "auth.debug", Write(Devices)),
    ("GET", "/device-approval", "device_approval.get", Read(Settings)),
    ("PUT", "/device-approval", "device_approval.set", Write(Settings)),
    ("GET", "/dns/record", "dns.list", Read(Dns)),
    ("POST", "/dns/record", "dns.create", Write(Dns)),
    ("DELETE", "/dns/record/{name}", "dns.delete", Write(Dns)),
    ("GET", "/policy", "policy.get", Read(Policy)),
    ("PUT", "/policy", "policy.set", Write(Policy)),
    ("POST", "/policy/check", "policy.check", Read(Policy)),
    ("GET", "/policy/explain", "policy.explain", Read(Policy)),
    ("GET", "/policy/access", "policy.access", Read(Policy)),
    ("POST", "/policy/preview", "policy.preview", Read(Policy)),
    ("GET", "/policy/history", "policy.list", Read(Policy)),
    ("GET", "/policy/history/{version}", "policy.get", Read(Policy)),
    ("POST", "/policy/rollback", "policy.roll_back", Write(Policy)),
    ("POST", "/import", "tailnet.import", Operate(Secrets)),
    ("GET", "/export", "tailnet.export", Operate(Secrets)),
    ("GET", "/certificate", "certificate.status", Read(Cluster)),
    ("POST", "/certificate/enable", "certificate.enable", Write(Cluster)),
    ("POST", "/certificate/disable", "certificate.disable", Write(Cluster)),
    ("POST", "/certificate/renew", "certificate.renew", Write(Cluster)),
    ("GET", "/cluster/status", "cluster.status", Read(Cluster)),
    ("GET", "/cluster/digest", "cluster.digest", Read(Cluster)),
    ("GET", "/cluster/backup", "cluster.backup", Operate(Secrets)),
    ("GET", "/cluster/join-token", "join_token.list", Read(Cluster)),
    ("POST", "/cluster/join-token", "join_token.create", Operate(Secrets)),
    ("DELETE", "/cluster/join-token/{id}", "join_token.revoke", Operate(Cluster)),
    ("POST", "/cluster/sealing-key", "cluster.reseal", Operate(Secrets)),
    ("POST", "/cluster/token-key", "cluster.rotate_token_key", Write(Cluster)),
    ("GET", "/cluster/time", "cluster.preview_time", Operate(Secrets)),
    ("POST", "/cluster/time", "cluster.reset_time", Write(Secrets)),
    ("POST", "/cluster/certificates", "cluster.renew_certificates", Operate(Cluster)),
    ("POST", "/cluster/authority", "cluster.rotate_authority", Operate(Cluster)),
    ("POST", "/cluster/leader", "cluster.transfer_leader", Operate(Cluster)),
    ("POST", "/cluster/upgrade/finalize", "cluster.finalize_upgrade", Operate(Cluster)),
    ("POST", "/cluster/replica/{id}/promote", "replica.promote", Operate(Cluster)),
    ("POST", "/cluster/replica/{id}/demote", "replica.demote", Operate(Cluster)),
    ("POST", "/cluster/replica/{id}/remove", "replica.remove", Operate(Cluster)),
    ("POST", "/cluster/replica/{id}/replace", "replica.replace", Operate(Cluster)),
    ("POST", "/cluster/replica/{id}/drain", "replica.drain", Write(Cluster)),
    ("POST", "/cluster/replica/{id}/undrain", "replica.undrain", Write(Cluster)),
];

/// Paths that accept a key that is limited to users or tags. Their `{id}` is that of a node, which
/// `authorize` checks; their handlers check everything else.
pub(super) const FOR_LIMITED_KEYS: &[&str] = &[
    "/health",
    "/session",
    "/node",
    "/node/{id}",
    "/node/{id}/expire",
    "/node/{id}/rename/{name}",
    "/node/{id}/tags",
    "/preauthkey",
    "/preauthkey/expire",
];

/// Returns the entry for the path that the router has matched.
pub(super) fn find(method: &Method, matched: Option<&str>) -> Result<Route, ApiError> {
    let path = matched.and_then(|path| path.strip_prefix("/api/v1"));
    find_in(ROUTES, method, path.ok_or_else(error::no_such_route)?)
}

/// Returns the entry of a table for a path without the API's prefix.
pub(super) fn find_in(table: &[Route], method: &Method, path: &str) -> Result<Route, ApiError> {
    let method = if method == Method::HEAD {
        "GET"
    } else {
        method.as_str()
    };
    let mut routes = table.iter().filter(|route| route.1 == path).peekable();
    if routes.peek().is_none() {
        let detail = format!("{path} has no permission in the table of API routes");
        return Err(ApiError::new(ErrorKind::Forbidden, detail));
    }
    let route = routes.find(|route| route.0 == method);
    route.copied().ok_or_else(error::method_not_allowed)
}
