//! Calls to other replicas: a message, and its receipt.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use hydrascale_peer_proto::c2n::v1::Envelope;
use hydrascale_peer_proto::c2n::v1::envelope::Kind;
use hydrascale_types::ReplicaId;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::pending::Pending;

/// Timeout for a receipt: several round trips between continents.
const RECEIPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Maximum number of queued calls per replica, which may be large. Further callers wait.
const CALLS_MAX: usize = 64;
/// Maximum number of queued receipts per replica: enough for probes of 10,000 routers at once.
const RECEIPTS_MAX: usize = 32_768;

#[derive(Clone)]
struct Link {
    calls: mpsc::Sender<Envelope>,
    receipts: mpsc::Sender<Envelope>,
}

/// Queues to the other replicas, and the calls that wait for their receipts.
pub(super) struct Links {
    links: Mutex<BTreeMap<ReplicaId, Link>>,
    pub(super) receipts: Pending<(ReplicaId, u64), u64>,
}

impl Links {
    pub(super) fn new() -> Self {
        Self { links: Mutex::default(), receipts: Pending::new() }
    }

    pub(super) fn open(&self, to: ReplicaId) -> BoxStream<'static, Bytes> {
        let (calls, mut queued_calls) = mpsc::channel(CALLS_MAX);
        let (receipts, mut queued_receipts) = mpsc::channel(RECEIPTS_MAX);
        self.links.lock().insert(to, Link { calls, receipts });
        let envelopes = stream::select(
            stream::poll_fn(move |cx| queued_calls.poll_recv(cx)),
            stream::poll_fn(move |cx| queued_receipts.poll_recv(cx)),
        );
        envelopes.map(|envelope| envelope.encode_to_vec().into()).boxed()
    }

    /// Sends a message and returns its receipt; `None` if there is none in time.
    pub(super) async fn call(&self, to: ReplicaId, kind: Kind) -> Option<u64> {
        let link = self.links.lock().get(&to).cloned()?;
        let call = rand::random();
        let kind = Some(kind);
        let mut receipt = self.receipts.enter((to, call));
        let calling = async {
            link.calls.send(Envelope { call, kind }).await.ok()?;
            (&mut receipt.value).await.ok()
        };
        timeout(RECEIPT_TIMEOUT, calling).await.ok()?
    }

    /// Queues the receipt of a call; returns false if that is not possible.
    pub(super) fn send_receipt(&self, to: ReplicaId, call: u64, receipt: u64) -> bool {
        let kind = Some(Kind::Receipt(receipt));
        let link = self.links.lock().get(&to).cloned();
        link.is_some_and(|link| link.receipts.try_send(Envelope { call, kind }).is_ok())
    }
}
