//! Network location of a client, as far as it is known: for rate limits that keep one client from
//! using up the limit of all.

use std::fmt::Display;
use std::net::IpAddr;

use axum::http::{Extensions, HeaderMap};
use hydrascale_connections::Source;
use ipnet::IpNet;

use crate::acceptor::Connection;

/// Header to which proxies append the address of their caller.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// Address of a client for limits, logs and the audit log; an extension of each request on the
/// public listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAddress(pub IpAddr);

impl ClientAddress {
    /// Returns the address or IPv6 network by which the client is limited; `None` for a private
    /// address, which may belong to a load balancer.
    pub fn network(self) -> Option<IpAddr> {
        let source = Source::from(self.0);
        source.is_public().then(|| source.address())
    }

    /// Returns the address that a trusted proxy reports, or else `remote`.
    pub fn of(remote: IpAddr, headers: &HeaderMap, proxies: &[IpNet]) -> Self {
        let remote = remote.to_canonical();
        let is_proxy = |address: &IpAddr| proxies.iter().any(|net| net.contains(address));
        let reported = is_proxy(&remote).then(|| forwarded(headers, is_proxy));
        Self(reported.flatten().unwrap_or(remote))
    }

    /// Returns the source of the address; `None` for the address of a proxy, which all clients
    /// share.
    pub fn source(self, proxies: &[IpNet]) -> Option<Source> {
        let is_proxy = proxies.iter().any(|net| net.contains(&self.0));
        (!is_proxy).then(|| self.0.into())
    }
}

/// Logs the refusal of a request with these extensions, at info level once per minute and source.
pub fn report_refusal(extensions: &Extensions, reason: &dyn Display) {
    let client = extensions.get::<ClientAddress>();
    if let Some((connection, client)) = extensions.get::<Connection>().zip(client) {
        connection.permit.limiter().report(client.0.into(), reason);
    }
}

/// Returns the last address that is not one of the trusted proxies: a client can forge everything
/// before it.
fn forwarded(headers: &HeaderMap, is_proxy: impl Fn(&IpAddr) -> bool) -> Option<IpAddr> {
    let lines = headers.get_all(FORWARDED_FOR).into_iter().rev();
    for line in lines {
        for entry in line.to_str().ok()?.rsplit(',') {
            let address = entry.trim().parse::<IpAddr>().ok()?.to_canonical();
            if !is_proxy(&address) {
                return Some(address);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(remote: &str, forwarded_for: &[&str], proxies: &[&str]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for line in forwarded_for {
            headers.append(FORWARDED_FOR, line.parse().unwrap());
        }
        let proxies: Vec<IpNet> = proxies.iter().map(|net| net.parse().unwrap()).collect();
        let client = ClientAddress::of(remote.parse().unwrap(), &headers, &proxies);
        client.source(&proxies).map(|source| source.to_string())
    }

    #[test]
    fn only_a_trusted_proxy_reports_the_address_of_a_client() {
        let proxies = ["10.0.0.0/8", "198.51.100.7/32"];
        let reported = |remote, lines: &[&str]| source(remote, lines, &proxies);
        let client = Some("192.0.2.1".to_owned());
        assert_eq!(reported("10.0.0.1", &["192.0.2.1"]), client);
        assert_eq!(reported("10.0.0.1", &["6.6.6.6, 192.0.2.1, 10.0.0.9"]), client);
        assert_eq!(reported("10.0.0.1", &["6.6.6.6", "192.0.2.1"]), client);
        assert_eq!(reported("192.0.2.1", &["6.6.6.6"]), client);
        for nothing in [&[][..], &["6.6.6.6, unknown"], &["10.0.0.9"]] {
            assert_eq!(reported("10.0.0.1", nothing), None);
        }
        assert_eq!(reported("198.51.100.7", &[]), None, "a balancer without headers");
    }
}
