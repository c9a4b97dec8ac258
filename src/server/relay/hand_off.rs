//! Moves the clients of a relay behind a load balancer away from a replica that does not commit.
//!
//! The balancer spreads the connections of clients over the relays, so most packets pass from one
//! relay to another. A replica that is cut off cannot forward them, and the balancer leaves its
//! connections open because the replica still answers.
//! Replicas that have a leader but cannot reach each other send their packets through its relay.

use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, PublicAddress, RelayPortKind};
use hydrascale_raft::Outage;
use hydrascale_relay::derp::{Hub, RelayHandle};
use hydrascale_runtime::timers::next_tick;
use tokio::task::JoinSet;

/// Time without news of a majority after which the connections are closed: longer than an election.
const HAND_OFF_AFTER: Duration = Duration::from_secs(10);
/// Duration over which they are closed one after another.
const CLOSE_DURATION: Duration = Duration::from_secs(1);
/// Interval at which the leader is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the tasks, unless the relay has an address of its own, to which its clients would return.
pub(crate) fn spawn(
    config: &Config,
    cluster: Cluster,
    relay: RelayHandle,
    tasks: &mut JoinSet<()>,
) {
    if has_shared_address(config) {
        tasks.spawn(use_leader_as_hub(cluster.clone(), relay.clone()));
        tasks.spawn(hand_off(move || cluster.outage(), relay));
    }
}

fn has_shared_address(config: &Config) -> bool {
    let derp = &config.derp;
    let host = config.server_url.host();
    let is_own = |address: PublicAddress| match address {
        PublicAddress::Literal(ip) => ip.to_string() != host,
        PublicAddress::Resolved | PublicAddress::Disabled => false,
    };
    derp.port_kind != RelayPortKind::Separate
        && derp.public_host == host
        && !is_own(derp.public_ipv4)
        && !is_own(derp.public_ipv6)
}

async fn use_leader_as_hub(cluster: Cluster, relay: RelayHandle) {
    loop {
        let has_leader = !cluster.refuses_requests();
        relay.set_hub(match cluster.status().leader.filter(|_| has_leader) {
            Some(leader) if leader == cluster.replica_id() => Hub::This,
            Some(leader) => Hub::Other(leader),
            None => Hub::None,
        });
        next_tick(CHECK_INTERVAL).await;
    }
}

/// Closes the connections once per outage. A client that returns found no better relay.
async fn hand_off(outage: impl Fn() -> Option<Outage>, relay: RelayHandle) {
    let mut was_cut_off = false;
    loop {
        let is_cut_off =
            outage().is_some_and(|current| current.should_move_clients(HAND_OFF_AFTER));
        if is_cut_off && !was_cut_off {
            relay.close_gradually(CLOSE_DURATION).await;
        }
        was_cut_off = is_cut_off;
        next_tick(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_config::Environment;
    use hydrascale_relay::derp::Verdict;
    use hydrascale_relay::derp::testing::TestRelay;

    use super::*;
    use crate::relay::tests::connect;

    #[tokio::test]
    async fn a_cut_off_replica_does_not_keep_connections_whose_packets_it_cannot_forward() {
        let relay = TestRelay::start(|_| Verdict::Allow);
        let (_, closed) = connect(&relay).await;
        while relay.handle.stats().connections == 0 {
            tokio::task::yield_now().await;
        }
        let mut tasks = JoinSet::new();
        tasks
            .spawn(hand_off(|| Some(Outage::without_leader(HAND_OFF_AFTER)), relay.handle.clone()));
        closed.await;
    }

    #[test]
    fn only_a_relay_at_the_address_of_the_server_hands_off_its_clients() {
        let is_shared = |lines: &str| {
            let dir = tempfile::tempdir().unwrap();
            let text = format!(
                "server_url: https://hs.example.org\nprefixes: {{v4: 100.64.0.0/10}}\n\
                 dns: {{magic_dns: false, override_local_dns: false}}\n{lines}"
            );
            let environment = Environment::new([], Some("one".to_owned()));
            let file = dir.path().join("config.yaml");
            has_shared_address(&Config::from_text(&environment, &file, &text).unwrap())
        };
        assert!(is_shared(""));
        assert!(!is_shared("derp: {server: {ipv4: 203.0.113.11}}"));
    }
}
