use hydrascale_proto::state::v1::{AdvertisedService, SetNodeIpv4, SetNodeTags};
use hydrascale_types::RegionId;

use super::*;
use crate::State;
use crate::testing::{Tailnet, op, refusal};

fn put(name: &str, addresses: &[&str]) -> PutService {
    PutService {
        definition: Some(ServiceDefinition {
            name: name.to_owned(),
            addresses: addresses.iter().map(|address| (*address).to_owned()).collect(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn decide(node: NodeId, approved: bool) -> DecideServiceHost {
    DecideServiceHost { name: "svc:web".into(), node_id: node.0, approved: Some(approved) }
}

fn tag(net: &mut Tailnet, node: NodeId, tag: &str) {
    let node_id = node.0;
    let tags = vec![tag.to_owned()];
    net.ok(SetNodeTags { node_id, tags, keep: None });
}

fn web(net: &Tailnet) -> Service {
    Service::clone(net.state.services.get("svc:web").unwrap())
}

#[test]
fn a_service_and_a_node_never_share_an_address_or_a_name() {
    let mut net = Tailnet::new();
    let node_id = net.add_node(1).0;
    net.ok(put("svc:host2", &["100.64.0.2"]));
    let second = net.add_node(2);
    let second = net.state.node(second).unwrap();
    assert_eq!(second.given_name, "host2-1");
    assert_eq!(second.ipv4.unwrap().to_string(), "100.64.0.3");

    let given_name = "host2".to_owned();
    let address = u32::from_be_bytes([100, 64, 0, 2]);
    for (applied, expected) in [
        (net.apply(put("svc:host1", &[])), "belongs to node 1"),
        (net.apply(put("svc:wpad", &[])), "is reserved"),
        (net.apply(put("svc:a", &["100.64.0.1"])), "by node 1"),
        (net.apply(put("svc:a", &["100.64.0.2"])), "svc:host2"),
        (net.apply(op::rename_node(node_id, &given_name)), "svc:host2"),
        (net.apply(SetNodeIpv4 { node_id, address }), "svc:host2"),
    ] {
        let message = refusal(&applied).1;
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn an_invalid_definition_is_refused() {
    let mut net = Tailnet::new();
    for op in [
        put("web", &[]),
        put("svc:", &[]),
        put("svc:Web", &[]),
        put("svc:a.b", &[]),
        put("svc:web", &["100.64.0.0/24"]),
        put("svc:web", &["10.0.0.1"]),
        put("svc:web", &["100.100.100.100"]),
        put("svc:web", &["100.64.0.1", "100.64.0.2"]),
    ] {
        let code = refusal(&net.apply(op.clone())).0;
        assert_eq!(code, RefusalCode::Invalid, "{op:?}");
    }
}

#[test]
fn an_update_keeps_the_addresses_and_the_decisions() {
    let mut net = Tailnet::new();
    let node = net.add_node(1);
    net.ok(put("svc:web", &[]));
    net.ok(decide(node, false));
    let before = web(&net);
    assert_eq!(before.addresses.len(), 2);
    assert!(net.ok(put("svc:web", &[])).writes.is_empty());
    net.ok(put("svc:web", &["100.64.9.9"]));
    assert_eq!(web(&net).addresses[1], before.addresses[1]);
    assert_eq!(web(&net).decisions, before.decisions);
    let again = PutService { must_be_new: true, ..put("svc:web", &[]) };
    assert_eq!(refusal(&net.apply(again)).0, RefusalCode::AlreadyExists);
}

#[test]
fn an_approval_ends_with_the_tags_and_a_refusal_with_the_node() {
    let mut net = Tailnet::new();
    let [one, other] = [1, 2].map(|device| net.add_node(device));
    net.ok(put("svc:web", &[]));
    assert!(refusal(&net.apply(decide(one, true))).1.contains("tag"));
    for (node, approved) in [(one, true), (other, false)] {
        tag(&mut net, node, "tag:web");
        net.ok(decide(node, approved));
        tag(&mut net, node, "tag:other");
    }
    assert_eq!(web(&net).decisions, [(other, false)].into());
    net.ok(op::delete_node(other.0));
    assert!(web(&net).decisions.is_empty());
}

#[test]
fn a_report_is_stored_without_invalid_entries_and_reloaded() {
    let mut net = Tailnet::new();
    let node = net.add_node(1);
    net.ok(put("svc:web", &[]));
    let entry = |name: &str| AdvertisedService {
        name: name.to_owned(),
        ports: vec!["tcp:80".into(), "?".into()],
        active: true,
    };
    net.ok(ReportServices {
        node_id: node.0,
        hash: "1".into(),
        services: ["svc:web", "nonsense", "svc:a", "svc:web"].map(entry).into(),
    });
    let services = &net.state.services;
    assert_eq!(services.report(node).unwrap().services.len(), 2);
    assert_eq!(services.advertised(node, "svc:web").unwrap().ports, ["tcp:80"]);
    assert_eq!(State::load(net.rows()).unwrap(), net.state);
}

#[test]
fn an_online_node_keeps_its_region_when_its_home_relay_changes() {
    let mut net = Tailnet::new();
    net.replica_up(1, 1);
    let node = net.add_node(1);
    net.ok(put("svc:web", &[]));
    net.ok(op::open_stream(node.0, 1, 1));
    for home in [900, 901, 902] {
        net.ok(op::report_home(node.0, home));
    }
    let state = State::load(net.rows()).unwrap();
    let region = state.services.region_of(state.node(node).unwrap());
    assert_eq!(region, Some(RegionId(900)));
}

#[test]
fn a_host_that_serves_nothing_is_ready_only_if_ports_are_not_validated() {
    let missing = |ports: &[&str]| {
        let ports = ports.iter().map(|port| (*port).to_owned()).collect();
        let service = Service { ports, ..Service::default() };
        service.missing_port(&AdvertisedService::default()).map(str::to_owned)
    };
    assert_eq!(missing(&[]).unwrap(), "any port");
    assert_eq!(missing(&["do-not-validate"]), None);
}

#[test]
fn the_address_for_a_limited_caller_is_not_the_next_one_and_does_not_move_the_sequence() {
    let mut net = Tailnet::new();
    net.ok(op::api_key(1, None, &["services", "tag:web"]));
    let mut service = put("svc:web", &[]);
    service.definition.as_mut().unwrap().tags = vec!["tag:web".into()];
    net.ok(op::with_key(1, PutService { entropy: 1_000_000, ..service }));
    assert_ne!(web(&net).addresses[0].to_string(), "100.64.0.1");
    let node = net.add_node(1);
    assert_eq!(net.state.node(node).unwrap().ipv4.unwrap().to_string(), "100.64.0.1");
}
