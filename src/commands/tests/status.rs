//! The `status` command.

use hydrascale_api::testing::TestTailnet;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, serve, start_replica};

#[test]
fn the_status_counts_nodes_replicas_and_pending_logins() {
    let replica = Replica::start(start_replica);
    let (code, out, err) = call(&replica.environment, "hydrascale status", "");
    assert_eq!(code, 0, "{err}");
    for text in ["Tailnet: default", "1 (0 online, 0 expired)", "2 logins", "2 of 2 replicas"] {
        assert!(out.contains(text), "{text}: {out}");
    }
}

#[test]
fn the_status_shows_routes_that_need_approval_or_are_offline() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    for (verb, expected) in [("revoke", "route approval"), ("approve", " offline (see")] {
        run(&replica, &format!("routes {verb} router 10.1.0.0/16 -y")).unwrap();
        let out = run(&replica, "status").unwrap();
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn the_status_is_shown_without_a_quorum() {
    let replica = Replica::start(async |socket| {
        let world = TestTailnet::new().await;
        world.control.set_available(false);
        serve(world, socket);
    });
    let (code, out, err) = call(&replica.environment, "hydrascale status", "");
    assert!(code == 1 && out.contains("Nodes:") && out.contains("NO QUORUM"), "{out}{err}");
}
