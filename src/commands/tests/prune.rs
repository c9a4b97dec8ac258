//! `nodes prune` with more nodes than one request takes.

use std::time::Duration;

use hydrascale_api::testing::TestTailnet;

use super::forms::Replica;
use super::{call, serve};

#[test]
fn nodes_are_listed_and_then_deleted_in_batches_only_after_a_yes() {
    let replica = Replica::start(async |socket| {
        let mut world = TestTailnet::new().await;
        for number in 1..=102 {
            let name = format!("old{number}");
            world.node(&name, &name, &[]).await;
        }
        world.control.advance(Duration::from_hours(100 * 24));
        serve(world, socket);
    });
    let prune = |flags: &str, input: &str| {
        let line = format!("hydrascale nodes prune --not-seen 90d {flags}");
        let (code, out, err) = call(&replica.environment, &line, input);
        assert_eq!(code, 0, "{err}");
        (out, err)
    };
    let (out, err) = prune("--force", "");
    assert!(out == "Deleted 0 nodes\n" && err.contains("left out 102 nodes"), "{out}{err}");
    let (out, err) = prune("--trust-last-seen --dry-run --force", "");
    assert_eq!(out.lines().count(), 103);
    assert!(err.contains("Nodes:"), "{err}");
    let (out, err) = prune("--trust-last-seen", "n\n");
    assert_eq!(out, "No nodes deleted\n");
    assert!(err.contains("old102") && err.contains("Delete 102 nodes?"), "{err}");
    let (out, _) = prune("--trust-last-seen --user old7 --force", "");
    assert_eq!(out, "Deleted 1 node\n");
    assert_eq!(prune("--trust-last-seen", "y\n").0, "Deleted 101 nodes\n");
}
