//! The tests of a new policy run with the node table of an existing engine.

use std::sync::Arc;

use hydrascale_state::testing::{Tailnet, op};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::tailnet::{RandomTailnet, step};
use crate::Engine;
use crate::node_table::NodeTable;
use crate::node_table::policy_node::PolicyNode;

/// Describes what tests can read about each node and route.
fn contents(table: &NodeTable) -> Vec<String> {
    let ids = |indexes: &[usize]| Vec::from_iter(indexes.iter().map(|index| table.ids()[*index]));
    let nodes = table.iter().map(|(index, node)| {
        let PolicyNode { id, owner, tags, addresses, subnets, exits, .. } = node;
        assert!(addresses.iter().all(|address| table.with_address(*address) == Some(index)));
        let owned = owner.map(|user| (table.users.user(user), ids(table.owned(user))));
        let tagged = Vec::from_iter(tags.iter().map(|tag| (tag, ids(table.tagged(tag)))));
        format!("{id} {owned:?} {tagged:?} {addresses:?} {subnets:?} {exits:?}")
    });
    let routes = table.approved_routes.routes.iter();
    let routers = routes.map(|approved| format!("{} {:?}", approved.route, ids(&approved.nodes)));
    nodes.chain(routers).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_reused_table_equals_a_new_one(steps in prop::collection::vec(step(), 200)) {
        let mut tailnet = RandomTailnet::new();
        let mut engine = Arc::new(Engine::of(tailnet.state()));
        for batch in steps.chunks(4) {
            let old_engine = Arc::clone(&engine);
            let old_state = tailnet.state().clone();
            for next in batch {
                let change = tailnet.apply_step(next);
                engine = engine.follow(tailnet.state(), &change);
            }
            for (reused, own_state) in [(&old_engine, &old_state), (&engine, tailnet.state())] {
                for state in [&old_state, tailnet.state()] {
                    let table = reused.table.reused_for_tests(own_state, state);
                    assert_eq!(contents(&table), contents(&NodeTable::for_tests(state)));
                }
            }
        }
    }
}

#[test]
fn the_tests_of_a_policy_do_not_copy_unchanged_nodes() {
    let mut net = Tailnet::builder().user("ann").nodes(2).build();
    let old_state = net.state.clone();
    let engine = Engine::of(&old_state);
    net.ok(op::set_tags(2, &["tag:web"]));
    let table = engine.table.reused_for_tests(&old_state, &net.state);
    assert!(std::ptr::eq(table.node(0).unwrap(), engine.table.node(0).unwrap()));
    assert_eq!(table.node(1).unwrap().tags, ["tag:web"]);
}
