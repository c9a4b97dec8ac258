//! Access in the past, and access reviews with reviewers who have no role.

use std::time::Duration;

use hydrascale_api::Access;
use hydrascale_api::testing::session;
use hydrascale_cli::program::EXAMPLES;
use hydrascale_config::Environment;
use serde_json::json;

use super::access::run;
use super::examples::{first_example, office};
use super::forms::Replica;
use super::{check_transcript, environment, listen, serve};

#[test]
fn the_transcript_of_past_access_and_reviews_is_reproduced() {
    let replica = Replica::start(async |socket| {
        let world = office().await;
        let wait = || world.control.advance(Duration::from_mins(10));
        wait();
        let grant =
            json!({"user": "3", "group": "group:prod", "reason": "INC-6", "durationMs": 3_600_000});
        let request = world.ok("POST", "/access/grant", grant).await;
        wait();
        let end = format!("/access/request/{}/end", request["id"].as_str().unwrap());
        world.ok("POST", &end, json!({})).await;
        wait();
        serve(world, socket);
    });
    check_transcript("evidence.txt", &replica);
}

/// Starts the review of the help's example, and returns the environments of bob and carol.
fn start() -> (Replica, Vec<Environment>) {
    let mut reviewers = Vec::new();
    let replica = Replica::start(async |socket| {
        let world = office().await;
        let address = listen(world.router(Access::ApiKey)).await;
        for user in [2, 3] {
            let key = session(&world, user).await;
            let login = [("HYDRASCALE_CLI_ADDRESS", &*address), ("HYDRASCALE_CLI_API_KEY", &key)];
            reviewers.push(environment(&login));
        }
        serve(world, socket);
    });
    run(&replica.environment, "access grant bob group:prod --reason on-call").unwrap();
    run(&replica.environment, first_example("access reviews start").unwrap()).unwrap();
    (replica, reviewers)
}

#[test]
fn the_examples_of_reviews_succeed() {
    for example in EXAMPLES.lines().filter(|line| line.starts_with("access reviews")) {
        let (replica, reviewers) = start();
        let verb = example.split(' ').nth(2).unwrap();
        if matches!(verb, "reset" | "finish" | "apply") {
            run(&reviewers[1], "access reviews remove 1 --all").unwrap();
        }
        if verb == "apply" {
            run(&reviewers[1], "access reviews finish 1").unwrap();
        }
        if verb == "start" {
            run(&replica.environment, "access reviews cancel 1").unwrap();
        }
        let is_personal = matches!(verb, "keep" | "remove" | "reset");
        let result = run(if is_personal { &reviewers[1] } else { &replica.environment }, example);
        assert!(result.is_ok(), "{example}: {result:?}");
    }
}

#[test]
fn reviewers_without_a_role_take_a_review_to_its_export() {
    let (replica, reviewers) = start();
    let [admin, bob, carol] = [&replica.environment, &reviewers[0], &reviewers[1]];
    run(bob, "users list").unwrap_err();
    for (person, line, expected) in [
        (bob, "show 1", Ok("is your own access")),
        (bob, "keep 1 bob", Err("own")),
        (bob, "keep 1 nobody", Err("no item matches \"nobody\"")),
        (bob, "remove 1 --all", Ok("Decided to remove 1 item. Undecided: 1 of 2")),
        (bob, "keep 1 --all", Err("selects no item")),
        (bob, "reset 1 --all", Ok("Undecided: 2 of 2")),
        (carol, "remove 1 bob --comment =left", Ok("Undecided: 1 of 2")),
        (carol, "keep 1 --all", Ok("Decided to keep 1 item. No item is undecided")),
        (carol, "finish 1", Ok("Open removals: 1")),
        (carol, "reset 1 bob", Err("finished")),
        (admin, "apply 1 --dry-run", Ok("Planned:")),
        (admin, "apply 1", Ok("Done:")),
        (admin, "show 1", Ok("No removal is open")),
    ] {
        match (run(person, &format!("access reviews {line}")), expected) {
            (Ok(text), Ok(part)) | (Err(text), Err(part)) if text.contains(part) => {}
            (result, _) => panic!("{line}: {result:?}"),
        }
    }
    let csv = run(admin, "access reviews show 1 --csv").unwrap();
    let row = csv.lines().find(|line| line.contains("\"remove\"")).unwrap();
    for part in ["\"bob\"", "carol", "\"2025-06-15 ", "\"'=left\"", "\"finished\""] {
        assert!(row.contains(part), "{part}: {csv}");
    }
}
