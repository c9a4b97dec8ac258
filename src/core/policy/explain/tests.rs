//! Explanations for a small tailnet.

mod access;
mod agreement;
mod questions;
mod routes;
mod users;

use std::fmt::Write as _;
use std::sync::Arc;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::RouteTable;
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

fn explain(
    net: &Tailnet,
    engine: &Engine,
    (src, dst, proto): (&str, &str, &str),
) -> Result<Explanation, String> {
    let table = RouteTable::of(&net.state);
    let context = ExplainContext {
        engine,
        state: &net.state,
        primary: &|id| table.primary(id).to_vec(),
    };
    let question = Question::parse(src, dst, Some(proto)).map_err(|error| error.to_string())?;
    let explained = context.explain(&question);
    explained.map_err(|error| format!("{}: {error}", error.part.name()))
}

/// Returns the explanation for a question as text, or the error.
fn answer(net: &Tailnet, policy: &str, question: (&str, &str, &str)) -> String {
    let explained = explain(net, &engine(net, policy), question);
    explained.map_or_else(|error| error, |explained| summary(&explained))
}

/// Formats an explanation in short lines.
fn summary(explanation: &Explanation) -> String {
    let mut text = format!("{:?}\n", explanation.verdict);
    for answer in &explanation.answers {
        for PairReport { src, dst } in &answer.pairs {
            writeln!(text, "{} -> {}: {}", src.name, dst.name, answer.allowed).unwrap();
        }
        let lists = [
            ("+", &answer.rules),
            ("~", &answer.close),
            ("ssh", &answer.logins),
        ];
        for (mark, rules) in lists {
            for rule in rules {
                writeln!(
                    text,
                    "{mark} {:?} {}: {}",
                    rule.kind, rule.index, rule.reason
                )
                .unwrap();
            }
        }
        if let Some(rule) = &answer.reverse {
            writeln!(text, "reverse {:?} {}", rule.kind, rule.index).unwrap();
        }
        for router in &answer.routers {
            writeln!(text, "by {} {}: {}", router.name, router.route, router.used).unwrap();
        }
        for note in &answer.notes {
            writeln!(text, "note {note}").unwrap();
        }
        if answer.visible == Some(false) {
            text.push_str("unseen\n");
        }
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
        assert_eq!(
            found.trim().lines().collect::<Vec<_>>(),
            wanted,
            "{question:?}"
        );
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
                 laptop -> web: true
                 + Acl 0: source is in group:dev, destination is in tag:web, port 443 is in 80,443",
            ),
            (
                ("laptop", "phone:22", "tcp"),
                "Allowed
                 laptop -> phone: true
                 + Acl 3: source is in autogroup:member, destination is in autogroup:self, port 22 is in *
                 ssh Ssh 1: the source may log in as autogroup:nonroot if port 22 is open to it",
            ),
            (
                ("10.1.5.5", "db:53", "udp"),
                "Allowed
                 10.1.5.5 -> db: true
                 + Acl 1: source is in *, destination is in tag:db, port 53 is in udp:53
                 note the source is not a node of the tailnet: its own routes decide whether it reaches the destination",
            ),
            (
                ("db", "web", "icmp"),
                "Allowed
                 db -> web: true
                 + Grant 0: source is in tag:db, destination is in tag:web, some port is open (tcp:9000-9100), which allows ICMP
                 ~ Acl 0: the destination matches, but the source is not in group:dev
                 note clients accept ICMP from every source that may connect to any port of the address",
            ),
        ],
    );
    claim(
        "",
        &[(
            ("web", "desk:1", ""),
            "Allowed
             web -> desk: true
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
                 laptop -> db: false
                 ~ Acl 1: source and destination match, but port 5432 is not in udp:53
                 ~ Grant 1: source and destination match, but it only grants example.com/cap/x and opens no port
                 ~ Acl 2: destination and port match, but the source is not in tag:gone, dave@ (no node has tag:gone; there is no user dave@)
                 ~ Acl 3: source and port match, but the destination is not in autogroup:self",
            ),
            (
                ("db", "web:9050", "udp"),
                "Denied
                 db -> web: false
                 ~ Grant 0: source and destination match, but protocol udp is not in tcp:9000-9100
                 reverse Acl 1",
            ),
            (
                ("desk", "web:80", ""),
                "Denied
                 desk -> web: false
                 ~ Acl 0: destination and port match, but the source is not in group:dev
                 ~ Acl 3: source and port match, but the destination is not in autogroup:self
                 ~ Acl 4: source and port match, but the destination is not in files, autogroup:internet
                 unseen",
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
             web -> laptop: false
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
                 laptop -> desk: false
                 ~ Acl 1: source and destination match, but port 22 is not in 80
                 ~ Acl 0: source and destination match, but the source node meets none of posture:mac",
            ),
            (
                ("laptop", "desk:80", ""),
                "Allowed
                 laptop -> desk: true
                 + Acl 1: source is in alice@, destination is in bob@, port 80 is in 80",
            ),
        ],
    );
}
