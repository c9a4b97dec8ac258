//! Guests get only what names them or their groups.

use std::sync::Arc;

use hydrascale_proto::state::v1::Guest;
use hydrascale_types::NodeId;

use super::tailnet::TestNodes;

/// Returns a tailnet with the nodes 1 of a member, 2 of a guest, and the servers 3 and 4.
fn tailnet() -> TestNodes {
    let mut tailnet = TestNodes::of(&["ada", "carl"]);
    let carl = Arc::make_mut(&mut tailnet.users[1]);
    carl.email = "carl@partner.example".to_owned();
    carl.guest = Some(Guest { groups: vec!["group:contractors".to_owned()], ..Guest::default() });
    tailnet.node(1, "ada");
    tailnet.node(2, "carl");
    for (id, tag) in [(3, "tag:db"), (4, "tag:web")] {
        tailnet.node(id, "");
        tailnet.tag(id, &[tag]);
    }
    tailnet
}

fn policy(grants: &str) -> String {
    format!(
        r#"{{"groups": {{"group:contractors": []}}, "tagOwners": {{"tag:db": [], "tag:web": []}},
            "hosts": {{"office": "100.64.0.0/24"}}, "ipsets": {{"ipset:all": ["100.64.0.0/16"]}},
            "grants": [{grants}]}}"#
    )
}

#[test]
fn no_general_source_covers_a_guest() {
    let tailnet = tailnet();
    let general =
        ["*", "autogroup:member", "autogroup:danger-all", "100.64.0.0/10", "office", "ipset:all"];
    let texts =
        general.map(|src| policy(&format!(r#"{{"src": ["{src}"], "dst": ["*"], "ip": ["*"]}}"#)));
    for text in texts.iter().map(String::as_str).chain(["{}"]) {
        let engine = tailnet.engine(text);
        assert!(tailnet.reaches(&engine, 1, 3, 22), "{text}");
        for other in [1, 3, 4] {
            assert!(!tailnet.reaches(&engine, 2, other, 22), "{text}");
            assert!(!engine.sees(NodeId(2), NodeId(other)), "{text}");
        }
    }
}

#[test]
fn a_guest_reaches_and_sees_only_what_a_rule_gives_to_the_name_or_a_group() {
    let tailnet = tailnet();
    for src in ["group:contractors", "carl@partner.example"] {
        let engine = tailnet.engine(&policy(&format!(
            r#"{{"src": ["*"], "dst": ["*"], "ip": ["*"]}}, {{"src": ["{src}"], "dst": ["tag:db"], "ip": ["5432"]}}"#
        )));
        let reaches = |to, port| tailnet.reaches(&engine, 2, to, port);
        assert_eq!(
            [reaches(3, 5432), reaches(3, 22), reaches(4, 5432)],
            [true, false, false],
            "{src}"
        );
        assert_eq!(
            [1, 3, 4].map(|peer| engine.sees(NodeId(2), NodeId(peer))),
            [false, true, false],
            "{src}"
        );
    }
}
