//! Scenario of the recorded log about an import.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_types::{MachineKey, Timestamp, UserId};
use prost::Message;

use crate::tables::Codec;
use crate::testing::{Tailnet, refusal};
use crate::{ApiKey, PreAuthKey, User, node_origin};

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let user = User { id: UserId(7), name: "1st".into(), ..User::default() };
    let auth_key =
        PreAuthKey { id: 4, prefix: "a".into(), user_id: Some(user.id), ..Default::default() };
    let api_key = ApiKey { id: 2, prefix: "b".into(), ..Default::default() };
    for change in [
        Change::Policy(r#"{"acls": []}"#.into()),
        Change::from(&user),
        Change::from(&auth_key),
        Change::from(&api_key),
        node(30, "web"),
        node(30, "db"),
        Change::NoisePrivateKey(vec![9; 32].into()),
        Change::DeleteApiKey(2),
    ] {
        net.ok(import(&net, change));
    }
    net.apply(import(&net, node(31, "web")));
    let key = net.auth_key(user.id);
    assert_eq!(net.register(1, &key).0, 31);
    net.apply(import(&net, Change::NoisePrivateKey(vec![8; 32].into())));
    net
}

#[test]
fn a_webhook_keeps_its_key_and_gets_no_expiries_of_the_past() {
    let mut net = Tailnet::new();
    let id = net.add_webhook("categoryTailnetManagement");
    let mut expired = crate::testing::node(1);
    (expired.user_id, expired.ipv6) = (None, None);
    expired.tags = vec!["tag:a".into()];
    expired.ipv4 = Some([100, 64, 0, 9].into());
    expired.expires_at = Some(Timestamp::from_unix_ms(1));
    let refused = net.apply(import(&net, Change::NoisePrivateKey(vec![8; 32].into())));
    assert!(refusal(&refused).1.contains("Noise key cannot be replaced"));
    net.ok(import(&net, Change::Node(expired.to_bytes())));
    assert_eq!(net.take_events(id), "nodeCreated");
}

fn node(id: u64, name: &str) -> Change {
    let row = v1::NodeRow {
        id,
        machine_key: vec![9; 32].into(),
        node_key: vec![9; 32].into(),
        user_id: Some(7),
        given_name: name.into(),
        ipv4: "100.64.0.9".into(),
        ..Default::default()
    };
    Change::Node(row.encode_to_vec().into())
}

fn import(net: &Tailnet, change: Change) -> Op {
    let origin = v1::OriginRow {
        name: node_origin(MachineKey::from_bytes([9; 32]), 30),
        id: 30,
        digests: vec![1],
    };
    let steps = vec![v1::ImportStep {
        replaces: net.state.replaced_digest(&change).into(),
        origin: matches!(change, Change::Node(_)).then_some(origin),
        change: Some(change),
        delete_origin: String::new(),
    }];
    Op::ImportRows(v1::ImportRows { steps })
}

#[test]
fn an_import_does_not_make_a_key_valid_again() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key_id = net.auth_key(user).id;
    let change = Change::from(&**net.state.pre_auth_key(key_id).unwrap());
    for revoke in [false, true] {
        net.ok(v1::ExpirePreAuthKey { key_id, revoke });
    }
    net.ok(import(&net, change));
    let key = net.state.pre_auth_key(key_id).unwrap();
    assert!(key.revoked && key.expired_on_request);
}
