use proptest::prelude::*;

use super::*;
use crate::health::Report;

const A: u64 = 1;
const B: u64 = 2;
const C: u64 = 3;
const CONTINENTS: [u64; 3] = [80, 150, 230];
const SECOND: Duration = Duration::from_secs(1);

/// Three healthy voters, and the decisions of their leader.
struct Cluster {
    comparison: Comparison,
    placement: Placement,
    now: Instant,
}

impl Cluster {
    /// Takes the round trips A-B, A-C and B-C in milliseconds.
    fn new(round_trips: [u64; 3]) -> Self {
        let mut view = View { voters: vec![A, B, C], ..View::default() };
        for ((one, other), ms) in [(A, B), (A, C), (B, C)].into_iter().zip(round_trips) {
            for (from, to) in [(one, other), (other, one)] {
                let report = view.reports.entry(from).or_default();
                report.distances.insert(to, Duration::from_millis(ms));
                report.links.insert(to, Some(Duration::from_millis(ms)));
            }
        }
        Self {
            comparison: Comparison { view, slow: Duration::from_millis(80), ..Default::default() },
            placement: Placement::default(),
            now: Instant::now(),
        }
    }

    fn report(&mut self, id: u64) -> &mut Report {
        self.comparison.view.reports.get_mut(&id).unwrap()
    }

    /// Lets a voter lead for up to `seconds`. Returns its successor, and the seconds until the move.
    fn lead(&mut self, leader: u64, seconds: u64) -> Option<(u64, u64)> {
        self.placement.note_leader(leader, self.now);
        (1..=seconds).find_map(|second| {
            self.now += SECOND;
            Some((self.placement.decide(&self.comparison, SECOND, self.now)?, second))
        })
    }

    fn successor(&mut self, leader: u64) -> Option<u64> {
        self.lead(leader, 30).map(|(successor, _)| successor)
    }

    fn successors(&mut self) -> [Option<u64>; 3] {
        [A, B, C].map(|leader| self.successor(leader))
    }
}

#[test]
fn of_two_voters_with_the_same_quorum_the_one_nearer_to_the_third_leads() {
    assert_eq!(Cluster::new(CONTINENTS).successors(), [None, Some(A), Some(A)]);
}

#[test]
fn leadership_stays_if_the_gain_is_small() {
    for round_trips in [[0, 0, 0], [1, 4, 5], [240, 244, 247]] {
        assert_eq!(Cluster::new(round_trips).successors(), [None; 3], "{round_trips:?}");
    }
}

#[test]
fn jitter_on_the_links_of_the_leader_does_not_move_leadership_between_equally_distant_voters() {
    assert_eq!(Cluster::new([141, 143, 131]).successor(A), None);
}

#[test]
fn a_leader_that_waits_for_the_processor_moves_only_if_it_is_also_distant() {
    for (round_trips, successor) in [([30, 0, 30], None), (CONTINENTS, Some(A))] {
        let mut cluster = Cluster::new(round_trips);
        cluster.comparison.scheduling_delay = Duration::from_millis(20);
        assert_eq!(cluster.successor(B), successor);
    }
}

#[test]
fn leadership_does_not_move_between_slow_hosts_on_one_network() {
    for (round_trips, successor) in [([25, 2, 25], None), (CONTINENTS, Some(A))] {
        let mut cluster = Cluster::new(round_trips);
        cluster.comparison.slow *= 6;
        assert_eq!(cluster.successor(B), successor);
    }
}

#[test]
fn with_long_timers_one_comparison_does_not_move_leadership() {
    let mut cluster = Cluster::new([1, 1, 1]);
    assert_eq!(cluster.successor(B), None);
    let Cluster { comparison, .. } = Cluster::new(CONTINENTS);
    let interval = SECOND * 6;
    assert_eq!(cluster.placement.decide(&comparison, interval, cluster.now + interval), None);
}

#[test]
fn an_unknown_distance_of_the_leader_moves_nothing() {
    let mut cluster = Cluster::new(CONTINENTS);
    cluster.report(B).distances.remove(&C);
    cluster.report(C).distances.remove(&B);
    assert_eq!(cluster.successors(), [None; 3]);
}

