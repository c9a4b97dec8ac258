//! Limits on the resources that a text can use.

use serde_json::{Value, json};

use super::tailnet::TestNodes;
use crate::{Document, PolicyUsers};

fn refused(text: &str) -> String {
    let read = Document::parse(text, &PolicyUsers::default());
    read.map(drop).unwrap_err().to_string()
}

#[test]
fn a_rule_of_very_many_pairs_is_refused_before_it_is_compiled() {
    let many = vec!["\"*\""; 1_001].join(",");
    let text = format!(r#"{{"grants":[{{"src":["*"],"dst":[{many}],"ip":[{many}]}}]}}"#);
    let why = refused(&text);
    assert!(why.contains("at most 1000000 are allowed"), "{why}");
}

#[test]
fn many_ipsets_that_name_a_large_one_are_refused() {
    let lines: Vec<String> =
        (0..2_000_u32).map(|n| format!("\"10.{}.{}.1\"", n / 250, n % 250)).collect();
    let mut sets = vec![format!(r#""ipset:large":[{}]"#, lines.join(","))];
    sets.extend((0..130).map(|n| format!(r#""ipset:{n}":["ipset:large"]"#)));
    let why = refused(&format!(r#"{{"ipsets":{{{}}}}}"#, sets.join(",")));
    assert!(why.contains("more than 250000 address ranges"), "{why}");
}

#[test]
fn a_byte_order_mark_does_not_select_yaml() {
    let why = refused(
        "\u{feff}{\"acls\":[{\"action\":\"accept\",\"src\":[\"tag:x\"],\"dst\":[\"*:*\"]}]}",
    );
    assert!(why.contains("tag:x"), "{why}");
}

#[test]
fn an_empty_name_matches_no_user() {
    let nameless = hydrascale_state::User {
        id: hydrascale_types::UserId(1),
        name: "u1".to_owned(),
        display_name: String::new(),
        email: String::new(),
        provider_id: String::new(),
        provider: String::new(),
        picture_url: String::new(),
        created_at: hydrascale_types::Timestamp::default(),
        role: hydrascale_state::UserRole::Member,
        ..Default::default()
    };
    let users = PolicyUsers::some([nameless.into()]);
    assert!(users.named("@").is_empty() && users.named("").is_empty());
    assert_eq!(users.named("u1@").len(), 1);
}

/// Line by line, this ipset would need a hundred million ranges.
#[test]
fn an_ipset_with_many_lines_is_resolved_in_one_pass() {
    let line = |n: u32| {
        let address = format!("10.{}.{}.{}", n >> 15 & 255, n >> 7 & 255, n << 1 & 255);
        format!("\"add {address}/31\",\"remove {address}\"")
    };
    let lines: Vec<String> = (0..9_000).map(line).collect();
    let text = format!(
        r#"{{"ipsets":{{"ipset:many":[{}]}},"acls":[{{"action":"accept","src":["*"],"dst":["ipset:many:1"]}}]}}"#,
        lines.join(",")
    );
    let document = Document::parse(&text, &PolicyUsers::default()).unwrap();
    let set = &document.names.ipsets["ipset:many"];
    assert_eq!(set.ranges().count(), 9_000);
    assert!(set.contains([10, 0, 0, 1].into()) && !set.contains([10, 0, 0, 0].into()));
}

#[test]
fn many_lines_that_name_a_large_ipset_are_refused() {
    let large: Vec<String> =
        (0..2_000_u32).map(|n| format!("\"10.{}.{}.1\"", n / 250, n % 250)).collect();
    let again = vec!["\"ipset:large\""; 1_000].join(",");
    let why = refused(&format!(
        r#"{{"ipsets":{{"ipset:large":[{}],"ipset:z":[{again}]}}}}"#,
        large.join(",")
    ));
    assert!(why.contains("address ranges in total"), "{why}");
}

#[test]
fn the_last_line_of_an_ipset_that_names_an_address_decides() {
    let set = |lines: &str| {
        let text = format!(r#"{{"ipsets":{{"ipset:a":[{lines}]}}}}"#);
        let document = Document::parse(&text, &PolicyUsers::default()).unwrap();
        document.names.ipsets["ipset:a"].texts().join(" ")
    };
    let lines = r#""add 10.0.0.0/30","remove 10.0.0.0/31","add 10.0.0.0","remove 10.0.0.3""#;
    assert_eq!(set(lines), "10.0.0.0 10.0.0.2");
    assert_eq!(set(r#""remove 10.0.0.0/8","add 10.0.0.1""#), "10.0.0.1");
    assert_eq!(set(r#""add 10.0.0.1","add 10.0.0.3","remove 10.0.0.0/8""#), "");
}

#[test]
fn a_policy_with_too_many_tests_is_refused() {
    let tailnet = TestNodes::of(&["u1"]);
    let ends = vec![r#""u1@:22""#; 1_001].join(",");
    let test = format!(r#"{{"src":"u1@","accept":[{ends}]}}"#);
    let tests = vec![test; 100].join(",");
    let why = tailnet.try_engine(&format!(r#"{{"tests":[{tests}]}}"#)).map(drop).unwrap_err();
    assert!(why.contains("more than 100000 connections and logins"), "{why}");
    assert_eq!(why.lines().count(), 1);
}

#[test]
fn warnings_beyond_the_limit_are_counted() {
    let users: Vec<String> = (0..103).map(|n| format!("\"gone{n}@\"")).collect();
    let text = format!(r#"{{"acls":[],"groups":{{"group:a":[{}]}}}}"#, users.join(","));
    let warnings = TestNodes::of(&["u1"]).warnings(&text);
    assert_eq!(warnings.lines().count(), 101);
    assert!(warnings.ends_with("\nand 3 more warnings"), "{warnings}");
}

/// Returns a policy with an ipset of 2,000 ranges and this number of rules.
fn over_large_ipset(list: &str, count: u32, rule: impl Fn(u32) -> Value) -> Value {
    let ranges = (0..2_000_u32).map(|n| format!("10.{}.{}.1", n / 250, n % 250));
    json!({
        "ipsets": {"ipset:large": Vec::from_iter(ranges)},
        list: Vec::from_iter((1..=count).map(rule)),
    })
}

fn check_error(policy: &Value) -> String {
    let checked = TestNodes::of(&["u1"]).try_engine(&policy.to_string());
    checked.map(drop).unwrap_err()
}

fn address(n: u32) -> String {
    format!("172.16.{}.{}", n / 250, n % 250)
}

#[test]
fn many_rules_over_a_large_ipset_are_refused_before_they_are_compiled() {
    let acl = |src: Value, dst: String| json!({"action": "accept", "src": src, "dst": [dst]});
    let ports = Vec::from_iter((1..700).map(|port| port.to_string()));
    for policy in [
        over_large_ipset("acls", 700, |n| acl(json!(["*"]), format!("ipset:large:{n}"))),
        over_large_ipset("acls", 700, |n| acl(json!(["ipset:large", address(n)]), "*:1".into())),
        over_large_ipset("acls", 1, |_| {
            acl(json!(["*"]), format!("ipset:large:{}", ports.join(",")))
        }),
        over_large_ipset(
            "grants",
            1,
            |_| json!({"src": ["*"], "dst": ["ipset:large"], "ip": ports}),
        ),
        over_large_ipset(
            "grants",
            700,
            |_| json!({"src": ["ipset:large"], "dst": ["*"], "app": {"a.test/b": [{}]}}),
        ),
    ] {
        let why = check_error(&policy);
        assert!(why.contains("exceeds the netmap_bytes limit"), "{why}");
        // A policy that is in force must not be closed by this limit.
        assert!(Document::parse(&policy.to_string(), &PolicyUsers::default()).is_ok());
    }
}

#[test]
fn rules_with_equal_sources_count_their_ipset_once() {
    let rule = |n| json!({"src": ["ipset:large"], "dst": [address(n)], "ip": ["22"]});
    TestNodes::of(&["u1"]).engine(&over_large_ipset("grants", 2_000, rule).to_string());
}

#[test]
fn many_rules_with_many_default_postures_are_refused() {
    let rule = |n| json!({"src": [address(n)], "dst": ["*"], "ip": ["22"]});
    let why = check_error(&json!({
        "postures": {"posture:a": ["node:os == 'linux'"]},
        "defaultSrcPosture": vec!["posture:a"; 2_000],
        "grants": Vec::from_iter((1..2_000).map(rule)),
    }));
    assert!(why.contains("exceeds the compile_bytes limit"), "{why}");
}

#[test]
fn tests_that_take_too_long_over_a_large_ipset_are_refused() {
    let rule = |n| json!({"src": ["ipset:large", address(n)], "dst": ["*"], "ip": ["22"]});
    let mut policy = over_large_ipset("grants", 100, rule);
    policy["tests"] = json!([{"src": "10.0.0.1", "accept": vec!["10.9.9.9:22"; 5_000]}]);
    let why = check_error(&policy);
    assert!(why.contains("the tests take too long"), "{why}");
    assert_eq!(why.lines().count(), 1);
}

#[test]
fn a_generated_policy_of_two_megabytes_loads_and_runs_its_tests() {
    let tags = (0..11_000).map(|n| (format!("tag:team-{n}"), json!(["u1@"])));
    let rule = |n| {
        let dst = [format!("{}:{}", address(n), n + 1)];
        json!({"action": "accept", "src": [format!("tag:team-{n}")], "dst": dst})
    };
    let test = |n| {
        let dst = [format!("{}:{}", address(n), n + 1)];
        json!({"src": format!("tag:team-{n}"), "accept": dst})
    };
    let policy = json!({
        "tagOwners": serde_json::Map::from_iter(tags),
        "acls": Vec::from_iter((0..11_000).map(rule)),
        "tests": Vec::from_iter((0..11_000).step_by(100).map(test)),
    });
    let text = format!("{policy:#}");
    assert!(text.len() > 1_700_000, "{}", text.len());
    assert_eq!(TestNodes::of(&["u1"]).warnings(&text), "");
}
