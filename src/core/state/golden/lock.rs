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
    let mut world = Tailnet::new();
    world.add_node(1);
    let first = genesis(&[1, 2], VALUE);
    enable(&mut world, &first);
    register(&mut world);
    fork(&mut world, &first);
    world.ok(op::delete_node(2));
    let disable = |value: [u8; 32]| v1::DisableLock {
        secret: "secret".into(),
        value: value.to_vec().into(),
    };
    let text = "the disablement secret is not one of this lock";
    refused(&mut world, disable([8; 32]), text);
    world.ok(disable(VALUE));
    let text = "a disablement secret was used before and is public: generate new ones";
    refused(&mut world, begin(&first), text);
    world
}

#[test]
fn a_webhook_learns_when_a_node_lacks_gets_and_loses_its_signature() {
    let mut world = Tailnet::new();
    world.add_node(1);
    let id = world.add_webhook("nodeNeedsSignature nodeSigned");
    let first = genesis(&[1, 2], VALUE);
    enable(&mut world, &first);
    world.add_node(2);
    world.ok(sign(2, 2));
    assert_eq!(world.take_events(id), "nodeNeedsSignature nodeSigned");
    fork(&mut world, &first);
    assert_eq!(world.take_events(id), "nodeNeedsSignature");
}

fn enable(world: &mut Tailnet, first: &Update) {
    let enable = v1::EnableLock {
        genesis_hash: first.hash().0.to_vec().into(),
    };
    let text = "Tailnet Lock is not enabled: run `tailscale lock init`";
    refused(world, sign(1, 1), text);
    world.ok(begin(&genesis(&[1], VALUE)));
    world.ok(sign(1, 1));
    let text = "another `tailscale lock init` ran in the meantime: see `tailscale lock status`";
    refused(world, enable.clone(), text);
    world.ok(begin(first));
    let text = "the lock would lock out this node: run `tailscale lock init` again";
    refused(world, enable.clone(), text);
    let text = "the signing key is not trusted: sign on a node that `tailscale lock status` lists";
    refused(world, sign(3, 1), text);
    world.ok(sign(1, 1));
    world.ok(enable);
    refused(world, begin(first), "Tailnet Lock is already enabled");
}

fn register(world: &mut Tailnet) {
    let user = world.create_user("ann");
    let auth_key = world.auth_key(user);
    let values = |signer| {
        let signature = by_auth_key(signer, NodeKey::from_bytes([2; 32]));
        Some(v1::NodeLock {
            key: key(9).as_bytes().to_vec().into(),
            signature: signature.bytes().clone(),
        })
    };
    world.ok(v1::RegisterNode {
        lock: values(3),
        ..registration(2, 2, &auth_key)
    });
    for (signer, writes) in [(2, 1), (1, 0)] {
        let lock = values(signer);
        let applied = world.ok(v1::SetNodeLock { node_id: 2, lock });
        assert_eq!(applied.writes.len(), writes);
    }
}

fn fork(world: &mut Tailnet, first: &Update) {
    let update = |updates: &[&Update], may_fork| v1::UpdateLock {
        updates: updates.iter().map(|it| it.bytes().clone()).collect(),
        may_fork,
    };
    let (added, removed) = (add(first, 3, &[1]), remove(first, 2, &[1]));
    let applied = world.ok(update(&[first, &added, &add(&added, 4, &[3])], false));
    assert!(!applied.change.signatures);
    let text = "the trusted keys were changed in the meantime: try again";
    refused(world, update(&[&removed], false), text);
    assert!(world.ok(update(&[&removed], true)).change.signatures);
    let text = "the update has too few votes to replace earlier ones: add signatures with \
                `tailscale lock revoke-keys --cosign`, or use `tailscale lock remove`";
    refused(world, update(&[&added], true), text);
}

pub(super) fn begin(genesis: &Update) -> v1::BeginLock {
    v1::BeginLock {
        node_id: 1,
        genesis: genesis.bytes().clone(),
    }
}

pub(super) fn sign(signer: u8, node_key: u8) -> v1::SignNodes {
    let signature = direct(signer, NodeKey::from_bytes([node_key; 32]), 9);
    v1::SignNodes {
        signatures: vec![signature.bytes().clone()],
    }
}

fn refused(world: &mut Tailnet, op: impl Into<Op>, text: &str) {
    assert_eq!(refusal(&world.apply(op)).1, text);
}
