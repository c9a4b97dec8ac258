//! Services in explanations and in the effects of a change.

use hydrascale_netmap::testing::Netmaps;
use hydrascale_policy::explain::Question;
use hydrascale_types::NodeId;
use serde_json::json;

use crate::connection::explain;
use crate::effects::Comparison;

const POLICY: &str = r#"{"tagOwners": {"tag:web": [], "tag:site": []},
    "autoApprovers": {"services": {"svc:web": ["tag:web"]}},
    "grants": [{"src": ["alice@"], "dst": ["svc:web"], "ip": ["tcp:80"]},
               {"src": ["bob@"], "dst": ["tag:site"], "ip": ["tcp:80"], "app": {"a.test/b": [{}]}}]}"#;
const ADDRESS: &str = "100.64.0.12";

/// Creates two hosts, a node of bob, eight nodes of alice, and the service.
fn tailnet() -> Netmaps {
    let mut net = Netmaps::new();
    net.config.dns.certificates = true;
    net.start_replica(1);
    for device in 1..=11 {
        let user = if device == 3 { "bob" } else { "alice" };
        let id = net.join(device, device + 20, user).unwrap();
        net.connect(id, 1);
    }
    net.set_policy(POLICY);
    net.put_service(&[]);
    for host in [NodeId(1), NodeId(2)] {
        net.tag(host, &["tag:web"]);
        net.advertise(host, "tcp:80", true);
    }
    net
}

#[test]
fn explanations_and_reviews_know_services() {
    let mut net = tailnet();
    net.take_delta();
    let by_address = format!("{ADDRESS}:80");
    for (src, dst, allowed) in [
        ("4", "svc:web:80", 1),
        ("4", by_address.as_str(), 1),
        ("4", "svc:web:81", 0),
        ("3", "svc:web:80", 0),
    ] {
        let question = Question::parse(src, dst, None).unwrap();
        let explanation = explain(&net.netmap_input(), &net.config, &question, net.now);
        assert_eq!(explanation.unwrap().allowed_pairs, allowed, "{src} to {dst}");
    }
    let before = net.netmap_input();
    net.set_policy(&POLICY.replace("alice@", "bob@"));
    net.take_delta();
    let [gained, _] = Comparison::of(&before, &net.netmap_input(), &net.config, net.now).cited();
    assert!(json!(gained).to_string().contains(ADDRESS));
}
