//! Writer of the commands that change access, which the mix of a seed may lack.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_core::state::State;
use tokio::time::{sleep, timeout};

use super::committed::announced;
use super::{CLIENTS, Shared};
use crate::cluster::world;

/// Time after which the next command does not wait for the response.
const PATIENCE: Duration = Duration::from_millis(500);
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

pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let (_, state) = shared.committed.newest();
        let name = next_name(&state);
        let replicas = Arc::clone(&shared.replicas);
        let propose = move |cluster: hydrascale_cluster::Cluster| async move {
            let op = replicas
                .generator
                .lock()
                .next_of(name, &state, cluster.now());
            cluster.propose(op).await
        };
        if !shared.is_quiet() {
            let replica = shared.any_replica();
            let proposing = shared.replicas.ask(replica, |one| propose(one.cluster));
            let _ = timeout(PATIENCE, proposing).await;
        }
        sleep(world::millis(1..200)).await;
    }
}

/// Returns the name of the next command, mostly one that adds a node while the clients lack some.
fn next_name(state: &State) -> &'static str {
    let nodes = state.nodes();
    let with_access = nodes.filter(|node| node.has_access(announced(state)));
    let names: &[&str] = match with_access.count() <= CLIENTS && world::chance(70) {
        true if state.waiting_nodes().next().is_some() => &["ApproveNode", "RegisterNode"],
        true => &["RegisterNode"],
        false => &COMMANDS,
    };
    world::choose(names).unwrap_or("Tick")
}
