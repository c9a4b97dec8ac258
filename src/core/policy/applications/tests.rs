//! Routes of a connector whose client withdraws nothing.

use hydrascale_proto::state::v1::ApproveRoutes;
use hydrascale_state::testing::Tailnet;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::APP_CONNECTORS;
use crate::{Engine, ParsedPolicy};

const ID: NodeId = NodeId(1);
const SUBNET: &str = "10.1.0.0/16";
const LEARNED: &str = "198.51.100.7/32";
const RANGE: &str = "203.0.113.0/24";
const ALL: [&str; 3] = [SUBNET, LEARNED, RANGE];

fn shop() -> Value {
    json!({"connectors": ["tag:connector"], "domains": ["a.test", "b.test"], "routes": [RANGE]})
}

fn set_applications(net: &mut Tailnet, applications: &[Value]) {
    let policy = json!({
        "tagOwners": {"tag:connector": [], "tag:other": []},
        "autoApprovers": {"routes": {"0.0.0.0/0": ["tag:connector", "tag:other"]}},
        "nodeAttrs": [{"target": ["*"], "app": {APP_CONNECTORS: applications}}],
    });
    net.set_policy(&policy.to_string());
}

fn remove_domain(net: &mut Tailnet) {
    let mut application = shop();
    application["domains"] = json!(["a.test"]);
    set_applications(net, &[application]);
}

fn advertise(net: &mut Tailnet, is_connector: bool, routes: &[&str]) {
    let hostinfo = json!({"AppConnector": is_connector, "RoutableIPs": routes});
    net.report(ID, &hostinfo.to_string());
}

fn go_offline(net: &mut Tailnet) {
    net.disconnect(ID);
    net.tick_after(60_000);
}

/// Returns a tailnet with an online connector that has all routes.
fn connector() -> Tailnet {
    let mut net = Tailnet::builder().user("ann").build();
    net.start_replica(1);
    net.join(1, 1, "ann").unwrap();
    net.tag(ID, &["tag:connector"]);
    net.connect(ID, 1);
    set_applications(&mut net, &[shop()]);
    advertise(&mut net, true, &ALL);
    assert_eq!(settle(&mut net), ALL);
    net
}

/// Applies the commands that the leader proposes, and returns the approved routes.
fn settle(net: &mut Tailnet) -> Vec<String> {
    let permissions = ParsedPolicy::of(&net.state, None).permissions().unwrap();
    for _ in 0..4 {
        let node = net.state.node(ID).unwrap().clone();
        let open = permissions.open_routes(&net.state, &node);
        if let Some(op) = permissions.learned_routes_update(&net.state, &node) {
            net.ok(op);
        } else if open.is_empty() {
            return node.approved_routes.iter().map(ToString::to_string).collect();
        } else {
            net.ok(ApproveRoutes {
                node_id: ID.0,
                routes: open.iter().map(ToString::to_string).collect(),
                policy_version: permissions.version(),
                user_id: None,
                tags: node.tags.clone(),
                ..Default::default()
            });
        }
    }
    panic!("the leader does not stop proposing");
}

#[test]
fn learned_routes_end_when_the_node_serves_no_application_and_return_with_it() {
    let endings: [fn(&mut Tailnet); 4] = [
        |net| set_applications(net, &[]),
        |net| net.set_policy("{}"),
        |net| net.tag(ID, &["tag:other"]),
        |net| advertise(net, false, &ALL),
    ];
    for (number, end) in endings.into_iter().enumerate() {
        let mut net = connector();
        end(&mut net);
        assert_eq!(settle(&mut net), [SUBNET], "{number}");
        net.tag(ID, &["tag:connector"]);
        set_applications(&mut net, &[shop()]);
        advertise(&mut net, true, &ALL);
        assert_eq!(settle(&mut net), ALL, "{number}");
    }
}

#[test]
fn a_range_ends_when_it_leaves_its_application() {
    let mut net = connector();
    let mut application = shop();
    application["routes"] = json!([]);
    set_applications(&mut net, &[application]);
    assert_eq!(settle(&mut net), [SUBNET, LEARNED]);
}

#[test]
fn a_connector_that_misses_the_removal_of_a_domain_has_no_addresses_until_it_returns() {
    for seems_online in [false, true] {
        let mut net = connector();
        if !seems_online {
            go_offline(&mut net);
            assert_eq!(settle(&mut net), ALL);
        }
        remove_domain(&mut net);
        if seems_online {
            assert_eq!(settle(&mut net), ALL);
            go_offline(&mut net);
        }
        assert_eq!(settle(&mut net), [SUBNET, RANGE]);
        net.connect(ID, 1);
        assert_eq!(settle(&mut net), ALL);
    }
}

#[test]
fn a_connector_that_has_seen_the_removal_of_a_domain_keeps_its_routes_in_a_later_outage() {
    let mut net = connector();
    remove_domain(&mut net);
    settle(&mut net);
    net.tick_after(600_000);
    go_offline(&mut net);
    assert_eq!(settle(&mut net), ALL);
}

#[test]
fn a_route_that_the_connector_withdraws_loses_its_approval() {
    let mut net = connector();
    advertise(&mut net, true, &[RANGE]);
    assert_eq!(settle(&mut net), [SUBNET, RANGE]);
}

#[test]
fn an_administrator_can_approve_a_withdrawn_route_again() {
    let mut net = connector();
    set_applications(&mut net, &[]);
    settle(&mut net);
    net.set_routes(ID, &[SUBNET, LEARNED]);
    assert_eq!(settle(&mut net), [SUBNET, LEARNED]);
}

#[test]
fn a_second_entry_of_node_attrs_does_not_replace_the_applications_of_the_first() {
    let mut net = connector();
    let other = json!({"connectors": ["tag:other"], "domains": ["c.test"]});
    let entry =
        |application: &Value| json!({"target": ["*"], "app": {APP_CONNECTORS: [application]}});
    let policy = json!({
        "tagOwners": {"tag:connector": [], "tag:other": []},
        "nodeAttrs": [entry(&shop()), entry(&other)],
    });
    net.set_policy(&policy.to_string());
    assert_eq!(settle(&mut net), ALL);
    let attributes = Engine::of(&net.state).attributes(ID);
    assert_eq!(attributes[APP_CONNECTORS], [shop(), other]);
}
