//! Agents and recorders for tests. They pass all checks of the intake except that of the token.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::Body;
use hydrascale_cluster::Cluster;
use hydrascale_state::Node;
use hydrascale_types::NodeId;
use hydrascale_types::uploads::{Ending, Flow, RecordingHead, Report, Reports};
use serde_json::json;

use crate::intake::Refusal;
use crate::{Archive, Intake};

/// Senders of uploads to one tailnet.
pub struct Senders {
    intake: Arc<Intake>,
    cluster: Cluster,
    last_id: AtomicU64,
}

/// Status and reason of a refusal.
pub type Refused = (u16, String);

impl Senders {
    /// Starts an intake.
    pub fn new(archive: &Archive, cluster: &Cluster) -> Self {
        let (intake, writer) = Intake::new(archive.clone(), cluster.clone());
        tokio::spawn(writer);
        Self { intake, cluster: cluster.clone(), last_id: AtomicU64::new(0) }
    }

    fn node(&self, id: u64) -> Arc<Node> {
        Arc::clone(self.cluster.state().node(NodeId(id)).unwrap())
    }

    /// Returns the IPv4 address of a node.
    pub fn address(&self, node: u64) -> IpAddr {
        self.node(node).ipv4.unwrap().into()
    }

    /// Returns one TCP connection that is made now, with 100 bytes and 1,000 in return.
    pub fn flow(&self, from: u64, to: u64, port: u16) -> Flow {
        Flow {
            source: self.address(from),
            source_node: Some(from),
            destination: Some(self.address(to)),
            protocol: 6,
            port,
            first: self.cluster.now(),
            last: self.cluster.now(),
            connections: 1,
            sent: 100,
            received: 1000,
        }
    }

    /// Returns a new report on a period that ends now.
    pub fn report(&self, period: Duration, flows: Vec<Flow>) -> Report {
        let until = self.cluster.now();
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        Report { id, from: until.saturating_sub(period), until, flows, ..Report::default() }
    }

    /// Uploads reports as a node.
    ///
    /// # Errors
    /// The intake refuses them.
    pub async fn send(&self, node: u64, reports: Vec<Report>) -> Result<(), Refused> {
        self.send_bytes(node, reports_body(reports)).await
    }

    pub(crate) async fn send_bytes(&self, node: u64, body: Vec<u8>) -> Result<(), Refused> {
        let node = self.node(node);
        let stored = self.intake.store_reports(self.cluster.state(), &node, Body::from(body));
        Box::pin(stored).await.map(drop).map_err(refused)
    }

    /// Returns the head of a complete session on a server, which ends now.
    pub fn head(&self, session: u64, server: u64) -> RecordingHead {
        RecordingHead {
            session,
            part: 1,
            sender_node: server,
            sender_address: self.address(server),
            started: self.cluster.now(),
            ended: self.cluster.now(),
            ending: Ending::Complete,
        }
    }

    /// Uploads a recording as a node, and returns its ID.
    ///
    /// # Errors
    /// The intake refuses it.
    pub async fn record(
        &self,
        node: u64,
        head: &RecordingHead,
        cast: &[u8],
    ) -> Result<String, Refused> {
        let body = Body::from(recording_body(head, cast));
        let stored = self.intake.store_recording(self.cluster.state(), self.node(node), body);
        Box::pin(stored).await.map(|reply| reply.id).map_err(refused)
    }
}

fn refused(refusal: Refusal) -> Refused {
    (refusal.status.as_u16(), refusal.reason)
}

/// Returns a session in which root has run a command.
pub fn cast(source: u64, command: &str) -> Vec<u8> {
    let header = json!({"version": 2, "srcNodeID": source.to_string(), "srcNodeUser": "claimed", "localUser": "root", "command": command});
    format!("{header}\n{}\n", json!([0.1, "o", format!("output of {command}")])).into_bytes()
}

/// Returns the body of a request with reports.
pub fn reports_body(reports: Vec<Report>) -> Vec<u8> {
    zstd::bulk::compress(&serde_json::to_vec(&Reports { reports }).unwrap(), 1).unwrap()
}

/// Returns the body of a request with a recording.
pub fn recording_body(head: &RecordingHead, cast: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(&[format!("{}\n", json!(head)).as_bytes(), cast].concat(), 1).unwrap()
}
