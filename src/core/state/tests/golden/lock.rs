//! Scenario of the recorded log of Tailnet Lock. It also pins the texts of its refusals.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::NodeKey;

use crate::lock::Update;
use crate::lock::testing::{add, by_auth_key, direct, genesis, key, remove};
use crate::testing::{Tailnet, op, refusal, registration};

const VALUE: [u8; 32] = [7; 32];

/// Enables, changes and disables a lock.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    let first = genesis(&[1, 2], VALUE);
    enable(&mut net, &first);
    register(&mut net);
    fork(&mut net, &first);
    net.ok(op::delete_node(2));
    let disable =
        |value: [u8; 32]| v1::DisableLock { secret: "secret".into(), value: value.to_vec().into() };
    let text = "the disablement secret does not belong to this lock";
    refused(&mut net, disable([8; 32]), text);
    net.ok(disable(VALUE));
    let text = "a disablement secret was used before and is public: generate new ones";
    refused(&mut net, begin(&first), text);
    net
}

#[test]
fn a_webhook_learns_when_a_node_lacks_gets_and_loses_its_signature() {
    let mut net = Tailnet::new();
    net.add_node(1);
    let id = net.add_webhook("nodeNeedsSignature nodeSigned");
    let first = genesis(&[1, 2], VALUE);
    enable(&mut net, &first);
    net.add_node(2);
    net.ok(sign(2, 2));
    assert_eq!(net.take_events(id), "nodeNeedsSignature nodeSigned");
    fork(&mut net, &first);
    assert_eq!(net.take_events(id), "nodeNeedsSignature");
}

fn enable(net: &mut Tailnet, first: &Update) {
    let enable = v1::EnableLock { genesis_hash: first.hash().0.to_vec().into() };
    let text = "Tailnet Lock is not enabled: run `tailscale lock init`";
    refused(net, sign(1, 1), text);
    net.ok(begin(&genesis(&[1], VALUE)));
    net.ok(sign(1, 1));
    let text = "another `tailscale lock init` ran in the meantime: see `tailscale lock status`";
    refused(net, enable.clone(), text);
    net.ok(begin(first));
    let text = "Tailnet Lock would lock out this node: run `tailscale lock init` again";
    refused(net, enable.clone(), text);
    let text = "the signing key is not trusted: sign on a node that `tailscale lock status` lists";
    refused(net, sign(3, 1), text);
    net.ok(sign(1, 1));
    net.ok(enable);
    refused(net, begin(first), "Tailnet Lock is already enabled");
}

fn register(net: &mut Tailnet) {
    let user = net.create_user("ann");
    let auth_key = net.auth_key(user);
    let values = |signer| {
        let signature = by_auth_key(signer, NodeKey::from_bytes([2; 32]));
        Some(v1::NodeLock {
            key: key(9).as_bytes().to_vec().into(),
            signature: signature.bytes().clone(),
        })
    };
    net.ok(v1::RegisterNode { lock: values(3), ..registration(2, 2, &auth_key) });
    for (signer, writes) in [(2, 1), (1, 0)] {
        let lock = values(signer);
        let applied = net.ok(v1::SetNodeLock { node_id: 2, lock });
        // The history of access gets a row too.
        assert_eq!(applied.writes.len(), 2 * writes);
    }
}

fn fork(net: &mut Tailnet, first: &Update) {
    let update = |updates: &[&Update], may_fork| v1::UpdateLock {
        updates: updates.iter().map(|update| update.bytes().clone()).collect(),
        may_fork,
    };
    let added = add(first, 3, &[1]);
    let removed = remove(first, 2, &[1]);
    let applied = net.ok(update(&[first, &added, &add(&added, 4, &[3])], false));
    assert!(!applied.change.signatures);
    let text = "the trusted keys were changed in the meantime: try again";
    refused(net, update(&[&removed], false), text);
    assert!(net.ok(update(&[&removed], true)).change.signatures);
    let text = "the update has too few votes to replace earlier ones: add signatures with \
                `tailscale lock revoke-keys --cosign`, or use `tailscale lock remove`";
    refused(net, update(&[&added], true), text);
}

pub(super) fn begin(genesis: &Update) -> v1::BeginLock {
    v1::BeginLock { node_id: 1, genesis: genesis.bytes().clone() }
}

pub(super) fn sign(signer: u8, node_key: u8) -> v1::SignNodes {
    let signature = direct(signer, NodeKey::from_bytes([node_key; 32]), 9);
    v1::SignNodes { signatures: vec![signature.bytes().clone()] }
}

fn refused(net: &mut Tailnet, op: impl Into<Op>, text: &str) {
    assert_eq!(refusal(&net.apply(op)).1, text);
}
