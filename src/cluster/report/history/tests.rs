use hydrascale_raft::MemberStatus;

use super::recorder::REQUESTS_MAX;
use super::samples::SAMPLES_MAX;
use super::*;

const FAILOVER: [&str; 3] =
    ["10 r1 stopped responding", "10 r2 became the leader", "30 r1 came back online"];

/// Load that every replica has.
struct EqualLoad {
    streams: u64,
    relayed_bytes: u64,
}

impl Load for EqualLoad {
    fn has_started(&self, id: ReplicaId) -> bool {
        id.0 <= 3
    }

    fn streams(&self, _: ReplicaId) -> u64 {
        self.streams
    }

    fn relayed_bytes(&self, _: ReplicaId) -> Option<u64> {
        Some(self.relayed_bytes)
    }
}

struct Observer {
    id: ReplicaId,
    recorder: Recorder,
    /// Time since the start of the test.
    elapsed_ms: i64,
    load: EqualLoad,
    requests: Vec<(ReplicaId, Envelope)>,
}

impl Observer {
    fn new(id: u64) -> Self {
        Self {
            id: ReplicaId(id),
            recorder: Recorder::default(),
            elapsed_ms: 0,
            load: EqualLoad { streams: 7, relayed_bytes: 0 },
            requests: Vec::new(),
        }
    }

    /// Returns replica 2 after it has seen [`FAILOVER`].
    fn of_failover() -> Self {
        let mut observer = Self::new(2);
        observer.sees("L++", 10).sees("-L+", 20).sees("+L+", 10);
        observer
    }

    /// Reads a clock that differs by hours between the replicas.
    fn now_ms(&self) -> i64 {
        self.elapsed_ms + 10_000_000 * i64::try_from(self.id.0).unwrap()
    }

    /// Observes replicas that lead (`L`), follow (`+`) or are down (`-`), and relay 1000 bytes/s.
    fn sees(&mut self, states: &str, seconds: usize) -> &mut Self {
        let members = (1..).zip(states.chars()).map(|(id, state)| MemberStatus {
            id: ReplicaId(id),
            name: format!("r{id}"),
            reachable: state != '-',
            ..MemberStatus::default()
        });
        let status = Status {
            replica_id: self.id,
            leader: states.find('L').map(|index| ReplicaId(index as u64 + 1)),
            quorum: states.matches('-').count() < 2,
            members: members.collect(),
            ..Status::default()
        };
        for _ in 0..2 * seconds {
            self.elapsed_ms += 500;
            self.load.relayed_bytes += 500;
            let requests = self.recorder.tick(&status, &self.load, 1, self.now_ms());
            self.requests.extend(requests);
        }
        self
    }

    fn pauses(&mut self, seconds: i64) -> &mut Self {
        self.elapsed_ms += 1000 * seconds;
        self.load.relayed_bytes += 1000 * seconds.unsigned_abs();
        self
    }

    /// Delivers the last request for `other` at once, and its reply after a delay.
    fn asks(&mut self, other: &mut Self, delay_ms: i64) {
        let (_, request) = self.requests.drain(..).rfind(|(to, _)| *to == other.id).unwrap();
        let sent_ms = request.sent_ms;
        let age_ms = self.now_ms() - request.sent_ms;
        let reply = other.recorder.receive(self.id, request, other.now_ms() - age_ms);
        self.recorder.receive(other.id, reply.unwrap(), sent_ms + delay_ms);
    }

    fn report(&self) -> ClusterHistory {
        let samples = self.recorder.samples();
        assert!(samples.iter().flat_map(|sample| [sample.from_ms, sample.to_ms]).is_sorted());
        view::report(samples, self.now_ms(), Timestamp::from_unix_ms(self.elapsed_ms))
    }

    fn events(&self) -> Vec<String> {
        let events = self.report().events.into_iter();
        events.map(|event| format!("{} {}", event.time.unix_ms() / 1000, event.text)).collect()
    }

    fn relayed_by(&self, index: usize) -> u64 {
        self.report().samples.iter().map(|sample| sample.replicas[index].relayed_bytes).sum()
    }
}

#[test]
fn a_restarted_replica_learns_its_own_outage_from_a_replica_with_another_clock() {
    let mut restarted = Observer::new(1);
    let mut other = Observer::of_failover();
    restarted.pauses(30).sees("+--", 1).sees("+L-", 1).sees("+L+", 8);
    restarted.asks(&mut other, 0);
    assert_eq!(other.events(), FAILOVER);
    assert_eq!(restarted.events(), FAILOVER);
    assert!(restarted.relayed_by(2).abs_diff(other.relayed_by(2)) < 1000);
}

