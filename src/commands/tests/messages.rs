//! Wording of results and warnings.

use std::path::Path;

use axum::Router;
use hydrascale_api::testing::TestTailnet;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, serve, serve_router};

fn start() -> Replica {
    Replica::start(async |socket| serve(office().await, socket))
}

#[test]
fn device_approval_is_changed_through_the_settings() {
    let replica = start();
    assert_eq!(run(&replica, "nodes approval on").unwrap(), "Device approval is on\n");
    let log = run(&replica, "audit list").unwrap();
    assert!(log.contains("settings.update") && !log.contains("device_approval.set"), "{log}");
}

#[test]
fn an_offline_node_is_not_reported_as_blocked() {
    let replica = start();
    run(&replica, "access grant alice group:prod --for 1h --reason test --force").unwrap();
    let text = run(&replica, "policy explain laptop db-1:5432").unwrap();
    assert!(text.contains("ALLOWED by") && text.contains("but a node is offline"), "{text}");
    run(&replica, "nodes expire laptop --force").unwrap();
    let text = run(&replica, "policy explain laptop db-1:5432").unwrap();
    assert!(!text.contains("ALLOWED"), "{text}");
}

#[test]
fn a_key_that_expires_immediately_gets_a_warning() {
    let replica = start();
    for command in ["preauthkeys create --user alice", "apikeys create"] {
        let (code, key, err) =
            call(&replica.environment, &format!("hydrascale {command} -e 0d"), "");
        assert!(code == 0 && key.starts_with("hskey-"), "{err}");
        assert!(err.contains("warning: the key has already expired"), "{err}");
    }
}

#[test]
fn routes_are_listed_by_node_name_and_their_ids_need_wide() {
    let replica = start();
    for (line, row) in
        [("routes list", "\nrouter | ::/0"), ("routes list --wide", "\n30000000000 | router")]
    {
        let text = run(&replica, line).unwrap();
        assert!(text.contains(row), "{text}");
    }
}

#[test]
fn an_unknown_node_is_an_error_and_a_node_without_routes_is_not() {
    let replica = start();
    for command in ["routes list", "nodes list-routes"] {
        let error = run(&replica, &format!("{command} -i 999")).unwrap_err();
        assert!(error.contains("999"), "{command}: {error}");
        run(&replica, &format!("{command} laptop")).unwrap();
    }
}

#[test]
fn audit_records_of_creations_show_names() {
    let replica = start();
    for (line, name) in [
        ("users create erin", "(erin)"),
        ("preauthkeys create --user alice", "user 1 (alice)"),
        ("nodes register --user bob --key hskey-authreq-0123456789abcdef01234567", "(tablet)"),
    ] {
        run(&replica, line).unwrap();
        let log = run(&replica, "audit list --wide --limit 1").unwrap();
        assert!(log.contains(name), "{log}");
    }
}

#[test]
fn refusals_say_what_to_do_instead() {
    let replica = start();
    for (line, remedy) in [
        ("nodes expire router -e never", "use --disable"),
        ("routes approve router", "--exit-node 10.1.0.0/16"),
        ("routes approve web-1 --exit-node", "tailscale set --advertise-exit-node"),
    ] {
        let error = run(&replica, line).unwrap_err();
        assert!(error.contains(remedy), "{error}");
    }
}

#[test]
fn an_empty_audit_list_is_explained() {
    let replica = start();
    for (filter, hint) in
        [("--actor typo", "No records match."), ("--since 1h --until 2h", "--since is later")]
    {
        let (code, _, err) =
            call(&replica.environment, &format!("hydrascale audit list {filter}"), "");
        assert!(code == 0 && err.contains(hint), "{err}");
    }
}

#[test]
fn the_built_in_resolver_as_a_name_server_gets_a_warning() {
    let replica = start();
    let (code, _, err) =
        call(&replica.environment, "hydrascale dns set nameservers 100.100.100.100", "");
    assert!(code == 0 && err.contains("built-in resolver"), "{err}");
}

#[test]
fn a_command_that_a_table_suggests_names_the_tailnet() {
    const HOSTS: &str = r#"{"hosts": [{"nodeId": "1", "stableNodeID": "1", "name": "web",
        "approvalLevel": "not-approved", "configured": "", "problem": "run `services approve`"}]}"#;
    let replica = Replica::start(async |socket: &Path| {
        let router = Router::new().fallback(|| async { HOSTS });
        serve_router(TestTailnet::new().await, router, socket);
    });
    let text = run(&replica, "services hosts web --tailnet acme").unwrap();
    assert!(text.contains("`hydrascale --tailnet acme services approve`"), "{text}");
}
