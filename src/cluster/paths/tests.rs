//! Tests of path reports on replicas in one process. Each report has a home region of its own.

mod ordering;

use futures::StreamExt;
use hydrascale_types::RegionId;

use super::table::ADOPT_AFTER;
use hydrascale_types::NodeId;

use super::*;
use crate::testing::{Start as _, Tailnet, op};
use crate::{Cluster, Limit, LocalControl};

const NODE: NodeId = NodeId(1);
const SETTLED: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_report_spreads_without_a_leader_and_outlives_its_replica() {
    let (first, second, control) = two_replicas().await;
    control.set_available(false);
    report(&first, session(&first, 1), 901);
    deliver(&first, &second).await;
    assert_eq!((shown(&second), stored(&second)), (901, 0));
    drop(first);
    control.set_available(true);
    sleep(ADOPT_AFTER + SETTLED).await;
    assert_eq!(stored(&second), 901);
    assert_eq!(second.paths().pending(), []);
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_limited_and_its_last_report_is_stored() {
    let (cluster, ..) = two_replicas().await;
    let session = session(&cluster, 1);
    for home in 1..=500 {
        report(&cluster, session, home);
    }
    assert_eq!(shown(&cluster), 100);
    assert_eq!(cluster.metrics().limit_hits(Limit::PathRate), 400);
    sleep(SETTLED).await;
    assert_eq!(stored(&cluster), 500);
    assert_eq!(cluster.applied_index(), session.index + 2, "the burst, and the last report");
}

#[tokio::test(start_paused = true)]
async fn paths_share_a_log_entry_with_the_rest_of_the_report() {
    let (cluster, ..) = two_replicas().await;
    let session = session(&cluster, 1);
    report(&cluster, session, 901);
    cluster.update_node(pb::UpdateNode {
        node_id: NODE.0,
        capver: Some(131),
        ..Default::default()
    });
    sleep(SETTLED).await;
    assert_eq!(stored(&cluster), 901);
    assert_eq!(cluster.applied_index(), session.index + 1);
}

#[tokio::test(start_paused = true)]
async fn a_late_report_in_an_abandoned_session_is_ignored() {
    let (first, second, _control) = two_replicas().await;
    let elsewhere = session(&first, 1);
    let earlier = session(&second, 1);
    let current = session(&second, 2);
    let _stream = open_stream(&second, current).await;
    report(&second, current, 902);
    sleep(SETTLED).await;
    report(&first, elsewhere, 901);
    report(&second, earlier, 901);
    assert_eq!([shown(&first), shown(&second)], [902, 902]);
    sleep(2 * ADOPT_AFTER).await;
    assert_eq!(stored(&first), 902);
}

#[tokio::test(start_paused = true)]
async fn a_session_that_stays_in_use_can_report_although_a_later_stream_is_recorded() {
    let (first, second, _control) = two_replicas().await;
    let current = session(&first, 1);
    let _stream = open_stream(&first, current).await;
    let _of_copy = open_stream(&second, session(&second, 1)).await;
    report(&first, current, 901);
    sleep(ADOPT_AFTER).await;
    assert_eq!(stored(&first), 901);
}

#[tokio::test(start_paused = true)]
async fn a_reconnect_with_the_same_paths_stores_nothing() {
    let (first, second, _control) = two_replicas().await;
    report(&first, session(&first, 1), 901);
    sleep(SETTLED).await;
    let moved = session(&second, 1);
    let _stream = open_stream(&second, moved).await;
    let index = second.applied_index();
    report(&second, moved, 901);
    sleep(SETTLED).await;
    assert_eq!(second.applied_index(), index);
    assert!(second.paths().table.lock().is_idle());
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_deleted_node_is_dropped_everywhere() {
    let (first, second, _control) = two_replicas().await;
    report(&first, session(&first, 1), 901);
    deliver(&first, &second).await;
    first.ok(op::delete_node(NODE.0)).await;
    sleep(ADOPT_AFTER + SETTLED).await;
    assert!([first, second].iter().all(|cluster| cluster.paths().table.lock().is_idle()));
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_only_its_own_tailnet() {
    let (first, second, _control) = two_replicas().await;
    let acme = second.create_tailnet("acme").await;
    report(&first, session(&first, 1), 901);
    let mut messages = first.path_links().messages().skip(1);
    first.path_links().send(acme.state().id(), &first.paths().pending()[0]);
    assert!(second.path_links().receive(&messages.next().await.unwrap()));
    assert_eq!([acme, second].map(|cluster| cluster.paths().pending().len()), [1, 0]);
}

async fn two_replicas() -> (Cluster, Cluster, LocalControl) {
    let (first, control) = Tailnet::builder().user("alice").nodes(1).start().await;
    let second = control.join(ReplicaId(2)).await.unwrap();
    (first, second, control)
}

fn session(cluster: &Cluster, number: u64) -> SessionStart {
    SessionStart { number, index: cluster.applied_index() }
}

async fn open_stream(cluster: &Cluster, session: SessionStart) -> PathStreamGuard {
    let guard = cluster.paths().begin_stream(cluster.state().node(NODE).unwrap(), session);
    cluster.record_stream(NODE, cluster.newest_stream(NODE), 0).await.unwrap();
    guard
}

fn report(cluster: &Cluster, session: SessionStart, home: u16) {
    cluster.paths().report(cluster.state().node(NODE).unwrap(), session, paths(home));
    cluster.paths().flush();
}

async fn deliver(from: &Cluster, to: &Cluster) {
    let message = from.path_links().messages().next().await.unwrap();
    assert!(to.path_links().receive(&message));
}

fn paths(home: u16) -> Paths {
    Paths { home_derp: Some(RegionId(home)), ..Paths::default() }
}

fn home(state: &hydrascale_state::State) -> u16 {
    state.node(NODE).unwrap().home_derp.map_or(0, |region| region.0)
}

fn stored(cluster: &Cluster) -> u16 {
    home(&cluster.state())
}

fn shown(cluster: &Cluster) -> u16 {
    home(&cluster.state().with_paths(&cluster.paths().pending(), cluster.now()))
}