#[test]
fn a_frozen_replica_invents_no_outage_and_learns_its_own() {
    let mut frozen = Observer::new(1);
    frozen.sees("L++", 10).pauses(20).sees("L--", 1).sees("+L-", 1).sees("+L+", 8);
    assert_eq!(frozen.events(), ["32 r2 became the leader"]);
    frozen.asks(&mut Observer::of_failover(), 0);
    assert_eq!(frozen.events(), FAILOVER);
    frozen.pauses(1).sees("+L-", 1).sees("+L+", 5);
    assert_eq!(frozen.events(), FAILOVER);
}

#[test]
fn the_view_of_a_quorum_replaces_the_view_of_a_replica_that_was_cut_off() {
    let mut cut_off = Observer::new(1);
    let mut other = Observer::of_failover();
    cut_off.sees("L++", 10).sees("+--", 20).sees("+L-", 1).sees("+L+", 9);
    cut_off.asks(&mut other, 0);
    assert_eq!(cut_off.events(), FAILOVER);
}

#[test]
fn a_replica_that_notices_a_return_later_adds_no_second_outage() {
    let (mut cut_off, mut other) = (Observer::new(1), Observer::new(2));
    other.sees("L++", 10).sees("-L+", 21);
    cut_off.sees("L++", 10).sees("+--", 20).sees("+L+", 1);
    cut_off.asks(&mut other, 1200);
    assert_eq!(cut_off.events(), FAILOVER);
}

#[test]
fn a_lost_quorum_is_learned_from_the_only_survivor() {
    let (mut survivor, mut restarted) = (Observer::new(1), Observer::new(2));
    survivor.sees("L++", 10).sees("+--", 20).sees("L+-", 10);
    restarted.pauses(30).sees("L+-", 10).asks(&mut survivor, 0);
    let expected = [
        "10 r2 stopped responding",
        "10 r3 stopped responding",
        "10 The quorum was lost",
        "35 r2 came back online",
        "35 The quorum was restored",
    ];
    assert_eq!(restarted.events(), expected);
}

#[test]
fn a_joining_replica_and_a_missed_heartbeat_are_no_events() {
    let mut observer = Observer::new(2);
    observer.sees("L+", 10).sees("L+-", 1).sees("L++-", 60).sees("++++", 9).sees("L+++", 1);
    assert!(observer.events().is_empty());
}

#[test]
fn a_late_reply_is_ignored_and_requested_again() {
    let mut restarted = Observer::new(1);
    let mut other = Observer::of_failover();
    restarted.pauses(39).sees("+L+", 1).asks(&mut other, 3000);
    assert!(restarted.events().is_empty());
    restarted.sees("+L+", 5).asks(other.sees("+L+", 5), 0);
    assert_eq!(restarted.events(), FAILOVER);
}

#[test]
fn requests_end_with_a_reply_or_at_their_limit() {
    let mut observer = Observer::new(1);
    observer.sees("L++", 1).asks(Observer::new(2).sees("L++", 1), 0);
    observer.sees("L++", 600);
    let asked: Vec<_> = observer.requests.iter().map(|(to, _)| to.0).collect();
    assert_eq!(asked, [3; REQUESTS_MAX as usize - 1]);
}

#[test]
fn traffic_is_counted_over_a_restart_but_not_over_an_outage() {
    let mut observer = Observer::new(1);
    observer.sees("L++", 11).load.relayed_bytes = 0;
    observer.sees("L++", 10).sees("L+-", 50).sees("L++", 10);
    assert_eq!([1, 2].map(|index| observer.relayed_by(index)), [80_000, 29_500]);
}

#[test]
fn samples_are_limited_by_age_and_by_number() {
    let mut observer = Observer::new(1);
    for _ in 0..SAMPLES_MAX {
        observer.sees("L++", 1).sees("L+-", 1);
    }
    assert_eq!(observer.report().samples.len(), SAMPLES_MAX);
    assert_eq!(observer.sees("L++", 3600).report().samples.len(), 120);
    assert!(observer.events().is_empty());
}

#[test]
fn clients_that_return_between_two_outages_are_counted() {
    let mut observer = Observer::new(2);
    observer.sees("L++", 10).load.streams = 0;
    observer.sees("-L+", 2).load.streams = 7;
    observer.sees("-L+", 12).sees("-+-", 10);
    assert_eq!(observer.recorder.samples()[1].replicas[1].streams, 7);
}
