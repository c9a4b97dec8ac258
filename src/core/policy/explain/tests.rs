//! Findings for a small tailnet.

mod access;
mod agreement;
mod questions;
mod report;
mod rules;
mod users;

use std::fmt::Write as _;
use std::sync::Arc;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{Tailnet, op};
use hydrascale_types::NodeId;

use super::*;
use crate::{Document, Engine, PolicyUsers};

/// Returns a tailnet: alice has `laptop` and `phone`, bob has `desk`, carol has no node; `web` and
/// `db` are tagged, `router` has the subnet route 10.1.0.0/16 and `exit` is an exit node.
fn tailnet() -> Tailnet {
    let users = Tailnet::builder().user("alice").user("bob");
    let mut net = users.with(op::create_user("carol")).build();
    let nodes = [
        ("laptop", "alice", None, None),
        ("phone", "alice", None, None),
        ("desk", "bob", None, None),
        ("web", "bob", Some("tag:web"), None),
        ("db", "bob", Some("tag:db"), None),
        ("router", "bob", Some("tag:router"), Some("10.1.0.0/16")),
        ("exit", "bob", Some("tag:exit"), Some("0.0.0.0/0")),
    ];
    for (number, (name, user, tag, route)) in (1..).zip(nodes) {
        let node = net.join(number, number + 100, user).unwrap();
        net.rename(node, name);
        if let Some(tag) = tag {
            net.tag(node, &[tag]);
        }
        if let Some(route) = route {
            add_routes(&mut net, node, &[route]);
        }
    }
    net
}

/// Advertises routes of a node and approves all of them.
fn add_routes(net: &mut Tailnet, node: NodeId, routes: &[&str]) {
    let hostinfo = serde_json::json!({ "OS": "linux", "RoutableIPs": routes });
    net.report(node, &hostinfo.to_string());
    net.set_routes(node, routes);
}

fn engine(net: &Tailnet, policy: &str) -> Engine {
    let document = Document::parse(policy, &PolicyUsers::of(&net.state)).unwrap();
    Engine::new(Arc::new(document), &net.state)
}

/// Returns the findings for all pairs of a question.
fn explain<'a>(
    net: &'a Tailnet,
    engine: &'a Engine,
    (src, dst, proto): (&str, &str, &str),
) -> Result<Vec<Finding<'a>>, String> {
    let question = Question::parse(src, dst, Some(proto)).map_err(|error| error.to_string())?;
    let mut rulebook = Rulebook::new(engine, &net.state);
    let sources = rulebook.resolve(&question.src).map_err(|error| format!("src: {error}"))?;
    let destinations = rulebook.resolve(&question.dst).map_err(|error| format!("dst: {error}"))?;
    let mut findings = Vec::new();
    for src in &sources {
        let others = destinations.iter().filter(|dst| *dst != src);
        findings.extend(others.map(|dst| rulebook.find(src, dst, question.connection)));
    }
    Ok(findings)
}

/// Returns the findings for a question as text, or the error.
fn answer(net: &Tailnet, policy: &str, question: (&str, &str, &str)) -> String {
    let engine = engine(net, policy);
    let explained = explain(net, &engine, question);
    explained.map_or_else(|error| error, |all| all.iter().map(summary).collect())
}

/// Formats a finding in short lines.
fn summary(finding: &Finding<'_>) -> String {
    let mut text = match finding.allowing.is_empty() {
        true => "Denied\n".to_owned(),
        false => "Allowed\n".to_owned(),
    };
    let lists = [("+", &finding.rules), ("~", &finding.close), ("ssh", &finding.logins)];
    for (mark, rules) in lists {
        for rule in &rules.shown {
            let (kind, index, reason) = (rule.kind, rule.index, &rule.reason);
            writeln!(text, "{mark} {kind:?} {index}: {reason}").unwrap();
        }
    }
    if let Some(rule) = &finding.reverse {
        writeln!(text, "reverse {:?} {}", rule.kind, rule.index).unwrap();
    }
    text
}

const POLICY: &str = r#"{
  // Who is who.
  "groups": {"group:dev": ["alice@", "dave@"], "group:none": ["carol@"]},
  "hosts": {"files": "10.1.2.3", "office": "10.1.0.0/16"},
  "tagOwners": {"tag:web": [], "tag:db": [], "tag:router": [], "tag:exit": [], "tag:gone": []},
  "acls": [
    {"action": "accept", "src": ["group:dev"], "dst": ["tag:web:80,443"]},
    {"action": "accept", "proto": "udp", "src": ["*"], "dst": ["tag:db:53"]},
    {"action": "accept", "src": ["tag:gone", "dave@"], "dst": ["tag:db:5432"]},
    {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"]},
    {"action": "accept", "src": ["bob@"], "dst": ["files:445", "autogroup:internet:*"]},
  ],
  "grants": [
    {"src": ["tag:db"], "dst": ["tag:web"], "ip": ["tcp:9000-9100"]},
    {"src": ["group:dev"], "dst": ["tag:db"], "app": {"example.com/cap/x": [{"a": 1}]}},
    {"src": ["alice@"], "dst": ["office"], "ip": ["tcp:22"], "via": ["tag:router"]},
  ],
  "ssh": [
    {"action": "check", "src": ["group:dev"], "dst": ["tag:web"], "users": ["root", "deploy"]},
    {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self"],
     "users": ["autogroup:nonroot"]},
  ],
}"#;

