//! `--dry-run`, and the questions on a terminal.

pub(super) mod terminal;

use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use hydrascale_api::Access;
use hydrascale_api::testing::TestTailnet;
use hydrascale_cli::program::{EXAMPLES, tree};
use hydrascale_state::testing::op;
use serde_json::Value;

use self::terminal::Terminal;
use super::forms::Replica;
use super::{call, serve, serve_router};

const POLICY: &str = r#"{"groups": {"group:prod": []}, "tagOwners": {"tag:ci": [], "tag:router": []},
    "grants": [{"src": ["alice@"], "dst": ["10.1.0.0/16"], "ip": ["443"]}]}"#;

/// Commands that concern the cluster or this host, wait for a browser, a client, a provider or a
/// receiver, or send raw requests.
const OTHER_COMMANDS: &[&str] = &[
    "agent",
    "api ",
    "audit streams create",
    "audit verify",
    "backup",
    "certificate",
    "cluster",
    "completion",
    "config",
    "debug",
    "demo",
    "doctor",
    "export",
    "generate",
    "import",
    "ingress",
    "inventories sync",
    "login",
    "logout",
    "oidc remove",
    "oidc set",
    "oidc test",
    "recorder",
    "serve",
    "sessions export",
    "setup",
    "stun",
    "tailnets export",
];

async fn office() -> TestTailnet {
    let mut world = TestTailnet::new().await;
    world.propose(op::set_policy(POLICY)).await;
    world.node("alice", "laptop", &[]).await;
    world.node("bob", "build-1", &[]).await;
    world.node("carol", "router", &["tag:router"]).await;
    let hostinfo = r#"{"Hostname": "router", "RoutableIPs": ["10.1.0.0/16"]}"#;
    world.propose(op::report_hostinfo(3, hostinfo)).await;
    world.propose(op::set_routes(3, &["10.1.0.0/16"])).await;
    world
}

fn start() -> Replica {
    Replica::start(async |socket| serve(office().await, socket))
}

fn is_dry_run(request: &Request) -> bool {
    request.uri().path().contains("/dry-run/")
}

fn is_write(request: &Request) -> bool {
    // `users link --dry-run` sends the endpoint's own parameter for a preview.
    let reads = [
        "/api/v1/node/check",
        "/api/v1/policy/check",
        "/api/v1/policy/preview",
        "/api/v1/user/link",
    ];
    request.method() != Method::GET
        && !is_dry_run(request)
        && !reads.contains(&request.uri().path())
}

/// Starts a replica that answers some requests with an error.
fn start_refusing(
    is_refused: fn(&Request) -> bool,
    status: StatusCode,
    message: &'static str,
) -> Replica {
    let refuse = move |request: Request, next: Next| async move {
        let refused = is_refused(&request);
        match refused {
            true => (status, message).into_response(),
            false => next.run(request).await,
        }
    };
    Replica::start(async |socket| {
        let world = office().await;
        let router = world.router(Access::LocalTrust).layer(from_fn(refuse));
        serve_router(world, router, socket);
    })
}

/// Runs a command as a script does, and returns its output.
fn script(replica: &Replica, line: &str) -> String {
    let (code, out, err) = call(&replica.environment, &format!("hydrascale {line}"), "");
    assert_eq!(code, 0, "{line}: {err}");
    out
}

/// Another test checks that every command has an example.
#[test]
fn every_command_for_a_tailnet_has_a_dry_run_or_only_reads() {
    let replica = start_refusing(is_write, StatusCode::BAD_REQUEST, "real write");
    let mut root = tree::<crate::Command>("hydrascale");
    let is_other = |example: &str| OTHER_COMMANDS.iter().any(|other| example.starts_with(other));
    for example in EXAMPLES.lines().filter(|example| !is_other(example)) {
        let plain = format!("hydrascale {}", example.replace("policy.hujson", "-"));
        let dry_run = format!("{plain} --dry-run");
        let has_flag = root.try_get_matches_from_mut(dry_run.split(' ')).is_ok();
        let line = if has_flag { dry_run } else { plain };
        let (_, _, err) = call(&replica.environment, &line, "{}");
        assert!(!err.contains("real write") && !err.contains("no answer on"), "{line}: {err}");
    }
}

#[test]
fn a_command_without_a_preview_refuses_a_dry_run() {
    let mut root = tree::<crate::Command>("hydrascale");
    for command in ["logout", "login https://a.test", "backup create x", "cluster rotate-ca"] {
        let line = format!("hydrascale {command} --dry-run");
        assert!(root.try_get_matches_from_mut(line.split(' ')).is_err(), "{line}");
    }
}

#[test]
fn a_dry_run_prints_the_effects_as_text_or_json() {
    let replica = start();
    let text = script(&replica, "nodes delete router --dry-run --force");
    assert!(text.contains("10.1.0.0/16") && text.ends_with("nothing was changed.\n"), "{text}");
    let json = script(&replica, "--dry-run nodes delete router -o json");
    let preview: Value = serde_json::from_str(&json).unwrap();
    assert!(preview["effects"]["hosts"].to_string().contains("last_host"), "{json}");
}

#[test]
fn a_terminal_asks_before_an_empty_policy_opens_the_tailnet() {
    let replica = start();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "{}").unwrap();
    let line = format!("hydrascale policy set -f {}", file.path().display());
    for (answer, result, policy) in
        [("n", "Nothing was changed", POLICY), ("y", "Policy updated", "{}")]
    {
        let mut terminal = Terminal::run(&replica, &line);
        terminal.expect_question(&["Gained access:", "Risk:", "Apply this change?"]);
        terminal.answer(answer);
        terminal.expect_result(result);
        assert_eq!(script(&replica, "policy get"), policy);
    }
}

