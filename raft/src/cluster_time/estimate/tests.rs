use proptest::prelude::*;

use super::*;

const START_MS: i64 = 1_700_000_000_000;
const YEAR_MS: i64 = 365 * 24 * 3600 * 1000;

/// Replica whose commands have the time of its estimate.
struct Host {
    estimate: Estimate,
    start: Instant,
    passed_ms: i64,
}

impl Host {
    /// Starts a replica whose last command is `age_ms` old.
    fn start(age_ms: i64) -> Self {
        let start = Instant::now();
        let ms = START_MS - age_ms;
        Self {
            estimate: Estimate::new(ReplicatedTime { ms, epoch: 0 }, start),
            start,
            passed_ms: 0,
        }
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.passed_ms.unsigned_abs())
    }

    /// Lets a second pass, compares clocks with these offsets from the real time, and applies a
    /// command. Returns the offset of the cluster time.
    fn step(&mut self, voters: usize, offsets: &[i64]) -> i64 {
        self.step_with(voters, offsets, &[])
    }

    fn step_with(&mut self, voters: usize, offsets: &[i64], times: &[(i64, u64)]) -> i64 {
        self.passed_ms += 1000;
        let real_ms = START_MS + self.passed_ms;
        let now = self.now();
        let time =
            |(offset, epoch): &(i64, u64)| ReplicatedTime { ms: real_ms + offset, epoch: *epoch };
        let evidence = Evidence {
            voters,
            clocks: offsets.iter().map(|offset| real_ms + offset).collect(),
            times: times.iter().map(time).collect(),
        };
        self.estimate.compare(&evidence, now);
        if let Some(stamp) = self.estimate.stamp(now) {
            self.estimate.note_replicated(stamp, now);
        }
        self.estimate.time_ms(now).unwrap() - real_ms
    }

    fn reset(&mut self, offset: i64) {
        let time = ReplicatedTime {
            ms: START_MS + self.passed_ms + offset,
            epoch: self.estimate.replicated.epoch + 1,
        };
        self.estimate.note_replicated(time, self.now());
    }
}

#[test]
fn a_leap_of_a_single_replica_waits_for_a_confirmation() {
    let mut host = Host::start(YEAR_MS);
    assert_eq!(host.step(1, &[0]), 0, "the clock is accepted at the start");
    for leap in [YEAR_MS, -YEAR_MS, 11_000] {
        assert_eq!(host.step(1, &[leap]), 0);
        assert_eq!(host.estimate.state(), TimeState::Unconfirmed);
    }
    host.reset(YEAR_MS);
    assert_eq!(host.step(1, &[YEAR_MS]), YEAR_MS);
    assert_eq!(host.estimate.state(), TimeState::Confirmed);
}

#[test]
fn small_steps_of_a_single_replica_add_up_only_over_hours() {
    let mut host = Host::start(0);
    let offsets = [0, 6000, 12_000].map(|offset| host.step(1, &[offset]));
    assert_eq!(offsets, [0, 6000, 6000]);
    host.passed_ms += 3_600_000;
    host.step(1, &[6000]);
    assert_eq!(host.step(1, &[12_000]), 12_000);
}

#[test]
fn time_that_is_ahead_of_the_clocks_advances_until_it_is_reset() {
    for clocks in [&[0][..], &[0, 0, 0]] {
        let mut host = Host::start(-YEAR_MS);
        for _ in 0..3 {
            assert_eq!(host.step(clocks.len(), clocks), YEAR_MS);
            assert_ne!(host.estimate.state(), TimeState::Confirmed);
        }
        host.reset(0);
        assert_eq!(host.step(clocks.len(), clocks), 0);
        assert_eq!(host.estimate.state(), TimeState::Confirmed);
    }
}

#[test]
fn a_restarted_replica_stamps_nothing_before_it_has_compared_clocks() {
    let mut host = Host::start(60_000);
    assert_eq!(host.step(3, &[YEAR_MS]), -60_000);
    assert_eq!(host.estimate.stamp(host.now()), None);
    assert_eq!(host.step(3, &[YEAR_MS, 0]), 0, "the earlier of two clocks");
    assert_eq!(host.estimate.state(), TimeState::Unconfirmed);
}

