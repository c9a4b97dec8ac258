//! Announced relays and STUN servers, from outside and without a key.

use hydrascale_cluster::LocalControl;
use hydrascale_proto::state::v1::Relay;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_relay::Identity;
use hydrascale_relay::derp::Verdict;
use hydrascale_relay::derp::testing::TestRelay;
use hydrascale_relay::stun::{StunServer, StunSockets};
use hydrascale_types::ReplicaId;

use super::world::{
    Replica, assert_names, assert_silent, closed_port, cluster, from_outside, probe,
};
use crate::report::Severity::Warning;
use crate::report::{Check, Report};

const OWNER: ReplicaId = ReplicaId(1);

fn start_stun(relay: &TestRelay, identity: Identity) -> (StunServer, i32) {
    let sockets = StunSockets::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = sockets.local_addrs().unwrap()[0].port();
    let server = StunServer::start(sockets, &relay.handle.health(), identity);
    (server, port.into())
}

async fn announcing(relay: Relay) -> Report {
    let (cluster, _log) = cluster(1).await;
    let Op::ReplicaUp(mut up) = LocalControl::up(OWNER) else {
        panic!("another command");
    };
    (up.incarnation, up.relay) = (2, Some(relay));
    cluster.ok(up).await;
    let addr = Replica::default().join(&cluster).await;
    from_outside(&probe(), &format!("http://{addr}")).await
}

#[tokio::test]
async fn an_announced_address_is_named_unless_its_replica_answers() {
    let start = |()| TestRelay::start_with(|_| Verdict::Allow, |options| options.replica = OWNER);
    let [own, other] = [(); 2].map(start);
    let (_own_stun, stun_port) = start_stun(&own, own.handle.identity());
    let (_other_stun, other_port) = start_stun(&other, other.handle.identity());
    let sound = Relay {
        hostname: "127.0.0.1".to_owned(),
        derp_port: own.addr().port().into(),
        stun_port,
        public_key: own.handle.public_key().to_vec().into(),
        ..Relay::default()
    };
    assert_silent(&announcing(sound.clone()).await);

    let (_socket, closed) = closed_port();
    for (addr, text) in [(closed, "does not work"), (other.addr(), "outside this cluster")] {
        let mut relay = sound.clone();
        relay.derp_port = addr.port().into();
        assert_names(&announcing(relay).await, Check::Relays, Warning, &[text]);
    }
    let mut relay = sound;
    relay.stun_port = other_port;
    assert_names(&announcing(relay).await, Check::Stun, Warning, &["outside this cluster"]);
}
