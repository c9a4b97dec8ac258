//! Task of the leader that moves clients away from the relay of a frozen or unreachable replica, and
//! back once the replica answers steadily.
//!
//! It concerns only relays at their own addresses; a load balancer does the same for the others. Each
//! step makes clients reconnect, so a relay that fails repeatedly waits longer for its return.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::HEARTBEAT_INTERVAL;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{Replica, State};
use hydrascale_types::ReplicaId;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::handle::Cluster;

/// Interval of the checks while no relay has its own address.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of rounds in a row without an answer after which a replica is silent, times the timing
/// multiplier: 1.25 s, which allows for two retransmissions.
const SILENT_ROUNDS: u32 = 5;
/// Number of rounds that a replica must answer before its relay returns for the first time: 10 s.
const STEADY_ROUNDS: u32 = 40;
/// Number of times that this wait doubles, to about 10 minutes.
const DOUBLINGS_MAX: u32 = 6;
/// Number of answered rounds after which the earlier failures of a relay are forgotten: 30 minutes.
const FORGET_ROUNDS: u32 = 7200;

/// Starts the task; it acts only while this replica leads.
pub fn spawn_silent_relays(cluster: Cluster, timing_multiplier: u32, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let mut rounds = Rounds::new(timing_multiplier);
        let mut earlier = None;
        loop {
            let has_relays = !cluster.state().replicas_with_own_relay().is_empty();
            next_tick(if has_relays { HEARTBEAT_INTERVAL } else { IDLE_INTERVAL }).await;
            let latest = cluster.inner.consensus.acknowledgements();
            match latest.as_ref().zip(earlier.as_ref()) {
                None => rounds.restart(),
                Some((latest, earlier)) => {
                    if let Some(answers) = latest.since(earlier) {
                        handle_round(&cluster, &mut rounds, &answers).await;
                    }
                }
            }
            earlier = latest;
            if earlier.is_none() {
                cluster.inner.consensus.await_leader_role().await;
            }
        }
    });
}

async fn handle_round(cluster: &Cluster, rounds: &mut Rounds, answers: &BTreeMap<ReplicaId, bool>) {
    for (id, silent) in rounds.count(&cluster.state(), answers) {
        let is_refused = || timeout(HEARTBEAT_INTERVAL, cluster.inner.consensus.is_refused_by(id));
        if silent && is_refused().await == Ok(true) {
            rounds.note_end(id);
            continue;
        }
        let replica_id = id.0;
        let op = Op::SetRelaySilent(pb::SetRelaySilent { replica_id, silent });
        match (cluster.propose(op).await, silent) {
            (Ok(_), true) => {
                tracing::warn!(replica.id = id.0, "moving clients off an unresponsive relay")
            }
            (Ok(_), false) => {
                tracing::info!(replica.id = id.0, "relay recovered, clients can return")
            }
            (Err(error), _) => tracing::debug!(%error, "state of a relay not committed; retrying"),
        }
    }
}

/// Answers of the replicas, counted in rounds: heartbeat intervals in which a majority has answered.
/// No round passes while the leader itself is slow, frozen or cut off, whatever its clock shows.
struct Rounds {
    silent_after: u32,
    records: BTreeMap<ReplicaId, Record>,
}

#[derive(Default)]
struct Record {
    /// Rounds since its last answer.
    missed: u32,
    /// Rounds that it has answered since it was last silent.
    steady: u32,
    /// Number of recent returns of its relay.
    returns: u32,
    /// Start of the replica in which these returns were counted.
    incarnation: u64,
    /// True if its relay was marked as silent in the last round.
    was_marked: bool,
    /// True if its process has ended since its last answer. The clients have then lost their
    /// connections, and have dialled the next relay of the region by themselves.
    has_ended: bool,
}

impl Rounds {
    const fn new(timing_multiplier: u32) -> Self {
        Self {
            silent_after: SILENT_ROUNDS.saturating_mul(timing_multiplier),
            records: BTreeMap::new(),
        }
    }

    /// Forgets the answers, which only an uninterrupted leader can count.
    fn restart(&mut self) {
        for record in self.records.values_mut() {
            (record.missed, record.steady, record.has_ended) = (0, 0, false);
        }
    }

    fn note_end(&mut self, id: ReplicaId) {
        self.records.entry(id).or_default().has_ended = true;
    }

    /// Counts one round. Returns the replicas whose `relay_silent` must change, with its new value.
    fn count(
        &mut self,
        state: &State,
        answers: &BTreeMap<ReplicaId, bool>,
    ) -> Vec<(ReplicaId, bool)> {
        self.records.retain(|id, _| state.replica(*id).is_some());
        let replicas = state.replicas_with_own_relay().into_iter();
        let changes = replicas.filter_map(|replica| {
            let has_answered = *answers.get(&replica.id)?;
            let record = self.records.entry(replica.id).or_default();
            let silent = record.count(replica, has_answered, self.silent_after);
            (silent != replica.relay_silent).then_some((replica.id, silent))
        });
        changes.collect()
    }
}

