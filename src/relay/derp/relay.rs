//! Configuration of a relay, and the state that its tasks share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hydrascale_net::acceptor::Acceptor;
use hydrascale_types::ReplicaId;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TrackedFuture;

use super::admission::Admission;
use super::bootstrap::BootstrapDns;
use super::client::ConnectionId;
use super::clients::Clients;
use super::close_reason::CloseReason;
use super::health::RelayHealth;
use super::http::RouteContext;
use super::key::RelayPrivateKey;
use super::metrics::RelayMetrics;
use super::tls::RelayTls;
use crate::Identity;

/// Configuration of a relay.
pub struct RelayConfig {
    /// Private key of the relay.
    pub key: RelayPrivateKey,
    /// TLS settings and certificate.
    pub tls: RelayTls,
    /// Access control for clients.
    pub admission: Arc<dyn Admission>,
    /// Source of the `/bootstrap-dns` response.
    pub bootstrap: Arc<dyn BootstrapDns>,
    /// Limits and load balancers of the connections.
    pub acceptor: Acceptor,
    /// Replica that runs the relay.
    pub replica: ReplicaId,
}

impl RelayConfig {
    /// Creates a configuration with the highest limits on connections.
    pub fn new(
        key: RelayPrivateKey,
        tls: RelayTls,
        admission: Arc<dyn Admission>,
        bootstrap: Arc<dyn BootstrapDns>,
    ) -> Self {
        Self {
            key,
            tls,
            admission,
            bootstrap,
            acceptor: Acceptor::default(),
            replica: ReplicaId(0),
        }
    }
}

/// State shared by the tasks of a relay.
pub(crate) struct Relay {
    pub(crate) key: RelayPrivateKey,
    public_key_hex: String,
    pub(crate) identity: Identity,
    pub(crate) admission: Arc<dyn Admission>,
    bootstrap: Arc<dyn BootstrapDns>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) metrics: Arc<RelayMetrics>,
    next_connection: AtomicU64,
    pub(crate) acceptor: Acceptor,
    pub(crate) health: RelayHealth,
    pub(crate) tls: RelayTls,
    pub(crate) cert_name: watch::Sender<Option<String>>,
    /// Makes the relay read its certificate again.
    pub(crate) reload_certificate: Arc<Notify>,
    draining: AtomicBool,
    /// Stops the accept loop.
    pub(crate) stop_accepting: CancellationToken,
    /// Aborts all tasks.
    pub(crate) abort: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Runtime of the [`super::forwarding`] threads.
    pub(crate) forwarding: Handle,
}

impl Relay {
    /// Creates the state of a relay without connections.
    pub(crate) fn new(config: RelayConfig, forwarding: Handle) -> Self {
        let metrics = Arc::new(RelayMetrics::default());
        let health = RelayHealth::new(config.acceptor.limiter.clone());
        Self {
            public_key_hex: config.key.public_hex(),
            identity: Identity::of(config.replica, &config.key.public()),
            key: config.key,
            admission: config.admission,
            bootstrap: config.bootstrap,
            clients: Arc::new(Clients::new(Arc::clone(&metrics))),
            metrics,
            next_connection: AtomicU64::new(1),
            acceptor: config.acceptor,
            health,
            cert_name: watch::Sender::new(config.tls.cert_name()),
            tls: config.tls,
            reload_certificate: Arc::default(),
            draining: AtomicBool::new(false),
            stop_accepting: CancellationToken::new(),
            abort: CancellationToken::new(),
            tasks: TaskTracker::new(),
            forwarding,
        }
    }

    /// Returns the number for a new connection.
    pub(crate) fn next_connection_id(&self) -> ConnectionId {
        ConnectionId(self.next_connection.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns a TLS acceptor with the current certificate.
    pub(crate) fn tls_acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.tls.server_config())
    }

    /// Publishes the value of `DERPNode.CertName` if it has changed.
    pub(crate) fn publish_cert_name(&self) {
        self.cert_name
            .send_if_modified(|name| std::mem::replace(name, self.tls.cert_name()) != *name);
    }

    /// Returns the state for the HTTP routes.
    pub(crate) fn route_context(&self) -> RouteContext<'_> {
        RouteContext {
            public_key_hex: &self.public_key_hex,
            identity: self.identity,
            bootstrap: &*self.bootstrap,
            metrics: &self.metrics,
        }
    }

    /// Stops accepting connections and answering STUN requests.
    pub(crate) fn start_draining(&self) {
        self.health.set_quiet(true);
        self.draining.store(true, Ordering::SeqCst);
        self.stop_accepting.cancel();
    }

    /// Returns true if the relay is draining or shutting down.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::SeqCst)
    }

    /// Closes the existing connections one after another over `duration`.
    pub(crate) async fn close_gradually(&self, duration: Duration) {
        let clients = self.clients.all();
        tracing::info!(clients = clients.len(), "draining relay connections");
        let start = Instant::now();
        let count = u32::try_from(clients.len()).unwrap_or(u32::MAX).max(1);
        for (turn, client) in (0u32..).zip(clients) {
            sleep_until(start + duration.mul_f64(f64::from(turn) / f64::from(count))).await;
            client.queue.close(CloseReason::Draining);
        }
    }

    /// Waits until no client is registered.
    pub(crate) async fn wait_until_empty(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        while self.metrics.current_connections.get() > 0 {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a task until it ends or the relay is aborted.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(until_aborted(self.abort.clone(), task));
    }

    /// Runs a task like [`Self::spawn`], on the forwarding threads.
    pub(crate) fn spawn_forwarding(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = until_aborted(self.abort.clone(), task);
        self.tasks.spawn_on(task, &self.forwarding);
    }

    /// Wraps a task like [`Self::spawn`], for an owner that waits for its end.
    pub(crate) fn track<F>(
        &self,
        task: F,
    ) -> TrackedFuture<impl Future<Output = ()> + Send + use<F>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task = until_aborted(self.abort.clone(), task);
        self.tasks.track_future(task)
    }
}

async fn until_aborted(abort: CancellationToken, task: impl Future<Output = ()>) {
    tokio::select! {
        () = abort.cancelled() => {}
        () = task => {}
    }
}