#[test]
fn the_preferred_zone_leads_however_distant_it_is() {
    let mut cluster = Cluster::new([1, 240, 240]);
    cluster.comparison.preferred.insert(C);
    assert_eq!(cluster.successors(), [Some(C), Some(C), None]);
    assert_eq!(cluster.comparison.view.successor(C, cluster.comparison.slow), None);
}

#[test]
fn the_fastest_voter_of_the_preferred_zone_leads() {
    let mut cluster = Cluster::new(CONTINENTS);
    cluster.comparison.preferred.extend([B, C]);
    assert_eq!(cluster.successors(), [Some(B), None, Some(B)]);
}

#[test]
fn a_preferred_voter_that_would_not_keep_leadership_is_ignored() {
    let defects: [fn(&mut Cluster); 5] = [
        |cluster| cluster.report(C).fault = Some("disk".to_owned()),
        |cluster| cluster.report(C).sync = SECOND,
        |cluster| cluster.report(C).declines = true,
        |cluster| _ = cluster.report(C).links.insert(B, None),
        |cluster| cluster.comparison.excluded.extend([C]),
    ];
    for defect in defects {
        let mut cluster = Cluster::new(CONTINENTS);
        cluster.comparison.preferred.insert(C);
        defect(&mut cluster);
        assert_eq!(cluster.successor(A), None);
    }
}

#[test]
fn only_a_zone_that_a_majority_has_configured_is_preferred() {
    let mut cluster = Cluster::new(CONTINENTS);
    cluster.report(A).preferred_zone = Some("east".to_owned());
    cluster.report(B).preferred_zone = Some("west".to_owned());
    assert_eq!(cluster.comparison.view.preferred_zone(), None);
    cluster.report(C).preferred_zone = Some("west".to_owned());
    assert_eq!(cluster.comparison.view.preferred_zone(), Some("west"));
}

#[test]
fn a_voter_that_keeps_losing_leadership_gets_it_back_ever_later() {
    let mut cluster = Cluster::new(CONTINENTS);
    let mut seconds_until_return = |tenure| {
        assert_eq!(cluster.lead(A, tenure), None);
        cluster.lead(B, 4000).unwrap().1
    };
    let waits = [10; 10].map(&mut seconds_until_return);
    assert_eq!(waits, [19, 34, 64, 124, 244, 484, 964, 1924, 3604, 3604]);
    assert_eq!(seconds_until_return(3600), 19);
}

#[test]
fn a_fault_restarts_the_probation() {
    let mut cluster = Cluster::new(CONTINENTS);
    for fault in [None, Some("disk"), None, Some("disk"), None] {
        cluster.report(A).fault = fault.map(str::to_owned);
        assert_eq!(cluster.lead(B, 14), None);
    }
}

#[test]
fn leadership_makes_no_detour_while_the_best_voter_is_almost_ready() {
    let mut cluster = Cluster::new(CONTINENTS);
    cluster.report(A).fault = Some("disk".to_owned());
    assert_eq!(cluster.lead(C, 6), None);
    cluster.report(A).fault = None;
    assert_eq!(cluster.successor(C), Some(A));
}

#[test]
fn during_a_bulk_transfer_only_the_preferred_zone_moves_leadership() {
    let mut cluster = Cluster::new(CONTINENTS);
    cluster.comparison.is_transferring = true;
    assert_eq!(cluster.successor(C), None);
    cluster.comparison.preferred.insert(B);
    assert_eq!(cluster.successor(C), Some(B));
}

proptest! {
    #[test]
    fn one_move_reaches_a_place_where_leadership_stays(
        round_trips in prop::array::uniform3(0..250_u64),
        preferred in prop::collection::btree_set(A..=C, 0..3),
    ) {
        let mut cluster = Cluster::new(round_trips);
        cluster.comparison.preferred = preferred;
        let leader = cluster.successor(A).unwrap_or(A);
        prop_assert_eq!(cluster.successor(leader), None);
    }
}
