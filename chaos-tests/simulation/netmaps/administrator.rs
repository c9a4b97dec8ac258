//! Writer of the commands that change access, which the mix of a seed may lack.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_generator::Generator;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_types::Timestamp;
use tokio::time::{sleep, timeout};

use super::{CLIENTS, Shared};
use crate::cluster::world;

/// Time after which the next command does not wait for the response.
const PATIENCE: Duration = Duration::from_millis(500);
/// Number of valid API keys below which more are created, so that there is one to revoke.
const API_KEYS: usize = 3;
/// Commands, each as often as its weight.
const COMMANDS: [&str; 20] = [
    "SetPolicy",
    "SetPolicy",
    "SetPolicy",
    "SetPolicy",
    "SetPolicy",
    "SetNodeTags",
    "SetNodeExpiry",
    "SetApprovedRoutes",
    "SetUserSuspended",
    "LogoutNode",
    "DeleteNode",
    "CreatePreAuthKey",
    "ExpirePreAuthKey",
    "CreateApiKey",
    "CreateApiKey",
    "ExpireApiKey",
    "DeleteApiKey",
    "CreateOauthClient",
    "CreateOauthToken",
    "DeleteOauthClient",
];
/// Policy under which all nodes are peers: most generated rules match few nodes.
const OPEN_POLICY: &str = r#"{"acls": [
    {"action": "accept", "src": ["*"], "dst": ["*:22"]},
    {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"]}]}"#;

pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        sleep(world::millis(1..200)).await;
        if shared.is_quiet() {
            continue;
        }
        let (_, state) = shared.committed.newest();
        let replicas = Arc::clone(&shared.replicas);
        let propose = move |cluster: Cluster| async move {
            let now = cluster.now();
            let random = world::random(0..u64::MAX);
            let op = next(&mut replicas.generator.lock(), &state, now, random);
            cluster.propose(op).await
        };
        let replica = shared.any_replica();
        let proposing = shared.replicas.ask(replica, |one| propose(one.cluster));
        let _ = timeout(PATIENCE, proposing).await;
    }
}

/// Returns the next command, mostly one that adds a node while the clients lack some.
pub(super) fn next(generator: &mut Generator, state: &State, now: Timestamp, random: u64) -> Op {
    let with_access = state.nodes().filter(|node| node.has_access(now));
    let names: &[&str] = match (random % 100, with_access.count() <= CLIENTS) {
        (0..8, _) => {
            return Op::SetPolicy(pb::SetPolicy {
                text: OPEN_POLICY.to_owned(),
                ..pb::SetPolicy::default()
            });
        }
        (8..30, _) if state.api_keys().filter(|key| !key.is_expired(now)).count() < API_KEYS => {
            &["CreateApiKey"]
        }
        (40.., true) if state.waiting_nodes().next().is_some() => &["ApproveNode", "RegisterNode"],
        (40.., true) => &["RegisterNode"],
        _ => &COMMANDS,
    };
    let place = usize::try_from(random / 100 % names.len() as u64).unwrap_or(0);
    generator.next_of(names[place], state, now)
}
