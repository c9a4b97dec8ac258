//! Tests of two replicas that propose commands before either has applied the other's.

use bytes::Bytes;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::assert_unique;
use hydrascale_types::{ReplicaId, Timestamp};

use super::{Cluster, plain_tailnet};

const PREFIX: &str = "0123456789ab";
const SECRET_HASH: Bytes = Bytes::from_static(&[3; 32]);

async fn make_key(cluster: &Cluster) {
    let user = pb::CreateUser {
        name: "owner".to_owned(),
        ..Default::default()
    };
    let user = cluster.propose(Op::CreateUser(user)).await.unwrap();
    let key = pb::CreatePreAuthKey {
        prefix: PREFIX.to_owned(),
        secret_hash: SECRET_HASH,
        user_id: Some(user.id),
        reusable: true,
        expires_at_ms: Some(86_400_000),
        ..Default::default()
    };
    cluster.propose(Op::CreatePreAuthKey(key)).await.unwrap();
}

fn registration(device: u8) -> Op {
    Op::RegisterNode(pb::RegisterNode {
        machine_key: vec![device; 32].into(),
        node_key: vec![100 + device; 32].into(),
        hostinfo_json: Bytes::from_static(b"{}"),
        capver: 130,
        auth_key: Some(pb::PreAuthKeyProof {
            prefix: PREFIX.to_owned(),
            secret_hash: SECRET_HASH,
        }),
        entropy: device.into(),
        ..Default::default()
    })
}

#[tokio::test(start_paused = true)]
async fn nodes_registered_at_once_on_two_replicas_share_nothing() {
    let (here, control) = Cluster::local(plain_tailnet(), Timestamp::default())
        .await
        .unwrap();
    make_key(&here).await;
    let there = control.join_lagging(ReplicaId(2)).await.unwrap();
    for round in 0..5 {
        let (one, other) = (1 + 2 * round, 2 + 2 * round);
        here.propose(registration(one)).await.unwrap();
        assert_eq!(there.state().nodes().count(), usize::from(2 * round));
        there.propose(registration(other)).await.unwrap();
    }
    for cluster in [&here, &there] {
        assert_eq!(cluster.state().nodes().count(), 10);
        assert_unique(&cluster.state());
    }
    assert_eq!(here.state().digest(), there.state().digest());
}
