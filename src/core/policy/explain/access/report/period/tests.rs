//! Reports on the past agree with the reports that were taken then.

mod histories;

use hydrascale_proto::state::v1::{self, caller::Credential};
use hydrascale_state::testing::{
    START, Tailnet, auth_key, done_id, op, proof_of, registration_with,
};
use serde_json::json;

use super::*;

const MINUTE_MS: i64 = 60_000;

/// Returns a tailnet with the users ann, bob and cy, and the server `host1` with `tag:db`.
fn start() -> Tailnet {
    let users = Tailnet::builder().user("ann").nodes(1).user("bob").user("cy");
    let mut net = users.with(op::set_tags(1, &["tag:db"])).build();
    net.ok(op::set_role(3, v1::UserRole::Admin));
    net.ok(policy(&[], ""));
    net.ok(op::requestable("group:prod"));
    net.pass(MINUTE_MS);
    net
}

fn policy(members: &[&str], comment: &str) -> v1::SetPolicy {
    let text = json!({
        "groups": {"group:prod": members, "group:leads": ["cy@"]},
        "tagOwners": {"tag:db": [], "tag:ci": []},
        "grants": [{"src": ["group:prod", "tag:ci"], "dst": ["tag:db"], "ip": ["5432"]}],
    });
    v1::SetPolicy { text: text.to_string(), comment: comment.to_owned(), ..Default::default() }
}

fn to(destination: &str) -> ReportQuery {
    ReportQuery { destination: Some(destination.to_owned()), ..ReportQuery::default() }
}

fn so_far(net: &Tailnet, query: &ReportQuery) -> PeriodReport {
    period_report(&net.state, query, [START, net.now]).unwrap()
}

#[test]
fn a_row_has_the_author_and_the_reason_of_the_policies_that_began_and_ended_it() {
    let mut net = start();
    let start = net.now;
    net.ok(op::with_caller(Credential::UserId(3), policy(&["bob@"], "ticket 7")));
    let record = net.state.audit_log().last_id();
    net.pass(MINUTE_MS);
    net.ok(v1::SetPolicy { author: "pipeline".to_owned(), ..policy(&[], "done") });

    let [row] = so_far(&net, &to("tag:db")).rows.try_into().unwrap();
    assert_eq!((row.row.name.as_str(), row.start, row.policy_version), ("bob", start, 2));
    let granted = row.granted.unwrap();
    assert_eq!([granted.text, granted.reason], ["policy version 2", "ticket 7"]);
    assert_eq!((granted.author.as_str(), granted.record), ("caller", Some(record)));
    let (end, ended) = row.end.unwrap();
    assert_eq!(end, net.now);
    assert_eq!([ended.text, ended.author, ended.reason], ["policy version 3", "pipeline", "done"]);
}

#[test]
fn access_of_one_minute_is_listed_with_its_approver_and_ends_before_the_late_tick() {
    let mut net = start();
    let start = net.now;
    let grant = op::grant_access(2, "group:prod", MINUTE_MS.unsigned_abs());
    let id = done_id(&net.ok(op::with_caller(Credential::UserId(3), grant)));
    net.tick_after(90 * 24 * 60 * MINUTE_MS);

    let [row] = so_far(&net, &to("tag:db")).rows.try_into().unwrap();
    assert_eq!(row.row.approvers, ["cy"]);
    assert_eq!(row.request, Some((id, "incident".to_owned())));
    let (granted, (end, ended)) = (row.granted.unwrap(), row.end.unwrap());
    assert_eq!(
        [granted.text, granted.author],
        ["temporary access to group:prod granted", "caller"]
    );
    assert_eq!([row.start, end].map(|at| at.unix_ms() - start.unix_ms()), [0, MINUTE_MS]);
    assert_eq!(ended.text, "temporary access to group:prod expired");
    assert_eq!(period_report(&net.state, &to("tag:db"), [end, net.now]).unwrap().rows, []);
}

#[test]
fn a_suspension_and_a_tag_have_their_authors() {
    let mut net = start();
    net.ok(policy(&["bob@"], ""));
    net.ok(op::register(2, "ann"));
    for change in [op::suspend(2, true), op::set_tags(2, &["tag:ci"])] {
        net.pass(MINUTE_MS);
        net.ok(op::with_caller(Credential::UserId(3), change));
    }
    let [bob, node] = so_far(&net, &to("tag:db")).rows.try_into().unwrap();
    let [ended, granted] = [bob.end.unwrap().1, node.granted.unwrap()];
    assert_eq!([ended.text, ended.author], ["user suspended", "caller"]);
    assert_eq!([granted.text, granted.author], ["node host2 got other tags", "caller"]);
}