#[test]
fn a_terminal_asks_before_many_routine_changes() {
    let replica = Replica::start(async |socket| serve(super::examples::office().await, socket));
    let mut terminal = Terminal::run(&replica, "hydrascale nodes expire 1 2 3 4 5 6 -e 30d");
    terminal.expect_question(&["changes 6 objects"]);
    terminal.answer("n");
    terminal.expect_result("Nothing was changed");
}

#[test]
fn a_terminal_asks_once_before_the_only_router_is_deleted() {
    let replica = start();
    let mut terminal = Terminal::run(&replica, "hydrascale nodes delete router");
    terminal.expect_question(&["10.1.0.0/16", "Risk:", "Delete node router?"]);
    terminal.answer("y");
    terminal.expect_result("Deleted node router");
}

#[test]
fn a_terminal_asks_before_a_laptop_is_tagged_and_again_if_the_effects_have_changed() {
    let replica = start();
    let mut terminal = Terminal::run(&replica, "hydrascale nodes tag laptop --add tag:ci");
    terminal.expect_question(&["alice", "Risk:"]);
    script(&replica, "nodes move laptop --user bob");
    terminal.answer("y");
    terminal.expect_question(&["the effects have changed", "bob"]);
    terminal.answer("y");
    terminal.expect_result("added tag:ci");
}

#[test]
fn a_tailnet_is_deleted_only_with_the_fingerprint_of_its_preview() {
    let is_unchecked = |request: &Request| {
        request.method() == Method::DELETE
            && is_write(request)
            && !request.headers().contains_key("if-effects")
    };
    let replica = start_refusing(is_unchecked, StatusCode::BAD_REQUEST, "no fingerprint");
    script(&replica, "tailnets create acme --base-domain acme.test");
    let mut terminal = Terminal::run(&replica, "hydrascale tailnets delete acme");
    terminal.expect_question(&["Type its name"]);
    terminal.answer("acme");
    terminal.expect_result("Tailnet acme deleted");
}

#[test]
fn a_tailnet_is_suspended_after_a_question() {
    let replica = start();
    script(&replica, "tailnets create acme --base-domain acme.test");
    let mut terminal = Terminal::run(&replica, "hydrascale tailnets suspend acme");
    terminal.expect_question(&["disconnect all of its nodes"]);
    terminal.answer("y");
    terminal.expect_result("Tailnet acme is suspended");
}

#[test]
fn a_terminal_does_not_ask_for_routine_changes_with_force_or_as_headscale() {
    let replica = start();
    for (line, result) in [
        ("hydrascale users create dave", "Created user dave"),
        ("hydrascale nodes delete router --force", "Deleted node router"),
        ("headscale nodes tag -i 1 -t tag:ci", "Node updated"),
    ] {
        Terminal::run(&replica, line).expect_result(result);
    }
}

#[test]
fn without_a_preview_a_dry_run_fails_and_a_terminal_still_deletes() {
    let replica = start_refusing(is_dry_run, StatusCode::TOO_MANY_REQUESTS, "too many requests");
    let (code, _, err) = call(&replica.environment, "hydrascale nodes delete laptop --dry-run", "");
    assert!(code == 1 && err.contains("too many requests"), "{err}");
    let mut terminal = Terminal::run(&replica, "hydrascale nodes delete laptop");
    terminal.expect_question(&["Delete node laptop?"]);
    terminal.answer("y");
    terminal.expect_result("Deleted node laptop");
}

#[test]
fn a_terminal_asks_before_a_change_that_cannot_be_previewed() {
    let replica = start_refusing(is_dry_run, StatusCode::TOO_MANY_REQUESTS, "too many requests");
    for (answer, result) in [("n", "Nothing was changed"), ("y", "added tag:ci")] {
        let mut terminal = Terminal::run(&replica, "hydrascale nodes tag laptop --add tag:ci");
        terminal.expect_question(&["too many requests", "Apply this change?"]);
        terminal.answer(answer);
        terminal.expect_result(result);
    }
}

#[test]
fn a_raw_request_can_be_previewed() {
    let replica = start();
    assert!(script(&replica, "api user -f name=dora --dry-run").contains("fingerprint"));
    assert!(!script(&replica, "users list").contains("dora"));
}

#[test]
fn a_terminal_asks_before_keys_expire_after_minutes() {
    let replica = start();
    let mut terminal = Terminal::run(&replica, "hydrascale settings set node.expiry 6m");
    terminal.expect_question(&["Set node.expiry to 6 minutes?"]);
    terminal.answer("n");
    terminal.expect_result("Nothing was changed");
}

#[test]
fn a_terminal_asks_once_for_each_of_many_deletions_and_not_for_their_number() {
    let replica = Replica::start(async |socket| serve(super::examples::office().await, socket));
    let mut terminal = Terminal::run(&replica, "hydrascale nodes delete 1 2 3 4 5 6");
    for _each_node in 0..6 {
        terminal.expect_question(&["Delete node"]);
        terminal.answer("y");
    }
    terminal.expect_result("Deleted node");
}

#[test]
fn a_terminal_asks_once_for_many_routine_changes() {
    let replica = Replica::start(async |socket| serve(super::examples::office().await, socket));
    let mut terminal = Terminal::run(&replica, "hydrascale nodes expire 1 2 3 4 5 6 -e 30d");
    terminal.expect_question(&["changes 6 objects"]);
    terminal.answer("y");
    terminal.expect_result("web-1");
}
