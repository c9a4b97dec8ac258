//! Addresses and ports of the replicas and the balancer inside the namespace.

use std::net::{Ipv4Addr, SocketAddr};

/// IP address of the balancer.
pub const BALANCER_IP: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);
/// Name of the balancer in certificates from the authority.
pub const CONTROL_NAME: &str = "control.test";
/// Number of replica addresses.
pub const REPLICAS_MAX: usize = 6;
/// Address at which official clients expect their certificate authority.
pub const ACME_ADDRESS: &str = "127.0.0.1:14000";

/// Port of every replica for clients; also the port of the balancer.
pub const CLIENT_PORT: u16 = 8080;
/// Port of the balancer that redirects plain HTTP to TLS. Clients try it before TLS.
pub const REDIRECT_PORT: u16 = 80;
/// Port of every replica for metrics.
pub const METRICS_PORT: u16 = 9090;
/// gRPC port of a replica.
pub const GRPC_PORT: u16 = 50443;
/// Port of every replica for other replicas.
pub const PEER_PORT: u16 = 7443;
/// Port of every replica's relay.
pub const RELAY_PORT: u16 = 8443;
/// UDP port of every replica's STUN responder.
pub const STUN_PORT: u16 = 3478;

/// Returns the IP address of replica `index` (0, 1, ...).
pub fn replica_ip(index: usize) -> Ipv4Addr {
    let last = u8::try_from(11 + index).unwrap_or(u8::MAX);
    Ipv4Addr::new(10, 99, 0, last)
}

/// Returns the address of the balancer, which clients connect to.
pub fn balancer_address() -> SocketAddr {
    SocketAddr::from((BALANCER_IP, CLIENT_PORT))
}
