//! Tests of several relays, connected as replicas connect them.

use std::net::IpAddr;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use hydrascale_types::{ReplicaId, TailnetId};
use tokio::task::JoinHandle;

use super::*;
use crate::derp::{Admission, Hub, TailnetShare};

const ONE: ReplicaId = ReplicaId(1);
const TWO: ReplicaId = ReplicaId(2);
const THREE: ReplicaId = ReplicaId(3);
const DISCONNECTED: u8 = 0;
const NOT_HERE: u8 = 1;

fn relay() -> TestRelay {
    TestRelay::start(|_| Verdict::Allow)
}

/// Forwards the stream of `from` to `to` until the task is aborted.
fn stream_to(from: (&TestRelay, ReplicaId), to: (&TestRelay, ReplicaId)) -> JoinHandle<()> {
    let batches = from.0.handle.mesh_stream(to.1);
    let mut receiver = to.0.handle.mesh_receiver(from.1);
    tokio::spawn(async move {
        let mut batches = std::pin::pin!(batches);
        while let Some(batch) = batches.next().await {
            receiver.receive(batch);
        }
    })
}

/// Connects two relays in both directions.
fn join(a: (&TestRelay, ReplicaId), b: (&TestRelay, ReplicaId)) -> [JoinHandle<()>; 2] {
    [stream_to(a, b), stream_to(b, a)]
}

/// Waits until the relay knows `count` clients of other relays.
async fn remote_clients(relay: &TestRelay, count: u64) {
    let what = format!("{count} clients of other relays");
    let knows = |relay: &RelayHandle| relay.metrics().clients_remote.get() == count;
    relay.wait_for(&what, knows).await;
}

#[tokio::test]
async fn packets_reach_clients_of_another_relay_both_ways() {
    let (one, two) = (relay(), relay());
    // One client connects before the relays are connected, the other one afterwards.
    let mut a = one.client(1).await;
    let _links = join((&one, ONE), (&two, TWO));
    let mut b = two.client(2).await;
    remote_clients(&one, 1).await;
    remote_clients(&two, 1).await;
    for len in [0, 1, 200, 1400, 65_536] {
        let packet = vec![0xab; len];
        a.send(b.key, &packet).await;
        assert_eq!(b.packet_from(a.key).await, packet);
        b.send(a.key, &packet).await;
        assert_eq!(a.packet_from(b.key).await, packet);
    }
    let metrics = one.handle.metrics();
    assert_eq!(metrics.forwarded_out.data.get(), 5);
    assert_eq!(metrics.forwarded_in.data.get(), 5);
    assert_eq!(metrics.mesh_links.get(), 1);
    for (reason, dropped) in metrics.dropped() {
        assert_eq!((dropped.data.get(), dropped.disco.get()), (0, 0), "{reason}");
    }
}

/// Admits the key of seed N to the tailnet N / 10.
pub(super) struct ByTens;

impl Admission for ByTens {
    fn admit(&self, _: NodeKey, _: IpAddr) -> BoxFuture<'_, Verdict> {
        Box::pin(async { Verdict::Allow })
    }

    fn share(&self, key: &NodeKey) -> Option<Arc<TailnetShare>> {
        let seed = (20..40).find(|seed| client::key(*seed) == *key)?;
        Some(Arc::new(TailnetShare::new(TailnetId((seed / 10).into()))))
    }
}

#[tokio::test]
async fn a_packet_reaches_only_clients_of_its_own_tailnet() {
    let start = || {
        TestRelay::start_with(|_| Verdict::Allow, |options| options.admission = Arc::new(ByTens))
    };
    let (one, two) = (start(), start());
    let _links = join((&one, ONE), (&two, TWO));
    let mut senders = Vec::new();
    let mut receivers = Vec::new();
    for tailnet in 1..=3 {
        senders.push(one.client(tailnet * 10).await);
        receivers.push([one.client(tailnet * 10 + 1).await, two.client(tailnet * 10 + 2).await]);
    }
    remote_clients(&one, 3).await;
    for (own, pair) in receivers.iter_mut().enumerate() {
        for receiver in pair {
            // The packet from its own tailnet is sent last, and must be the first to arrive.
            for from in [(own + 1) % 3, (own + 2) % 3, own] {
                senders[from].send(receiver.key, b"hello").await;
                senders[from].sync().await;
            }
            assert_eq!(receiver.packet_from(senders[own].key).await, b"hello");
        }
    }
}

