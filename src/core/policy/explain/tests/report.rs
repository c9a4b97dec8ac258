//! Access reports. The package `netmap` compares them with packet filters and SSH policies.

use serde_json::{Value, json};

use super::*;

const POLICY: &str = r#"{
    "groups": {"group:dev": ["alice@", "carol@"], "group:prod": [], "group:leads": ["bob@"]},
    "hosts": {"files": "10.1.2.3"},
    "tagOwners": {"tag:web": [], "tag:db": [], "tag:router": []},
    "grants": [
        {"src": ["group:dev", "tag:web"], "dst": ["tag:db"], "ip": ["tcp:443"]},
        {"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]},
        {"src": ["bob@"], "dst": ["10.1.2.0/24"], "ip": ["*"], "via": ["tag:router"]},
        {"src": ["bob@"], "dst": ["autogroup:internet", "svc:wiki"], "ip": ["80"]}],
    "ssh": [{"action": "check", "src": ["bob@"], "dst": ["tag:web"], "users": ["root"]}]}"#;

#[test]
fn a_report_lists_people_with_and_without_devices_and_tagged_nodes() {
    let expected = [
        "alice (laptop phone) Permanent grants[0]: db tcp:443",
        "carol () Permanent grants[0]: db tcp:443 no active device",
        "web (web) Permanent grants[0]: db tcp:443",
    ];
    for destination in ["db:443", "5:443", "tag:db:443", "100.64.0.5:443"] {
        assert_eq!(lines(&start(), &to(destination)), expected, "{destination}");
    }
}

#[test]
fn subnets_hosts_services_and_the_internet_are_destinations() {
    let net = start();
    for (destination, access) in [
        ("10.0.0.0/8", "grants[2]: 10.1.2.0/24 * via tag:router"),
        ("files", "grants[2]: 10.1.2.3 * via tag:router"),
        ("internet", "grants[3]: autogroup:internet 80"),
        ("svc:wiki", "grants[3]: svc:wiki 80"),
        (
            "tag:web:22",
            "ssh[0]: web root needs an SSH check port 22 is closed Tailscale SSH is off",
        ),
    ] {
        assert_eq!(lines(&net, &to(destination)), [format!("bob (desk) Permanent {access}")]);
    }
    assert_eq!(run(&net, &to("fd00::/64")).unwrap().warnings.len(), 1);
}

#[test]
fn a_grant_turns_requestable_access_into_temporary_access() {
    let mut net = start();
    let query = ReportQuery { user: Some("bob".to_owned()), ..to("db") };
    assert_eq!(lines(&net, &query), ["bob (desk) Requestable grants[1]: db 5432"]);
    assert_eq!(run(&net, &query).unwrap().rows[0].approvers, ["group:leads"]);
    net.ok(op::grant_access(2, "group:prod", 60_000));
    assert_eq!(lines(&net, &query), ["bob (desk) Temporary grants[1]: db 5432"]);
    assert!(run(&net, &query).unwrap().rows[0].until > Some(net.now));
}

#[test]
fn the_report_on_a_group_omits_suspended_users_and_expired_nodes() {
    let mut net = start();
    net.suspend(3, true);
    net.expire(NodeId(2), Some(0));
    let query = ReportQuery { group: Some("dev".to_owned()), ..ReportQuery::default() };
    assert_eq!(
        lines(&net, &query),
        [
            "group:dev () Permanent grants[0]: db tcp:443",
            "alice (laptop) Permanent grants[0]: tcp:443"
        ]
    );
}

#[test]
fn an_unknown_name_is_an_error_and_not_an_empty_report() {
    let net = start();
    for name in ["dbb", "tag:dbb", "svc:none", "host:none", "ipset:none", "group:none", "db:x"] {
        assert!(matches!(run(&net, &to(name)), Err(ReportError::Query(_))), "{name}");
    }
}

#[test]
fn a_report_is_complete_or_refused() {
    let mut net = start();
    for number in 0..297 {
        net.ok(op::create_user(&format!("user{number}")));
    }
    assert_eq!(lines(&net, &to("db:5432")).len(), 300);
    let long_name = "h".repeat(5000);
    let grant = json!({"src": ["autogroup:member", "*"], "dst": [long_name], "ip": ["80"]});
    let policy = json!({"hosts": {long_name: "10.1.2.3"}, "grants": vec![grant; 100]});
    let refused = access_report(&engine(&net, &policy.to_string()), &net.state, &to("*"), net.now);
    assert!(matches!(refused, Err(ReportError::TooLarge(_))));
}

#[test]
fn an_ipv4_source_is_not_listed_for_an_ipv6_destination() {
    let mut net = tailnet();
    add_routes(&mut net, NodeId(6), &["10.1.0.0/16", "fd00::/64"]);
    let grants =
        json!([{"src": ["100.64.0.1"], "dst": ["fd00::/64", "10.1.0.0/16", "*"], "ip": ["5"]}]);
    assert_eq!(rows_with(&net, &grants, "fd00::1"), []);
    assert_ne!(rows_with(&net, &grants, "10.1.0.1"), []);
}

#[test]
fn a_public_address_without_a_usable_exit_node_has_a_note() {
    let grants = json!([
        {"src": ["alice@", "bob@"], "dst": ["8.8.8.8"], "ip": ["53"]},
        {"src": ["bob@"], "dst": ["autogroup:internet"], "ip": ["80"]},
    ]);
    let rows = rows_with(&tailnet(), &grants, "8.8.8.8:53");
    let notes = Vec::from_iter(rows.iter().map(|row| row.notes.concat()));
    assert_eq!(notes, ["no rule allows an exit node", ""]);
}

#[test]
fn a_long_list_of_nodes_is_not_repeated_for_each_person() {
    let mut net = tailnet();
    net.join(8, 108, "bob").unwrap();
    let grants = json!([{"src": ["autogroup:member"], "dst": ["100.64.0.0/29"], "ip": ["80"]}]);
    assert_eq!(rows_with(&net, &grants, "*")[0].hosts, ["100.64.0.0/29"]);
    let rows = rows_with(&net, &grants, "100.64.0.0/24");
    assert_eq!(rows[0].hosts, ["100.64.0.0/29 within 100.64.0.0/24"]);
}

fn rows_with(net: &Tailnet, grants: &Value, destination: &str) -> Vec<ReportRow> {
    let policy = json!({"grants": grants}).to_string();
    access_report(&engine(net, &policy), &net.state, &to(destination), net.now).unwrap().rows
}

fn start() -> Tailnet {
    let mut net = tailnet();
    let definition = pb::ServiceDefinition {
        name: "svc:wiki".to_owned(),
        ports: vec!["tcp:80".to_owned()],
        ..Default::default()
    };
    net.ok(pb::PutService { definition: Some(definition), ..Default::default() });
    net.ok(op::requestable("group:prod"));
    net
}

fn to(destination: &str) -> ReportQuery {
    ReportQuery { destination: Some(destination.to_owned()), ..ReportQuery::default() }
}

fn run(net: &Tailnet, query: &ReportQuery) -> Result<AccessReport, ReportError> {
    access_report(&engine(net, POLICY), &net.state, query, net.now)
}

fn lines(net: &Tailnet, query: &ReportQuery) -> Vec<String> {
    let line = |row: ReportRow| {
        let details = [row.hosts, row.ports, row.ssh_users, row.notes].concat().join(" ");
        format!("{} ({}) {:?} {}: {details}", row.name, row.devices.join(" "), row.access, row.rule)
    };
    run(net, query).unwrap().rows.into_iter().map(line).collect()
}
