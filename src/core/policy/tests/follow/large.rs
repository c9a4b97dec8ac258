//! A tailnet whose node table has several parts, and whose users have long runs of addresses.

use std::sync::Arc;

use hydrascale_types::NodeId;
use proptest::prelude::*;

use super::filter;
use super::tailnet::{RandomTailnet, Step, step};
use crate::{Difference, Engine};

const NODES: usize = 200;

fn tailnet() -> RandomTailnet {
    let mut tailnet = RandomTailnet::new();
    tailnet.nodes_max = 2 * NODES;
    for _ in 0..5 {
        tailnet.apply_step(&Step::AddUser);
    }
    for number in 0..NODES {
        tailnet.apply_step(&Step::AddNode {
            // Some users have few nodes, and some many.
            owner: number.isqrt() % 5,
            tags: if number % 50 == 0 { 1 } else { 4 },
            routes: 0,
        });
    }
    tailnet
}

/// Lets a step of the small tailnet reach all nodes of this one.
fn spread(step: Step, by: usize) -> Step {
    if let Step::RemoveNode(node) = step {
        Step::RemoveNode(node + by)
    } else if let Step::Retag(node, tags) = step {
        Step::Retag(node + by, tags)
    } else {
        step
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2,
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_large_engine_that_follows_changes_equals_a_new_one(
        steps in prop::collection::vec((step(), 0..NODES), 100)
    ) {
        let mut tailnet = tailnet();
        let mut engine = Arc::new(Engine::of(tailnet.state()));
        let results = |engine: &Engine, id: NodeId| (Vec::from_iter(engine.peers(id)), filter(engine, id));
        for (step, by) in steps {
            let change = tailnet.apply_step(&spread(step, by));
            let before = Arc::clone(&engine);
            engine = engine.follow(tailnet.state(), &change);
            let anew = Engine::of(tailnet.state());
            let difference = Difference::of(&before, &engine);
            let audience = difference.audience(&before, &engine);
            prop_assert_eq!(engine.class_count(), anew.class_count());
            for id in tailnet.state().nodes().map(|node| node.id) {
                let (old, new) = (results(&before, id), results(&engine, id));
                prop_assert_eq!(&new, &results(&anew, id));
                prop_assert!(old.1 == new.1 || difference.may_change_filter(&engine, id));
                let is_notified = audience.as_ref().is_none_or(|nodes| nodes.contains(&id));
                prop_assert!(old == new || is_notified);
            }
        }
    }
}
