//! Netmaps of app connectors and their peers.

use serde_json::json;

use crate::Encoding;
use crate::testing::{Netmaps, full_map};

pub(super) const POLICY: &str = r#"{"tagOwners": {"tag:web": []},
    "grants": [{"src": ["alice@", "tag:web"], "dst": ["tag:web", "bob@"], "ip": ["tcp:53"]},
               {"src": ["bob@"], "dst": ["tag:web"], "ip": ["tcp:80"]}],
    "nodeAttrs": [{"target": ["*"], "app": {"tailscale.com/app-connectors": [
        {"connectors": ["tag:web"], "domains": ["*.App.example", "", "a b"]}]}}]}"#;
pub(super) const HOSTINFO: &str = r#"{"AppConnector":true,
    "Services":[{"Proto":"peerapi4","Port":1},{"Proto":"tcp","Port":22}]}"#;

#[test]
fn only_permitted_nodes_send_queries_and_only_to_connectors_that_the_policy_names() {
    let mut net = Netmaps::new();
    let [alice, bob, connector] = [(1, "alice"), (2, "bob"), (3, "bob")]
        .map(|(device, user)| net.join(device, device + 10, user).unwrap());
    net.set_policy(POLICY);
    net.tag(connector, &["tag:web"]);
    net.take_delta();
    for id in [bob, connector] {
        net.report(id, HOSTINFO);
    }
    let delta = net.take_delta();
    let map = |id| full_map(&net.netmap_input(), &net.config, id, net.now, Encoding::Raw);
    let change = |id| {
        let viewer = net.state.node(id).unwrap();
        delta.message(&net.config, viewer, &delta.plan(id)).unwrap()
    };

    let routes = |id| map(id).dns_config.unwrap().routes.unwrap();
    let mut of_alice = routes(alice);
    let resolvers = of_alice.remove("app.example");
    assert_eq!(json!(resolvers), json!([{"Addr": "http://100.64.0.3:1/dns-query"}]));
    assert_eq!(routes(bob), of_alice);
    assert_eq!(routes(connector), of_alice);
    assert_eq!(change(alice).dns_config, map(alice).dns_config);

    let filters = map(connector).packet_filters;
    let rule = json!(filters["base"].as_ref().unwrap().last());
    assert_eq!(rule["DstPorts"][0]["IP"], "0.0.0.0");
    let sources = rule["SrcIPs"].to_string();
    assert!(sources.contains("100.64.0.1") && !sources.contains("100.64.0.2"));
    assert_eq!(change(connector).packet_filters, filters);
    assert!(change(bob).packet_filters.is_empty());
}

#[test]
fn each_of_many_applications_gets_the_first_four_connectors_of_its_tags() {
    let mut net = Netmaps::new();
    let viewer = net.join(1, 1, "alice").unwrap();
    let apps = Vec::from_iter((0..2000).map(|number| json!({"connectors": ["tag:b", "tag:a"], "domains": [format!("app{number}.example")]})));
    let policy = json!({
        "tagOwners": {"tag:a": [], "tag:b": [], "tag:c": []},
        "nodeAttrs": [{"target": ["*"], "app": {"tailscale.com/app-connectors": apps}}],
    });
    for (device, tag) in (2..100).zip(["tag:a", "tag:b", "tag:c"].into_iter().cycle()) {
        let id = net.join(device, device, "bob").unwrap();
        net.tag(id, &[tag]);
        net.report(id, HOSTINFO);
    }
    net.set_policy(&policy.to_string());
    net.take_delta();
    let map = full_map(&net.netmap_input(), &net.config, viewer, net.now, Encoding::Raw);
    let routes = map.dns_config.unwrap().routes.unwrap();
    let expected =
        [2, 3, 5, 6].map(|host| json!({"Addr": format!("http://100.64.0.{host}:1/dns-query")}));
    assert_eq!(json!(routes["app1999.example"]), json!(expected));
}
