//! Handle by which the rest of the replica uses its relay.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures::Stream;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::certificate::IssuedCertificate;
use hydrascale_types::{NodeKey, ReplicaId, TailnetId};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};

use super::client_port;
use super::close_reason::CloseReason;
use super::health::RelayHealth;
use super::mesh::receiver::MeshReceiver;
use super::mesh::{Hub, sender};
use super::metrics::RelayMetrics;
use super::relay::Relay;
use super::tls::TlsError;
use crate::Identity;

/// Handle of a relay. Cheap to clone; does not keep the relay running.
#[derive(Clone)]
pub struct RelayHandle(Arc<Relay>);

/// Summary of a relay's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayStats {
    /// Number of keys with a connection.
    pub clients: u64,
    /// Number of connections of admitted clients.
    pub connections: u64,
    /// Number of connections whose client uses this relay as its home.
    pub home_connections: u64,
    /// Number of connections that are not admitted yet.
    pub pending: usize,
    /// True if the relay accepts new clients and STUN responds.
    pub healthy: bool,
    /// True if the relay is closing its connections and accepts no new ones.
    pub draining: bool,
}

impl RelayHandle {
    pub(crate) fn new(relay: Arc<Relay>) -> Self {
        Self(relay)
    }

    /// Returns the relay's public key.
    pub fn public_key(&self) -> [u8; 32] {
        self.0.key.public()
    }

    /// Returns the identity with which the relay and its STUN server answer probes.
    pub fn identity(&self) -> Identity {
        self.0.identity
    }

    /// Returns the relay's routes for the client port. Their requests must have the extension
    /// [`Connection`], with its socket.
    pub fn routes(&self) -> Router {
        client_port::routes(Arc::clone(&self.0))
    }

    /// Takes over a connection of a plain client port that starts with TLS.
    pub fn take_tls(&self, stream: TcpStream, connection: Connection) {
        client_port::take_tls(&self.0, stream, connection);
    }

    /// Closes all connections of the nodes that `is_selected` selects, and makes the relay check
    /// admission again for clients that are being admitted. Returns the number of closed
    /// connections. Call it after [`super::Admission`] reflects the removal.
    pub fn close_where(&self, is_selected: impl Fn(&NodeKey) -> bool) -> usize {
        self.close_unless(|key, _| !is_selected(key))
    }

    /// Like [`Self::close_where`], for the nodes that are not members of the tailnet in which they
    /// were admitted.
    pub fn close_unless(&self, is_member: impl Fn(&NodeKey, TailnetId) -> bool) -> usize {
        let clients = &self.0.clients;
        clients
            .close_where(|client| !is_member(&client.key, client.tailnet()), CloseReason::Removed)
    }

    /// Like [`Self::close_where`] for one node, without a pass over the other connections.
    pub fn close_node(&self, key: &NodeKey) {
        self.0.clients.close_key(key, CloseReason::Removed);
    }

    /// Stops the STUN responses, so that clients choose another relay, or resumes them. The relay
    /// accepts connections in both states.
    pub fn set_quiet(&self, quiet: bool) {
        self.0.health.set_quiet(quiet);
    }

    /// Closes the existing connections one after another over `duration`, so that their clients do
    /// not all connect to other relays at once. The relay still accepts new connections.
    pub async fn close_gradually(&self, duration: Duration) {
        self.0.close_gradually(duration).await;
    }

    /// Returns the stream of messages for the relay of replica `to`: the clients connected here,
    /// their later changes, and packets for clients connected there. A message is at most 1 MiB
    /// long and must be passed to [`Self::mesh_receiver`] of the other relay. The stream ends by
    /// itself only when its backlog is too long; a new one starts from the beginning.
    pub fn mesh_stream(&self, to: ReplicaId) -> impl Stream<Item = Bytes> + Send + use<> {
        sender::batches(Arc::clone(&self.0.clients), to)
    }

    /// Returns the receiver of the stream that the relay of replica `from` produced for this one.
    /// Its contents are trusted: the caller must have authenticated `from`.
    pub fn mesh_receiver(&self, from: ReplicaId) -> MeshReceiver {
        MeshReceiver::new(Arc::clone(&self.0.clients), from)
    }

    /// Sets the relay that gets the packets for which this one knows no destination.
    pub fn set_hub(&self, hub: Hub) {
        self.0.clients.mesh.set_hub(hub);
    }

    /// Returns the relay's health, which controls the STUN responses.
    pub fn health(&self) -> RelayHealth {
        self.0.health.clone()
    }

    /// Returns a summary of the relay's state.
    pub fn stats(&self) -> RelayStats {
        let metrics = &self.0.metrics;
        RelayStats {
            clients: metrics.current_clients.get(),
            connections: metrics.current_connections.get(),
            home_connections: metrics.current_home_connections.get(),
            pending: self.0.acceptor.limiter.usage().anonymous,
            healthy: self.0.health.is_healthy(),
            draining: self.0.is_draining(),
        }
    }

    /// Returns the counters and gauges.
    pub fn metrics(&self) -> Arc<RelayMetrics> {
        Arc::clone(&self.0.metrics)
    }

    /// Returns the notification that makes the relay read its certificate again.
    pub fn reload_certificate(&self) -> Arc<Notify> {
        Arc::clone(&self.0.reload_certificate)
    }

    /// Presents the cluster's certificate to new connections, unless the relay has configured files.
    /// With `None` it returns to its self-signed one.
    pub fn present(&self, issued: Option<IssuedCertificate>) {
        self.0.tls.present(issued);
        self.0.publish_cert_name();
    }

    /// Presents the self-signed certificate for `host` that every replica derives from `secret`, so
    /// that its pin holds whichever replica a load balancer chooses.
    ///
    /// # Errors
    /// The certificate cannot be generated; the previous one stays.
    pub fn present_shared(&self, secret: &[u8], host: &str) -> Result<(), TlsError> {
        self.0.tls.present_shared(secret, host)?;
        self.0.publish_cert_name();
        Ok(())
    }

    /// Returns the value of `DERPNode.CertName` and its later changes, for the DERP map.
    pub fn cert_name(&self) -> watch::Receiver<Option<String>> {
        self.0.cert_name.subscribe()
    }
}

impl fmt::Debug for RelayHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RelayHandle").field(&self.stats()).finish()
    }
}
