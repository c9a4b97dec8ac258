//! Clients store their packet filter only when they rebuild their netmap.

use hydrascale_types::NodeId;
use serde_json::{Value, json};

use crate::testing::Netmaps;

const SERVER: NodeId = NodeId(1);

fn grant(src: &str, ip: &[&str]) -> Value {
    json!({"src": [src], "dst": ["alice@"], "ip": ip})
}

/// Creates the server of alice, a node of bob, and another one of alice.
fn world(policy: &Value) -> Netmaps {
    let mut world = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "bob"), (3, "alice")] {
        world.join(device, device + 10, user).unwrap();
    }
    world.set_policy(&policy.to_string());
    world.take_delta();
    world
}

/// Returns true if the message with the new filter of the server makes its client rebuild.
fn rebuilds(world: &mut Netmaps) -> bool {
    let delta = world.take_delta();
    let server = delta.basis().state.node(SERVER).unwrap();
    let message = delta.message(&world.config, server, &delta.outline(SERVER));
    let message = message.unwrap();
    assert!(!message.packet_filters.is_empty());
    message.collect_services.is_some()
}

#[test]
fn a_filter_that_allows_less_is_stored_and_a_wider_one_causes_no_rebuild() {
    let app = |value| json!({"src": ["bob@"], "dst": ["alice@"], "app": {"a.test/b": [value]}});
    let ssh = || grant("bob@", &["22"]);
    for (narrow, wide) in [
        (json!([]), json!([ssh()])),
        (json!([ssh()]), json!([grant("bob@", &["22", "80"])])),
        (json!([ssh()]), json!([grant("bob@", &["20-30"])])),
        (json!([ssh()]), json!([grant("autogroup:member", &["22"])])),
        (json!([ssh()]), json!([grant("alice@", &["22"]), ssh()])),
        (json!([ssh()]), json!([ssh(), grant("bob@", &["sctp:22"])])),
        (
            json!([app(json!({"a": 1}))]),
            json!([app(json!({"a": 2})), app(json!({"a": 1}))]),
        ),
    ] {
        let [narrow, wide] = [narrow, wide].map(|grants| json!({"grants": grants}));
        let mut world = world(&narrow);
        world.set_policy(&wide.to_string());
        assert!(!rebuilds(&mut world), "to {wide}");
        world.set_policy(&narrow.to_string());
        assert!(rebuilds(&mut world), "from {wide}");
    }
}

#[test]
fn a_filter_without_a_deleted_tagged_or_suspended_source_is_stored() {
    let changes: [fn(&mut Netmaps); 3] = [
        |world| world.delete(NodeId(2)),
        |world| world.tag(NodeId(2), &["tag:other"]),
        |world| world.suspend(2, true),
    ];
    for change in changes {
        let mut world = world(&json!({"grants": [grant("autogroup:member", &["22"])]}));
        world.join(4, 14, "alice").unwrap();
        assert!(!rebuilds(&mut world));
        change(&mut world);
        assert!(rebuilds(&mut world));
    }
}

#[test]
fn a_client_that_stores_no_netmap_does_not_rebuild_for_a_closed_port() {
    let attributes = json!([{"target": ["*"], "attr": ["disable-cache-network-maps"]}]);
    let policy = |ip| json!({"grants": [grant("bob@", ip)], "nodeAttrs": attributes});
    let mut world = world(&policy(&["22", "80"]));
    world.set_policy(&policy(&["22"]).to_string());
    assert!(!rebuilds(&mut world));
}
