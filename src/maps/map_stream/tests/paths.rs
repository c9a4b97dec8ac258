//! Messages that peers get about paths that are not committed yet.

use hydrascale_cluster::SessionStart;
use hydrascale_state::Paths;
use hydrascale_types::RegionId;

use super::*;

#[tokio::test(start_paused = true)]
async fn new_paths_wait_for_no_commit_and_no_batch_window_and_are_sent_once() {
    let mut replica = Replica::with_nodes(2).await;
    let mut viewer = replica.stream(NodeId(1));
    settled(&mut viewer).await;
    replica.control.set_available(false);
    let node = || replica.cluster.state().node(NodeId(2)).cloned().unwrap();
    let start = Instant::now();
    for home in [901, 902, 903].map(RegionId) {
        let paths = Paths { home_derp: Some(home), ..Paths::default() };
        replica.cluster.paths().report(&node(), SessionStart { number: 1, index: 1 }, paths);
        replica.cluster.paths().flush();
        assert_eq!(next(&mut viewer).await.peers_changed_patch[0].derp_region, home);
    }
    assert!(start.elapsed() < BATCH_WINDOW / 4, "{:?}", start.elapsed());

    replica.control.set_available(true);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(node().home_derp, Some(RegionId(903)));
    assert_eq!(settled(&mut viewer).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_paths_overtake_its_hostinfo_is_not_announced_twice() {
    let mut replica = Replica::with_nodes(2).await;
    let mut viewer = replica.stream(NodeId(1));
    settled(&mut viewer).await;
    let start = Instant::now();
    let id = replica.register(3).await;
    let node = replica.cluster.state().node(id).cloned().unwrap();
    let session = SessionStart { number: 1, index: replica.cluster.applied_index() };
    replica.cluster.paths().report(&node, session, Paths::parse(None, 900, &[9; 32]).unwrap());
    assert_eq!(settled(&mut viewer).await, []);

    let hostinfo = r#"{"OS": "linux", "Hostname": "host3", "NetInfo": {"PreferredDERP": 900},
        "Services": [{"Proto": "peerapi4", "Port": 1}]}"#;
    replica.cluster.ok(op::report_hostinfo(id.0, hostinfo)).await;
    assert_eq!(next(&mut viewer).await.peers_changed[0].home_derp, RegionId(900));
    assert!(start.elapsed() < JOIN_DELAY_MAX);
    assert_eq!(settled(&mut viewer).await, []);
}
