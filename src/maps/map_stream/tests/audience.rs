//! Tests of which streams a change wakes, and of streams that it leaves asleep.

use std::sync::Arc;

use super::*;

/// Returns a policy in which users see only their own nodes, with further members of the file.
fn isolated(further_rule: &str, further: &str) -> pb::command::Op {
    op::set_policy(&format!(
        r#"{{{further}
            "ssh": [{{"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self"], "users": ["root"]}}],
            "grants": [{further_rule} {{"src": ["autogroup:member"], "dst": ["autogroup:self"], "ip": ["*"]}}]}}"#
    ))
}

/// Starts the streams of two nodes of each of alice, bob and carol.
async fn three_users() -> (Replica, Vec<mpsc::Receiver<Bytes>>) {
    let mut tailnet = Tailnet::builder().at(NOW).with(isolated("", ""));
    for (user, first) in [("alice", 1), ("bob", 3), ("carol", 5)] {
        tailnet = tailnet.user(user).with(op::register(first, user));
        tailnet = tailnet.with(op::register(first + 1, user));
    }
    let mut replica = Replica::start(tailnet).await;
    let mut streams = Vec::from_iter((1..=6).map(|id| replica.stream(NodeId(id))));
    sleep(2 * JOIN_DELAY_MAX).await;
    for frames in &mut streams {
        settled(frames).await;
    }
    (replica, streams)
}

#[tokio::test(start_paused = true)]
async fn a_change_wakes_only_the_streams_that_it_concerns() {
    let (replica, _streams) = three_users().await;
    let rule = r#"{"src": ["alice@"], "dst": ["bob@"], "ip": ["22"]},"#;
    let group = r#""groups": {"group:unused": ["carol@"]},"#;
    let cases = [
        (op::create_user("dave"), 0),
        (isolated("", group), 0),
        (op::rename_node(5, "laptop"), 2),
        (op::rename_user(3, "caroline"), 2),
        (isolated(rule, ""), 4),
        (op::delete_node(6), 2),
    ];
    for (op, expected) in cases {
        let before = replica.streams.metrics().woken();
        replica.cluster.ok(op.clone()).await;
        settle().await;
        let woken = replica.streams.metrics().woken() - before;
        assert_eq!(woken, expected, "{op:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_slept_through_many_changes_keeps_no_state_and_gets_the_next_delta() {
    let (replica, mut streams) = three_users().await;
    let old = Arc::downgrade(&replica.streams.newest_netmap_input());
    for port in 1..=300 {
        replica.update_endpoint(NodeId(1), port);
        settled(&mut streams[1]).await;
    }
    assert!(old.upgrade().is_none());
    replica.delete(NodeId(6)).await;
    let messages = settled(&mut streams[4]).await;
    assert_eq!(messages[0].peers_removed, [NodeId(6)]);
    assert_eq!(replica.streams.metrics().resent(), 0);
}
