//! Reports: whom they name, what a node may claim, and what they prove.

use std::net::IpAddr;

use hydrascale_proto::state::v1::{DestroyUser, SetNodeIpv4};
use hydrascale_types::NodeId;
use hydrascale_types::uploads::{FLOWS_MAX, Flow, Report};

use super::*;
use crate::{Error, UserFilter};

#[tokio::test(start_paused = true)]
async fn a_late_report_names_the_person_who_had_the_address_at_the_time() {
    let world = World::start().await;
    let IpAddr::V4(address) = world.senders.address(ANN) else { panic!("an IPv4 address") };
    world.control.advance(MINUTE);
    let of_ann = world.senders.flow(ANN, DB, 1);
    let unnamed = Flow { source_node: None, port: 2, ..of_ann };
    let misnamed = Flow { source_node: Some(ROUTER), port: 3, ..of_ann };
    world.control.advance(MINUTE);
    world.cluster.ok(op::delete_node(ANN)).await;
    world.cluster.ok(DestroyUser { user_id: 1 }).await;
    world.cluster.ok(SetNodeIpv4 { node_id: BOB, address: address.to_bits() }).await;
    world.control.advance(DAY / 2);
    let of_bob = Flow { source_node: None, ..world.senders.flow(BOB, DB, 1) };
    let report = world.senders.report(DAY, vec![of_ann, unnamed, misnamed, of_bob]);
    world.senders.send(DB, vec![report]).await.unwrap();

    assert_eq!(
        world.lines(1, "tag:db").await,
        ["ann db:1 1", "ann db:2 1", "ann db:3 1", "bob db:1 1"]
    );
    let of_ann = async || {
        let mut filter = world.filter("*:1");
        filter.user = Some(UserFilter::new(&world.cluster.state(), "Ann").unwrap());
        let found = world.at(1).connections(filter).await.unwrap();
        assert_eq!(lines(&found), ["ann db:1 1"]);
        found.warnings.join("\n")
    };
    assert!(of_ann().await.contains("the user's ID"));
    world.cluster.ok(op::create_user("ann")).await;
    world.control.advance(DAY);
    world.cluster.ok(op::tick()).await;
    assert!(of_ann().await.contains("missing or incomplete for db"), "also without a destination");
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_only_what_reaches_it_and_the_internet_needs_a_setting() {
    let world = World::start().await;
    let to =
        |text: &str| Flow { destination: text.parse().ok(), ..world.senders.flow(ANN, DB, 443) };
    let flows = vec![world.senders.flow(ANN, DB, 443), to("10.0.0.7"), to("192.0.2.1"), to("")];
    world.senders.send(BOB, vec![world.senders.report(MINUTE, flows.clone())]).await.unwrap();
    assert_eq!(world.lines(0, "*").await, [""; 0]);

    world
        .senders
        .send(ROUTER, vec![world.senders.report(MINUTE, flows[1..].to_vec())])
        .await
        .unwrap();
    assert_eq!(world.lines(0, "*").await, ["ann 10.0.0.7:443 1", "ann internet:0 2"]);
    world.cluster.ok(op::change_setting("connection_logs.internet_destinations", Some(1))).await;
    world
        .senders
        .send(ROUTER, vec![world.senders.report(MINUTE, flows[2..3].to_vec())])
        .await
        .unwrap();
    assert_eq!(world.lines(0, "internet").await, ["ann 192.0.2.1:443 1", "ann internet:0 2"]);
    assert_eq!(world.lines(0, "10.0.0.0/8").await, ["ann 10.0.0.7:443 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_server_is_found_by_a_tag_or_a_name_that_it_no_longer_has() {
    let world = World::start().await;
    let report = world.senders.report(MINUTE, vec![world.senders.flow(ANN, DB, 5432)]);
    world.senders.send(DB, vec![report]).await.unwrap();
    world.compact(0).await;
    world.cluster.ok(op::delete_node(DB)).await;
    for name in ["db", " DB ", "tag:db", "id:3", "tag:db:5432"] {
        assert_eq!(world.lines(2, name).await, ["ann db:5432 1"], "{name}");
    }
    let misspelt = world.at(2).connections(world.filter("bd")).await;
    assert!(matches!(misspelt, Err(Error::Name(_))));
}

#[tokio::test(start_paused = true)]
async fn bad_uploads_are_refused_and_store_nothing() {
    let world = World::start().await;
    let senders = &world.senders;
    let backwards =
        Report { until: Timestamp::from_unix_ms(0), ..senders.report(MINUTE, Vec::new()) };
    let crowded = senders.report(MINUTE, vec![senders.flow(ANN, DB, 1); FLOWS_MAX + 1]);
    assert_eq!(senders.send(DB, vec![backwards]).await.unwrap_err().0, 400);
    assert_eq!(senders.send(DB, vec![crowded]).await.unwrap_err().0, 413);
    let bomb = zstd::bulk::compress(&vec![b' '; 64 << 20], 1).unwrap();
    for (body, status) in [(b"{}".to_vec(), 400), (bomb, 413), (vec![0; 2 << 20], 413)] {
        assert_eq!(senders.send_bytes(DB, body).await.unwrap_err().0, status);
    }
    world.cluster.ok(op::change_setting("connection_logs.enabled", Some(0))).await;
    assert_eq!(
        senders.send(DB, vec![senders.report(MINUTE, Vec::new())]).await.unwrap_err().0,
        409
    );
    assert_eq!(world.files(0, ""), [""; 0].map(PathBuf::from));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_floods_is_throttled_and_the_others_still_report() {
    let world = World::with_size(8 << 20).await;
    let senders = &world.senders;
    let flood =
        || senders.report(MINUTE, (1..5000).map(|port| senders.flow(ANN, BOB, port)).collect());
    let mut statuses = BTreeSet::new();
    for _ in 0..8 {
        statuses.insert(senders.send(BOB, vec![flood()]).await.err().map(|refusal| refusal.0));
    }
    assert_eq!(Vec::from_iter(statuses), [None, Some(429)]);
    senders.send(DB, vec![senders.report(MINUTE, vec![senders.flow(ANN, DB, 1)])]).await.unwrap();
    assert_eq!(world.lines(0, "db").await, ["ann db:1 1"]);
}

#[tokio::test(start_paused = true)]
async fn only_unbroken_reports_up_to_the_present_prove_that_nobody_has_connected() {
    let world = World::start().await;
    let watched_for = async || {
        let seen = world.at(1).observations().await.unwrap();
        let oldest = seen.agents[&NodeId(DB)].views.last().map(|view| view.since);
        oldest.map(|since| world.cluster.now().saturating_since(since).as_secs() / 60)
    };
    // Minutes since the last report, minutes that the next one covers, and its losses.
    for (passed, covered, has_losses, expected) in [
        (10, 10, false, Some(10)),
        (10, 10, false, Some(20)),
        (10, 9, false, Some(9)),
        (1, 1, true, None),
        (1, 1, false, Some(1)),
    ] {
        world.control.advance(passed * MINUTE);
        let report = Report { has_losses, ..world.senders.report(covered * MINUTE, Vec::new()) };
        world.senders.send(DB, vec![report]).await.unwrap();
        assert_eq!(watched_for().await, expected);
        world.compact(0).await;
        assert_eq!(watched_for().await, expected);
    }
    world.control.advance(6 * MINUTE);
    assert_eq!(watched_for().await, None);
    let warnings = world.at(1).connections(world.filter("tag:db")).await.unwrap().warnings;
    assert_eq!(warnings.concat().matches("db from").count(), 3, "{warnings:?}");
    let warnings = world.at(1).connections(world.filter("10.0.0.7")).await.unwrap().warnings;
    assert_eq!(warnings, ["no agent has reported for router"]);
}
