//! The dry run of every endpoint.

use hydrascale_api_types::dry_run::{DRY_RUN, DryRun};
use hydrascale_api_types::{Method, Route, V1};

use super::requests::{Example, examples_by_route};
use super::rounds::writes;
use super::table::{self, Key, documented_keys, name_of};
use super::world::World;
use crate::routes::SERVED;

// The paused clock keeps the background record of a key's use out of the compared states.
#[tokio::test(start_paused = true)]
async fn a_dry_run_changes_nothing_shows_no_secret_and_predicts_its_request() {
    let original = World::new().await;
    let own_deletion = SERVED
        .iter()
        .find(|route| route.path == "/tailnet/{tailnet}" && route.method == Method::Delete);
    let mut requests = writes();
    requests.push((
        own_deletion.unwrap(),
        Example::parse("DELETE v2/tailnet/-"),
        Key::named("all"),
    ));
    for (route, example, key) in requests.iter().filter(|(route, ..)| route.supports_dry_run()) {
        let name = name_of(route);
        let mut world = original.copy_for(route).await;
        world.add_key(key).await;
        let before = world.first.cluster.tailnets();
        let (status, text) = world.send(&dry_run_of(example), key).await;
        assert_eq!(status, 200, "{name}: {text}");
        assert!(world.first.cluster.tailnets() == before, "{name} has changed the state");
        assert!(!text.contains("skey-"), "{name}: {text}");
        let dry_run: DryRun = serde_json::from_str(&text).unwrap();
        assert!(dry_run.response.is_none() || route.dry_run_response.is_some(), "{name}");

        let (status, text) = world.send_if(example, key, &dry_run.fingerprint).await;
        assert_eq!(status, route.status, "{name}: {text}");
    }
}

#[tokio::test]
async fn a_dry_run_needs_the_permission_of_its_request() {
    let (world, table, examples) = (World::new().await, table::read(), examples_by_route());
    for route in SERVED.iter().filter(|route| route.supports_dry_run()) {
        let example = dry_run_of(&examples[&name_of(route)][0]);
        for key in documented_keys(&table, route).1 {
            let (status, text) = world.send(&example, &key).await;
            assert_eq!(status, 403, "{} with {}: {text}", example.uri, key.name);
        }
    }
}

#[tokio::test]
async fn every_other_route_refuses_a_dry_run() {
    let (world, examples) = (World::new().await, examples_by_route());
    let lacks_dry_run = |route: &&Route| route.method != Method::Get && !route.supports_dry_run();
    for route in SERVED.iter().filter(lacks_dry_run) {
        let example = dry_run_of(&examples[&name_of(route)][0]);
        let (status, text) = world.send(&example, &Key::named("unscoped")).await;
        assert!(status == 400 && text.contains("dry run"), "{}: {text}", example.uri);
    }
}

fn dry_run_of(example: &Example) -> Example {
    let mut uri = example.uri.clone();
    uri.insert_str(V1.len(), DRY_RUN);
    Example { uri, ..*example }
}
