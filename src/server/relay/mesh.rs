//! Transport between this replica's relay and the relays of the other replicas, over the replica
//! connections: these are authenticated and need no leader. The same streams carry the messages
//! about requests to clients, the history of the cluster, the paths of nodes and the floating address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, future, stream};
use hydrascale_archive::Responder;
use hydrascale_cluster::{History, PathLinks};
use hydrascale_maps::c2n::C2n;
use hydrascale_raft::{MessageHandler, MessageSink, Replica, Status};
use hydrascale_relay::derp::{MeshReceiver, RelayHandle};
use hydrascale_types::ReplicaId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::balancer::floating::FloatingLinks;

/// Minimum delay between the end of a stream and the next attempt.
const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(50);
/// Maximum further delay before the next attempt, which starts earlier if the other replica opens a
/// stream to this one. A failing connection attempt takes additional time.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// Parts of this replica that exchange messages with other replicas.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) relay: RelayHandle,
    pub(crate) c2n: Arc<C2n>,
    pub(crate) history: Arc<History>,
    pub(crate) archive: Responder,
    pub(crate) paths: Arc<PathLinks>,
    pub(crate) floating: Arc<FloatingLinks>,
}

/// Starts the tasks that stream to the relays of all other replicas, and accepts their streams.
pub(crate) fn spawn(replica: &Replica, parts: Parts, tasks: &mut JoinSet<()>) {
    let (acceptor, signals) = StreamAcceptor::new(
        parts.relay.clone(),
        Arc::downgrade(&parts.c2n),
        Arc::downgrade(&parts.history),
        Arc::downgrade(&parts.paths),
        Arc::clone(&parts.floating),
        parts.archive.clone(),
    );
    // There is one relay per process, so this is set once.
    let _ = replica.set_message_handler(Arc::new(acceptor));
    tasks.spawn(maintain_streams(replica.clone(), parts, signals));
}

async fn maintain_streams(replica: Replica, parts: Parts, signals: Arc<PeerStreamSignals>) {
    let mut status = replica.status();
    let mut links = OutgoingStreams::default();
    loop {
        let others = others(&status.borrow_and_update());
        links.follow(&others, |to| {
            maintain_stream(replica.clone(), parts.clone(), to, signals.of(to))
        });
        if status.changed().await.is_err() {
            // The replica has stopped, which also stops this task.
            return std::future::pending().await;
        }
    }
}

fn others(status: &Status) -> BTreeSet<ReplicaId> {
    let members = status.members.iter().map(|member| member.id);
    members.filter(|id| *id != status.replica_id).collect()
}

/// Streams to other replicas, one task for each other member of the cluster.
#[derive(Default)]
struct OutgoingStreams {
    running: BTreeMap<ReplicaId, AbortHandle>,
    tasks: JoinSet<()>,
}

impl OutgoingStreams {
    fn follow<F>(&mut self, others: &BTreeSet<ReplicaId>, start: impl Fn(ReplicaId) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.running.retain(|id, task| {
            let stays = others.contains(id);
            if !stays {
                task.abort();
            }
            stays
        });
        while self.tasks.try_join_next().is_some() {}
        for id in others {
            let tasks = &mut self.tasks;
            self.running.entry(*id).or_insert_with(|| tasks.spawn(start(*id)));
        }
    }
}

async fn maintain_stream(replica: Replica, parts: Parts, to: ReplicaId, signal: Arc<Notify>) {
    loop {
        let messages = messages(&parts, to);
        if let Err(error) = replica.send_messages(to, messages).await {
            tracing::debug!(%error, "stream to other relay failed");
        }
        wait_for_next_attempt(&signal).await;
    }
}

/// Returns all messages for another replica, until the stream of the relay ends.
fn messages(parts: &Parts, to: ReplicaId) -> impl Stream<Item = Bytes> + Send + use<> {
    let relay = parts.relay.mesh_stream(to).map(Some).chain(stream::iter([None]));
    let others = stream::select(
        stream::select(parts.c2n.messages_for(to), parts.history.messages_for(to)),
        stream::select(parts.paths.messages(), parts.floating.messages()),
    );
    let all = stream::select(relay, others.map(Some));
    all.scan((), |(), message| future::ready(message)).boxed()
}

/// Waits until the next attempt is due.
async fn wait_for_next_attempt(signal: &Notify) {
    sleep(RECONNECT_DELAY_MIN).await;
    // A notification and a timeout both lead to an attempt.
    let _ = timeout(RECONNECT_DELAY, signal.notified()).await;
}

