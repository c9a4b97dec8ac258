//! Exit nodes that a policy offers, and the destinations that they forward to.

use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::tailnet::TestNodes;
use crate::Engine;

/// Compiles grants for a member (1), two exit nodes with `tag:exit` (2, 3) and another one (4).
fn engine(ipset: &[&str], grants: &Value) -> Engine {
    let mut tailnet = TestNodes::of(&["u1"]);
    tailnet.node(1, "u1");
    for (id, tag) in [(2, "tag:exit"), (3, "tag:exit"), (4, "tag:other")] {
        tailnet.node(id, "").exits =
            ["0.0.0.0/0", "::/0"].map(|route| route.parse().unwrap()).into();
        tailnet.tag(id, &[tag]);
    }
    let policy = json!({
        "tagOwners": {"tag:exit": [], "tag:other": []},
        "ipsets": {
            "ipset:net": ipset,
            "ipset:inner": ["add autogroup:internet", "remove 198.51.100.0/24"],
        },
        "grants": grants,
    });
    tailnet.engine(&policy.to_string())
}

fn grant(dst: &str, via: &[&str]) -> Value {
    json!({"src": ["autogroup:member"], "dst": [dst], "ip": ["*"], "via": via})
}

/// Returns the peers of which the member gets both default routes.
fn offered(engine: &Engine) -> Vec<u64> {
    let peers = engine.peers(NodeId(1));
    let exits = peers.filter(|peer| engine.routes(NodeId(1), *peer, &[]).len() == 2);
    exits.map(|peer| peer.0).collect()
}

fn forwards(engine: &Engine, address: &str) -> bool {
    let ends = ([100, 64, 0, 1].into(), address.parse().unwrap());
    TestNodes::accepts(engine, 3, ends, 443)
}

#[test]
fn every_exit_node_with_the_tag_of_a_via_grant_is_offered() {
    let via = |tag| grant("autogroup:internet", &[tag]);
    assert_eq!(offered(&engine(&[], &json!([via("tag:exit")]))), [2, 3]);
    for second in [via("tag:other"), grant("autogroup:internet", &[])] {
        let grants = json!([via("tag:exit"), second]);
        assert_eq!(offered(&engine(&[], &grants)), [2, 3, 4], "{grants}");
    }
}

#[test]
fn an_ipset_of_the_internet_without_a_range_offers_exit_nodes_and_closes_only_that_range() {
    const REMOVE: &str = "remove 203.0.113.0/24";
    let ipsets: [&[&str]; 6] = [
        &["add autogroup:internet", REMOVE],
        &["add ipset:inner", REMOVE],
        &["add autogroup:internet", "remove ::/0", REMOVE],
        &["add autogroup:internet", "add 10.0.0.0/8", REMOVE],
        &["add 0.0.0.0/0", "remove 50.0.0.0/8", REMOVE],
        &["add 0.0.0.0/1", "add 128.0.0.0/1", REMOVE],
    ];
    for ipset in ipsets {
        for (via, expected) in [(&[][..], &[2, 3, 4][..]), (&["tag:exit"], &[2, 3])] {
            let engine = engine(ipset, &json!([grant("ipset:net", via)]));
            assert_eq!(offered(&engine), expected, "{ipset:?} via {via:?}");
            let open = ["8.8.8.8", "203.0.112.255", "203.0.113.7", "203.0.114.0"]
                .map(|address| forwards(&engine, address));
            assert_eq!(open, [true, true, false, true], "{ipset:?} via {via:?}");
        }
    }
}

#[test]
fn an_ipset_that_does_not_start_from_the_internet_offers_no_exit_node() {
    let ipsets: [&[&str]; 3] = [
        &["add 203.0.113.0/24"],
        &["add 198.51.100.0/24", "remove ipset:inner"],
        &["add 0.0.0.0/0", "remove 0.0.0.0/0"],
    ];
    for ipset in ipsets {
        let engine = engine(ipset, &json!([grant("ipset:net", &[])]));
        assert!(offered(&engine).is_empty(), "{ipset:?}");
    }
}
