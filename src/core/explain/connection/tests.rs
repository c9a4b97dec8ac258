//! Explanations of the whole way of a connection.

mod generated;
mod oracle;
mod report;
mod services;

use hydrascale_netmap::testing::Netmaps;
use hydrascale_policy::explain::Question;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{large_router, op};
use hydrascale_types::NodeId;
use ipnet::IpNet;
use serde_json::{Value, json};

use crate::cases::{ADDRESSES, Case};
use crate::connection::{Answer, Explanation, Verdict, explain};

const SUBNET: &str = "10.20.0.0/16";
const EXIT: &[&str] = &["0.0.0.0/0", "::/0"];

#[test]
fn a_route_that_waits_for_approval_is_blamed_and_not_the_rule_or_an_exit_node() {
    let mut case = allowing(&[SUBNET, "autogroup:internet"]);
    case.devices[2].advertised = routes(&[SUBNET, "10.9.0.0/16"]);
    case.devices[2].approved = routes(&["10.9.0.0/16"]);
    offer(&mut case, 3, EXIT);
    case.devices[0].exit_node = Some(3);
    let answer = answer(&case.build(), "laptop", "10.20.1.9:631");
    assert_eq!(answer.verdict, Verdict::Blocked);
    let expected = [
        "Account: the user of laptop is active",
        "Node: laptop is approved, and its key is valid",
        "Rule: grants[0] (line 1, column 22) allows it",
        "Route: the route 10.20.0.0/16 of one is waiting for approval => approve the route",
        "Route: one is approved, and its key is valid",
        "Presence: laptop is online",
        "Presence: one is online",
    ];
    assert_eq!(lines(&answer), expected);
    let problem = json!({
        "remedy": {"action": "approveRoute", "route": SUBNET},
        "advice": "approve the route",
        "command": "hydrascale nodes approve-routes -i one -r 10.9.0.0/16,10.20.0.0/16",
    });
    assert_eq!(json!(answer.steps[3].problem), problem);
    assert_eq!(answer.obstacle, Some(3));
}

#[test]
fn both_directions_lead_through_the_router_in_the_region_of_the_client() {
    let mut case = allowing(&[SUBNET]);
    case.grants.push(json!({"src": [SUBNET], "dst": ["alice@"], "ip": ["*"]}));
    offer(&mut case, 2, &[SUBNET]);
    offer(&mut case, 3, &[SUBNET]);
    let mut net = case.build();
    net.ok(op::change_setting("node.routes.regional", Some(1)));
    net.ok(op::report_home(3, 900));
    net.ok(op::report_home(4, 901));
    for (home, router) in [(900, "3"), (901, "4")] {
        net.ok(op::report_home(1, home));
        net.take_delta();
        let routers = json!(answer(&net, "laptop", "10.20.1.9:631").routers);
        assert_eq!(routers[0]["id"], router);
        assert_eq!(routers[1]["status"], "primary in its region");
        assert_eq!(answer(&net, "10.20.1.9", "laptop:22").verdict, Verdict::Allowed);
    }
}

#[test]
fn a_failed_posture_comes_before_the_ports_of_another_rule() {
    let mut case = Case::plain();
    case.devices[0].is_phone = true;
    case.grants = vec![
        json!({"src": ["alice@"], "dst": ["bob@"], "ip": ["22"]}),
        json!({"src": ["alice@"], "dst": ["bob@"], "ip": ["5432"], "srcPosture": ["posture:managed"]}),
    ];
    let answer = answer(&case.build(), "laptop", "desk:5432");
    assert_eq!((answer.verdict, answer.close[0].index), (Verdict::Denied, 1));
    assert_eq!(
        obstacle(&answer),
        "laptop fails posture:managed: it requires custom:managed == true, and custom:managed is \
         not set; it requires node:os == 'linux', and node:os is 'ios'"
    );
}