#[tokio::test]
async fn a_key_that_is_connected_to_no_relay_is_not_here() {
    let (one, two) = (relay(), relay());
    let mut a = one.client(1).await;
    let _links = join((&one, ONE), (&two, TWO));
    let b = two.client(2).await;
    remote_clients(&one, 1).await;
    let gone = b.key;
    drop(b);
    remote_clients(&one, 0).await;
    a.send_disco(gone, b"hello?").await;
    assert_eq!(a.gone(gone).await, NOT_HERE);
}

#[tokio::test]
async fn a_peer_is_gone_when_it_is_connected_to_no_relay_any_more() {
    let (one, two) = (relay(), relay());
    let _links = join((&one, ONE), (&two, TWO));
    let mut b = two.client(2).await;
    let mut a_here = one.client(1).await;
    remote_clients(&two, 1).await;
    remote_clients(&one, 1).await;
    a_here.send(b.key, b"hello").await;
    assert_eq!(b.packet_from(a_here.key).await, b"hello");
    // The client moves to the other relay: the route to it stays valid.
    let mut a_there = two.client(1).await;
    let key = a_there.key;
    drop(a_here);
    remote_clients(&two, 0).await;
    a_there.send(b.key, b"still here").await;
    assert_eq!(b.packet_from(key).await, b"still here");
    // It moves back, and the watchers move with it.
    let mut a_here = one.client(1).await;
    remote_clients(&two, 1).await;
    drop(a_there);
    two.wait_for("it left", |two| two.stats().clients == 1).await;
    a_here.send(b.key, b"back").await;
    assert_eq!(b.packet_from(key).await, b"back");
    drop(a_here);
    assert_eq!(b.gone(key).await, DISCONNECTED);
}

#[tokio::test]
async fn a_client_at_two_relays_gets_its_packets_at_home() {
    let (one, two, three) = (relay(), relay(), relay());
    let mut a = one.client(1).await;
    let mut home = two.client(2).await;
    home.send_frame(0x07, &[1]).await;
    two.wait_for("home", |two| two.stats().home_connections == 1).await;
    let mut other = three.client(2).await;
    let _links = (join((&one, ONE), (&two, TWO)), join((&one, ONE), (&three, THREE)));
    let _witness = (two.client(3).await, three.client(4).await);
    remote_clients(&one, 3).await;
    a.send(home.key, b"at home").await;
    assert_eq!(home.packet_from(a.key).await, b"at home");
    // The home moves: the client declares it at the new relay first, and then at the old one.
    other.send_frame(0x07, &[1]).await;
    home.send_frame(0x07, &[0]).await;
    three.wait_for("home", |three| three.stats().home_connections == 1).await;
    two.wait_for("moved", |two| two.stats().home_connections == 0).await;
    let _witness = (two.client(5).await, three.client(6).await);
    remote_clients(&one, 5).await;
    a.send(other.key, b"moved").await;
    assert_eq!(other.packet_from(a.key).await, b"moved");
}

#[tokio::test]
async fn a_packet_goes_one_relay_far() {
    let (one, two, three) = (relay(), relay(), relay());
    // Relay two has recorded the client at relay three, and relay one has recorded it at relay two.
    let mut a = one.client(1).await;
    let c = three.client(3).await;
    let _to_two = stream_to((&three, THREE), (&two, TWO));
    let _back = stream_to((&two, TWO), (&three, THREE));
    let _forth = stream_to((&one, ONE), (&two, TWO));
    let mut receiver = one.handle.mesh_receiver(TWO);
    receiver.receive(three_as_two(c.key));
    remote_clients(&two, 2).await;
    a.send(c.key, b"too far").await;
    let dropped = |two: &RelayHandle| two.metrics().dropped_unknown_on_forward.data.get() == 1;
    two.wait_for("the packet is dropped", dropped).await;
    assert_eq!(two.handle.metrics().forwarded_out.data.get(), 0);
}

