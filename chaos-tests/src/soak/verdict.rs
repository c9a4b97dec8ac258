//! Verdict of a soak. Pure.
//!
//! The first half of a soak fills caches and retention periods. A series *levels off* if its level
//! in the last quarter is at most 5 %, plus the noise of that series, above its level in the third
//! quarter. A series that grows steadily from zero is about 35 % above it.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::Serialize;

use crate::summary::Conclusion;

/// Growth from the third quarter to the last one that is allowed, as a factor.
const GROWTH_MAX: f64 = 1.05;
/// Minimum number of samples of a series.
const SAMPLES_MIN: usize = 40;
/// Share of the rounds that may fail, in percent. A test machine that stalls causes an election.
const FAILED_PERCENT_MAX: u64 = 1;

/// Numbers of events that a soak must cause, by their name.
pub(super) type Counts = BTreeMap<&'static str, u64>;

/// How a series is judged.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rule {
    /// The 90th percentile levels off, with this noise. For resources, which rise and fall.
    Peak(f64),
    /// The 10th percentile levels off, with this noise. For times, which other load on the machine
    /// can only raise.
    Floor(f64),
    /// No sample exceeds this limit. For a resource whose cycle is longer than a quarter.
    AtMost(f64),
}

/// Samples of one measurement.
#[derive(Clone, Debug)]
pub(super) struct Series {
    pub(super) name: &'static str,
    rule: Rule,
    /// One line per replica, or one line for the cluster.
    pub(super) lines: Vec<Vec<f64>>,
}

/// Levels of a line.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Level {
    /// Level in the third quarter; `None` for a fixed limit.
    earlier: Option<f64>,
    /// Level in the last quarter, or the maximum for a fixed limit.
    later: f64,
    /// Highest value of `later` that is allowed.
    allowed: f64,
}

impl Level {
    fn excess(&self) -> f64 {
        self.later - self.allowed
    }
}

impl Series {
    /// Returns the series with this name, which is added if it is new.
    pub(super) fn named<'a>(
        all: &'a mut Vec<Self>,
        name: &'static str,
        rule: Rule,
    ) -> &'a mut Self {
        let place = all.iter().position(|one| one.name == name).unwrap_or_else(|| {
            let lines = Vec::new();
            all.push(Self { name, rule, lines });
            all.len() - 1
        });
        &mut all[place]
    }

    /// Appends a value to each line.
    pub(super) fn push(&mut self, values: &[f64]) {
        self.lines.resize(values.len(), Vec::new());
        for (line, value) in self.lines.iter_mut().zip(values) {
            line.push((value * 100.0).round() / 100.0);
        }
    }

    /// Returns the levels of the worst line; `None` if there are too few samples, or only zeros.
    pub(super) fn level(&self) -> Option<Level> {
        let levels = self
            .lines
            .iter()
            .map(|line| self.level_of(line))
            .collect::<Option<Vec<Level>>>()?
            .into_iter();
        levels.max_by(|one, two| one.excess().total_cmp(&two.excess()))
    }

    fn level_of(&self, line: &[f64]) -> Option<Level> {
        // A metric that does not exist reads as zero.
        let most = percentile(line, 100).filter(|most| *most > 0.0 && line.len() >= SAMPLES_MIN)?;
        let (rank, noise) = match self.rule {
            Rule::Peak(noise) => (90, noise),
            Rule::Floor(noise) => (10, noise),
            Rule::AtMost(allowed) => {
                return Some(Level { earlier: None, later: most, allowed });
            }
        };
        let (third, last) = line[line.len() / 2..].split_at(line.len() / 4);
        let earlier = percentile(third, rank)?;
        Some(Level {
            earlier: Some(earlier),
            later: percentile(last, rank)?,
            allowed: earlier * GROWTH_MAX + noise,
        })
    }
}

/// Returns the value below which `rank` percent of the values are; `None` if there are no values.
pub(super) fn percentile(values: &[f64], rank: usize) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    sorted.get(last * rank / 100).copied()
}

/// Everything that a soak has observed.
#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    /// Duration until the last sample.
    pub(super) time: Duration,
    pub(super) rounds: u64,
    pub(super) failed_rounds: u64,
    /// Number of times that the certificates between replicas were renewed.
    pub(super) rotations: u64,
    pub(super) counts: Counts,
    /// Value of `counts` in the middle of the soak.
    pub(super) first_half: Counts,
    pub(super) series: Vec<Series>,
    /// Error that stopped the soak, such as a replica that exited.
    pub(super) failure: Option<String>,
    pub(super) finished: bool,
}

impl Observed {
    pub(super) fn conclusion(&self) -> Conclusion {
        self.judge().0
    }

    /// Returns the conclusion with its reason, as text.
    pub(super) fn verdict(&self) -> String {
        self.judge().1
    }

