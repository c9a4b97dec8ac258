//! Accepts connections of other replicas and of joining replicas: TCP, TLS and the limits on their
//! number.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_connections::{ConnectionLimiter, Limits, Permit, Source};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::connection::Connections;
use crate::counters::Counters;
use crate::replication::network::PeerInfo;
use crate::socket::{Accept, Socket};
use crate::timing::Timing;
use crate::trust::tls::Tls;

/// Limits of the peer port: four connections of each other replica with some reserve, and as many
/// handshakes and joins.
const LIMITS: Limits = Limits { connections: 256, anonymous: 128 };

/// Maximum lifetime of a connection without a certificate; long enough for a join.
const UNCERTIFIED_LIFETIME: Duration = Duration::from_secs(30);

/// Pause after a failed `accept`, which fails repeatedly when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections and performs the TLS handshake.
pub(crate) struct Listener {
    tls: Tls,
    serving: Connections,
    timing: Timing,
    limiter: ConnectionLimiter,
    counters: Arc<Counters>,
}

impl Listener {
    /// Creates a listener that performs handshakes with `tls` and passes connections to `serving`.
    pub(crate) fn new(
        tls: Tls,
        serving: Connections,
        timing: Timing,
        counters: Arc<Counters>,
    ) -> Self {
        Self { tls, serving, timing, limiter: ConnectionLimiter::new("peer", LIMITS), counters }
    }

    /// Serves until connections are drained or closed.
    pub(crate) fn spawn(self, tcp: Box<dyn Accept>) {
        let serving = self.serving.clone();
        serving.accept_with(Arc::new(self).accept(tcp));
    }

    async fn accept(self: Arc<Self>, tcp: Box<dyn Accept>) {
        loop {
            let (stream, source) = match tcp.accept_socket().await {
                Ok((stream, remote)) => (stream, Source::from(remote)),
                Err(error) => {
                    tracing::warn!(%error, "peer listener failed to accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            self.limiter.wait_for_closing().await;
            let Ok(permit) = self.limiter.admit(source) else {
                self.counters.connections_refused.add_one();
                continue;
            };
            let listener = Arc::clone(&self);
            self.serving.spawn(async move {
                let serving = Box::pin(listener.handshake_and_serve(stream, source, &permit));
                if permit.run(serving).await.is_none() {
                    listener.counters.connections_refused.add_one();
                }
            });
        }
    }

    async fn handshake_and_serve(&self, stream: Socket, source: Source, permit: &Permit) {
        if permit.wait_turn().await.is_err() {
            return self.counters.connections_refused.add_one();
        }
        let acceptor = TlsAcceptor::from(self.tls.server());
        let accepted = timeout(self.timing.handshake(), acceptor.accept(stream)).await;
        let Ok(Ok(stream)) = accepted else {
            self.counters.handshakes_failed.add_one();
            return self.limiter.report(source, &"TLS handshake failed or timed out");
        };
        // The handshake verified the chain; only the certificate itself may be absent here.
        let (_, session) = stream.get_ref();
        let chain = session.peer_certificates();
        let info = PeerInfo::of(chain.and_then(|chain| chain.first()));
        self.counters.connections_accepted.add_one();
        if let Some(name) = info.name() {
            permit.authenticate(name.replica_id);
            return self.serving.serve(stream, info).await;
        }
        let serving = timeout(UNCERTIFIED_LIFETIME, self.serving.serve(stream, info));
        if serving.await.is_err() {
            self.limiter.report(source, &"connection without a certificate timed out");
        }
    }
}
