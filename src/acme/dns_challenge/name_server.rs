//! Sockets of the authoritative name server.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::BuiltinDnsConfig;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::funnel::FunnelNames;
use super::metrics::{DnsMetrics, Limit};
use super::tcp;
use super::zone::{AdditionalZones, REQUEST_BYTES_MAX, Transport, Zone};

/// Maximum number of datagrams in progress; more are dropped. Far below the queue of linearizable
/// reads, which clients need too.
const DATAGRAMS_MAX: usize = 256;
/// Maximum number of connections. A new one replaces the oldest, so idle ones block no resolver.
const CONNECTIONS_MAX: usize = 128;
/// Maximum duration of a connection; a resolver sends a few queries at once.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(10);
/// Pause after an error of a socket, such as a lack of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Bound name server for the base domain.
#[derive(Debug)]
pub struct NameServer {
    config: BuiltinDnsConfig,
    udp: UdpSocket,
    tcp: TcpListener,
}

impl NameServer {
    /// Binds the configured address for UDP and TCP.
    ///
    /// # Errors
    /// The address is in use, not permitted, or does not belong to this host.
    pub async fn bind(config: &BuiltinDnsConfig) -> io::Result<Self> {
        Ok(Self {
            config: config.clone(),
            udp: UdpSocket::bind(config.listen).await?,
            tcp: TcpListener::bind(config.listen).await?,
        })
    }

    /// Starts the tasks that answer queries.
    pub fn spawn(
        self,
        cluster: Cluster,
        funnel: FunnelNames,
        additional: AdditionalZones,
        metrics: DnsMetrics,
        tasks: &mut JoinSet<()>,
    ) {
        let zone = Arc::new(Zone {
            config: self.config,
            cluster,
            funnel,
            metrics,
            additional: Some(additional),
        });
        tasks.spawn(serve_udp(Arc::new(self.udp), Arc::clone(&zone)));
        tasks.spawn(serve_tcp(self.tcp, zone));
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, zone: Arc<Zone>) {
    let mut pending = JoinSet::new();
    loop {
        let mut request = Vec::with_capacity(REQUEST_BYTES_MAX);
        let Some((_, source)) = pause_on_error(socket.recv_buf_from(&mut request).await).await
        else {
            continue;
        };
        while pending.try_join_next().is_some() {}
        if pending.len() >= DATAGRAMS_MAX {
            zone.metrics.limit_hit(Limit::Datagrams);
            continue;
        }
        let socket = Arc::clone(&socket);
        let zone = Arc::clone(&zone);
        pending.spawn(async move {
            if let Some(response) = zone.respond(&request, Transport::Udp).await {
                // The resolver repeats a query that gets no response.
                let _ = socket.send_to(&response, source).await;
            }
        });
    }
}

pub(super) async fn serve_tcp(listener: TcpListener, zone: Arc<Zone>) {
    let mut connections = VecDeque::<AbortOnDropHandle<()>>::new();
    loop {
        let Some((stream, _)) = pause_on_error(listener.accept().await).await else {
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            zone.metrics.limit_hit(Limit::Connections);
            connections.pop_front();
        }
        let zone = Arc::clone(&zone);
        connections.push_back(AbortOnDropHandle::new(tokio::spawn(async move {
            let served = timeout(CONNECTION_LIFETIME, serve_connection(stream, &zone)).await;
            if served.is_err() {
                zone.metrics.limit_hit(Limit::ConnectionTime);
            }
        })));
    }
}

async fn serve_connection(mut stream: TcpStream, zone: &Zone) -> io::Result<()> {
    loop {
        let request = tcp::read(&mut stream).await?;
        let Some(response) = zone.respond(&request, Transport::Tcp).await else {
            return Ok(());
        };
        tcp::write(&mut stream, &response).await?;
    }
}

async fn pause_on_error<T>(result: io::Result<T>) -> Option<T> {
    if let Err(error) = &result {
        tracing::debug!(%error, "name server socket failed");
        sleep(ERROR_PAUSE).await;
    }
    result.ok()
}
