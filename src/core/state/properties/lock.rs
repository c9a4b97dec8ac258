//! Random operations of Tailnet Lock, and their invariants.

use std::sync::LazyLock;

use hydrascale_proto::state::v1::{self, command::Op};
use hydrascale_types::NodeKey;
use proptest::prelude::*;

use crate::lock::testing::{add, direct, genesis, remove};
use crate::testing::Tailnet;
use crate::{Change, State};

/// Operations in an order in which most of them succeed.
static OPS: LazyLock<Vec<Op>> = LazyLock::new(|| {
    let first = genesis(&[1, 2], [7; 32]);
    let added = add(&first, 3, &[1]);
    let signed = |signer, key| {
        direct(signer, NodeKey::from_bytes([key; 32]), 9)
            .bytes()
            .clone()
    };
    let sign_all = |signer| {
        Op::SignNodes(v1::SignNodes {
            signatures: (1..8).map(|key| signed(signer, key)).collect(),
        })
    };
    let mut ops = vec![
        Op::BeginLock(v1::BeginLock {
            node_id: 1,
            genesis: first.bytes().clone(),
        }),
        sign_all(2),
        Op::EnableLock(v1::EnableLock {
            genesis_hash: first.hash().0.to_vec().into(),
        }),
    ];
    for update in [&added, &remove(&added, 2, &[3]), &remove(&first, 2, &[1])] {
        ops.push(Op::UpdateLock(v1::UpdateLock {
            updates: vec![update.bytes().clone()],
            may_fork: true,
        }));
    }
    ops.extend([
        Op::SetNodeLock(v1::SetNodeLock {
            node_id: 1,
            lock: Some(v1::NodeLock {
                key: vec![9; 32].into(),
                signature: signed(1, 1),
            }),
        }),
        sign_all(3),
        Op::DisableLock(v1::DisableLock {
            secret: "secret".into(),
            value: vec![7; 32].into(),
        }),
    ]);
    ops
});

pub(super) fn lock_op() -> impl Strategy<Value = Op> {
    prop::sample::select(OPS.as_slice())
}

/// Checks that the change lists every difference of the lock that netmaps contain.
pub(super) fn assert_change_is_complete(before: &State, after: &State, change: &Change) {
    let (old, new) = (before.lock(), after.lock());
    assert!(change.lock || old.info() == new.info());
    assert!(change.signatures || old.enabled().is_some() == new.enabled().is_some());
    for node in after.nodes() {
        let listed = change.nodes.get(&node.id).is_some_and(|it| it.full);
        assert!(listed || change.signatures || old.signature(node) == new.signature(node));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Random histories of all operations rarely get as far as an enabled lock.
    #[test]
    fn any_history_of_an_enabled_lock_keeps_the_invariants(
        ops in prop::collection::vec(lock_op(), 1..12),
    ) {
        let mut world = Tailnet::new();
        world.add_node(1);
        world.add_node(2);
        for op in OPS[..3].iter().cloned().chain(ops) {
            let before = world.state.clone();
            let applied = world.apply(op);
            assert_change_is_complete(&before, &world.state, &applied.change);
        }
    }
}
