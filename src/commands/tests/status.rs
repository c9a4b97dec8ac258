//! The `status` command.

use hydrascale_api::testing::{TestTailnet, session};
use hydrascale_state::testing::op;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, environment, serve, serve_edited, serve_with_keys, start_replica};

#[test]
fn the_status_counts_nodes_replicas_and_pending_logins() {
    let replica = Replica::start(start_replica);
    let (code, out, err) = call(&replica.environment, "hydrascale status", "");
    assert_eq!(code, 0, "{err}");
    for text in ["Tailnet: default", "1 (0 online, 0 expired)", "2 logins", "2 of 2 replicas"] {
        assert!(out.contains(text), "{text}: {out}");
    }
}

#[test]
fn the_status_counts_all_nodes_and_fetches_only_the_routers() {
    let replica = Replica::start(async |socket| {
        let expect_router = |list: &mut Value| assert_eq!(list["nodes"][0]["givenName"], "router");
        serve_edited(office().await, socket, "/api/v1/node", expect_router);
    });
    run(&replica, "nodes expire 1 --force").unwrap();
    let status: Value = serde_json::from_str(&run(&replica, "status -o json").unwrap()).unwrap();
    assert_eq!(
        status["nodes"],
        json!({"total": 6, "online": 0, "expired": 1, "outdated": 0, "awaitingApproval": 0})
    );
}

#[test]
fn the_status_shows_routes_that_need_approval_or_are_offline() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    for (verb, expected) in
        [("revoke", "route approval"), ("approve", "1 offline: 10.1.0.0/16 (see")]
    {
        run(&replica, &format!("routes {verb} router 10.1.0.0/16 -y")).unwrap();
        let out = run(&replica, "status").unwrap();
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn the_status_is_shown_without_a_quorum() {
    let replica = Replica::start(async |socket| {
        let world = TestTailnet::new().await;
        world.control.set_available(false);
        serve(world, socket);
    });
    let (code, out, err) = call(&replica.environment, "hydrascale status", "");
    assert!(code == 1 && out.contains("Nodes:") && out.contains("NO QUORUM"), "{out}{err}");
}

/// Starts a replica with a quorum, whose report is changed by `edit`.
fn with_report(edit: fn(&mut Value)) -> Replica {
    Replica::start(async |socket| {
        serve_edited(TestTailnet::new().await, socket, "/api/v1/cluster/status", edit);
    })
}

fn findings(severity: &str) -> Value {
    json!([{
        "code": "tls_certificate_expired", "severity": severity, "subject": "", "replicas": [],
        "problem": "the certificate has expired", "remedy": "renew it now",
    }])
}

#[test]
fn with_check_a_printed_error_fails_the_command_and_a_warning_does_not() {
    let failing = with_report(|report| report["findings"] = findings("error"));
    let warning = with_report(|report| report["findings"] = findings("warning"));
    for command in ["status", "cluster status"] {
        for (replica, flag, expected) in
            [(&failing, "--check", 1), (&failing, "", 0), (&warning, "--check", 0)]
        {
            let line = format!("hydrascale {command} {flag}");
            let (code, out, err) = call(&replica.environment, &line, "");
            assert!(code == expected && out.contains("has expired"), "{line}: {out}{err}");
        }
    }
}

#[test]
fn a_check_fails_if_the_key_cannot_see_the_cluster() {
    let server = Runtime::new().unwrap();
    let (key, address) = server.block_on(async {
        let world = TestTailnet::new().await;
        world.user("ann").await;
        (session(&world, 1).await, serve_with_keys(world).await)
    });
    let member =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)]);
    assert_eq!(call(&member, "hydrascale status", "").0, 0);
    let (code, _, err) = call(&member, "hydrascale status --check", "");
    assert!(code == 1 && err.contains("cluster:read"), "{err}");
}

#[test]
fn a_caller_who_cannot_see_the_cluster_still_learns_that_the_quorum_is_lost() {
    let replica = Replica::start(async |socket| {
        let world = office().await;
        world.control.set_available(false);
        let limit = |session: &mut Value| session["permissions"] = json!(["devices:core:read"]);
        serve_edited(world, socket, "/api/v1/session", limit);
    });
    let (code, out, err) = call(&replica.environment, "hydrascale status", "");
    assert!(code == 1 && out.contains("Nodes:   6"), "{out}{err}");
    assert!(err.contains("only what you have permission") && err.contains("out of date"), "{err}");
}

#[test]
fn a_limited_key_can_list_the_outdated_nodes_that_its_status_counts() {
    let server = Runtime::new().unwrap();
    let (key, address) = server.block_on(async {
        let world = office().await;
        world.propose(op::report_hostinfo(1, r#"{"IPNVersion": "1.90.0"}"#)).await;
        world.ok("PATCH", "/settings", json!({"node.client_version.recommended": "1.102.5"})).await;
        let body = json!({"scopes": ["devices:core:read", "user:1"], "lifetimeMs": 3_600_000});
        let key = world.ok("POST", "/apikey/scoped", body).await["apiKey"].take();
        (key.as_str().unwrap().to_owned(), serve_with_keys(world).await)
    });
    let limited =
        environment(&[("HYDRASCALE_CLI_ADDRESS", &address), ("HYDRASCALE_CLI_API_KEY", &key)]);
    for (command, expected) in [("status", "1 outdated"), ("nodes list --outdated", "laptop")] {
        let (code, out, err) = call(&limited, &format!("hydrascale {command}"), "");
        assert!(code == 0 && out.contains(expected), "{out}{err}");
    }
}

#[test]
fn a_suspension_of_the_tailnet_is_shown() {
    let replica = Replica::start(async |socket| {
        let suspend = |session: &mut Value| session["tailnetState"] = json!("suspended");
        serve_edited(TestTailnet::new().await, socket, "/api/v1/session", suspend);
    });
    for command in ["status", "whoami"] {
        let text = run(&replica, command).unwrap();
        assert!(text.contains("the tailnet is suspended"), "{text}");
    }
}

#[test]
fn a_long_silence_of_a_replica_is_shown_in_minutes() {
    let replica = with_report(|report| report["members"][0]["lastContactMs"] = json!(1_224_321));
    let text = run(&replica, "cluster status --wide").unwrap();
    assert!(text.contains("20m24s ago"), "{text}");
}

#[test]
fn outdated_nodes_are_counted_and_an_update_that_chooses_wrongly_fails() {
    let replica = Replica::start(async |socket| {
        let world = office().await;
        world.propose(op::report_hostinfo(1, r#"{"IPNVersion": "1.90.0"}"#)).await;
        serve(world, socket);
    });
    run(&replica, "settings set node.client_version.recommended 1.102.5").unwrap();
    assert!(run(&replica, "status").unwrap().contains("Clients: 1 outdated"));
    assert!(run(&replica, "nodes list --outdated").unwrap().contains("1.90.0"));
    run(&replica, "nodes update --outdated --tag tag:db").unwrap();
    for (arguments, reason) in [
        ("--outdated", "1 of 1 node not updated"),
        ("--tag tag:db", "or --outdated"),
        ("--outdated --tag tag:dbb", "no node matches"),
        ("db-1 laptop --tag tag:db", "laptop does not match"),
    ] {
        let error = run(&replica, &format!("nodes update {arguments}")).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}