#[test]
fn a_clock_before_the_last_command_does_not_hide_the_time_for_which_all_replicas_were_stopped() {
    for (voters, clocks) in [
        (3, &[-3_600_000, 0][..]),
        (3, &[-YEAR_MS, -3_600_000, 0]),
        (3, &[-3_600_000, 0, YEAR_MS]),
        (5, &[-YEAR_MS, 0, 0]),
    ] {
        let mut host = Host::start(60_000);
        assert_eq!(host.step(voters, clocks), 0, "{clocks:?}");
        assert_eq!(host.estimate.state(), TimeState::Unconfirmed);
    }
}

#[test]
fn a_clock_that_is_ahead_is_not_taken_after_a_quick_restart() {
    let mut host = Host::start(-5000);
    assert_eq!(host.step(3, &[0, YEAR_MS]), 5000);
}

#[test]
fn without_agreeing_clocks_the_time_of_a_replica_that_ran_is_taken() {
    let mut host = Host::start(60_000);
    let current = (0, 0);
    let before_reset = (YEAR_MS, 7);
    let times = [current, before_reset];
    assert_eq!(host.step_with(3, &[-YEAR_MS, 0], &times), 0);
}

proptest! {
    #[test]
    fn one_wrong_clock_never_moves_the_time_beyond_the_tolerance(
        voters in 1_usize..8,
        steps in prop::collection::vec(
            (prop_oneof![-30_000_i64..30_000, -YEAR_MS..YEAR_MS], 0_usize..8),
            1..100,
        ),
    ) {
        let mut host = Host::start(0);
        host.step(voters, &vec![0; voters]);
        for (wrong, responding) in steps {
            let mut offsets = vec![0; responding.min(voters - 1)];
            offsets.push(wrong);
            let error = host.step(voters, &offsets).unsigned_abs();
            prop_assert!(Duration::from_millis(error) <= CLOCK_TOLERANCE, "{error} ms");
        }
    }
}

/// Returns the step of the cluster time after a gap of the monotonic clock of 200 days: before the
/// next comparison, and after one with clocks that have made these steps.
fn steps_after_gap(voters: usize, steps: &[i64]) -> (i64, i64) {
    let mut host = Host::start(0);
    host.step(voters, &vec![0; voters]);
    host.estimate.note_use(host.now());
    let before = START_MS + host.passed_ms;
    let now = host.now() + GAP;
    host.estimate.note_use(now);
    assert_eq!(host.estimate.stamp(now), None);
    let at_once = host.estimate.time_ms(now).unwrap() - before;
    let evidence = Evidence {
        voters,
        clocks: steps.iter().map(|step| before + step).collect(),
        times: Vec::new(),
    };
    host.estimate.compare(&evidence, now);
    (at_once, host.estimate.stamp(now).unwrap().ms - before)
}

const GAP_MS: i64 = 200 * 24 * 3600 * 1000;
const GAP: Duration = Duration::from_millis(GAP_MS.unsigned_abs());

#[test]
fn a_leap_of_the_monotonic_clock_does_not_move_the_time() {
    assert_eq!(steps_after_gap(1, &[0]), (0, 0));
    assert_eq!(steps_after_gap(3, &[0, 0, 0]), (0, 0));
    assert_eq!(steps_after_gap(3, &[GAP_MS, 0, 0]), (0, 0), "both clocks of a host");
    assert_eq!(steps_after_gap(3, &[GAP_MS, 0]), (0, 0), "and a voter is down");
}

#[test]
fn the_time_of_a_freeze_counts_once_the_wall_clocks_confirm_it() {
    assert_eq!(steps_after_gap(1, &[GAP_MS]), (0, GAP_MS));
    assert_eq!(steps_after_gap(3, &[GAP_MS; 3]), (0, GAP_MS));
    assert_eq!(steps_after_gap(1, &[YEAR_MS]), (0, GAP_MS));
}
