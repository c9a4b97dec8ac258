//! Tests of registrations; keys, limits, owners and tags have files of their own.

mod keys;
mod limits;
mod owners;
mod tags;

use hydrascale_proto::state::v1::{
    CreatePreAuthKey, DeletePreAuthKey, ExpirePreAuthKey, LogoutNode, RefusalCode, RegisterNode,
    SetNodeTags, TagGrant, UpdateNode, UpdateSettings,
};
use hydrascale_types::{MachineKey, NodeId, NodeKey, RegionId, Timestamp, UserId};

use crate::testing::{Tailnet, done_id, op, refusal, registration, settings};
use crate::{Node, RegisterMethod};

fn node(net: &Tailnet, id: NodeId) -> Node {
    (**net.state.node(id).unwrap()).clone()
}

fn arrive(net: &mut Tailnet, command: RegisterNode) -> Node {
    let id = NodeId(done_id(&net.ok(command)));
    node(net, id)
}

fn one_time_key(net: &mut Tailnet, user: UserId) -> crate::testing::Key {
    net.create_key(CreatePreAuthKey {
        user_id: Some(user.0),
        expires_at_ms: Some(net.now.unix_ms() + 86_400_000),
        ..Default::default()
    })
}

fn tagged_key(net: &mut Tailnet, tag: &str) -> crate::testing::Key {
    net.create_key(CreatePreAuthKey {
        reusable: true,
        expires_at_ms: Some(net.now.unix_ms() + 86_400_000),
        tags: vec![tag.into()],
        ..Default::default()
    })
}

fn refused(net: &mut Tailnet, command: RegisterNode) -> (RefusalCode, String) {
    refusal(&net.apply(command))
}

#[test]
fn a_new_node_gets_id_addresses_and_label_in_order() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let applied = net.ok(registration(1, 11, &key));
    let first = node(&net, NodeId(done_id(&applied)));
    assert!(applied.change.nodes[&first.id].added);
    assert_eq!((first.id, first.user_id), (NodeId(1), Some(user)));
    assert_eq!(first.ipv4.unwrap().to_string(), "100.64.0.1");
    assert_eq!(first.ipv6.unwrap().to_string(), "fd7a:115c:a1e0::1");
    assert_eq!(first.given_name, "host1");
    assert_eq!(first.register_method, RegisterMethod::AuthKey);
    assert_eq!(
        (first.pre_auth_key_id, first.expires_at, first.last_seen),
        (Some(key.id), None, None)
    );
    let second = arrive(&mut net, registration(2, 12, &key));
    assert_eq!(second.ipv4.unwrap().to_string(), "100.64.0.2");
    assert!(!net.state.is_online(second.id));
}

#[test]
fn ids_and_fresh_addresses_are_not_reused_after_a_deletion() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let first = net.register(1, &key);
    net.ok(op::delete_node(first.0));
    let again = arrive(&mut net, registration(1, 1, &key));
    assert_eq!(again.id, NodeId(2));
    assert_eq!(again.ipv4.unwrap().to_string(), "100.64.0.2");
    assert_eq!(again.given_name, "host1");
}

#[test]
fn equal_host_names_get_numbers() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    for (device, label) in [(1, "host1"), (2, "host1-1"), (3, "host1-2")] {
        let command = RegisterNode {
            hostinfo_json: br#"{"Hostname":"Host1.local"}"#.to_vec().into(),
            ..registration(device, device, &key)
        };
        let id = NodeId(done_id(&net.ok(command)));
        assert_eq!(node(&net, id).given_name, label);
        assert_eq!(node(&net, id).hostname, "Host1.local");
    }
}

#[test]
fn malformed_registrations_are_refused_by_field() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let good = registration(1, 1, &key);
    let past = Some(net.now.unix_ms());
    let cases = [
        (RegisterNode { machine_key: vec![0; 32].into(), ..good.clone() }, "machine key"),
        (RegisterNode { machine_key: vec![1; 31].into(), ..good.clone() }, "machine key"),
        (RegisterNode { node_key: vec![0; 32].into(), ..good.clone() }, "node key"),
        (RegisterNode { capver: 70_000, ..good.clone() }, "capver 70000"),
        (RegisterNode { hostinfo_json: b"{".to_vec().into(), ..good.clone() }, "Hostinfo"),
        (RegisterNode { requested_expiry_ms: past, ..good }, "log the node out"),
    ];
    for (command, text) in cases {
        let (code, message) = refused(&mut net, command);
        assert_eq!(code, RefusalCode::Invalid);
        assert!(message.contains(text), "{message}");
    }
}