    fn judge(&self) -> (Conclusion, String) {
        let red = |why| (Conclusion::Red, format!("RED: {why}"));
        if let Some(why) = self.broken() {
            return red(why);
        }
        // Growth proves nothing while retention has not begun.
        if let Some(why) = self.missing() {
            return (Conclusion::Void(why.clone()), format!("VOID: {why}"));
        }
        let grows = |one: &&Series| one.level().is_some_and(|level| level.excess() > 0.0);
        let growing: Vec<&str> =
            self.series.iter().filter(grows).map(|series| series.name).collect();
        match growing.as_slice() {
            [] => (Conclusion::Green, "GREEN".to_owned()),
            names => red(format!("still growing: {}", names.join("; "))),
        }
    }

    fn broken(&self) -> Option<String> {
        let (failed, rounds) = (self.failed_rounds, self.rounds);
        let too_many = self.finished && failed * 100 > rounds * FAILED_PERCENT_MAX;
        let failed = too_many.then(|| format!("{failed} of {rounds} rounds failed"));
        self.failure.clone().or(failed)
    }

    fn missing(&self) -> Option<String> {
        if !self.finished {
            return Some("the soak did not finish".to_owned());
        }
        // One round per second is planned.
        if self.rounds * 2 < self.time.as_secs() {
            return Some(format!("only {} rounds were made", self.rounds));
        }
        for (name, count) in &self.counts {
            match self.first_half.get(name).copied().unwrap_or_default() {
                0 => return Some(format!("no {name} in the first half")),
                half if half == *count => return Some(format!("no {name} in the second half")),
                _ => {}
            }
        }
        let blind = self.series.iter().find(|one| one.level().is_none());
        blind.map(|one| format!("too few samples of {}", one.name))
    }
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "rounds: {}, failed: {}", self.rounds, self.failed_rounds)?;
        for (name, count) in &self.counts {
            writeln!(f, "{name}: {count}")?;
        }
        for one in &self.series {
            if let Some(Level { later, allowed, .. }) = one.level() {
                writeln!(f, "{}: {later:.1}, allowed: {allowed:.1}", one.name)?;
            }
        }
        writeln!(f, "{}", self.verdict())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a soak whose only series has a flat line and this one.
    fn soak(rule: Rule, line: impl Fn(f64) -> f64) -> Observed {
        let mut series = Vec::new();
        for sample in 0..120 {
            Series::named(&mut series, "memory", rule).push(&[50.0, line(f64::from(sample))]);
        }
        Observed {
            time: Duration::from_secs(3600),
            rounds: 3600,
            counts: [("renewals", 20)].into(),
            first_half: [("renewals", 10)].into(),
            series,
            finished: true,
            ..Observed::default()
        }
    }

    fn is_green(rule: Rule, line: impl Fn(f64) -> f64) -> bool {
        soak(rule, line).conclusion() == Conclusion::Green
    }

    #[test]
    fn growth_that_ends_in_the_first_half_and_a_sawtooth_level_off() {
        assert!(is_green(Rule::Peak(0.0), |at| at.min(55.0)));
        assert!(is_green(Rule::Peak(0.0), |at| 20.0 + at % 10.0));
    }

    #[test]
    fn a_leak_on_one_replica_is_red() {
        let leak = soak(Rule::Peak(0.0), |at| 30.0 + at / 10.0);
        assert_eq!(leak.verdict(), "RED: still growing: memory");
        assert!(!is_green(Rule::Peak(0.0), |at| at / 2.0 + at % 10.0));
        assert!(!is_green(Rule::Floor(10.0), |at| at));
    }

    #[test]
    fn load_on_the_machine_is_no_growth_of_a_latency() {
        let busy_at_the_end = |at| if at > 100.0 { 90.0 } else { 9.0 };
        assert!(is_green(Rule::Floor(0.0), busy_at_the_end));
        assert!(!is_green(Rule::Peak(0.0), busy_at_the_end));
    }

    #[test]
    fn a_fixed_limit_holds_for_every_sample() {
        assert!(is_green(Rule::AtMost(119.0), |at| at));
        assert!(!is_green(Rule::AtMost(119.0), |at| 120.0 - at));
    }

    #[test]
    fn a_soak_in_which_too_little_happened_is_void() {
        let verdict = |change: fn(&mut Observed)| {
            let mut observed = soak(Rule::Peak(0.0), |_| 1.0);
            change(&mut observed);
            observed.verdict()
        };
        let void = |change, why: &str| assert_eq!(verdict(change), format!("VOID: {why}"));
        void(|soak| soak.finished = false, "the soak did not finish");
        void(|soak| soak.rounds = 1000, "only 1000 rounds were made");
        void(|soak| soak.first_half.clear(), "no renewals in the first half");
        void(|soak| soak.counts = soak.first_half.clone(), "no renewals in the second half");
        let blind = "too few samples of memory";
        void(|soak| soak.series[0].lines[1].truncate(10), blind);
        void(|soak| soak.series[0].lines[1].fill(0.0), blind);
    }

    #[test]
    fn failed_rounds_and_a_lost_replica_are_red() {
        let mut observed = soak(Rule::Peak(0.0), |_| 1.0);
        observed.failed_rounds = 37;
        assert_eq!(observed.verdict(), "RED: 37 of 3600 rounds failed");
        (observed.failure, observed.finished) = (Some("replica a exited".to_owned()), false);
        assert_eq!(observed.verdict(), "RED: replica a exited");
    }
}
