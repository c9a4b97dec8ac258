//! Warnings about nodes in the status of the cluster.

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;

use super::super::testing::TestTailnet;

#[tokio::test]
async fn a_client_that_is_too_old_for_pinned_relays_is_named() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    let relay = pb::Relay {
        hostname: "relay.example.org".into(),
        cert_name: "sha256-raw:00".into(),
        public_key: vec![1; 32].into(),
        derp_port: 443,
        ..Default::default()
    };
    let (node_id, replica_id, incarnation) = (1, 2, 1);
    tailnet
        .propose(pb::ReplicaUp {
            replica_id,
            incarnation,
            relay: Some(relay),
            ..Default::default()
        })
        .await;
    tailnet
        .propose(op::open_stream(node_id, replica_id, incarnation))
        .await;
    assert!(tailnet.cluster.report().warnings.is_empty());
    tailnet
        .propose(pb::UpdateNode {
            node_id,
            capver: Some(113),
            ..Default::default()
        })
        .await;
    let warnings = tailnet.cluster.report().warnings.concat();
    assert!(warnings.contains("node 1 (laptop)"), "{warnings}");
}
