//! A member and an approver, each signed in over HTTP.

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_config::Environment;
use hydrascale_state::testing::op;
use tokio::runtime::Runtime;

use super::examples::first_example;
use super::{call, environment, serve_with_keys};

const POLICY: &str = r#"{"groups": {"group:prod": [], "group:leads": ["bob@"]},
    "tagOwners": {"tag:db": []},
    "grants": [{"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]}]}"#;

#[test]
fn a_member_gets_a_plain_explanation_with_a_link_to_the_request() {
    let server = Runtime::new().unwrap();
    let [ann, _] = server.block_on(start());
    let text = run(&ann, "policy explain laptop db:5432").unwrap();
    assert!(text.contains("laptop cannot connect to db on port 5432."), "{text}");
    assert!(text.contains("/console#/access?request=group:prod"), "{text}");
    assert!(run(&ann, "policy explain desk db").unwrap_err().contains("you have no node desk"));
}

#[test]
fn a_command_without_its_group_is_answered_with_its_full_name() {
    for (line, name) in [("explain laptop db", "policy explain"), ("shorten ann", "access shorten")]
    {
        let error = run(&environment(&[]), line).unwrap_err();
        assert!(error.contains(name), "{error}");
    }
}

#[test]
fn an_approver_sees_what_a_group_opens_and_can_only_shorten_the_time() {
    let server = Runtime::new().unwrap();
    let [ann, bob] = server.block_on(start());
    run(&ann, "access request group:prod --reason incident --for 1h").unwrap();
    run(&bob, "access approve ann --for 2h").unwrap_err();
    let text = run(&bob, "access approve ann --for 30m").unwrap();
    assert!(text.contains("group:prod opens tag:db (hosts db; ports 5432)"), "{text}");
    run(&bob, "access shorten ann --to 45m").unwrap_err();
    run(&bob, "access shorten ann --to 10m").unwrap();
    run(&bob, "access shorten ann --to 20m").unwrap_err();
}

#[test]
fn the_examples_for_requesters_and_approvers_succeed() {
    let server = Runtime::new().unwrap();
    for decision in ["access approve", "access deny"] {
        let [ann, bob] = server.block_on(start());
        run(&ann, first_example("access request").unwrap()).unwrap();
        run(&bob, &first_example(decision).unwrap().replace("alice", "ann")).unwrap();
    }
}

/// Starts a replica, and returns the environments of the member ann and the approver bob.
async fn start() -> [Environment; 2] {
    let mut world = TestTailnet::new().await;
    world.propose(op::set_policy(POLICY)).await;
    world.node("ann", "laptop", &[]).await;
    world.node("bob", "desk", &[]).await;
    world.node("carol", "db", &["tag:db"]).await;
    world.propose(op::requestable("group:prod")).await;
    let keys = [session(&world, 1).await, session(&world, 2).await];
    let address = serve_with_keys(world).await;
    keys.map(|key| {
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)])
    })
}

/// Answers yes to a command, and returns all that it prints, as an error if it fails.
fn run(person: &Environment, line: &str) -> Result<String, String> {
    match call(person, &format!("hydrascale {line}"), "y\n") {
        (0, out, err) => Ok(err + &out),
        (_, _, err) => Err(err),
    }
}
