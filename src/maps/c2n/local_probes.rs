//! Task that probes subnet routers while this replica has no quorum, so that its clients still fail
//! over. It runs only with regional routing, which allows several primaries for one subnet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_cluster::Cluster;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{LocalHealth, RouterVerdict, State};
use hydrascale_types::{NodeId, Timestamp};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::exchange::{C2n, ECHO};

/// Length of a round of probes, and the time that a router has for its answer.
const ROUND: Duration = Duration::from_secs(2);
/// Number of rounds without an answer after which a router is replaced. They outlast the 10 s for
/// which a router can be absent when this replica asks its clients to try another one.
const MISSED_ROUNDS_MAX: u32 = 7;
/// Time for which the results still apply after an outage. Until the streams are recorded and the
/// leader has probed, the log can show live routers as offline, and dead ones as healthy.
const SETTLING_TIME: Duration = Duration::from_secs(20);

/// Task that probes subnet routers during an outage.
pub struct LocalProber {
    pub(crate) cluster: Cluster,
    pub(crate) c2n: Arc<C2n>,
    pub(crate) health: watch::Sender<Arc<LocalHealth>>,
}

impl LocalProber {
    /// Probes during each outage, if probes are enabled. It never returns.
    pub async fn run(self, is_enabled: bool) {
        loop {
            self.publish(&BTreeMap::new());
            next_tick(ROUND).await;
            if is_enabled
                && self.cluster.state().routes_regionally()
                && self.cluster.refuses_requests()
            {
                self.probe_until_settled().await;
            }
        }
    }

    async fn probe_until_settled(&self) {
        let mut tally = Tally::default();
        let mut last_outdated = Instant::now();
        while last_outdated.elapsed() < SETTLING_TIME && self.cluster.state().routes_regionally() {
            let state = self.cluster.state();
            let groups = state.router_groups();
            let routers = BTreeSet::from_iter(groups.iter().flatten().copied());
            let probes = join_all(routers.iter().map(|id| self.answers(&state, *id)));
            let reading = timeout(ROUND, self.cluster.linearizable());
            let (answers, read, ()) = tokio::join!(probes, reading, sleep(ROUND));
            tally.count(&groups, &routers.into_iter().zip(answers).collect(), self.cluster.now());
            // A replica that has a leader again may still be replaying the log of the outage.
            if matches!(read, Ok(Ok(_))) {
                tally.forget_past_failures();
            } else {
                last_outdated = Instant::now();
            }
            self.publish(&tally.verdicts);
        }
    }

    /// Asks through all replicas, because the log no longer shows where the router is connected.
    async fn answers(&self, state: &State, id: NodeId) -> bool {
        let Some(node) = state.node(id) else {
            return false;
        };
        let requests: Vec<_> = state
            .replicas()
            .map(|replica| timeout(ROUND, self.c2n.ask_at(replica.id, node, ECHO, ROUND)))
            .collect();
        join_all(requests).await.iter().any(|result| matches!(result, Ok(Ok(_))))
    }

    fn publish(&self, routers: &BTreeMap<NodeId, RouterVerdict>) {
        if self.health.borrow().routers != *routers {
            tracing::info!(?routers, "local health of subnet routers changed");
            let replica = self.cluster.replica_id();
            self.health.send_replace(Arc::new(LocalHealth { replica, routers: routers.clone() }));
        }
    }
}

/// Answers of the routers during one outage.
#[derive(Default)]
struct Tally {
    /// Rounds since the last answer of each router.
    missed: BTreeMap<NodeId, u32>,
    verdicts: BTreeMap<NodeId, RouterVerdict>,
}

impl Tally {
    /// Lets the log rank the routers that answer again. They may only have been on another replica.
    fn forget_past_failures(&mut self) {
        for verdict in self.verdicts.values_mut() {
            if matches!(verdict, RouterVerdict::Returned(_)) {
                *verdict = RouterVerdict::Answering;
            }
        }
    }

    /// Counts one round. Each group has the routers of a subnet.
    fn count(
        &mut self,
        groups: &BTreeSet<Vec<NodeId>>,
        answers: &BTreeMap<NodeId, bool>,
        now: Timestamp,
    ) {
        let is_served =
            |group: &&Vec<NodeId>| group.iter().any(|id| answers.get(id) == Some(&true));
        let replaceable = BTreeSet::from_iter(groups.iter().filter(is_served).flatten());
        for (id, has_answered) in answers {
            let missed = self.missed.entry(*id).or_default();
            *missed = if *has_answered { 0 } else { missed.saturating_add(1) };
            if *has_answered {
                let verdict = self.verdicts.entry(*id).or_insert(RouterVerdict::Answering);
                if *verdict == RouterVerdict::Unreachable {
                    *verdict = RouterVerdict::Returned(now);
                }
            } else if *missed >= MISSED_ROUNDS_MAX && replaceable.contains(id) {
                self.verdicts.insert(*id, RouterVerdict::Unreachable);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::Tailnet;
    use hydrascale_types::ReplicaId;

    use super::*;

    const SUBNET: &str = "10.1.0.0/16";

    /// Checks the primary after each phase: a number of rounds, and the routers that answer in them.
    /// A phase without rounds ends the outage. In the log, router 1 is primary and router 3 is offline.
    fn check_primaries(phases: &[(u32, &[u64])], expected: &[u64]) {
        let mut net = Tailnet::builder().user("alice").nodes(3).build();
        net.start_replica(1);
        net.connect(NodeId(1), 1);
        net.connect(NodeId(2), 1);
        for id in (1..=3).map(NodeId) {
            net.report(id, &format!(r#"{{"RoutableIPs": ["{SUBNET}"]}}"#));
            net.set_routes(id, &[SUBNET]);
        }
        let mut tally = Tally::default();
        let primaries = phases.iter().map(|(rounds, answering)| {
            let answers = (1..=3).map(|id| (NodeId(id), answering.contains(&id))).collect();
            for _ in 0..*rounds {
                tally.count(&net.state.router_groups(), &answers, net.now);
            }
            if *rounds == 0 {
                tally.forget_past_failures();
            }
            let health = LocalHealth { replica: ReplicaId(1), routers: tally.verdicts.clone() };
            let state = net.state.with_local_health(&health);
            assert!(state.is_online(NodeId(1)), "it may only have moved");
            state.primary_router(SUBNET.parse().unwrap()).unwrap().0
        });
        assert_eq!(Vec::from_iter(primaries), expected);
    }

    #[test]
    fn a_router_that_reconnects_keeps_its_route() {
        check_primaries(&[(6, &[2]), (1, &[1, 2]), (6, &[2])], &[1, 1, 1]);
    }

    #[test]
    fn a_route_moves_only_to_an_answering_router_and_does_not_flap() {
        check_primaries(
            &[(20, &[]), (1, &[2]), (20, &[]), (1, &[2]), (99, &[1, 2]), (7, &[1])],
            &[1, 2, 2, 2, 2, 1],
        );
    }

    #[test]
    fn a_router_that_had_only_moved_gets_its_route_back_when_the_outage_ends() {
        check_primaries(&[(7, &[2]), (1, &[1, 2]), (0, &[])], &[2, 2, 1]);
        check_primaries(&[(7, &[2]), (0, &[])], &[2, 2]);
    }

    #[test]
    fn a_router_that_starts_during_the_outage_is_a_standby() {
        check_primaries(&[(7, &[2]), (1, &[2, 3]), (7, &[3])], &[2, 2, 3]);
    }
}
