//! A member and an approver, each signed in over HTTP.

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_config::Environment;
use hydrascale_state::testing::op;
use tokio::runtime::Runtime;

use super::examples::{first_example, office};
use super::forms::Replica;
use super::{call, environment, serve, serve_with_keys};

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

#[test]
fn the_reason_of_a_decision_is_in_its_audit_record() {
    let server = Runtime::new().unwrap();
    for decision in ["approve ann", "approve ann --for 30m", "deny ann", "revoke ann"] {
        let [ann, bob] = server.block_on(start());
        run(&ann, &format!("access request group:prod --reason {}", "x".repeat(200))).unwrap();
        let text = run(&bob, &format!("access {decision} --reason CHG-7␣&␣on-call")).unwrap();
        assert!(!text.contains("not recorded"), "{text}");
        let record = run(&bob, "audit list --action access --limit 1").unwrap();
        assert!(record.contains("CHG-7 & on-call"), "{decision}: {record}");
    }
}

#[test]
fn an_explanation_takes_a_person_and_a_url() {
    let replica = Replica::start(async |socket| {
        let mut world = office().await;
        let user = serde_json::json!({
            "name": "erin", "displayName": "Erin Gray", "email": "erin@example.com",
        });
        world.ok("POST", "/user", user).await;
        world.pending_login("hskey-authreq-111111111111111111111111", "desk").await;
        serve(world, socket);
    });
    let run = |line: &str| run(&replica.environment, line);
    run("nodes register --user erin --key hskey-authreq-111111111111111111111111").unwrap();
    run("dns add wiki.example.com db-1").unwrap();
    for (question, expected) in [
        ("erin https://db-1/a:1?b=c@d", "to db-1 port 443 over tcp: DENIED"),
        ("erin@example.com HTTP://Wiki.example.com", "to wiki.example.com port 80 over tcp"),
        ("erin␣gray postgres://app:secret@db-1/shop", "to db-1 port 5432"),
        ("erin wiki.example.com:8443/start", "to wiki.example.com port 8443"),
        ("erin <udp://db-1:53>", "to db-1 port 53 over udp"),
        ("erin other://[fd00::1]:81#a", "to fd00::1 port 81"),
    ] {
        let text = run(&format!("policy explain {question}")).unwrap();
        assert!(text.contains(expected) && !text.contains("secret"), "{text}");
    }
    assert!(run("policy explain erin other://db-1").unwrap_err().contains("add the port"));
    let error = run("policy explain erin https://wiki.corp.test").unwrap_err();
    assert!(error.contains("its address"), "{error}");
}

#[test]
fn an_explanation_of_a_name_says_if_the_dns_setting_of_the_device_is_unknown() {
    let replica = Replica::start(async |socket| {
        let world = office().await;
        world.propose(op::set_policy("{}")).await;
        world.propose(op::open_stream(1, 1, 1)).await;
        serve(world, socket);
    });
    run(&replica.environment, "dns add wiki.example.com db-1").unwrap();
    for (destination, needs_dns) in [("https://wiki.example.com", true), ("100.64.0.4:443", false)]
    {
        let line = format!("policy explain alice {destination} --verbose");
        let text = run(&replica.environment, &line).unwrap();
        assert_eq!(text.contains("whether it uses Tailscale's DNS"), needs_dns, "{text}");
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
    world.ok("POST", "/user/2/role/auditor", serde_json::json!({})).await;
    let keys = [session(&world, 1).await, session(&world, 2).await];
    let address = serve_with_keys(world).await;
    keys.map(|key| {
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)])
    })
}

/// Answers yes to a command, and returns all that it prints, as an error if it fails.
pub(super) fn run(person: &Environment, line: &str) -> Result<String, String> {
    match call(person, &format!("hydrascale {line}"), "y\n") {
        (0, out, err) => Ok(err + &out),
        (_, _, err) => Err(err),
    }
}
