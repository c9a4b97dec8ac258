//! Paths of the control protocol inside a session.

use axum::http::Method;

use crate::lock::LockRoute;

/// Route inside a session. The authority is ignored: clients send several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// `tailcfg.RegisterRequest`
    Register,
    /// `tailcfg.MapRequest`
    Map,
    /// `tailcfg.QueryFeatureRequest`
    QueryFeature,
    /// `tailcfg.SetDNSRequest`
    SetDns,
    /// Answer to a `tailcfg.PingRequest`
    C2n,
    /// `tailcfg.TokenRequest`
    IdToken,
    /// `tailcfg.SetDeviceAttributesRequest`
    SetDeviceAttr,
    /// `tailcfg.WebClientAuthResponse`
    WebClient,
    /// `tailcfg.HealthChangeRequest`
    UpdateHealth,
    /// `tailcfg.TKA…Request`
    Lock(LockRoute),
    /// `tailcfg.AuditLogRequest`
    AuditLog,
    /// `tailcfg.SSHAction`
    SshAction,
    /// `tailcfg.SSHEventNotifyRequest`
    SshNotify,
    /// Machine key and nodes of the session, for diagnosis.
    Whoami,
    /// Part of the protocol but not supported, with the reason.
    Unsupported(&'static str),
    /// The path exists, but not with this method.
    WrongMethod,
    /// Not a path of the protocol.
    Unknown,
}

impl Route {
    /// Returns the route for a method and a path.
    pub(super) fn find(method: &Method, path: &str) -> Self {
        let Some(path) = path.strip_prefix("/machine/") else {
            return Self::Unknown;
        };
        let (wanted, route) = match path {
            "register" => (Method::POST, Self::Register),
            "map" => (Method::POST, Self::Map),
            "update-health" => (Method::POST, Self::UpdateHealth),
            "audit-log" => (Method::POST, Self::AuditLog),
            "whoami" => (Method::GET, Self::Whoami),
            "set-dns" => (Method::POST, Self::SetDns),
            "feature/query" => (Method::POST, Self::QueryFeature),
            "id-token" => (Method::POST, Self::IdToken),
            "ssh/notify" => (Method::POST, Self::SshNotify),
            "set-device-attr" => (Method::PATCH, Self::SetDeviceAttr),
            _ if path.starts_with("webclient/") => (Method::POST, Self::WebClient),
            _ if path.starts_with("ssh/action/") => (Method::GET, Self::SshAction),
            _ if path == "c2n" || path.starts_with("c2n/") => (Method::POST, Self::C2n),
            // Any method, and any path of a future client.
            _ => match LockRoute::find(path) {
                Some(route) => (Method::GET, Self::Lock(route)),
                None => return Self::Unsupported("this server does not support this request"),
            },
        };
        if *method == wanted { route } else { Self::WrongMethod }
    }

    /// Returns the name for metrics.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::Map => "map",
            Self::QueryFeature => "feature-query",
            Self::SetDns => "set-dns",
            Self::C2n => "c2n",
            Self::IdToken => "id-token",
            Self::SetDeviceAttr => "set-device-attr",
            Self::WebClient => "webclient",
            Self::UpdateHealth => "update-health",
            Self::Lock(_) => "tka",
            Self::AuditLog => "audit-log",
            Self::SshAction => "ssh-action",
            Self::SshNotify => "ssh-notify",
            Self::Whoami => "whoami",
            Self::Unsupported(_) => "unsupported",
            Self::WrongMethod => "wrong-method",
            Self::Unknown => "unknown",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_of_the_protocol_has_an_answer() {
        let find = |method: &str, path: &str| Route::find(&method.parse().unwrap(), path);
        assert_eq!(find("POST", "/machine/register"), Route::Register);
        assert_eq!(find("POST", "/machine/map"), Route::Map);
        assert_eq!(find("GET", "/machine/map"), Route::WrongMethod);
        let action = "/machine/ssh/action/1/to/2";
        assert_eq!(find("GET", action), Route::SshAction);
        assert_eq!(find("POST", action), Route::WrongMethod);
        for path in ["/machine/nothing", "/machine/tka/nothing", "/machine/"] {
            assert!(matches!(find("POST", path), Route::Unsupported(_)), "{path}");
        }
        assert_eq!(find("POST", "/register"), Route::Unknown);
    }
}
