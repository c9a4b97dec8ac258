//! Tests of several clients with the keys of one node.

use hydrascale_netmap::testing::client::Client;
use hydrascale_types::MachineKey;

use super::*;

const NODE: NodeId = NodeId(1);

fn process(process: u64, capver: u16) -> StreamRequest {
    StreamRequest { process, capver, ..request(NODE) }
}

async fn count_warnings(client: &mut Client, frames: &mut mpsc::Receiver<Bytes>) -> usize {
    for message in settled(frames).await {
        client.take(message);
    }
    client.messages.len() + client.health.len()
}

/// Records a stream of the second process on another replica.
async fn open_elsewhere(replica: &Replica) {
    let up = pb::ReplicaUp { replica_id: 2, incarnation: 1, ..Default::default() };
    replica.cluster.ok(up).await;
    let open = pb::OpenMapStream {
        node_id: NODE.0,
        replica_id: 2,
        incarnation: 1,
        known: None,
        process: 2,
    };
    replica.cluster.ok(open).await;
}

#[tokio::test(start_paused = true)]
async fn copies_on_one_replica_are_named_and_warned_until_one_stops() {
    for capver in [113, 130] {
        let mut replica = Replica::with_nodes(1).await;
        let mut streams = Vec::new();
        for number in [1, 2, 1, 2] {
            assert!(replica.cluster.report().warnings.is_empty());
            streams.push(replica.stream_with(process(number, capver), 64));
            settle().await;
        }
        let mut client = Client::default();
        let frames = streams.last_mut().unwrap();
        assert_eq!(count_warnings(&mut client, frames).await, 1);
        let warnings = replica.cluster.report().warnings.concat();
        assert!(warnings.contains("node 1 (host1) runs on several"), "{warnings}");

        replica.control.advance(Duration::from_secs(30));
        replica.cluster.ok(op::tick()).await;
        assert_eq!(count_warnings(&mut client, frames).await, 0);
        assert!(replica.cluster.report().warnings.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_taken_back_from_another_replica_only_for_a_client_that_answers() {
    let mut replica = Replica::with_nodes(1).await;
    let c2n = replica.streams.c2n().clone();
    let here = replica.cluster.replica_id();
    c2n.set_server_url("https://control.test");
    let mut frames = replica.stream_with(process(1, 130), 64);
    settled(&mut frames).await;
    open_elsewhere(&replica).await;
    sleep(Duration::from_secs(40)).await;
    settled(&mut frames).await;
    let holder = || replica.cluster.state().map_stream(NODE).unwrap().replica;
    assert_eq!(holder(), ReplicaId(2));

    let url = next(&mut frames).await.ping_request.unwrap().url;
    let token = url.rsplit('/').next().unwrap().parse().unwrap();
    let machine = MachineKey::from_slice(&[1; 32]).unwrap();
    c2n.answer(here, token, machine, Bytes::new()).await.unwrap();
    settle().await;
    assert_eq!(holder(), here);
    assert!(!replica.cluster.state().is_duplicated(NODE));
    open_elsewhere(&replica).await;
    assert!(replica.cluster.state().is_duplicated(NODE));
}
