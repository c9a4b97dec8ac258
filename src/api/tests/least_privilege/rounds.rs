//! Every write at a replica that lags: its consensus rounds, and what it makes of missed changes.

use hydrascale_api_types::Route;
use hydrascale_api_types::users::CREATE_USER;
use hydrascale_cluster::testing::op;

use super::requests::{Example, examples_by_route};
use super::table::{self, Key, LINK, SIGN_IN, documented_keys, name_of};
use super::world::World;
use crate::routes::SERVED;
use crate::tentative::only_proposes;

/// Writes that depend on the whole state, so that any concurrent write costs them a second round.
const OF_WHOLE_STATE: [&str; 21] = [
    "/access/review",
    "/access/review/{id}",
    "/access/review/{id}/decide",
    "/access/review/{id}/finish",
    "/access/review/{id}/apply",
    "/undo",
    "/deleted/node/restore",
    "/deleted/user/restore",
    "/user/link",
    "/user/{id}/offboard",
    "/credential/{entity}/revoke",
    "/credential/{entity}/take-over",
    "/oidc/grace/end",
    "/oidc/grace/lift",
    "/node/backfillips",
    "/posture/inventory/{name}/sync",
    "/cluster/time",
    "/cluster/replica/{id}/drain",
    "/cluster/replica/{id}/undrain",
    "/cluster/replica/{id}/restart-lock",
    OF_TWO_TAILNETS,
];
/// Creates a tailnet, and then an OAuth client in it.
const OF_TWO_TAILNETS: &str = "/organizations/{organization}/tailnets";

#[tokio::test]
async fn every_write_takes_one_round_beside_other_writes() {
    let original = World::new().await;
    let mut failures = Vec::new();
    for (route, example, key) in writes() {
        let is_of_whole_state = OF_WHOLE_STATE.contains(&route.path);
        for is_busy in [true, false].into_iter().filter(|is_busy| *is_busy || is_of_whole_state) {
            let mut leader = original.copy_for(route).await;
            let replica = leader.lagging(&key).await;
            if is_busy {
                leader.first.propose(op::report_home(2, 7)).await;
                leader.first.propose(op::api_key(99, None, &[])).await;
            }
            let (status, text) = replica.send(&example, &key).await;
            let rounds = leader.first.control.take_rounds();
            let expected = 1
                + u64::from(is_busy && is_of_whole_state)
                + u64::from(route.path == OF_TWO_TAILNETS);
            if (status, rounds) != (route.status, expected) {
                failures.push(format!("{}: {rounds} rounds, {status} {text}", name_of(route)));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn no_write_has_an_effect_or_an_answer_for_a_key_that_was_just_revoked_elsewhere() {
    let original = World::new().await;
    let invalid = ["DELETE v2/device/99", "POST v1/user {", "PATCH v2/tailnet/-/settings {}"]
        .map(|line| (&CREATE_USER.route, Example::parse(line), Key::named("all")));
    for (route, example, key) in writes().into_iter().chain(invalid) {
        let mut leader = original.copy_for(route).await;
        let replica = leader.lagging(&key).await;
        assert_eq!(leader.send(&Example::parse("DELETE v1/session"), &key).await.0, 200);
        let before = leader.applied_commands(route);
        let (status, text) = replica.send(&example, &key).await;
        assert_eq!(
            (status, leader.applied_commands(route)),
            (401, before),
            "{}: {text}",
            example.uri
        );
    }
}

#[tokio::test]
async fn a_write_sees_what_was_just_changed_elsewhere() {
    let original = World::new().await;
    let mut failures = Vec::new();
    for case in include_str!("missed_changes.txt").split("\n\n").skip(1) {
        let (change, request) = case.trim().split_once('\n').unwrap();
        let (caller, request) = request.split_once(' ').unwrap();
        let key = Key::named(if caller == "ann" { SIGN_IN } else { caller });
        let mut leader = original.copy_for(&CREATE_USER.route).await;
        let replica = leader.lagging(&key).await;
        let (status, text) = leader.send(&Example::parse(change), &Key::named("unscoped")).await;
        assert_eq!(status, 200, "{change}: {text}");
        let request = Example::parse(request);
        let (status, text) = replica.send(&request, &key).await;
        let (expected, part) = request.error.unwrap().split_at(3);
        let rounds = leader.first.control.take_rounds();
        if status.to_string() != expected || !text.contains(part.trim()) || rounds > 2 {
            failures.push(format!("{case}\n{rounds} rounds, {status} {text}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Returns the valid requests of all writes, each with a key that may send it.
pub(super) fn writes() -> Vec<(&'static Route, Example, Key)> {
    let table = table::read();
    let mut examples = examples_by_route();
    let mut writes = Vec::new();
    for route in SERVED.iter().filter(|route| only_proposes(route)) {
        let (listed, _) = documented_keys(&table, route);
        let named = |name| listed.iter().find(|key| key.name == name);
        let key = ["unscoped", SIGN_IN, LINK].into_iter().find_map(named).unwrap_or(&listed[0]);
        let requests = examples.remove(&name_of(route)).unwrap();
        writes.extend(requests.into_iter().map(|example| (route, example, key.clone())));
    }
    writes
}
