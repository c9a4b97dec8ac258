//! Messages that peers get about a joining node.

use super::super::driver::STORE_FILTER_AFTER;
use super::*;

#[tokio::test(start_paused = true)]
async fn a_joining_node_is_announced_once_and_complete() {
    let (mut replica, mut viewer) = with_viewer().await;
    let id = replica.register(3).await;
    let mut own = replica.stream(id);
    assert_eq!(next(&mut own).await.peers.len(), 2);
    assert_eq!(settled(&mut viewer).await, []);
    replica.update_endpoint(id, 1);
    replica.cluster.update_node(pb::UpdateNode {
        node_id: id.0,
        disco_key: vec![9; 32].into(),
        home_derp: Some(900),
        ..Default::default()
    });
    let messages = settled(&mut viewer).await;
    assert_eq!(messages.len(), 1);
    let peer = &messages[0].peers_changed[0];
    assert_eq!((peer.id, peer.online, peer.home_derp.0), (id, Some(true), 900));
    assert_eq!(peer.endpoints.as_ref().unwrap().len(), 1);
    assert_eq!(settled(&mut own).await, []);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_report_nothing_see_each_other_at_once_and_are_announced_after_a_delay() {
    let (mut replica, mut viewer) = with_viewer().await;
    let start = Instant::now();
    let first = replica.register(3).await;
    let mut own = replica.stream(first);
    next(&mut own).await;
    let second = replica.register(4).await;
    assert_eq!(settled(&mut own).await[0].peers_changed[0].id, second);
    assert_eq!(next(&mut viewer).await.peers_changed.len(), 2);
    assert_eq!(start.elapsed(), JOIN_DELAY_MAX);
    assert_eq!(settled(&mut own).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_revocation_does_not_wait_for_a_joining_node() {
    let (replica, mut viewer) = with_viewer().await;
    let id = replica.register(3).await;
    settle().await;
    let start = Instant::now();
    replica.delete(NodeId(2)).await;
    assert_eq!(next(&mut viewer).await.peers_changed[0].id, id);
    assert_eq!(next(&mut viewer).await.peers_removed, [NodeId(2)]);
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn the_wider_filter_after_several_joins_is_stored_by_one_later_rebuild() {
    let (replica, mut viewer) = with_viewer().await;
    let policy =
        op::set_policy(r#"{"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}]}"#);
    replica.cluster.ok(policy).await;
    settled(&mut viewer).await;
    for seed in 3..6 {
        replica.register(seed).await;
        sleep(JOIN_DELAY_MAX * 2).await;
    }
    for expected in [0, 1, 0] {
        let messages = settled(&mut viewer).await;
        let rebuilds = messages.iter().filter(|message| message.collect_services.is_some());
        assert_eq!(rebuilds.count(), expected);
        sleep(STORE_FILTER_AFTER).await;
    }
}

/// Returns a tailnet of two nodes, and the stream of the first after its full map.
async fn with_viewer() -> (Replica, mpsc::Receiver<Bytes>) {
    let mut replica = Replica::with_nodes(2).await;
    let mut viewer = replica.stream(NodeId(1));
    settled(&mut viewer).await;
    (replica, viewer)
}
