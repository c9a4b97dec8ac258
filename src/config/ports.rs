//! List of the ports on which a replica listens.

use std::fmt;
use std::net::SocketAddr;

use super::{Config, DnsProviderConfig};

/// Port on which a replica listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenPort {
    /// Listen address.
    pub address: SocketAddr,
    /// True for UDP, false for TCP.
    pub is_udp: bool,
    /// Key that sets the address.
    pub key: &'static str,
    /// Users of the port.
    pub purpose: &'static str,
}

impl fmt::Display for OpenPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = if self.is_udp { "udp" } else { "tcp" };
        write!(f, "{}/{protocol}  {} ({})", self.address, self.purpose, self.key)
    }
}

impl Config {
    /// Returns the address of the listener for HTTP-01, unless another listener serves it.
    pub fn challenge_listener(&self) -> Option<SocketAddr> {
        let address = self.acme.as_ref()?.listen?;
        let is_served = address == self.listeners.client
            || self.listeners.http.is_some_and(|http| http.port() == address.port());
        (!is_served).then_some(address)
    }

    /// Returns the ports that a replica with this configuration opens.
    #[rustfmt::skip]
    pub fn open_ports(&self) -> Vec<OpenPort> {
        let Self { listeners, derp, .. } = self;
        let challenges = self.challenge_listener();
        let dns = match &self.dns_provider {
            Some(DnsProviderConfig::Builtin(dns)) => Some(dns.listen),
            Some(DnsProviderConfig::Rfc2136(_)) | None => None,
        };
        let all = [
            (Some(listeners.client), false, "listen_addr", "clients, API and relay"),
            (listeners.http, false, "http_listen_addr", "clients without TLS"),
            (derp.listen, false, "cluster.derp.listen_addr", "relay"),
            (Some(derp.stun_listen), true, "derp.server.stun_listen_addr", "STUN"),
            (challenges, false, "tls_letsencrypt_listen", "certificate challenges"),
            (dns, false, "dns.certificates.builtin.listen_addr", "DNS challenges"),
            (dns, true, "dns.certificates.builtin.listen_addr", "DNS challenges"),
            (listeners.grpc, false, "grpc_listen_addr", "gRPC"),
            (Some(self.cluster.peer_listen), false, "cluster.peer_listen_addr", "other replicas"),
            (listeners.metrics, false, "metrics_listen_addr", "metrics and debug pages"),
        ];
        let open = |(address, is_udp, key, purpose): (Option<SocketAddr>, _, _, _)| {
            Some(OpenPort { address: address?, is_udp, key, purpose })
        };
        all.into_iter().filter_map(open).collect()
    }
}