#[test]
fn the_access_of_a_deleted_user_ends() {
    let mut net = start();
    net.set_policy(r#"{"grants": [{"src": ["autogroup:member"], "dst": ["*"], "ip": ["80"]}]}"#);
    net.pass(MINUTE_MS);
    net.ok(v1::DestroyUser { user_id: 2 });
    let ends = so_far(&net, &to("tag:db")).rows.into_iter().map(|row| Some(row.end?.1.text));
    assert_eq!(Vec::from_iter(ends), [None, Some("user deleted".to_owned()), None]);
}

#[test]
fn the_present_name_of_a_user_finds_their_access_under_an_earlier_name() {
    let mut net = start();
    net.ok(policy(&["bob@"], ""));
    let then = net.now;
    net.pass(MINUTE_MS);
    net.ok(op::rename_user(2, "rob"));
    let query = ReportQuery { user: Some("rob".to_owned()), ..ReportQuery::default() };
    assert_eq!(past_report(&net.state, &query, then).unwrap().rows[0].name, "bob");
    assert_eq!(so_far(&net, &query).rows[0].start, then);
}

#[test]
fn a_report_says_where_the_history_starts_and_refuses_a_name_that_never_existed() {
    let net = start();
    let early = Timestamp::from_unix_ms(START.unix_ms() - 1);
    let refused = past_report(&net.state, &to("tag:db"), early);
    assert_eq!(refused, Err(ReportError::BeforeHistory(START)));
    let report = period_report(&net.state, &to("tag:db"), [early, net.now]).unwrap();
    assert_eq!(report.warnings, [format!("the history starts at {START}")]);
    let unknown = period_report(&net.state, &to("tag:dbb"), [START, net.now]);
    assert!(matches!(unknown, Err(ReportError::Query(_))), "{unknown:?}");
}

#[test]
fn one_row_stands_for_the_ephemeral_nodes_that_the_history_has_lost() {
    let mut net = start();
    let first = net.now;
    net.ok(policy(&["bob@"], ""));
    let tags = vec!["tag:ci".to_owned()];
    net.ok(v1::CreatePreAuthKey { user_id: None, tags, ephemeral: true, ..auth_key("ci", 0) });
    // Few changes of such nodes fill the track.
    let routes = Vec::from_iter((0..1000).map(|number| format!("fd00:1:2:3:4:5:{number:x}:0/112")));
    let hostinfo = json!({"OS": "linux", "RoutableIPs": routes}).to_string();
    let evicted = |net: &Tailnet| net.state.access_history().evicted_until(HistoryTrack::Ephemeral);
    for device in 2..=u8::MAX {
        let join = registration_with(device, device - 1, proof_of("ci"));
        let join = v1::RegisterNode { hostinfo_json: hostinfo.clone().into(), ..join };
        let node_id = done_id(&net.ok(join));
        net.ok(v1::SetApprovedRoutes { node_id, routes: routes.clone(), keep: None });
        for name in 0..20 {
            net.ok(op::rename_node(node_id, &format!("job{name}")));
        }
        net.pass(1000);
        net.ok(op::delete_node(node_id));
        if evicted(&net).is_some() {
            break;
        }
    }

    let at = evicted(&net).unwrap();
    let report = so_far(&net, &to("tag:db"));
    let stand_in = report.rows.iter().find(|row| row.row.name == "ephemeral nodes with tag:ci");
    assert_eq!(stand_in.unwrap().start, first);
    assert_eq!((report.rows[0].row.name.as_str(), report.rows[0].start), ("bob", first));
    let [warning] = report.warnings.try_into().unwrap();
    assert!(warning.starts_with(&format!("before {at}, one row stands for")), "{warning}");
    assert_eq!(complete_since(&net.state), Some(START));
}

#[test]
fn a_period_with_too_many_rows_is_refused_and_a_shorter_one_is_not() {
    let mut net = start();
    for number in 0..300 {
        net.ok(op::create_user(&format!("user{number}")));
    }
    for port in 1..=100 {
        net.pass(MINUTE_MS);
        let host = "h".repeat(10_000);
        let grant = json!({"src": ["autogroup:member"], "dst": [host], "ip": [port.to_string()]});
        net.set_policy(&json!({"hosts": {host: "100.64.0.1"}, "grants": [grant]}).to_string());
    }
    let refused = period_report(&net.state, &to("*"), [START, net.now]).map(drop).unwrap_err();
    assert!(refused.to_string().ends_with("or a shorter period"), "{refused}");
    assert_eq!(period_report(&net.state, &to("*"), [net.now; 2]).unwrap().rows.len(), 303);
}