#[test]
fn expiry_is_the_default_or_sooner_and_never_moves_back_on_a_restart() {
    let mut net = Tailnet::new();
    let mut with_expiry = settings();
    with_expiry.node_expiry_ms = 10_000;
    net.ok(UpdateSettings { settings: Some(with_expiry) });
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let start = net.now.unix_ms();
    let asking =
        |ms| RegisterNode { requested_expiry_ms: Some(start + ms), ..registration(1, 1, &key) };
    let at = |net: &Tailnet| net.state.node(NodeId(1)).unwrap().expires_at;
    let after = |ms| Some(Timestamp::from_unix_ms(start + ms));
    net.ok(asking(60_000));
    assert_eq!(at(&net), after(10_000));
    net.pass(1_000);
    net.ok(asking(60_000));
    assert_eq!(at(&net), after(10_000));
    net.ok(asking(5_000));
    assert_eq!(at(&net), after(5_000));
    let bare = RegisterNode { auth_key: None, ..asking(60_000) };
    let (code, message) = refused(&mut net, bare);
    assert_eq!((code, message.as_str()), (RefusalCode::Invalid, "extending key is not allowed"));
    let bare = RegisterNode { auth_key: None, ..asking(3_000) };
    assert!(net.ok(bare).change.nodes[&NodeId(1)].expiry);
    assert_eq!(at(&net), after(3_000));
}

#[test]
fn a_registration_without_a_key_needs_a_known_node_key() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    net.register(1, &key);
    let bare =
        |device, node_key| RegisterNode { auth_key: None, ..registration(device, node_key, &key) };
    assert!(net.ok(bare(1, 1)).writes.is_empty());
    assert_eq!(refused(&mut net, bare(1, 2)).0, RefusalCode::NotFound);
    assert_eq!(refused(&mut net, bare(2, 1)).0, RefusalCode::MachineMismatch);
}

#[test]
fn home_and_net_info_survive_a_registration_that_lacks_them() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let id = net.register(1, &key);
    let json = br#"{"Hostname":"host1","NetInfo":{"PreferredDERP":901}}"#.to_vec();
    net.ok(UpdateNode { node_id: id.0, hostinfo_json: json.into(), ..Default::default() });
    net.ok(registration(1, 9, &key));
    let after = node(&net, id);
    assert_eq!(after.home_derp, Some(RegionId(901)));
    assert_eq!(after.full_hostinfo().net_info.unwrap().preferred_derp, 901);
    assert_eq!(after.hostinfo.os, "linux");
}

#[test]
fn ephemeral_comes_of_the_key_or_the_client() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let id = NodeId(done_id(&net.ok(RegisterNode { ephemeral: true, ..registration(1, 1, &key) })));
    assert!(node(&net, id).ephemeral);
    let ephemeral = net.create_key(CreatePreAuthKey {
        user_id: Some(user.0),
        ephemeral: true,
        expires_at_ms: Some(i64::MAX),
        ..Default::default()
    });
    let id = net.register(2, &ephemeral);
    assert!(node(&net, id).ephemeral);
    net.ok(LogoutNode { machine_key: vec![2; 32].into(), node_key: vec![2; 32].into() });
    assert!(net.state.node(id).is_none());
}

#[test]
fn an_ephemeral_node_that_registers_again_gets_its_time_anew() {
    let mut net = Tailnet::new();
    net.replica_up(1, 1);
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let command = || RegisterNode { ephemeral: true, ..registration(1, 1, &key) };
    let id = NodeId(done_id(&net.ok(command())));
    net.pass(119_000);
    net.ok(command());
    net.tick_after(119_000);
    assert!(net.state.node(id).is_some());
    net.ok(op::open_stream(id.0, 1, 1));
    net.tick_after(1_000_000);
    assert!(net.state.node(id).is_some(), "it is online");
}

#[test]
fn a_full_prefix_refuses_and_names_the_remedy() {
    let mut net = Tailnet::new();
    let mut small = settings();
    small.ipv4_prefix = "10.0.0.0/30".into();
    net.ok(UpdateSettings { settings: Some(small) });
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let first = net.register(1, &key);
    net.register(2, &key);
    let (code, message) = refused(&mut net, registration(3, 3, &key));
    assert_eq!(code, RefusalCode::AddressesExhausted);
    assert!(message.contains("10.0.0.0/30 is full"), "{message}");
    net.ok(op::delete_node(first.0));
    let third = net.register(3, &key);
    assert_eq!(node(&net, third).ipv4.unwrap().to_string(), "10.0.0.1");
    assert_eq!(third, NodeId(3), "the refused registration took no id");
}

#[test]
fn random_allocation_follows_the_entropy() {
    let mut net = Tailnet::new();
    let mut random = settings();
    random.random_allocation = true;
    net.ok(UpdateSettings { settings: Some(random) });
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let same = |device| RegisterNode { entropy: 7, ..registration(device, device, &key) };
    let first = arrive(&mut net, same(1));
    let second = arrive(&mut net, same(2));
    let number = |node: &Node| node.ipv4.unwrap().to_bits();
    assert_eq!(number(&second), number(&first) + 1, "the next free one after the same place");
    assert_ne!(first.ipv4.unwrap().to_string(), "100.64.0.1");
}

#[test]
fn a_chosen_label_survives_a_new_login_with_another_host_name() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let id = net.register(1, &key);
    let named = |name: &str| RegisterNode {
        hostinfo_json: format!(r#"{{"Hostname":"{name}"}}"#).into_bytes().into(),
        ..registration(1, 1, &key)
    };
    net.ok(named("Fresh"));
    assert_eq!(node(&net, id).given_name, "fresh", "a derived label follows");
    net.ok(op::rename_node(id.0, "mine"));
    net.ok(named("Other"));
    assert_eq!(
        (node(&net, id).given_name, node(&net, id).hostname),
        ("mine".into(), "Other".into())
    );
}
