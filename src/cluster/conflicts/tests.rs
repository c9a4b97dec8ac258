//! The exchange between clusters in one process.

use std::future::ready;
use std::time::Duration;

use hydrascale_proto::state::v1::InitTailnet;
use hydrascale_state::testing::init;
use hydrascale_types::{ReplicaId, Timestamp};

use super::verdict::SIGHTING_LIFETIME;
use super::*;
use crate::LocalControl;

const URL: &str = "https://hs.test";

/// Returns a cluster whose secret consists of `pepper`. Of two such clusters, the lower id serves.
async fn cluster(id: &str, url: &str, pepper: u8) -> (Cluster, LocalControl) {
    let control = LocalControl::new(Timestamp::from_unix_ms(1_000_000));
    control.set_cluster_id(id);
    let cluster = control.handle(ReplicaId(1));
    let secret_pepper = vec![pepper; 32].into();
    let tailnet = InitTailnet { secret_pepper, ..init() };
    cluster.ok(tailnet).await;
    drop(cluster.introducer(&ServerUrl::parse(url).unwrap()));
    (cluster, control)
}

async fn meet(caller: &Cluster, place: &Place, callee: &Cluster) {
    let ask = |question: Vec<u8>| ready(callee.introduce(&question).map(Bytes::from));
    caller.meet(place, ask).await;
}

fn former() -> Place {
    Place::FormerMember("r1:7443".to_owned())
}

#[tokio::test(start_paused = true)]
async fn one_meeting_alarms_both_sides_and_stops_one_until_the_other_is_gone() {
    let (first, _) = cluster("a", URL, 1).await;
    let (second, _) = cluster("b", "https://HS.test:443", 1).await;
    meet(&first, &former(), &second).await;
    for (cluster, other) in [(&first, "b"), (&second, "a")] {
        let warnings = cluster.report().warnings;
        let expected = format!("another cluster, {other},");
        let found = warnings.iter().filter(|warning| warning.starts_with(&expected));
        assert_eq!(found.count(), 1, "{warnings:?}");
    }
    assert!(first.check_serving().is_ok() && second.check_serving().is_err());
    assert!(first.outage().is_none() && second.outage().is_some());
    tokio::time::advance(SIGHTING_LIFETIME).await;
    second.forget_old_conflicts();
    assert!(second.check_serving().is_ok() && second.conflict_count() == 0);
}

#[tokio::test]
async fn a_drill_under_another_url_is_left_alone_unless_it_answers_at_this_one() {
    let (origin, _) = cluster("a", URL, 1).await;
    let (drill, _) = cluster("b", "https://drill.test", 1).await;
    meet(&drill, &former(), &origin).await;
    meet(&origin, &Place::Url, &origin).await;
    assert_eq!((origin.conflict_count(), drill.conflict_count()), (0, 0));
    meet(&origin, &Place::Url, &drill).await;
    assert_eq!((origin.conflict_count(), drill.conflict_count()), (1, 1));
}

#[tokio::test]
async fn a_stranger_counts_only_at_a_configured_place_or_at_the_address_of_a_member() {
    let (stranger, _) = cluster("a", URL, 2).await;
    let (own, _) = cluster("b", URL, 1).await;
    meet(&own, &former(), &stranger).await;
    meet(&stranger, &Place::Url, &own).await;
    assert_eq!(own.conflict_count(), 0);
    meet(&own, &Place::Member("r3:7443".to_owned()), &stranger).await;
    assert!(own.conflict_count() == 1 && own.halted().is_none());
    meet(&own, &Place::Url, &stranger).await;
    assert!(own.halted().is_some());
}

#[tokio::test]
async fn recorded_and_forged_messages_raise_no_alarm() {
    let (origin, _) = cluster("a", URL, 1).await;
    let (copy, control) = cluster("b", URL, 1).await;
    let recorded = Bytes::from(origin.introduce(&anonymous_question()).unwrap());
    copy.meet(&former(), |_| ready(Some(recorded.clone()))).await;
    let mut reflected = Question {
        caller: Signed::decode(recorded).ok(),
        answered_at_ms: copy.now().unix_ms(),
        ..Question::default()
    };
    copy.introduce(&reflected.encode_to_vec());
    let context = call_context("b", &reflected);
    reflected.caller = Some(origin.sign(&origin.introduction().unwrap(), &context));
    control.advance(Duration::from_millis(2 * CALL_VALID_MS));
    copy.introduce(&reflected.encode_to_vec());
    assert_eq!(copy.conflict_count(), 0);
}

#[test]
fn the_answer_of_another_program_is_no_introduction() {
    for answer in ["", "404 page not found", "<html></html>", r#"{"status":"pass"}"#] {
        assert_eq!(read_introduction(answer.as_bytes()), None);
    }
}