/// Notifications that a replica has opened a stream to this one and is therefore reachable. A
/// restarted replica has packets to forward immediately, but knows no clients of other relays
/// before these have opened their streams to it. A notification is kept until a task waits for it;
/// this causes at most one unnecessary attempt.
#[derive(Default)]
struct PeerStreamSignals(Mutex<BTreeMap<ReplicaId, Arc<Notify>>>);

impl PeerStreamSignals {
    /// Returns the notification of a replica. The map has an entry for each replica that ever
    /// opened a stream, or that this replica streamed to.
    fn of(&self, from: ReplicaId) -> Arc<Notify> {
        self.0.lock().entry(from).or_default().clone()
    }
}

/// Receiver of the streams from other relays.
struct StreamAcceptor {
    relay: RelayHandle,
    /// Weak, because it refers to the replica that owns this receiver.
    c2n: Weak<C2n>,
    history: Weak<History>,
    paths: Weak<PathLinks>,
    floating: Arc<FloatingLinks>,
    archive: Responder,
    signals: Arc<PeerStreamSignals>,
}

impl StreamAcceptor {
    /// Creates a receiver with its notifications.
    fn new(
        relay: RelayHandle,
        c2n: Weak<C2n>,
        history: Weak<History>,
        paths: Weak<PathLinks>,
        floating: Arc<FloatingLinks>,
        archive: Responder,
    ) -> (Self, Arc<PeerStreamSignals>) {
        let signals = Arc::<PeerStreamSignals>::default();
        let acceptor =
            Self { relay, c2n, history, paths, floating, archive, signals: signals.clone() };
        (acceptor, signals)
    }
}

impl MessageHandler for StreamAcceptor {
    fn open(&self, from: ReplicaId) -> Box<dyn MessageSink> {
        self.signals.of(from).notify_one();
        Box::new(IncomingStream {
            from,
            relay: self.relay.mesh_receiver(from),
            c2n: self.c2n.clone(),
            history: self.history.clone(),
            paths: self.paths.clone(),
            floating: self.floating.clone(),
        })
    }

    fn answer(&self, question: Bytes) -> Option<BoxFuture<'static, Bytes>> {
        self.archive.answer(question).map(FutureExt::boxed)
    }

    /// Counts each relayed packet once, at the relay of its sender.
    fn counter(&self) -> u64 {
        self.relay.metrics().received.bytes.get()
    }
}

struct IncomingStream {
    from: ReplicaId,
    relay: MeshReceiver,
    c2n: Weak<C2n>,
    history: Weak<History>,
    paths: Weak<PathLinks>,
    floating: Arc<FloatingLinks>,
}

impl MessageSink for IncomingStream {
    fn receive(&mut self, message: Bytes) {
        let c2n = self.c2n.upgrade();
        let history = self.history.upgrade();
        if !c2n.is_some_and(|c2n| c2n.receive(self.from, &message))
            && !history.is_some_and(|history| history.receive(self.from, &message))
            && !self.paths.upgrade().is_some_and(|paths| paths.receive(&message))
            && !self.floating.receive(self.from, &message)
        {
            self.relay.receive(message);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use hydrascale_relay::derp::Verdict;
    use hydrascale_relay::derp::testing::TestRelay;

    #[tokio::test(start_paused = true)]
    async fn a_restarted_relay_gets_the_streams_of_others_without_delay() {
        let relay = TestRelay::start(|_| Verdict::Allow);
        let (acceptor, signals) = StreamAcceptor::new(
            relay.handle.clone(),
            Weak::new(),
            Weak::new(),
            Weak::new(),
            Arc::default(),
            Responder::default(),
        );
        let streams_here = |from: ReplicaId| drop(acceptor.open(from));
        let [early, late, other] = [2, 3, 4].map(ReplicaId);

        streams_here(early);
        assert_eq!(waited(&signals, early).await, RECONNECT_DELAY_MIN);

        let signal = async {
            sleep(RECONNECT_DELAY_MIN * 3).await;
            streams_here(late);
        };
        let (took, ()) = tokio::join!(waited(&signals, late), signal);
        assert_eq!(took, RECONNECT_DELAY_MIN * 3);

        streams_here(early);
        assert_eq!(waited(&signals, other).await, RECONNECT_DELAY_MIN + RECONNECT_DELAY);
    }

    async fn waited(signals: &PeerStreamSignals, to: ReplicaId) -> Duration {
        let begin = Instant::now();
        wait_for_next_attempt(&signals.of(to)).await;
        begin.elapsed()
    }
}
