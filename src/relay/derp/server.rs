//! Relay server: accept loop, certificate renewal, drain and shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::tasks::{Tasks, joined};
use hydrascale_types::Timestamp;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use super::close_reason::CloseReason;
use super::connection;
use super::forwarding::ForwardingThreads;
use super::handle::RelayHandle;
use super::health::RelayHealth;
use super::limits::{ACCEPT_RETRY_DELAY, DRAIN_TIMEOUT};
use super::listener::RelayListener;
use super::relay::{Relay, RelayConfig};

/// Running relay, which owns all of its tasks and threads. Dropping it aborts them.
pub struct RelayServer {
    relay: Arc<Relay>,
    local_addr: Option<SocketAddr>,
    /// Tasks that run as long as the relay accepts connections.
    tasks: Tasks,
    _threads: ForwardingThreads,
}

impl RelayServer {
    /// Starts the relay, and serves the connections of `listener` if it has a separate port.
    ///
    /// # Errors
    /// The listener has no address, or the process has no file descriptors left.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn start(listener: Option<RelayListener>, config: RelayConfig) -> std::io::Result<Self> {
        let local_addr = listener.as_ref().map(RelayListener::local_addr).transpose()?;
        let (threads, forwarding) = ForwardingThreads::start()?;
        let relay = Arc::new(Relay::new(config, forwarding));
        let mut tasks = JoinSet::new();
        tasks.spawn(relay.track(accept_connections(Arc::clone(&relay), listener)));
        tasks.spawn(relay.track(refresh_certificate(Arc::clone(&relay))));
        tracing::info!(addr = local_addr.map(tracing::field::display), "relay started");
        Ok(Self { relay, local_addr, tasks: Tasks::new("the relay", tasks), _threads: threads })
    }

    /// Returns the address of the separate port.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.local_addr
    }

    /// Returns a handle for the other parts of the replica; it does not keep the relay running.
    pub fn handle(&self) -> RelayHandle {
        RelayHandle::new(Arc::clone(&self.relay))
    }

    /// Waits until the accept loop or the certificate task has ended, because of a drain or a
    /// fault, and returns the reason.
    pub async fn ended(&self) -> String {
        self.tasks.ended().await
    }

    /// Stops accepting and closes the connections one after another over `duration`, so that their
    /// clients do not all connect to other relays at once. Returns when no connection is left, or
    /// one second later.
    pub async fn drain(&self, duration: Duration) {
        self.relay.start_draining();
        self.relay.close_gradually(duration).await;
        let _ = timeout(DRAIN_TIMEOUT, self.relay.wait_until_empty()).await;
    }

    /// Shuts down the relay: requests every connection to close, and aborts those still open after
    /// `limit`.
    pub async fn shutdown(self, limit: Duration) {
        let relay = &self.relay;
        relay.start_draining();
        for client in relay.clients.all() {
            client.queue.close(CloseReason::ShuttingDown);
        }
        relay.tasks.close();
        if timeout(limit, relay.wait_until_empty()).await.is_err() {
            tracing::warn!(
                clients = relay.clients.all().len(),
                "relay connections aborted at shutdown"
            );
        }
        relay.abort.cancel();
        relay.tasks.wait().await;
        tracing::info!("relay stopped");
    }
}

impl Drop for RelayServer {
    fn drop(&mut self) {
        self.relay.stop_accepting.cancel();
        self.relay.abort.cancel();
    }
}

/// Marks the relay as not accepting when the accept loop ends, even by a panic.
struct Accepting(RelayHealth);

impl Drop for Accepting {
    fn drop(&mut self) {
        self.0.set_accepting(false);
    }
}

async fn accept_connections(relay: Arc<Relay>, listener: Option<RelayListener>) {
    let accepting = Accepting(relay.health.clone());
    let Some(listener) = listener else {
        accepting.0.set_accepting(true);
        return relay.stop_accepting.cancelled().await;
    };
    loop {
        accepting.0.set_accepting(true);
        let accepted = tokio::select! {
            biased;
            () = relay.stop_accepting.cancelled() => return,
            accepted = listener.accept(&relay.forwarding) => accepted,
        };
        let (stream, remote) = match accepted {
            Ok(connection) => connection,
            Err(error) => {
                relay.metrics.accept_errors.inc();
                tracing::warn!(%error, "relay cannot accept connection");
                accepting.0.set_accepting(false);
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        relay.metrics.accepts.inc();
        relay.acceptor.limiter.wait_for_closing().await;
        match relay.acceptor.admit(remote) {
            Ok(admitted) => relay.spawn(connection::serve(Arc::clone(&relay), stream, admitted)),
            Err(_) => {
                relay.metrics.connections_refused.inc();
            }
        }
    }
}

/// Renews the certificate, regularly and on request, and publishes the value of
/// `DERPNode.CertName`.
async fn refresh_certificate(relay: Arc<Relay>) {
    let mut ticks = interval(relay.tls.check_interval());
    ticks.tick().await; // the first tick is immediate, and the certificate was just loaded
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = relay.reload_certificate.notified() => {}
        }
        let tls = relay.tls.clone();
        let refreshing = tokio::task::spawn_blocking(move || tls.refresh(now()));
        let Some(refreshed) = joined(refreshing.await) else {
            return;
        };
        match refreshed {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!("relay certificate renewed");
                relay.publish_cert_name();
            }
            Err(error) => {
                let error = hydrascale_runtime::chain(&error);
                tracing::error!(error, "cannot renew relay certificate");
            }
        }
    }
}

fn now() -> Timestamp {
    let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    Timestamp::from_unix_ms(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}