impl Record {
    /// Counts one round. Returns true if the relay must be marked as silent afterwards.
    fn count(&mut self, replica: &Replica, has_answered: bool, silent_after: u32) -> bool {
        if has_answered {
            (self.missed, self.steady) = (0, self.steady.saturating_add(1));
            self.has_ended = false;
        } else {
            self.missed = self.missed.saturating_add(1);
        }
        let is_silent = self.missed >= silent_after;
        if is_silent {
            self.steady = 0;
        }
        if std::mem::replace(&mut self.was_marked, replica.relay_silent) && !replica.relay_silent {
            self.returns = DOUBLINGS_MAX.min(self.returns + 1);
        }
        let has_restarted =
            std::mem::replace(&mut self.incarnation, replica.incarnation) != replica.incarnation;
        if has_restarted || self.steady >= FORGET_ROUNDS {
            self.returns = 0;
        }
        match replica.relay_silent {
            true => !has_answered || self.steady < STEADY_ROUNDS << self.returns,
            // The clients of a replica that has announced its stop have left its relay before.
            false => is_silent && !self.has_ended && !replica.stopping,
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::Tailnet;

    use super::*;

    const THIRD: ReplicaId = ReplicaId(3);

    /// Leader of three replicas, of which the third one fails.
    struct Leader {
        net: Tailnet,
        rounds: Rounds,
    }

    impl Leader {
        fn new(timing_multiplier: u32) -> Self {
            let mut net = Tailnet::new();
            let rounds = Rounds::new(timing_multiplier);
            for id in 1..=3 {
                net.start_replica(id);
            }
            Self { net, rounds }
        }

        /// Counts up to `limit` rounds. Returns the number of the first one that needs a command.
        fn until_command(&mut self, third_answers: bool, limit: u32) -> Option<u32> {
            let answers = (1..).map(ReplicaId).zip([true, true, third_answers]).collect();
            (1..=limit).find(|_| {
                let changes = self.rounds.count(&self.net.state, &answers);
                for (id, silent) in changes.iter().copied() {
                    assert_eq!((id, silent), (THIRD, !third_answers));
                    let replica_id = id.0;
                    self.net.ok(pb::SetRelaySilent { replica_id, silent });
                }
                !changes.is_empty()
            })
        }

        /// Lets the third replica fail and recover. Returns the rounds until its relay returns.
        fn flap(&mut self) -> u32 {
            self.until_command(false, 100).unwrap();
            self.until_command(true, FORGET_ROUNDS).unwrap()
        }
    }

    #[test]
    fn clients_leave_a_frozen_relay_after_about_a_second() {
        assert_eq!(Leader::new(1).until_command(false, 100), Some(5));
        assert_eq!(Leader::new(3).until_command(false, 100), Some(15));
    }

    #[test]
    fn late_answers_and_an_idle_cluster_cause_no_command() {
        let mut leader = Leader::new(1);
        for _ in 0..10 {
            assert_eq!(leader.until_command(false, SILENT_ROUNDS - 1), None);
            assert_eq!(leader.until_command(true, 1), None);
        }
        assert_eq!(leader.until_command(true, 2 * FORGET_ROUNDS), None);
    }

    #[test]
    fn a_relay_that_flaps_waits_ever_longer_until_it_has_been_steady_for_long() {
        let mut leader = Leader::new(1);
        let waits = [(); 8].map(|()| leader.flap());
        assert_eq!(waits, [40, 80, 160, 320, 640, 1280, 2560, 2560]);
        assert_eq!(leader.until_command(true, FORGET_ROUNDS), None);
        assert_eq!(leader.flap(), 40);
    }

    #[test]
    fn repeated_restarts_do_not_keep_clients_away_for_longer() {
        let mut leader = Leader::new(1);
        for _ in 0..4 {
            leader.until_command(false, 100).unwrap();
            leader.net.start_replica(THIRD.0);
            assert_eq!(leader.until_command(true, FORGET_ROUNDS), Some(STEADY_ROUNDS));
        }
    }

    #[test]
    fn a_relay_that_keeps_pausing_does_not_return() {
        let mut leader = Leader::new(1);
        leader.until_command(false, 100).unwrap();
        for _ in 0..10 {
            assert_eq!(leader.until_command(true, STEADY_ROUNDS - 1), None);
            assert_eq!(leader.until_command(false, SILENT_ROUNDS), None);
        }
    }

    #[test]
    fn a_new_leader_does_not_act_on_its_counts_of_an_earlier_term() {
        let mut leader = Leader::new(1);
        assert_eq!(leader.until_command(false, SILENT_ROUNDS - 1), None);
        leader.rounds.restart();
        assert_eq!(leader.until_command(false, 100), Some(SILENT_ROUNDS));
    }

    #[test]
    fn a_planned_stop_or_an_exited_process_does_not_make_other_clients_reconnect() {
        let mut leader = Leader::new(1);
        leader.rounds.note_end(THIRD);
        assert_eq!(leader.until_command(false, 100), None);
        assert_eq!(leader.until_command(true, 1), None);
        assert_eq!(leader.flap(), STEADY_ROUNDS);
        leader.net.ok(pb::ReplicaStopping { replica_id: THIRD.0, incarnation: 1 });
        assert_eq!(leader.until_command(false, 100), None);
    }
}
