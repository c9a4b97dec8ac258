//! Who can watch a recording, and what reports and reviews say about the use of access.

use hydrascale_archive::testing::{Senders, cast};
use hydrascale_cluster::testing::op;
use hydrascale_proto::state::v1::UserRole;
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_types::uploads::{Flow, Report};
use serde_json::{Value, json};

use super::*;
use crate::Access;
use crate::testing::{TestTailnet, session};

const DAY: Duration = Duration::from_hours(24);
const POLICY: &str = r#"{
"tagOwners": {"tag:db": [], "tag:web": [], "tag:router": []},
"grants": [
{"src": ["ann@", "bob@"], "dst": ["tag:db"], "ip": ["tcp:5432"]},
{"src": ["ann@"], "dst": ["tag:db"], "ip": ["tcp:22"]},
{"src": ["ann@"], "dst": ["tag:web"], "ip": ["tcp:443"]},
{"src": ["ann@", "bob@"], "dst": ["10.0.0.0/24"], "ip": ["*"]}],
"ssh": [{"action": "accept", "src": ["ann@"], "dst": ["tag:db"], "users": ["root"], "recorder": ["tag:web"]}]}"#;

/// Nodes: 1 of ann, 2 of bob, 3 db, 4 web, which is also the recorder, and 5 router.
async fn start() -> (TestTailnet, Senders) {
    let mut net = TestTailnet::new().await;
    net.node("ann", "laptop", &[]).await;
    net.node("bob", "desktop", &[]).await;
    for name in ["db", "web", "router"] {
        net.node(&format!("owner-of-{name}"), name, &[&format!("tag:{name}")]).await;
    }
    net.propose(op::report_hostinfo(5, r#"{"RoutableIPs": ["10.0.0.0/24"]}"#)).await;
    net.propose(op::set_routes(5, &["10.0.0.0/24"])).await;
    net.propose(op::set_policy(POLICY)).await;
    net.propose(op::change_setting("connection_logs.enabled", Some(1))).await;
    let senders = Senders::new(&net.archive, &net.cluster);
    (net, senders)
}

/// Agents run on db, which has Tailscale SSH, and on the router, for 100 days. Then ann uses both.
async fn observe(net: &TestTailnet, senders: &Senders) {
    net.control.advance(100 * DAY);
    let ping = Flow { protocol: 1, ..senders.flow(2, 3, 0) };
    let of_db = Report {
        hidden_ports: vec![22],
        ..senders.report(100 * DAY, vec![senders.flow(1, 3, 5432), ping])
    };
    senders.send(3, vec![of_db]).await.unwrap();
    let routed = Flow { destination: "10.0.0.9".parse().ok(), ..senders.flow(1, 5, 80) };
    let routes = vec!["10.0.0.0/24".parse().unwrap()];
    senders
        .send(5, vec![Report { routes, ..senders.report(100 * DAY, vec![routed]) }])
        .await
        .unwrap();
}

fn verdict(usage: &Value) -> &'static str {
    match [&usage["lastUsed"], &usage["unusedSince"]].map(Value::is_string) {
        [true, _] => "used",
        [false, true] => "unused",
        [false, false] => "unknown",
    }
}

async fn verdicts(net: &TestTailnet, query: &str) -> Vec<String> {
    let (status, report) =
        net.call("GET", &format!("/api/v1/access/report?destination=*{query}"), None).await;
    assert_eq!(status, 200, "{report}");
    let rows = report["rows"].as_array().unwrap().iter().filter(|row| row["kind"] == "user");
    let line = |row: &Value| {
        format!(
            "{} {} {}",
            row["name"].as_str().unwrap(),
            row["rule"].as_str().unwrap(),
            verdict(&row["usage"])
        )
    };
    rows.map(line).collect()
}

#[tokio::test(start_paused = true)]
async fn access_is_unused_only_where_an_agent_could_have_seen_its_use() {
    let (net, senders) = start().await;
    observe(&net, &senders).await;
    let all = [
        "ann grants[0] used",
        "ann grants[1] unknown",
        "ann grants[2] unknown",
        "ann grants[3] used",
        "ann ssh[0] unknown",
        "bob grants[0] unused",
        "bob grants[3] unused",
    ];
    assert_eq!(verdicts(&net, "").await, all);
    let since =
        |days: u32| format!("&unusedSince={}", net.cluster.now().saturating_sub(days * DAY));
    assert_eq!(verdicts(&net, &since(90)).await, all[5..]);
    assert_eq!(verdicts(&net, &since(101)).await, [""; 0]);

    // An address whose node is not known could be bob's.
    let stranger = Flow {
        source: "100.99.0.1".parse().unwrap(),
        source_node: None,
        ..senders.flow(1, 3, 5432)
    };
    let report =
        Report { hidden_ports: vec![22], ..senders.report(Duration::ZERO, vec![stranger]) };
    senders.send(3, vec![report]).await.unwrap();
    assert_eq!(verdicts(&net, &since(90)).await, all[6..]);
    net.control.advance(Duration::from_mins(6));
    assert_eq!(verdicts(&net, &since(90)).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_open_review_shows_the_last_use() {
    let (net, senders) = start().await;
    observe(&net, &senders).await;
    net.ok("POST", "/api/v1/access/review", json!({"subjects": ["tag:db"], "reviewers": ["1"]}))
        .await;
    let (_, review) = net.call("GET", "/api/v1/access/review/1", None).await;
    let items = review["items"].as_array().unwrap().iter();
    let found =
        Vec::from_iter(items.map(|item| (item["user"].as_str().unwrap(), verdict(&item["usage"]))));
    assert_eq!(found, [("ann", "used"), ("bob", "unused")]);
}

#[tokio::test(start_paused = true)]
async fn only_owners_and_auditors_watch_and_each_time_is_audited() {
    let (net, senders) = start().await;
    let id = senders.record(4, &senders.head(1, 3), &cast(1, "secret")).await.unwrap();
    let header = format!("Bearer {}", session(&net, 2).await);
    let get = async |path: String| {
        let request = axum::http::Request::get(path).header("authorization", &header);
        let response = tower::ServiceExt::oneshot(
            net.router(Access::ApiKey),
            request.body(axum::body::Body::empty()).unwrap(),
        );
        let body =
            axum::body::to_bytes(response.await.unwrap().into_body(), usize::MAX).await.unwrap();
        String::from_utf8_lossy(&body).contains("secret")
    };
    for (role, can_watch) in [
        (UserRole::Admin, false),
        (UserRole::Auditor, true),
        (UserRole::Member, false),
        (UserRole::Owner, true),
    ] {
        net.propose(op::set_role(2, role)).await;
        for path in ["", &format!("/{id}"), &format!("/{id}/cast")] {
            assert_eq!(get(format!("/api/v1/recording{path}")).await, can_watch, "{role:?} {path}");
        }
    }
    let state = net.cluster.state();
    let entries = state.audit_log().after(0).filter_map(|row| row.entry.as_ref());
    let plays = entries.filter(|entry| entry.action == "recording.play" && entry.refusal.is_none());
    assert_eq!(Vec::from_iter(plays.map(|entry| &entry.target)), [&format!("recording {id}"); 2]);
}

#[tokio::test]
async fn the_scope_of_recordings_waits_for_the_upgrade() {
    let net = TestTailnet::new().await;
    net.control.set_feature_level(FEATURE_LEVELS.min);
    let key = json!({"scopes": ["recordings:read"], "lifetimeMs": 1000});
    let client = json!({"keyType": "client", "scopes": ["recordings"]});
    for (path, body) in [("/api/v1/apikey/scoped", key), ("/api/v2/tailnet/-/keys", client)] {
        let (status, response) = net.call("POST", path, Some(body)).await;
        assert!(status == 400 && response.to_string().contains("upgrade"), "{response}");
    }
}
