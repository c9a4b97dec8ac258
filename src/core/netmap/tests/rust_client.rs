//! Property test: the decoder of Tailscale's Rust client takes every full map and delta, except
//! exactly those for which the status warns.

use hydrascale_policy::attribute_updates;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::lock::testing::{direct, genesis};
use hydrascale_state::testing::{Tailnet, auth_key, endpoints};
use hydrascale_state::{AttributeKind, profile_text_problem};
use hydrascale_types::{MachineKey, NodeId, NodeKey};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use crate::testing::{Netmaps, frames_for, full_map_frame};
use crate::{
    DeltaFrames, Encoding, FullMapBuilder, RefusedValue, encode, logout_message, picture_url,
    unknown_node_message,
};

const NODES: u8 = 4;
const RUST_CLIENT: &str = r#"{"App": "tailscale-rs"}"#;

/// Decodes consecutive frames as the client does, and checks that none removes the viewer.
fn decode(mut frames: &[u8], viewer: NodeId) -> Result<(), String> {
    while let Some((len, rest)) = frames.split_first_chunk() {
        let (json, rest) = rest.split_at(u32::from_le_bytes(*len) as usize);
        let message = serde_json::from_slice::<ts_control_serde::MapResponse<'_>>(json)
            .map_err(|error| format!("{error}: {}", String::from_utf8_lossy(json)))?;
        let removed = message.peers_removed.unwrap_or_default();
        assert!(!removed.contains(&viewer.0.cast_signed()), "{removed:?}");
        frames = rest;
    }
    Ok(())
}

/// Sends the changes to every node, and checks its delta and all its other messages.
fn check(net: &mut Netmaps, stopped: &mut Vec<NodeId>) {
    let delta = net.take_delta();
    let input = net.netmap_input();
    let refused =
        Vec::from_iter(input.refused_netmaps(&net.config.dns).map(|refusal| refusal.0.id));
    for node in input.state.nodes() {
        let id = node.id;
        let full = full_map_frame(&input, &net.config, id, net.now, Encoding::Raw);
        if refused.contains(&id) {
            assert!(decode(&full, id).is_err(), "needless warning for {id}");
            continue;
        }
        assert_eq!(decode(&full, id), Ok(()));
        let builder = FullMapBuilder::new(net.netmap_input(), net.now);
        let expired = builder.expired_message(&net.config, node);
        let logout = logout_message(&net.config, &input.state, node, net.now);
        let mut frames = [expired, logout].map(|message| encode(&message, Encoding::Raw)).to_vec();
        if delta.before().state.node(id).is_some() && !stopped.contains(&id) {
            match frames_for(net, &delta, id, Encoding::Raw) {
                DeltaFrames::Empty => {}
                DeltaFrames::Frames(frame) => frames.push(frame),
                DeltaFrames::Pieces(pieces) => frames.extend(pieces),
                DeltaFrames::FullMap(first) => frames.extend(first),
            }
        }
        assert_eq!(decode(&frames.concat(), id), Ok(()));
    }
    *stopped = refused;
}

