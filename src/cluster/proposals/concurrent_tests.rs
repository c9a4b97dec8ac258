//! Tests of two replicas that propose commands before either has applied the other's.

use hydrascale_state::assert_unique;
use hydrascale_types::ReplicaId;

use crate::testing::{Start as _, Tailnet, op};

#[tokio::test(start_paused = true)]
async fn nodes_registered_at_once_on_two_replicas_share_nothing() {
    let (here, control) = Tailnet::builder().user("ann").start().await;
    let there = control.join_lagging(ReplicaId(2)).await.unwrap();
    for round in 0..5 {
        let (one, other) = (1 + 2 * round, 2 + 2 * round);
        here.ok(op::register(one, "ann")).await;
        assert_eq!(there.state().nodes().count(), usize::from(2 * round));
        there.ok(op::register(other, "ann")).await;
    }
    for cluster in [&here, &there] {
        assert_eq!(cluster.state().nodes().count(), 10);
        assert_unique(&cluster.state());
    }
    assert_eq!(here.state().digest(), there.state().digest());
}