#[test]
fn names_of_magic_dns_are_ends_and_an_offline_destination_is_said_to_be_offline() {
    let mut case = allowing(&["*"]);
    case.devices[1].offline = true;
    let mut net = case.build();
    net.set_extra_record("wiki.corp.example", "100.64.0.2");
    net.add_alias("git.corp.example", "desk");
    // A host name decides nothing.
    net.report(NodeId(3), r#"{"Hostname": "git.corp.example"}"#);
    net.config.dns.search_domains = vec!["corp.example".to_owned()];
    net.take_delta();
    let names = "desk Desk desk.net.example.com DESK.net.example.com. wiki.corp.example wiki git";
    for name in names.split(' ') {
        let answer = answer(&net, "laptop.net.example.com", &format!("{name}:22"));
        assert_eq!(obstacle(&answer), "desk is offline", "{name}");
        assert_eq!(answer.notes, ["desk has never been online"]);
    }
    for name in ["web", "web.net.example.com", "svc:web"] {
        let answer = answer(&net, "laptop", name);
        assert_eq!(obstacle(&answer), "no node advertises svc:web");
    }
    let error = ask(&net, "laptop", "desk.other.example").unwrap_err();
    assert!(error.starts_with("no node, service, DNS record"), "{error}");
}

#[test]
fn the_rules_of_a_node_without_access_are_still_found() {
    let mut case = allowing(&["bob@"]);
    case.suspended[0] = true;
    case.devices[1].waits = true;
    for src in ["laptop", "1", "100.64.0.1", "alice@"] {
        let answer = answer(&case.build(), src, "desk");
        let problems = answer.steps.iter().filter_map(|step| step.problem.as_ref());
        let commands = Vec::from_iter(problems.filter_map(|problem| problem.command.as_deref()));
        let expected = ["hydrascale users restore -i 1", "hydrascale nodes approve -i desk"];
        assert_eq!((answer.verdict, commands), (Verdict::Blocked, expected.into()));
    }
}

#[test]
fn an_address_without_a_route_mentions_exit_nodes_and_4via6() {
    let mut case = allowing(&["*"]);
    offer(&mut case, 3, EXIT);
    let text = |case: &Case| obstacle(&answer(&case.build(), "laptop", ADDRESSES[0])).to_owned();
    assert!(text(&case).ends_with("exit nodes do not forward to private addresses"));
    offer(&mut case, 2, &["fd7a:115c:a1e0:b1a:0:7:a14:0/112"]);
    assert!(text(&case).ends_with(&format!("a 4via6 route maps it to {}", ADDRESSES[2])));
}

#[test]
fn all_routers_are_listed_with_what_the_server_cannot_decide() {
    let mut case = allowing(&[SUBNET]);
    offer(&mut case, 2, &[SUBNET]);
    offer(&mut case, 3, &[SUBNET]);
    case.devices[1].advertised = routes(&[SUBNET]);
    let answer = answer(&case.build(), "laptop", ADDRESSES[0]);
    let routers = answer.routers.iter();
    let routers =
        Vec::from_iter(routers.map(|router| (&*router.name, &*router.status, router.used)));
    let expected = [
        ("one", "ready", true),
        ("two", "not primary", false),
        ("desk", "waits for approval", false),
    ];
    assert_eq!((answer.allowed, routers), (true, expected.into()));
    assert!(answer.notes[0].contains("--accept-routes"));
}

#[test]
fn a_router_without_ip_forwarding_blocks_only_what_its_system_must_forward() {
    let mut case = allowing(&["*"]);
    case.grants.push(json!({"src": [SUBNET], "dst": ["alice@"], "ip": ["*"]}));
    offer(&mut case, 2, &[SUBNET, "fd7a:115c:a1e0:b1a:0:7:a14:0/112", "0.0.0.0/0", "::/0"]);
    case.devices[0].exit_node = Some(2);
    let mut net = case.build();
    for is_off in [true, false] {
        let report = pb::UpdateNode { ip_forwarding_off: Some(is_off), ..Default::default() };
        net.update(NodeId(3), report);
        net.take_delta();
        for (src, dst) in
            [("laptop", ADDRESSES[0]), (ADDRESSES[0], "laptop"), ("laptop", "8.8.8.8")]
        {
            let answer = answer(&net, src, dst);
            assert_eq!(answer.allowed, !is_off, "{src} to {dst}");
            assert!(answer.allowed || obstacle(&answer).contains("IP forwarding is off"));
        }
        for dst in ["one", ADDRESSES[2]] {
            assert!(answer(&net, "laptop", dst).allowed, "{dst}");
        }
    }
}

#[test]
fn the_forwarding_warning_of_an_exit_node_is_not_presented_as_certain() {
    for (advertised, dst, is_certain) in
        [(&[SUBNET][..], ADDRESSES[0], true), (EXIT, "8.8.8.8", false)]
    {
        let mut case = allowing(&["*"]);
        offer(&mut case, 2, advertised);
        case.devices[0].exit_node = (advertised == EXIT).then_some(2);
        let mut net = case.build();
        net.update(
            NodeId(3),
            pb::UpdateNode { ip_forwarding_off: Some(true), ..Default::default() },
        );
        net.take_delta();
        let blocked = answer(&net, "laptop", dst);
        assert_eq!(obstacle(&blocked).contains("off only for IPv6"), !is_certain, "{dst}");
    }
}

#[test]
fn a_request_is_suggested_only_if_its_group_opens_the_connection() {
    let mut net = Case::plain().build();
    net.report(NodeId(3), r#"{"sshHostKeys": ["key"]}"#);
    net.set_policy(
        r#"{"groups": {"group:db": [], "group:shell": [], "group:web": []},
        "tagOwners": {"tag:a": []},
        "postures": {"posture:managed": ["custom:managed == true"]},
        "grants": [
            {"src": ["alice@"], "dst": ["tag:a"], "ip": ["22"]},
            {"src": ["group:db"], "dst": ["tag:a"], "ip": ["5432"]},
            {"src": ["group:web"], "dst": ["tag:a"], "ip": ["443"]},
            {"src": ["group:web"], "dst": ["tag:a"], "ip": ["80"], "srcPosture": ["posture:managed"]}],
        "ssh": [{"action": "accept", "src": ["group:shell"], "dst": ["tag:a"], "users": ["root"]}]}"#,
    );
    for group in ["group:db", "group:shell", "group:web"] {
        net.ok(op::requestable(group));
    }
    net.take_delta();
    for (port, group) in [(5432, Some("db")), (22, Some("shell")), (443, Some("web")), (80, None)] {
        let steps = lines(&answer(&net, "laptop", &format!("one:{port}")));
        let suggested = steps.iter().find_map(|step| step.split("you can request group:").nth(1));
        assert_eq!(suggested, group, "{steps:?}");
    }
}

#[test]
fn an_open_port_22_is_blocked_if_tailscale_ssh_accepts_no_login() {
    let mut net = allowing(&["*"]).build();
    assert!(answer(&net, "laptop", "one:22").allowed);
    net.report(NodeId(3), r#"{"sshHostKeys": ["key"]}"#);
    for (src, recorders, verdict) in [
        ("bob@", vec![], Verdict::Blocked),
        ("alice@", vec!["tag:absent"], Verdict::Blocked),
        ("alice@", vec![], Verdict::Allowed),
    ] {
        let rule = json!({"action": "accept", "src": [src], "dst": ["autogroup:tagged"],
            "users": ["root"], "enforceRecorder": !recorders.is_empty(), "recorder": recorders});
        net.set_policy(&json!({"tagOwners": {"tag:absent": []}, "ssh": [rule]}).to_string());
        net.take_delta();
        let login = answer(&net, "laptop", "one:22");
        assert_eq!(login.verdict, verdict, "{rule}");
        assert!(login.allowed || obstacle(&login).starts_with("one runs Tailscale SSH"));
        serde_json::from_value::<Answer>(json!(login)).unwrap();
        assert!(answer(&net, "laptop", "one:80").allowed);
    }
}

#[test]
fn a_rule_for_one_address_opens_one_family() {
    let answer = answer(&allowing(&["100.64.0.2"]).build(), "laptop", "desk:22");
    assert_eq!(answer.notes, ["only over IPv4"]);
}

#[test]
fn a_connection_that_stays_on_its_node_is_no_question() {
    let mut case = allowing(&["*"]);
    offer(&mut case, 2, &[SUBNET]);
    for dst in ["one", "3:22", ADDRESSES[0]] {
        let error = ask(&case.build(), "one", dst).unwrap_err();
        assert!(error.starts_with("no rule applies"), "{error}");
    }
}

#[test]
fn pairs_that_differ_only_in_their_nodes_share_an_answer() {
    let mut case = allowing(&["*"]);
    case.devices[2].offline = true;
    case.devices[3].offline = true;
    let all = ask(&case.build(), "laptop", "*").unwrap();
    assert_eq!((all.verdict, all.pairs, all.allowed_pairs), (Verdict::Mixed, 3, 1));
    let [offline, allowed] = all.answers.as_slice() else {
        panic!("{all:?}");
    };
    assert_eq!(obstacle(offline), "the destination is offline");
    assert_eq!(offline.steps.last().unwrap().nodes, ["3", "4"]);
    assert_eq!(allowed.pairs[0].dst.name, "desk");
}

#[test]
fn pairs_and_lists_are_limited() {
    let mut net = Netmaps::new();
    for device in 1..=20 {
        net.join(device, device, "alice");
    }
    let rule = json!({"action": "accept", "src": ["*"], "dst": ["*:*"]});
    net.set_policy(&json!({ "acls": vec![rule; 9] }).to_string());
    net.take_delta();
    let all = ask(&net, "*", "*").unwrap();
    // Of the first 256 pairs, 13 are a node with itself.
    assert_eq!((all.pairs, all.unjudged_pairs), (256 - 13, 20 * 20 - 256));
    let [answer] = all.answers.as_slice() else {
        panic!("{} answers", all.answers.len());
    };
    assert_eq!((answer.pairs.len(), answer.more_pairs), (5, 238));
    assert_eq!((answer.rules.len(), answer.more_rules), (5, 4));
}

#[test]
fn many_routes_reduce_the_number_of_pairs_that_are_evaluated() {
    let mut net = Netmaps::new();
    for command in (1..=10).flat_map(|id| large_router(id, "bob", 3000)) {
        net.ok(command);
    }
    for device in 11..=30 {
        net.join(device, device, "alice").unwrap();
    }
    net.take_delta();
    assert!(ask(&net, "alice@", "10.11.0.1").unwrap().unjudged_pairs > 0);
}

#[test]
fn a_connection_is_not_called_blocked_if_routers_of_its_source_were_not_tried() {
    let verdict = |routers: u64| {
        let mut net = Netmaps::new();
        net.ok(op::change_setting("node.routes.regional", Some(1)));
        for command in (1..=routers).flat_map(|id| large_router(id, "bob", 1)) {
            net.ok(command);
        }
        net.set_policy(
            r#"{"grants": [{"src": ["10.0.0.0/24"], "dst": ["10.9.0.1"], "ip": ["*"]}]}"#,
        );
        net.take_delta();
        ask(&net, "10.0.0.1", "10.9.0.1:22").map(|explained| explained.verdict)
    };
    assert_eq!(verdict(32), Ok(Verdict::Blocked));
    assert!(verdict(33).unwrap_err().contains("too many nodes or routers"));
}

#[test]
fn a_port_that_is_open_only_for_udp_has_a_note() {
    let grant = json!({"src": ["alice@"], "dst": ["bob@"], "ip": ["udp:53", "80"]});
    let net = Case { grants: vec![grant], ..Case::plain() }.build();
    assert_eq!(answer(&net, "laptop", "desk:53").notes, ["only over UDP; TCP is denied"]);
    assert!(answer(&net, "laptop", "desk:80").notes.is_empty());
}

/// Returns a tailnet in which alice may reach these destinations.
fn allowing(dst: &[&str]) -> Case {
    let grant: Value = json!({"src": ["alice@"], "dst": dst, "ip": ["*"]});
    Case { grants: vec![grant], ..Case::plain() }
}

fn routes(texts: &[&str]) -> std::collections::BTreeSet<IpNet> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

/// Advertises routes of a node, and approves them.
fn offer(case: &mut Case, index: usize, texts: &[&str]) {
    case.devices[index].advertised = routes(texts);
    case.devices[index].approved = routes(texts);
}

fn ask(net: &Netmaps, src: &str, dst: &str) -> Result<Explanation, String> {
    let question = Question::parse(src, dst, None).map_err(|error| error.to_string())?;
    explain(&net.netmap_input(), &net.config, &question, net.now).map_err(|error| error.to_string())
}

fn answer(net: &Netmaps, src: &str, dst: &str) -> Answer {
    ask(net, src, dst).unwrap().answers.remove(0)
}

fn obstacle(answer: &Answer) -> &str {
    &answer.steps[answer.obstacle.unwrap()].text
}

/// Formats the steps, each with its advice.
fn lines(answer: &Answer) -> Vec<String> {
    let lines = answer.steps.iter().map(|step| {
        let advice = step.problem.as_ref().map(|problem| format!(" => {}", problem.advice));
        format!("{:?}: {}{}", step.stage, step.text, advice.unwrap_or_default())
    });
    lines.collect()
}
