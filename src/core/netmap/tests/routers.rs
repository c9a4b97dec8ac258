//! Routes in netmaps after probes.

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;

use crate::netmap::testing::client::Client;
use crate::netmap::testing::{World, frames_for, full_map};
use crate::netmap::{DeltaFrames, Encoding};

const SUBNET: &str = "10.1.0.0/16";
const VIA: &str = r#"{"tagOwners": {"tag:router": []},
    "grants": [{"src": ["alice@"], "dst": ["10.1.0.0/16"], "ip": ["*"], "via": ["tag:router"]}]}"#;

#[test]
fn a_route_leaves_a_failing_router_and_does_not_return_with_or_without_via() {
    for policy in ["", VIA] {
        let mut world = World::new();
        world.replica_up(1);
        world.set_policy(policy);
        let [viewer, first, second] =
            [1, 2, 3].map(|n| world.register(n, n + 10, "alice").unwrap());
        for id in [first, second] {
            let hostinfo_json = format!(r#"{{"RoutableIPs":["{SUBNET}"]}}"#).into();
            world.update(
                id,
                pb::UpdateNode {
                    hostinfo_json,
                    ..Default::default()
                },
            );
            world.open(id, 1);
            world.tag(id, &["tag:router"]);
            world.approve(id, &[SUBNET]);
        }
        world.take_delta();
        let mut client = Client::default();
        client.take(full_map(
            &world.basis(),
            &world.config,
            viewer,
            world.now,
            Encoding::Raw,
        ));
        for (failing, healthy) in [(vec![first.0], vec![]), (vec![], vec![first.0])] {
            world.run(Op::SetRouterHealth(pb::SetRouterHealth {
                failing,
                healthy,
            }));
            let delta = world.take_delta();
            if let DeltaFrames::Frames(frames) = frames_for(&world, &delta, viewer, Encoding::Raw) {
                client.take_frames(&frames);
            }
            let has_route = |id| {
                let mut allowed = client.peers[&id].allowed_ips.iter().flatten();
                allowed.any(|route| route.to_string() == SUBNET)
            };
            assert_eq!([first, second].map(has_route), [false, true], "{policy}");
        }
    }
}
