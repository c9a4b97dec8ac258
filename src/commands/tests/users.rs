//! Inactive users, and users who are prepared for their first sign-in.

use std::path::Path;
use std::time::Duration;

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_config::{Config, Environment};
use hydrascale_proto::state::v1::{SyncUser, TrimAudit};
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::dry_run::terminal::Terminal;
use super::examples::run;
use super::forms::Replica;
use super::{call, serve};

const DAY: Duration = Duration::from_hours(24);

/// Only ann has done nothing for 100 days.
async fn after_100_days() -> TestTailnet {
    let mut world = TestTailnet::new().await;
    world.node("ann", "away", &[]).await;
    world.node("bob", "connected", &[]).await;
    world.user("carol").await;
    world.propose(op::open_stream(2, 1, 1)).await;
    world.control.advance(100 * DAY);
    let key = session(&world, 3).await;
    let header = format!("Bearer {key}");
    let access = hydrascale_api::Access::ApiKey;
    world.send(access, "DELETE", "/session", &[("authorization", &header)], None).await;
    world.ok("POST", "/user", json!({"name": "dave"})).await;
    world
}

fn inactive(replica: &Replica) -> (Vec<String>, String) {
    let line = "hydrascale users list --inactive 90d -o json";
    let (_, out, err) = call(&replica.environment, line, "");
    let users: Vec<Value> = serde_json::from_str(&out).expect(&err);
    (users.iter().map(|user| user["name"].as_str().unwrap().to_owned()).collect(), err)
}

#[test]
fn a_user_with_a_connected_node_or_a_closed_session_or_a_new_account_is_not_inactive() {
    let replica = Replica::start(async |socket| serve(after_100_days().await, socket));
    assert_eq!(inactive(&replica), (vec!["ann".to_owned()], String::new()));
    assert!(run(&replica, "users list --inactive 90d").unwrap().contains("Last active"));
}

#[test]
fn nobody_is_called_inactive_for_a_time_that_the_audit_log_has_lost() {
    let replica = Replica::start(async |socket| {
        let world = after_100_days().await;
        let trim = TrimAudit { before_id: u64::MAX, bytes_max: 1 << 20, ..TrimAudit::default() };
        world.propose(trim).await;
        serve(world, socket);
    });
    let (names, err) = inactive(&replica);
    assert!(names.is_empty() && err.contains("unknown") && err.contains("ann"), "{names:?} {err}");
}

fn with_provider() -> Replica {
    Replica::start(async |socket| {
        let mut world = TestTailnet::new().await;
        let text = "server_url: https://hs.example\nprefixes: {v4: 100.64.0.0/10}\n\
            dns: {magic_dns: false, override_local_dns: false}\n\
            oidc: {issuer: 'https://id', client_id: a, client_secret: b}";
        world.oidc = Config::from_text(&Environment::default(), Path::new("c"), text).unwrap().oidc;
        let zoe = SyncUser {
            provider_id: "https://id/zoe".to_owned(),
            name: "zoe".to_owned(),
            email: "zoe@example.com".to_owned(),
            ..SyncUser::default()
        };
        world.propose(zoe).await;
        serve(world, socket);
    })
}

fn awaits_link(replica: &Replica, name: &str) -> bool {
    run(replica, &format!("users show {name} -o json")).unwrap().contains("awaitedIssuer")
}

#[test]
fn a_script_gets_a_pending_link_only_with_the_flag() {
    let replica = with_provider();
    run(&replica, "users create ann --email ann@example.com").unwrap();
    let json = run(&replica, "users create bob --email bob@example.com --link -o json").unwrap();
    assert!(json.contains("awaitedIssuer"), "{json}");
    assert_eq!(["ann", "bob"].map(|name| awaits_link(&replica, name)), [false, true]);
}

#[test]
fn a_link_that_cannot_wait_creates_no_user_and_takes_over_no_account() {
    let without_provider = Replica::start(async |socket| serve(TestTailnet::new().await, socket));
    for (replica, flags, expected) in [
        (&with_provider(), "--email ZOE@example.com", "zoe already has"),
        (&with_provider(), "--email ann@example.com --provider other", "`oidc show`"),
        (&without_provider, "--email ann@example.com", "`oidc show`"),
    ] {
        let error = run(replica, &format!("users create ann --link {flags}")).unwrap_err();
        assert!(error.contains(expected), "{error}");
        run(replica, "users show ann").unwrap_err();
    }
}

#[test]
fn a_terminal_offers_the_link_once_unless_somebody_has_the_address() {
    let replica = with_provider();
    for (name, answer) in [("ann", "y"), ("bob", "n")] {
        let line = format!("hydrascale users create {name} --email {name}@example.com");
        let mut terminal = Terminal::run(&replica, &line);
        terminal.expect_question(&[&format!("signs in as {name}@example.com")]);
        terminal.answer(answer);
        terminal.expect_result("Created user");
        assert_eq!(awaits_link(&replica, name), answer == "y");
    }
    let line = "hydrascale users create carol --email ann@example.com";
    Terminal::run(&replica, line).expect_result("Created user");
    assert!(!awaits_link(&replica, "carol"));
}