/// Short texts, many with characters that JSON escapes.
fn text() -> impl Strategy<Value = String> {
    prop_oneof!["[a-z]{1,5}", r#"[a-zë<&/ "\\]{1,6}"#, "(?s).{0,4}"]
}

fn picture() -> impl Strategy<Value = String> {
    prop_oneof![
        r"https?://[a1.:/?#@%\[\] ]{0,10}",
        r"https://example\.com(:[0-9a]{0,6})?/[aë? ]{0,6}",
        text(),
    ]
}

fn resolver() -> impl Strategy<Value = String> {
    let usual = [
        "192.0.2.1",
        "192.0.2.1:5353",
        "2001:db8::1",
        "[fe80::1%2]:53",
        "https://dns.nextdns.io/abc",
        "http://100.64.0.1:80/dns-query",
    ];
    let address = prop_oneof![9 => select(usual.to_vec()), 1 => Just("fe80::1%eth0")];
    address.prop_map(str::to_owned)
}

prop_compose! {
    fn region()(texts in prop::array::uniform3(text()), stun in select(vec![-1, 0, 3478]),
                host in prop_oneof![3 => "[a-z]{1,5}", 1 => text()],
                address in select(vec!["", "none", "192.0.2.1"])) -> Value {
        let [code, name, relay] = texts;
        json!({"RegionID": 7, "RegionCode": code, "RegionName": name, "Nodes": [{
            "Name": relay, "RegionID": 7, "HostName": format!("r{host}"), "CertName": host,
            "IPv4": address, "STUNTestIP": address, "STUNPort": stun,
        }]})
    }
}

prop_compose! {
    fn grant()(src in select(vec!["*", "alice@", "tag:web", "autogroup:member", "10.0.0.0/9"]),
               dst in select(vec!["*", "bob@", "tag:web", "svc:web", "10.1.0.0/16"]),
               ip in select(vec![None, Some("*"), Some("udp:53-54"), Some("icmp:*"), Some("47:*")]),
               app in prop::option::of((text(), text()))) -> Value {
        let mut grant = json!({"src": [src], "dst": [dst]});
        if ip.is_some() || app.is_none() {
            grant["ip"] = json!([ip.unwrap_or("22")]);
        }
        if let Some((name, value)) = app {
            grant["app"] = json!({format!("example.com/{name}"): [{"value": value}]});
        }
        grant
    }
}

fn attribute() -> impl Strategy<Value = String> {
    let known = ["disable-ipv4", "funnel", "suggest-exit-node", "nextdns:x"];
    prop_oneof![select(known.to_vec()).prop_map(str::to_owned), text()]
}

prop_compose! {
    fn policy()(grants in prop::collection::vec(grant(), 0..4),
                target in select(vec!["*", "bob@", "tag:web"]), attribute in attribute(),
                domain in text(), region in prop::option::of(region())) -> String {
        let connectors = [json!({"connectors": ["*"], "domains": [domain]})];
        let mut policy = json!({
            "tagOwners": {"tag:web": [], "tag:ingress": []},
            "autoApprovers": {"services": {"svc:web": ["tag:web"]}},
            "grants": grants,
            "nodeAttrs": [
                {"target": [target], "attr": [attribute]},
                {"target": ["tag:ingress"], "attr": ["funnel-ingress"]},
                {"target": ["*"], "app": {"tailscale.com/app-connectors": connectors}},
            ],
        });
        if let Some(region) = region {
            policy["derpMap"] = json!({"Regions": {"7": region}});
        }
        policy.to_string()
    }
}

prop_compose! {
    /// What a hostile client can report. It also names the Rust client, as all nodes here do.
    fn hostinfo()(texts in prop::array::uniform4(text()), number: i64, is_on: bool) -> String {
        let [name, system, key, place] = texts;
        json!({
            "App": "tailscale-rs", "Hostname": name, "OS": system, "Env": system,
            "sshHostKeys": [key], "RequestTags": [format!("tag:{name}")],
            "Services": [{"Proto": "peerapi4", "Port": 1, "Description": key}, {"Proto": system}],
            "Location": {"City": place, "Priority": number, "Latitude": 1e300},
            "NetInfo": {"PreferredDERP": number, "LinkType": place},
            "TPM": {"Manufacturer": place},
            "RoutableIPs": ["10.1.0.1/16", "0.0.0.0/0", "::/0", "::ffff:10.0.0.0/104"],
            "AppConnector": is_on, "IngressEnabled": is_on,
        })
        .to_string()
    }
}

#[derive(Clone, Debug)]
enum Event {
    Policy(String),
    Outside(Value),
    Replica(String),
    Resolver(String),
    Profile(String),
    Alias(&'static str),
    Lock,
    Node(NodeId, NodeEvent),
}

#[derive(Clone, Debug)]
enum NodeEvent {
    Hostinfo(String),
    Path(&'static str, u32),
    Tag(String),
    Attribute(String),
    Expiry(i64),
    Serve,
    Delete,
}

fn event() -> impl Strategy<Value = Event> {
    let endpoints = vec!["0.0.0.0:0", "[fe80::1%3]:1", "[::ffff:192.0.2.1]:65535"];
    let tags = select(vec!["web", "ingress"]).prop_map(str::to_owned);
    let of_node = prop_oneof![
        4 => hostinfo().prop_map(NodeEvent::Hostinfo),
        2 => (select(endpoints), select(vec![0, 1, 900, 65_535, u32::MAX]))
            .prop_map(|(endpoint, number)| NodeEvent::Path(endpoint, number)),
        3 => prop_oneof![tags, text()].prop_map(NodeEvent::Tag),
        1 => attribute().prop_map(NodeEvent::Attribute),
        1 => prop_oneof![-1..1000_i64, any::<i64>()].prop_map(NodeEvent::Expiry),
        2 => Just(NodeEvent::Serve),
        1 => Just(NodeEvent::Delete),
    ];
    prop_oneof![
        4 => policy().prop_map(Event::Policy),
        1 => region().prop_map(Event::Outside),
        1 => text().prop_map(Event::Replica),
        1 => resolver().prop_map(Event::Resolver),
        1 => resolver().prop_map(Event::Profile),
        1 => select(vec!["host1", "svc:web"]).prop_map(Event::Alias),
        1 => Just(Event::Lock),
        10 => (1..=u64::from(NODES), of_node).prop_map(|(id, event)| Event::Node(NodeId(id), event)),
    ]
}

fn handle(net: &mut Tailnet, event: Event) {
    match event {
        Event::Policy(text) => net.set_policy(&text),
        Event::Outside(region) => {
            let name = "source".to_owned();
            let regions_json = json!({"7": region}).to_string();
            let sources = vec![pb::DerpSource { name, regions_json }];
            net.apply(pb::SetDerpSources { sources });
        }
        Event::Replica(name) => start_replica(net, name),
        Event::Resolver(address) => {
            let server = pb::Nameserver { address, use_with_exit_node: true };
            let updates =
                vec![pb::SplitDomain { domain: "corp.test".to_owned(), servers: vec![server] }];
            net.apply(pb::PatchSplitDns { updates, ..Default::default() });
        }
        Event::Profile(address) => {
            let mut op = super::dns_profiles::profile("tag:web", 1);
            op.profile.get_or_insert_default().servers[0].address = address;
            net.apply(op);
        }
        Event::Alias(target) => {
            net.apply(pb::AddDnsRecord {
                name: "alias.example.org".to_owned(),
                kind: "ALIAS".to_owned(),
                value: target.to_owned(),
            });
        }
        Event::Lock => lock(net, &[1, 2]),
        Event::Node(id, event) => handle_node(net, id, event),
    }
}

fn start_replica(net: &mut Tailnet, name: String) {
    let relay = pb::Relay {
        region_name: name.clone(),
        hostname: "relay.example.com".to_owned(),
        public_key: vec![1; 32].into(),
        ..Default::default()
    };
    net.apply(pb::ReplicaUp {
        replica_id: 1,
        incarnation: net.index,
        name,
        level_min: 1,
        level_max: 1,
        relay: Some(relay),
        ..Default::default()
    });
}

/// Enables Tailnet Lock on node 1, and signs the node keys that are made of these bytes.
pub(super) fn lock(net: &mut Tailnet, node_keys: &[u8]) {
    let first = genesis(&[1], [7; 32]);
    let node_id = 1;
    let genesis = first.bytes().clone();
    net.apply(pb::BeginLock { node_id, genesis });
    for key in node_keys {
        sign(net, *key);
    }
    let genesis_hash = first.hash().0.to_vec().into();
    net.apply(pb::EnableLock { genesis_hash });
}

pub(super) fn sign(net: &mut Tailnet, node_key: u8) {
    let signature = direct(1, NodeKey::from_bytes([node_key; 32]), 9);
    let signatures = vec![signature.bytes().clone()];
    net.apply(pb::SignNodes { signatures });
}

fn handle_node(net: &mut Tailnet, id: NodeId, event: NodeEvent) {
    match event {
        NodeEvent::Hostinfo(json) => net.report(id, &json),
        NodeEvent::Path(endpoint, number) => {
            let update = pb::UpdateNode {
                endpoints: Some(endpoints(&[endpoint])),
                home_derp: Some(number),
                capver: Some(number),
                ..Default::default()
            };
            net.update(id, update);
        }
        NodeEvent::Tag(name) => net.tag(id, &[&format!("tag:{name}")]),
        NodeEvent::Attribute(name) => {
            let values = [(name, json!(["\"quoted\""]))].into_iter().collect();
            if let Ok(updates) = attribute_updates(AttributeKind::Capability, &values) {
                let node_id = id.0;
                net.apply(pb::SetNodeAttributes { node_id, updates });
            }
        }
        NodeEvent::Expiry(ms) => net.expire(id, Some(ms / 2)),
        NodeEvent::Serve => {
            net.set_routes(id, &["10.1.0.0/16", "0.0.0.0/0"]);
            net.put_service(&[]);
            net.advertise(id, "tcp:80", true);
            net.connect(id, 1);
        }
        NodeEvent::Delete => net.delete(id),
    }
}

/// Creates two nodes of alice and two of bob, who has the valid parts of this profile.
fn tailnet(has_ipv6: bool, profile: [String; 3]) -> Netmaps {
    let valid = |text: String| match profile_text_problem(&text) {
        Some(_) => String::new(),
        None => text,
    };
    let [display_name, email, picture_url] = profile.map(valid);
    let builder = Tailnet::builder().user("alice");
    let mut net = if has_ipv6 { builder } else { builder.ipv4_only() }.build();
    net.ok(pb::CreateUser {
        name: "bob".to_owned(),
        display_name,
        email,
        picture_url,
        ..Default::default()
    });
    net.ok(auth_key("bob", 2));
    for device in 1..=NODES {
        let user = if device % 2 == 0 { "bob" } else { "alice" };
        let id = net.join(device, device, user).unwrap();
        net.report(id, RUST_CLIENT);
    }
    Netmaps::of(net)
}

proptest! {
    #[test]
    fn the_rust_client_decodes_every_netmap_without_a_warning(
        has_ipv6 in prop::bool::weighted(0.95),
        profile in (text(), text(), picture()),
        global in resolver(),
        events in prop::collection::vec(event(), 1..12),
    ) {
        let mut net = tailnet(has_ipv6, profile.into());
        net.config.dns.global = vec![global];
        net.config.dns.certificates = true;
        let mut stopped = Vec::new();
        check(&mut net, &mut stopped);
        for event in events {
            handle(&mut net, event);
            check(&mut net, &mut stopped);
        }
    }
}

#[test]
fn most_generated_policies_can_be_parsed() {
    let mut net = Netmaps::new();
    let mut runner = TestRunner::deterministic();
    let parsed = (0..100).filter(|_| {
        net.set_policy(&policy().new_tree(&mut runner).unwrap().current());
        net.take_delta();
        !net.netmap_input().engine.document().node_attrs.is_empty()
    });
    let count = parsed.count();
    assert!(count > 90, "{count}");
}

#[test]
fn disable_ipv4_stops_only_the_rust_clients_that_are_or_see_the_node() {
    let mut net = tailnet(true, Default::default());
    net.set_policy(
        r#"{"grants": [{"src": ["autogroup:member"], "dst": ["autogroup:self"], "ip": ["*"]}],
            "nodeAttrs": [{"target": ["100.64.0.1"], "attr": ["disable-ipv4"]}]}"#,
    );
    net.take_delta();
    let input = net.netmap_input();
    let refused = input.refused_netmaps(&net.config.dns);
    let refused = Vec::from_iter(refused.map(|(node, value)| (node.id.0, value)));
    let value = RefusedValue::HiddenAddress(NodeId(1));
    assert_eq!(refused, [(1, value.clone()), (3, value)]);
}

#[test]
fn a_picture_with_an_invalid_url_is_left_out_and_a_valid_one_is_encoded() {
    for invalid in ["https://a.test:port/", "https://1.2.3.4.5/", "a.png", "file:///a"] {
        assert_eq!(picture_url(invalid), None, "{invalid}");
    }
    let sent = picture_url(r#"https://a.test/Zoë "K".png?a=\"#);
    assert_eq!(sent.unwrap(), "https://a.test/Zo%C3%AB%20%22K%22.png?a=%5C");
}

#[test]
fn the_rust_client_decodes_the_logout_of_an_unknown_node() {
    let keys = (MachineKey::from_bytes([1; 32]), NodeKey::from_bytes([2; 32]));
    let frame = encode(&unknown_node_message(keys.0, keys.1), Encoding::Raw);
    assert_eq!(decode(&frame, NodeId(1)), Ok(()));
}
