//! Application messages arrive in order and with their sender's id.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::harness::{TIMEOUT, TestCluster, retry_slow_probes};
use crate::{MessageHandler, MessageSink, ReplicaId};

/// Passes received messages to the test.
struct ChannelHandler(mpsc::Sender<(ReplicaId, Bytes)>);

struct ChannelSink {
    from: ReplicaId,
    received: mpsc::Sender<(ReplicaId, Bytes)>,
}

impl MessageHandler for ChannelHandler {
    fn open(&self, from: ReplicaId) -> Box<dyn MessageSink> {
        let received = self.0.clone();
        Box::new(ChannelSink { from, received })
    }

    fn answer(&self, question: Bytes) -> Option<BoxFuture<'static, Bytes>> {
        Some(Box::pin(async move { question.slice(1..) }))
    }
}

impl MessageSink for ChannelSink {
    fn receive(&mut self, message: Bytes) {
        self.received.try_send((self.from, message)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_arrive_in_order_and_tell_their_sender() {
    let cluster = TestCluster::three().await;
    let mut running = cluster.running();
    let (from, to) = (running.next().unwrap(), running.next().unwrap());
    let messages = || stream::iter(["one", "two"].map(|text| Bytes::from_static(text.as_bytes())));
    let refused = from.replica().send_messages(to.id(), messages()).await;
    let reason = refused.unwrap_err().reason;
    assert!(reason.contains("does not accept application messages"), "{reason}");

    let (received, mut arrived) = mpsc::channel(8);
    assert!(to.replica().set_message_handler(Arc::new(ChannelHandler(received.clone()))));
    assert!(!to.replica().set_message_handler(Arc::new(ChannelHandler(received))));
    let sent = timeout(TIMEOUT, from.replica().send_messages(to.id(), messages()));
    sent.await.unwrap().unwrap();
    for expected in ["one", "two"] {
        let (sender, message) = arrived.recv().await.unwrap();
        assert_eq!((sender, message), (from.id(), Bytes::from_static(expected.as_bytes())));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_question_is_answered_once_the_receiver_has_a_handler() {
    let cluster = TestCluster::three().await;
    let (from, to) = (cluster.replicas[0].replica(), &cluster.replicas[1]);
    let ask = async || timeout(TIMEOUT, from.ask(to.id(), vec![7; 7 << 20].into())).await.unwrap();
    assert!(ask().await.is_err());
    assert!(to.replica().set_message_handler(Arc::new(ChannelHandler(mpsc::channel(1).0))));
    assert_eq!(ask().await.unwrap().len(), (7 << 20) - 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_ends_with_its_receiver() {
    let mut cluster = TestCluster::three().await;
    let (received, mut arrived) = mpsc::channel(8);
    let to = cluster.replicas[1].id();
    assert!(cluster.replicas[1].replica().set_message_handler(Arc::new(ChannelHandler(received))));
    let from = cluster.replicas[0].replica().clone();
    let sending = tokio::spawn(async move { from.send_messages(to, endless()).await });
    let hello = timeout(TIMEOUT, arrived.recv()).await.unwrap();
    assert_eq!(hello.unwrap().1, Bytes::from_static(b"hello"));
    cluster.replicas[1].stop().await;
    let ended = timeout(TIMEOUT, sending).await.unwrap().unwrap();
    assert_eq!(ended.unwrap_err().to, to);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_a_removed_replica_ends_although_its_process_runs() {
    let cluster = TestCluster::three().await;
    let (received, mut arrived) = mpsc::channel(8);
    let to = &cluster.replicas[0];
    assert!(to.replica().set_message_handler(Arc::new(ChannelHandler(received))));
    let gone = cluster.replicas[2].id();
    let (from, to) = (cluster.replicas[2].replica().clone(), to.id());
    let sending = tokio::spawn(async move { from.send_messages(to, endless()).await });
    timeout(TIMEOUT, arrived.recv()).await.unwrap().unwrap();
    let asked = cluster.replicas[1].replica();
    let removed = retry_slow_probes(async || asked.remove_member(gone, None).await);
    removed.await.unwrap();
    let ended = timeout(TIMEOUT, sending).await.unwrap().unwrap();
    assert_eq!(ended.unwrap_err().to, to);
}

/// Returns a stream with one message that never ends.
fn endless() -> impl Stream<Item = Bytes> + Send + 'static {
    stream::unfold(true, |first| async move {
        match first {
            true => Some((Bytes::from_static(b"hello"), false)),
            false => std::future::pending().await,
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preflight_check_runs_on_the_requested_replica() {
    use hydrascale_peer_proto::raft::v1::PreflightReply;

    let cluster = TestCluster::three().await;
    let mut running = cluster.running();
    let (from, to) = (running.next().unwrap(), running.next().unwrap());
    assert!(from.replica().preflight(to.id()).await.is_err(), "nothing runs the check yet");

    let (queue, mut requests) = mpsc::channel(1);
    to.replica().set_preflight_queue(queue);
    let _checker = tokio::spawn(async move {
        while let Some(request) = requests.recv().await {
            let errors = vec!["no key".to_owned()];
            request.send(PreflightReply { errors, ..PreflightReply::default() }).unwrap();
        }
    });
    for asking in [from, to] {
        assert_eq!(asking.replica().preflight(to.id()).await.unwrap().errors, ["no key"]);
    }
}