/// Compares the explanation of each question with the expected text.
fn claim(policy: &str, cases: &[((&str, &str, &str), &str)]) {
    let net = tailnet();
    for (question, wanted) in cases {
        let found = answer(&net, policy, *question);
        let wanted: Vec<&str> = wanted.lines().map(str::trim).collect();
        assert_eq!(found.trim().lines().collect::<Vec<_>>(), wanted, "{question:?}");
    }
}

#[test]
fn an_allowed_connection_lists_the_rules_that_allow_it() {
    claim(
        POLICY,
        &[
            (
                ("laptop", "web:443", ""),
                "Allowed
                 + Acl 0: source is in group:dev, destination is in tag:web, port 443 is in 80,443",
            ),
            (
                ("laptop", "phone:22", "tcp"),
                "Allowed
                 + Acl 3: source is in autogroup:member, destination is in autogroup:self, port 22 is in *
                 ssh Ssh 1: the source may log in as autogroup:nonroot if port 22 is open to it",
            ),
            (
                ("10.1.5.5", "db:53", "udp"),
                "Allowed
                 + Acl 1: source is in *, destination is in tag:db, port 53 is in udp:53",
            ),
            (
                ("db", "web", "icmp"),
                "Allowed
                 + Grant 0: source is in tag:db, destination is in tag:web, some port is open (tcp:9000-9100), which allows ICMP
                 ~ Acl 0: the destination matches, but the source is not in group:dev",
            ),
        ],
    );
    claim(
        "",
        &[(
            ("web", "desk:1", ""),
            "Allowed
             + Default 0: the policy has neither acls nor grants, so everything is allowed",
        )],
    );
}

#[test]
fn a_denied_connection_lists_rules_that_fail_one_condition() {
    claim(
        POLICY,
        &[
            (
                ("laptop", "db:5432", ""),
                "Denied
                 ~ Acl 1: source and destination match, but port 5432 is not in udp:53
                 ~ Grant 1: source and destination match, but it only grants example.com/cap/x and opens no port
                 ~ Acl 2: destination and port match, but the source is not in tag:gone, dave@ (no node has tag:gone; there is no user dave@)
                 ~ Acl 3: source and port match, but the destination is not in autogroup:self",
            ),
            (
                ("db", "web:9050", "udp"),
                "Denied
                 ~ Grant 0: source and destination match, but protocol udp is not in tcp:9000-9100
                 reverse Acl 1",
            ),
            (
                ("desk", "web:80", ""),
                "Denied
                 ~ Acl 0: destination and port match, but the source is not in group:dev
                 ~ Acl 3: source and port match, but the destination is not in autogroup:self
                 ~ Acl 4: source and port match, but the destination is not in files, autogroup:internet",
            ),
        ],
    );
}

#[test]
fn a_rule_for_the_reverse_connection_is_listed() {
    claim(
        POLICY,
        &[(
            ("web", "laptop", ""),
            "Denied
             ~ Acl 1: the source matches, but the destination is not in tag:db
             reverse Acl 0",
        )],
    );
}

#[test]
fn a_posture_that_is_not_met_is_reported() {
    let policy = r#"{
      "postures": {"posture:mac": ["node:os == 'macos'"], "posture:linux": ["node:os == 'linux'"]},
      "acls": [
        {"action": "accept", "src": ["*"], "srcPosture": ["posture:mac"], "dst": ["bob@:22"]},
        {"action": "accept", "src": ["alice@"], "srcPosture": ["posture:linux"], "dst": ["bob@:80"]},
      ],
      "ssh": [{"action": "accept", "src": ["alice@"], "srcPosture": ["posture:mac"],
               "dst": ["autogroup:tagged"], "users": ["root"]}],
    }"#;
    claim(
        policy,
        &[
            (
                ("laptop", "desk:22", ""),
                "Denied
                 ~ Acl 0: source and destination match, but the source node meets none of posture:mac
                 ~ Acl 1: source and destination match, but port 22 is not in 80",
            ),
            (
                ("laptop", "desk:80", ""),
                "Allowed
                 + Acl 1: source is in alice@, destination is in bob@, port 80 is in 80",
            ),
        ],
    );
}
