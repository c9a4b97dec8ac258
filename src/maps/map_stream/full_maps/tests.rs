//! Tests of the memory limits and of shared pages.

use hydrascale_netmap::testing::Netmaps;

use super::*;

#[tokio::test]
async fn frames_of_slow_clients_take_a_bounded_number_of_bytes_and_no_room_of_fresh_ones() {
    let metrics = MapMetrics::default();
    let memory = FrameMemory::new(metrics.clone());
    let first = memory.reserve(usize::MAX).await;
    assert_eq!(memory.fresh.available_permits(), 0);
    let first = memory.move_to_slow(first).unwrap();
    let second = memory.move_to_slow(memory.reserve(FRESH_BYTES_MAX as usize).await);
    assert_eq!(memory.slow.available_permits(), 0);
    assert!(memory.move_to_slow(memory.reserve(1).await).is_none());
    assert_eq!(metrics.bound_hits(Bound::SlowBytes), 1);
    assert_eq!(memory.fresh.available_permits(), FRESH_BYTES_MAX as usize);
    drop(first);
    assert!(memory.move_to_slow(memory.reserve(1).await).is_some());
    drop(second);
}

#[tokio::test]
async fn a_frame_waits_for_room_and_gets_it_when_another_is_taken() {
    let metrics = MapMetrics::default();
    let memory = FrameMemory::new(metrics.clone());
    let first = memory.reserve(FRESH_BYTES_MAX as usize).await;
    let (second, ()) = tokio::join!(memory.reserve(1), async move { drop(first) });
    assert_eq!((second.len, metrics.bound_hits(Bound::FreshBytes)), (1, 1));
}

const OWN: &str = r#"{"acls": [
    {"action": "accept", "src": ["*"], "dst": ["*:22"]},
    {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"]},
]}"#;

/// Ten nodes, owned by alice and bob in turn.
fn tailnet(policy: &str) -> Netmaps {
    let mut net = Netmaps::new();
    for device in 1..=10 {
        let user = if device % 2 == 0 { "bob" } else { "alice" };
        net.join(device, device + 10, user).unwrap();
    }
    net.set_policy(policy);
    net.take_delta();
    net
}

/// Builds the full map of every node, with four ids per page; returns the number of encoded
/// pages and the number of shared ones.
fn encoded(net: &Netmaps) -> (u64, usize) {
    let metrics = MapMetrics::default();
    let builder = FullMapBuilder::new(net.netmap_input(), net.now).with_page_ids(4);
    let shared = SharedFullMap::new(builder, Arc::new(net.config.clone()), metrics.clone());
    for viewer in net.state.nodes() {
        let (message, peers) = shared.builder.message(&net.config, viewer);
        shared.frame(viewer, &message, &peers, Encoding::Zstd);
    }
    let cache = shared.cache.lock();
    let bytes = cache.pages.values().map(Bytes::len).sum::<usize>();
    assert_eq!(cache.bytes, bytes);
    (metrics.pages_encoded(), cache.pages.len())
}

#[test]
fn a_page_is_encoded_once_for_all_who_see_all_of_it() {
    // Three shared pages, and for each viewer the page that would contain the viewer itself.
    assert_eq!(encoded(&tailnet("")), (3 + 10, 3));
}

#[test]
fn owners_who_see_the_same_of_a_page_share_it() {
    assert_eq!(encoded(&tailnet(OWN)), (3 + 10, 3));
}

#[test]
fn who_may_use_other_routes_of_a_page_has_it_encoded_otherwise() {
    let mut net = tailnet(
        r#"{"acls": [
            {"action": "accept", "src": ["*"], "dst": ["autogroup:member:22"]},
            {"action": "accept", "src": ["alice@"], "dst": ["10.0.0.0/8:*"]},
        ]}"#,
    );
    net.report(NodeId(1), r#"{"RoutableIPs":["10.1.0.0/16"]}"#);
    net.set_routes(NodeId(1), &["10.1.0.0/16"]);
    net.take_delta();
    // The router's page, once for alice and once for bob.
    assert_eq!(encoded(&net), (4 + 10, 4));
}

#[test]
fn viewers_on_one_page_share_all_but_a_small_part_of_it() {
    let mut net = Netmaps::new();
    for device in 1..=63 {
        net.join(device, device + 100, "alice").unwrap();
    }
    net.take_delta();
    let metrics = MapMetrics::default();
    let builder = FullMapBuilder::new(net.netmap_input(), net.now);
    let shared = SharedFullMap::new(builder, Arc::new(net.config.clone()), metrics.clone());
    for viewer in net.state.nodes() {
        let (message, peers) = shared.builder.message(&net.config, viewer);
        let frame = shared.frame(viewer, &message, &peers, Encoding::Raw);
        let sent: MapResponse = hydrascale_types::tailcfg::decode(&frame[4..]).unwrap();
        assert!(sent.peers.iter().map(|peer| peer.id).eq(peers.iter().map(|peer| peer.id)));
    }
    assert_eq!(metrics.pages_encoded(), 8 + 63);
}
