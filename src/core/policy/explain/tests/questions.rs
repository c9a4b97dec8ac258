//! Errors in questions, and the text of rules.

use super::*;

#[test]
fn errors_in_questions_name_a_remedy() {
    claim(
        POLICY,
        &[
            (
                ("carol", "web", ""),
                "src: \"carol\" matches no node: the user has no untagged node, and tagged nodes \
                 belong to no user; see `nodes list`",
            ),
            (("dave@", "web", ""), "src: there is no user \"dave@\": see `users list`"),
            (
                ("group:none", "web", ""),
                "src: \"group:none\" matches no node: no member of the group has an untagged node",
            ),
            (
                ("web", "tag:gone", ""),
                "dst: \"tag:gone\" matches no node: no node has the tag; see `nodes list`",
            ),
            (
                ("web", "tag:nope:22", ""),
                "dst: the current policy does not define \"tag:nope\": see `policy get`",
            ),
            (
                ("missing", "web", ""),
                "src: no node, service, DNS record, user or policy host is named \"missing\": see \
                 `nodes list`, `dns list` and `users list`",
            ),
            (
                ("laptop", "office", ""),
                "dst: \"office\" is a range of addresses: specify a single address",
            ),
            (
                ("laptop", "autogroup:self", ""),
                "dst: \"autogroup:self\" is valid only in rules: specify a user, node or address",
            ),
            (("laptop", "web:22", "icmp"), "protocol icmp has no ports: omit the port"),
        ],
    );
}

#[test]
fn an_ambiguous_name_is_an_error() {
    let mut net = tailnet();
    net.rename(NodeId(3), "alice");
    let policy = r#"{"hosts": {"alice": "10.1.2.3", "web": "100.64.0.4"}, "acls": []}"#;
    assert_eq!(
        answer(&net, policy, ("alice", "web", "")),
        "src: \"alice\" is ambiguous: use one of id:3 (the node), host:alice, alice@ (the user)"
    );
    // A host with an address of the node of the same name is that node.
    assert!(answer(&net, policy, ("alice@", "web", "")).starts_with("Denied"));
    assert!(answer(&net, policy, ("3", "host:alice", "")).starts_with("Denied"));
}

#[test]
fn rules_are_listed_with_position_and_text() {
    let net = tailnet();
    let engine = engine(&net, POLICY);
    let found = explain(&net, &engine, ("laptop", "web:22", "")).unwrap();
    let answer = &found[0];
    let rule = &answer.close.shown[0];
    assert_eq!((rule.line, rule.column), (7, 5));
    assert_eq!(
        rule.text,
        r#"{"action": "accept", "src": ["group:dev"], "dst": ["tag:web:80,443"]}"#
    );
    let login = &answer.logins.shown[0];
    assert_eq!((login.line, login.column), (19, 5));
    assert_eq!(
        login.text,
        r#"{"action": "check", "checkPeriod": "43200s", "src": ["group:dev"], "dst": ["tag:web"], "users": ["root", "deploy"]}"#
    );
    let found = explain(&net, &engine, ("laptop", "db", "")).unwrap();
    let texts: Vec<&str> = found[0].close.shown.iter().map(|r| r.text.as_str()).collect();
    assert!(texts.contains(
        &r#"{"src": ["group:dev"], "dst": ["tag:db"], "app": {"example.com/cap/x": [..]}}"#
    ));
    let found = explain(&net, &engine, ("laptop", "files", "")).unwrap();
    assert_eq!(
        found[0].rules.shown[0].text,
        r#"{"src": ["alice@"], "dst": ["office"], "ip": ["tcp:22"], "via": ["tag:router"]}"#
    );
}
