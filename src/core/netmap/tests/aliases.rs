//! Records that viewers get for aliases.

use hydrascale_proto::state::v1 as pb;
use hydrascale_types::NodeId;

use crate::Encoding;
use crate::testing::{Netmaps, full_map};

const NAME: &str = "git.example.org";
const TARGET: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const STRANGER: NodeId = NodeId(3);

/// Creates two nodes of alice, of which the first is called `app`, and one of bob.
fn tailnet(attribute: &str) -> Netmaps {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "alice"), (3, "bob")] {
        net.join(device, device + 20, user).unwrap();
    }
    net.rename(TARGET, "app");
    net.set_policy(&format!(
        r#"{{"grants": [{{"src": ["alice@"], "dst": ["alice@", "svc:web"], "ip": ["*"]}}],
            "nodeAttrs": [{{"target": ["alice@"], "attr": ["{attribute}"]}}]}}"#
    ));
    net
}

fn addresses(net: &mut Netmaps, viewer: NodeId) -> Vec<String> {
    net.take_delta();
    let map = full_map(&net.netmap_input(), &net.config, viewer, net.now, Encoding::Raw);
    let records = map.dns_config.unwrap().extra_records.into_iter();
    records.filter(|record| record.name == NAME).map(|record| record.value).collect()
}

#[test]
fn an_alias_follows_the_address_and_a_viewer_without_the_target_learns_nothing() {
    let mut net = tailnet("funnel");
    net.add_alias(NAME, "app");
    for viewer in [TARGET, PEER] {
        assert_eq!(addresses(&mut net, viewer), ["100.64.0.1"]);
    }
    assert_eq!(addresses(&mut net, STRANGER), [""; 0]);
    net.ok(pb::SetNodeIpv4 { node_id: TARGET.0, address: u32::from_be_bytes([100, 64, 0, 77]) });
    let delta = net.take_delta();
    let dns = |id| {
        let viewer = net.state.node(id).unwrap();
        delta.message(&net.config, viewer, &delta.plan(id))?.dns_config
    };
    assert_eq!(dns(PEER).unwrap().extra_records[0].value, "100.64.0.77");
    assert_eq!(dns(STRANGER), None);
}

#[test]
fn an_alias_has_the_address_families_that_the_name_of_its_node_has() {
    for (attribute, expected) in
        [("disable-ipv4", &[true][..]), ("magicdns-aaaa", &[true, false][..])]
    {
        let mut net = tailnet(attribute);
        net.add_alias(NAME, "app");
        let found = addresses(&mut net, PEER);
        let are_ipv6 = Vec::from_iter(found.iter().map(|address| address.contains(':')));
        assert_eq!(are_ipv6, expected, "{attribute}");
    }
}

#[test]
fn only_the_users_of_a_service_resolve_its_alias() {
    let mut net = tailnet("funnel");
    net.put_service(&[]);
    net.configure_alias(NAME, "svc:web");
    assert_eq!(addresses(&mut net, PEER).last().unwrap(), "100.64.0.4");
    assert_eq!(addresses(&mut net, STRANGER), [""; 0]);
}

#[test]
fn the_join_of_another_node_computes_no_dns_configuration() {
    let mut net = tailnet("funnel");
    net.add_alias(NAME, "app");
    net.take_delta();
    net.join(4, 24, "bob").unwrap();
    assert!(!net.take_delta().may_change_own_results_of(PEER));
}
