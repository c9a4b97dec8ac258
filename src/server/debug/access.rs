//! Access rules of the debug pages, which are headscale's.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Query, Request, State};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hydrascale_config::DebugAccess;
use ipnet::{Ipv4Net, Ipv6Net};
use serde::Deserialize;
use subtle::ConstantTimeEq;

const TAILNET_V4: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
const TAILNET_V6: Ipv6Net =
    Ipv6Net::new_assert(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0), 48);
/// Part of [`TAILNET_V4`] that ChromeOS uses.
const CHROME_OS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 115, 92, 0), 23);

pub(super) async fn check(
    State(access): State<Arc<DebugAccess>>,
    request: Request,
    next: Next,
) -> Response {
    let remote = request.extensions().get::<ConnectInfo<SocketAddr>>();
    // The address of a proxy says nothing about its caller.
    let mut allowed = !request.headers().contains_key("x-forwarded-for")
        && remote.is_some_and(|remote| is_trusted(&access, remote.ip().to_canonical()));
    if !allowed
        && request.method() == Method::GET
        && let Some(path) = &access.key_path
    {
        allowed = has_key(request.uri(), path).await;
    }
    if allowed {
        return next.run(request).await;
    }
    let text = "debug access denied: connect directly from loopback, the tailnet or TS_DEBUG_TRUSTED_CIDRS\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

fn is_trusted(access: &DebugAccess, address: IpAddr) -> bool {
    let in_tailnet = match address {
        IpAddr::V4(address) => TAILNET_V4.contains(&address) && !CHROME_OS.contains(&address),
        IpAddr::V6(address) => TAILNET_V6.contains(&address),
    };
    in_tailnet
        || address.is_loopback()
        || access.networks.iter().any(|network| network.contains(&address))
}

async fn has_key(uri: &Uri, path: &Path) -> bool {
    #[derive(Deserialize)]
    struct Key {
        debugkey: String,
    }
    let Ok(Query(Key { debugkey })) = Query::try_from_uri(uri) else {
        return false;
    };
    let stored = tokio::fs::read(path).await.unwrap_or_default();
    !debugkey.is_empty() && bool::from(stored.trim_ascii().ct_eq(debugkey.as_bytes()))
}
