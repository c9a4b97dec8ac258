//! Listeners of a replica, bound before anything else starts, so that a wrong address is reported
//! immediately.

pub(crate) mod acceptors;
pub(crate) mod capacity;
mod client_port;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod local_socket;
mod socket_authority;
pub(crate) mod tls;

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use hydrascale_acme::dns_challenge::NameServer;
use hydrascale_config::{Config, DnsProviderConfig};
use hydrascale_relay::derp::RelayListener;
use hydrascale_relay::stun::StunSockets;
use tokio::net::{TcpListener, UnixListener};

use self::client_port::ClientPort;
use super::error::ServeError;

/// Listeners for clients, relay, STUN, local administration and metrics.
pub(super) struct Listeners {
    pub(super) clients: ClientListeners,
    pub(super) metrics: Option<TcpListener>,
    pub(super) relay: Option<RelayListener>,
    pub(super) stun: StunSockets,
}

/// Listeners for clients and for local administration, which serve the same routes.
pub(super) struct ClientListeners {
    pub(super) port: ClientPort,
    /// Port of `http_listen_addr`.
    pub(super) http: Option<ClientPort>,
    pub(super) local_socket: UnixListener,
    /// Name server for the challenges of clients.
    pub(super) name_server: Option<NameServer>,
}

impl Listeners {
    /// Binds all listeners, or none.
    ///
    /// # Errors
    /// An address is in use or does not belong to this host.
    pub(super) async fn bind(config: &Config) -> Result<Self, ServeError> {
        let listeners = &config.listeners;
        let metrics = match listeners.metrics {
            Some(addr) => Some(listen("metrics", addr).await?),
            None => None,
        };
        let bind_port =
            |addr| ClientPort::bind(addr).map_err(|source| cannot_listen("clients", addr, source));
        let port = bind_port(listeners.client)?;
        let http = listeners.http.map(bind_port).transpose()?;
        let bind = |addr| {
            RelayListener::bind(addr).map_err(|error| cannot_listen("the relay", addr, error))
        };
        let relay = config.derp.listen.map(bind).transpose()?;
        let stun_addr = config.derp.stun_listen;
        let stun = StunSockets::bind(stun_addr)
            .map_err(|source| cannot_listen("STUN", stun_addr, source))?;
        let name_server = match &config.dns_provider {
            Some(DnsProviderConfig::Builtin(dns)) => {
                let bound = NameServer::bind(dns).await;
                Some(bound.map_err(|source| cannot_listen("DNS", dns.listen, source))?)
            }
            Some(DnsProviderConfig::Rfc2136(_)) | None => None,
        };
        let unix_socket = &listeners.unix_socket;
        let local_socket = local_socket::bind(unix_socket, listeners.unix_socket_mode)
            .await
            .map_err(|source| ServeError::Socket { path: unix_socket.clone(), source })?;
        Ok(Self {
            clients: ClientListeners { port, http, local_socket, name_server },
            metrics,
            relay,
            stun,
        })
    }
}

/// Binds a TCP listener; `what` names its purpose in the error.
///
/// # Errors
/// The address is in use or does not belong to this host.
pub(super) async fn listen(
    what: &'static str,
    addr: SocketAddr,
) -> Result<TcpListener, ServeError> {
    bind(addr).await.map_err(|source| cannot_listen(what, addr, source))
}

/// Binds `addr`; `[::]` is replaced by `0.0.0.0` on a host without IPv6.
pub(super) async fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(addr).await {
        Err(error)
            if addr.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != ErrorKind::AddrInUse =>
        {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, addr.port())).await
        }
        bound => bound,
    }
}

/// Creates the error of a listener; `what` names its purpose.
pub(super) const fn cannot_listen(
    what: &'static str,
    addr: SocketAddr,
    source: io::Error,
) -> ServeError {
    ServeError::Listen { what, addr, source }
}