#[tokio::test]
async fn packets_arrive_although_two_relays_cannot_reach_each_other() {
    let one = relay();
    let hub = relay();
    let three = relay();
    let _links = (join((&one, ONE), (&hub, TWO)), join((&three, THREE), (&hub, TWO)));
    one.handle.set_hub(Hub::Other(TWO));
    hub.handle.set_hub(Hub::This);
    three.handle.set_hub(Hub::Other(TWO));
    let (mut a, mut c) = (one.client(1).await, three.client(3).await);
    remote_clients(&hub, 2).await;
    a.send(c.key, b"there").await;
    assert_eq!(c.packet_from(a.key).await, b"there");
    c.send(a.key, b"back").await;
    assert_eq!(a.packet_from(c.key).await, b"back");
}

#[tokio::test]
async fn a_packet_does_not_loop_between_two_hubs() {
    let (one, two) = (relay(), relay());
    let _links = join((&one, ONE), (&two, TWO));
    let absent = NodeKey::from_bytes([9; 32]);
    // Each has recorded the client at the other one.
    let _outdated = [(&one, TWO), (&two, ONE)].map(|(relay, other)| {
        relay.handle.set_hub(Hub::This);
        let mut receiver = relay.handle.mesh_receiver(other);
        receiver.receive(three_as_two(absent));
        receiver
    });
    let mut a = one.client(1).await;
    a.send(absent, b"lost").await;
    let dropped = |two: &RelayHandle| two.metrics().dropped_unknown_on_forward.data.get() == 1;
    two.wait_for("the packet is dropped", dropped).await;
}

/// Returns a message that announces `key` as connected.
fn three_as_two(key: NodeKey) -> bytes::Bytes {
    use hydrascale_peer_proto::relay::v1::{MeshBatch, Presence};
    use prost::Message;
    let presence = Presence { key: key.as_bytes().to_vec().into(), here: true, home: false };
    let batch = MeshBatch { presences: vec![presence], packets: Vec::new() };
    batch.encode_to_vec().into()
}

#[tokio::test]
async fn a_broken_stream_is_forgotten_and_a_new_one_starts_from_the_beginning() {
    let (one, two) = (relay(), relay());
    let [there, back] = join((&one, ONE), (&two, TWO));
    let mut b = two.client(2).await;
    let mut a = one.client(1).await;
    remote_clients(&one, 1).await;
    back.abort();
    there.abort();
    remote_clients(&one, 0).await;
    one.wait_for("no link", |one| one.metrics().mesh_links.get() == 0).await;
    let _links = join((&one, ONE), (&two, TWO));
    remote_clients(&one, 1).await;
    a.send(b.key, b"again").await;
    assert_eq!(b.packet_from(a.key).await, b"again");
}

#[tokio::test]
async fn what_waits_for_a_slow_relay_is_bounded_and_the_oldest_make_room() {
    let (one, two) = (relay(), relay());
    let mut a = one.client(1).await;
    let b = two.client(2).await;
    let _back = stream_to((&two, TWO), (&one, ONE));
    remote_clients(&one, 1).await;
    // A stream that is never read.
    let _stuck = std::pin::pin!(one.handle.mesh_stream(TWO));
    for _ in 0..100 {
        a.send(b.key, &[7; 65_536]).await;
    }
    let counted = |one: &RelayHandle| one.metrics().forwarded_out.data.get() == 100;
    one.wait_for("all packets", counted).await;
    assert_eq!(one.handle.metrics().dropped_mesh_queue.data.get(), 36);
}

#[tokio::test]
async fn nonsense_from_another_relay_is_counted_and_changes_nothing() {
    let one = relay();
    let mut receiver = one.handle.mesh_receiver(TWO);
    receiver.receive(bytes::Bytes::from_static(b"\xff\xff nonsense"));
    receiver.receive(three_as_two(NodeKey::from_bytes([9; 32])).slice(..20));
    assert_eq!(one.handle.metrics().mesh_malformed.get(), 2);
    assert_eq!(one.handle.metrics().clients_remote.get(), 0);
}
