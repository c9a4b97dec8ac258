use hydrascale_proto::state::v1::{CreateApiKey, CreatePreAuthKey, ExpireApiKey, ExpirePreAuthKey};
use hydrascale_types::NodeId;

use super::*;
use crate::testing::{Tailnet, op};

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

fn api_key(net: &mut Tailnet, id: u64) {
    net.ok(CreateApiKey {
        prefix: format!("{id:012x}"),
        secret_hash: vec![0; 32].into(),
        expires_at_ms: Some(net.now.unix_ms() + HOUR_MS),
        ..CreateApiKey::default()
    });
}

fn pre_auth_key(net: &mut Tailnet) -> u64 {
    let command = CreatePreAuthKey {
        tags: vec!["tag:a".to_owned()],
        lifetime_ms: Some(HOUR_MS.unsigned_abs()),
        ..CreatePreAuthKey::default()
    };
    net.create_key(command).id
}

fn expire_node(net: &mut Tailnet, id: NodeId, at_ms: i64) {
    net.ok(op::set_expiry(id.0, Some(at_ms)));
}

#[test]
fn a_reset_revives_what_the_wrong_time_expired_and_nothing_that_was_revoked() {
    let mut net = Tailnet::new();
    let real = net.now;
    let nodes = [1, 2].map(|device| net.add_node(device));
    let pre_auth = [(); 2].map(|()| pre_auth_key(&mut net));
    for (id, node) in (1..).zip(nodes) {
        api_key(&mut net, id);
        expire_node(&mut net, node, real.unix_ms() + HOUR_MS);
    }
    net.tick_after(YEAR_MS);
    // By the wrong time these have expired already.
    expire_node(&mut net, nodes[1], 0);
    net.ok(ExpireApiKey { key_id: 2 });
    net.ok(ExpirePreAuthKey { key_id: pre_auth[1], revoke: false });

    let listed: Vec<_> = net
        .state
        .expiry_changes(net.now, real)
        .iter()
        .filter(|key| key.kind != KeyKind::PreAuth || pre_auth.contains(&key.id))
        .map(|key| (key.kind, key.id, key.is_expired))
        .collect();
    let revived = [
        (KeyKind::Node, nodes[0].0, false),
        (KeyKind::PreAuth, pre_auth[0], false),
        (KeyKind::Api, 1, false),
    ];
    assert_eq!(listed, revived);

    let time_ms = real.unix_ms();
    let applied = net.ok(ResetTime { time_ms });
    assert!(applied.change.nodes[&nodes[0]].expiry);
    let state = &net.state;
    let now = net.state.effective_now(real);
    let expired = [0, 1].map(|place| {
        [
            state.node(nodes[place]).unwrap().is_expired(now),
            state.pre_auth_key(pre_auth[place]).unwrap().is_expired(now),
            state.api_key(place as u64 + 1).unwrap().is_expired(now),
        ]
    });
    assert_eq!(expired, [[false; 3], [true; 3]]);
    let applied = net.tick_after(HOUR_MS);
    assert!(applied.change.nodes[&nodes[0]].expiry, "it expires again");
}

#[test]
fn what_was_issued_while_the_time_was_ahead_does_not_last_longer_after_a_reset() {
    let mut net = Tailnet::new();
    let time_ms = net.now.unix_ms();
    net.replica_up(1, 1);
    let node = net.add_node(1);
    net.tick_after(YEAR_MS);
    api_key(&mut net, 1);
    let pre_auth = pre_auth_key(&mut net);
    net.start_login(2, 2);
    let stream = net.open(node, 1, 1);
    net.close(node, stream);

    net.ok(ResetTime { time_ms });
    assert_eq!(net.state.pending_logins().count(), 0);
    net.tick_after(HOUR_MS);
    let (state, now) = (&net.state, net.now);
    assert!(state.api_key(1).unwrap().is_expired(now));
    assert!(state.pre_auth_key(pre_auth).unwrap().is_expired(now));
    assert!(!state.is_online(node));
}

#[test]
fn a_revoked_key_is_expired_by_any_clock_until_it_is_renewed() {
    let mut net = Tailnet::new();
    let node = net.add_node(1);
    api_key(&mut net, 1);
    expire_node(&mut net, node, 0);
    net.ok(ExpireApiKey { key_id: 1 });
    let behind = Timestamp::default();
    assert!(net.state.api_key(1).unwrap().is_expired(behind));
    assert!(net.state.node(node).unwrap().is_expired(behind));
    let later_ms = net.now.unix_ms() + HOUR_MS;
    expire_node(&mut net, node, later_ms);
    assert!(!net.state.node(node).unwrap().is_expired(net.now));
}

#[test]
fn webhooks_get_expiries_and_their_warnings_after_a_reset() {
    let mut net = Tailnet::new();
    let time_ms = net.now.unix_ms();
    let node = net.add_node(1);
    expire_node(&mut net, node, time_ms + 48 * HOUR_MS);
    let early = net.add_webhook("categoryTailnetManagement");
    net.tick_after(YEAR_MS);
    let late = net.add_webhook("categoryTailnetManagement");
    net.take_events(early);

    net.ok(ResetTime { time_ms });
    for event in ["nodeKeyExpiringInOneDay", "nodeKeyExpired"] {
        net.tick_after(24 * HOUR_MS);
        assert_eq!([early, late].map(|id| net.take_events(id)), [event; 2]);
    }
}

#[test]
fn the_time_is_not_set_before_1970_when_valid_keys_would_count_as_expired() {
    let applied = Tailnet::new().ok(ResetTime { time_ms: -HOUR_MS });
    assert_eq!(applied.set_time, Some(Timestamp::default()));
}
