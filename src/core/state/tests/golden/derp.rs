//! Scenario of the recorded log of DERP maps from outside the cluster.

use hydrascale_proto::state::v1;

use crate::testing::Tailnet;

/// Adds, replaces and removes regions, while new replicas get their region ids. Then relays
/// become silent.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    for (replica, json) in (1..).zip([r#"{"900":{},"901":{}}"#, "[", r#"{"1":{},"2":null}"#]) {
        net.replica_up(replica, 1);
        let source = v1::DerpSource { name: "derp.yaml".into(), regions_json: json.into() };
        net.apply(v1::SetDerpSources { sources: vec![source] });
    }
    for _ in 0..2 {
        net.ok(v1::SetDerpSources::default());
    }
    for (replica_id, silent) in [(1, true), (1, true), (2, true), (2, false), (77, true)] {
        net.apply(v1::SetRelaySilent { replica_id, silent });
    }
    net.replica_up(1, 2);
    net
}
