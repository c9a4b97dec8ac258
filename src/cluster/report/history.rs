//! Leaders, outages and load of the last hour. Each replica records them in memory, and fills its
//! gaps from the other replicas.

mod recorder;
mod samples;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, stream};
use hydrascale_api_types::cluster::ClusterHistory;
use hydrascale_peer_proto::history::v1::Envelope;
use hydrascale_raft::Status;
use hydrascale_types::{ReplicaId, Timestamp};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::recorder::{Load, Recorder};
use super::count_streams;
use crate::handle::Cluster;

/// Maximum number of queued messages per replica: a request and a reply.
const QUEUED_MAX: usize = 2;

/// History of the cluster on this replica.
pub struct History {
    started: Instant,
    recorder: Mutex<Recorder>,
    links: Mutex<BTreeMap<ReplicaId, mpsc::Sender<Bytes>>>,
}

impl History {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), recorder: Mutex::default(), links: Mutex::default() }
    }

    /// Returns the last hour before `now`, the cluster time. Asks no other replica.
    pub fn report(&self, now: Timestamp) -> ClusterHistory {
        view::report(self.recorder.lock().samples(), self.now_ms(), now)
    }

    /// Returns the messages for another replica, and ends the previous stream of them.
    pub fn messages_for(&self, to: ReplicaId) -> impl Stream<Item = Bytes> + Send + use<> {
        let (link, mut queued) = mpsc::channel(QUEUED_MAX);
        let mut links = self.links.lock();
        links.retain(|_, link| !link.is_closed());
        links.insert(to, link);
        stream::poll_fn(move |cx| queued.poll_recv(cx))
    }

    /// Handles a message of another replica. Returns false if it is not about the history.
    pub fn receive(&self, from: ReplicaId, message: &[u8]) -> bool {
        let Ok(envelope @ Envelope { kind: Some(_), .. }) = Envelope::decode(message) else {
            return false;
        };
        let reply = self.recorder.lock().receive(from, envelope, self.now_ms());
        if let Some(reply) = reply {
            self.send(from, &reply);
        }
        true
    }

    fn send(&self, to: ReplicaId, envelope: &Envelope) {
        if let Some(link) = self.links.lock().get(&to) {
            // A request without a reply is repeated.
            let _ = link.try_send(envelope.encode_to_vec().into());
        }
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }
}

impl Cluster {
    /// Returns the history of the last hour.
    pub fn history(&self) -> &Arc<History> {
        &self.inner.replica.history
    }

    /// Adds the current status to the history. Must be called every 500 ms.
    pub(crate) fn record_history(&self, status: &Status, timing_multiplier: u32) {
        let history = self.history();
        let mut recorder = history.recorder.lock();
        let requests = recorder.tick(status, self, timing_multiplier, history.now_ms());
        drop(recorder);
        for (to, request) in requests {
            history.send(to, &request);
        }
    }
}

impl Load for Cluster {
    fn has_started(&self, id: ReplicaId) -> bool {
        self.state().replica(id).is_some()
    }

    fn streams(&self, id: ReplicaId) -> u64 {
        count_streams(&self.tailnets(), id) as u64
    }

    fn relayed_bytes(&self, id: ReplicaId) -> Option<u64> {
        self.inner.consensus.relayed_bytes(id)
    }
}
