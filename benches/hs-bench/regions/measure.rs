//! The measures of the row, their order, and their targets.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use hydrascale_kit::load::quantile;

use self::Target::{AtLeast, AtMost, Limit};
use crate::bench::Side::{self, Baseline, Current, Etcd};
use crate::bench::VERSIONS;

pub(super) const TABLE_HEAD: &str = "\
| measure | metric | current | baseline | etcd | ratio | target | verdict |
|---|---|---|---|---|---|---|---|
";
/// Cell without a value.
const NONE: &str = "–";

/// Measure of the row `regions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Measure {
    /// Latency and rate of API writes at each site
    Writes,
    /// Time from the kill of the leader to the next write
    Kill,
    /// The same with 1 % packet loss
    KillLossy,
    /// Time from the loss of the leader's site to the next write
    Site,
    /// The same with 1 % packet loss
    SiteLossy,
    /// Time until a new replica behind 10 Mbit/s has the log
    CatchUp,
}

/// Measures whose clusters are prepared together.
pub(super) struct Batch {
    pub(super) measures: &'static [Measure],
    /// True if all sides run at once, because they mostly wait.
    pub(super) is_concurrent: bool,
}

pub(super) const SCHEDULE: &[Batch] = &[
    Batch { measures: &[Measure::Writes], is_concurrent: false },
    Batch { measures: &[Measure::Kill, Measure::Site], is_concurrent: true },
    Batch { measures: &[Measure::KillLossy, Measure::SiteLossy], is_concurrent: true },
    Batch { measures: &[Measure::CatchUp], is_concurrent: true },
];

/// Values of each side, in the order of the metrics; `None` if the side has failed.
pub(super) type Outcome = BTreeMap<Side, Option<Vec<f64>>>;

pub(super) struct Definition {
    pub(super) workload: &'static str,
    pub(super) sides: &'static [Side],
    pub(super) metrics: Vec<Metric>,
}

pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) unit: &'static str,
    target: Option<Target>,
}

/// Bound on a value of the current server.
#[derive(Clone, Copy)]
enum Target {
    AtLeast(f64, Side),
    AtMost(f64, Side),
    /// Upper bound on a value that is already a ratio.
    Limit(f64),
}

impl Measure {
    pub(super) fn definition(self) -> Definition {
        let with_etcd =
            |workload, metrics| Definition { workload, sides: &[Current, Baseline, Etcd], metrics };
        let metric = |name, unit, target| Metric { name, unit, target };
        let median = |factor, side| metric("p50", "ms", Some(AtMost(factor, side)));
        let slowest = || metric("slowest", "ms", None);
        let capped = || metric("stopped at the cap", "runs", None);
        let failover = |factor| vec![median(factor, Etcd), slowest(), capped()];
        match self {
            Self::Writes => {
                let latencies = ["p50 at A", "p50 at B", "p50 at C"]
                    .map(|name| metric(name, "ms", Some(AtMost(1.1, Etcd))));
                let rates = ["64 writers at A", "64 writers at B", "64 writers at C"]
                    .map(|name| metric(name, "1/s", Some(AtLeast(0.95, Etcd))));
                with_etcd("regions-writes", latencies.into_iter().chain(rates).collect())
            }
            Self::Kill => with_etcd("regions-kill", failover(0.7)),
            Self::KillLossy => with_etcd("regions-kill-lossy", failover(0.7)),
            Self::Site => with_etcd("regions-site", failover(1.0)),
            Self::SiteLossy => with_etcd("regions-site-lossy", failover(1.0)),
            Self::CatchUp => {
                let metrics = vec![
                    metric("time", "transfer times", Some(Limit(1.3))),
                    metric("transfer time", "s", None),
                    metric("received", "MB", None),
                    capped(),
                ];
                Definition { workload: "regions-catch-up", sides: &VERSIONS, metrics }
            }
        }
    }

    /// Returns a line of the Markdown table for each metric.
    pub(super) fn table_lines(self, outcome: &Outcome) -> String {
        let Definition { workload, metrics, .. } = self.definition();
        let mut lines = String::new();
        for (index, Metric { name, unit, target }) in metrics.into_iter().enumerate() {
            let value = |side| outcome.get(&side)?.as_ref()?.get(index).copied();
            let cell = |side| match value(side) {
                Some(value) => format!("{value:.2}"),
                None if outcome.contains_key(&side) => "FAILED".to_owned(),
                None => NONE.to_owned(),
            };
            let values = [Current, Baseline, Etcd].map(cell).join(" | ");
            let verdict = target.and_then(|target| target.judge(value));
            let cells = verdict.unwrap_or_else(|| [NONE; 3].join(" | "));
            lines += &format!("| {workload} | {name} ({unit}) | {values} | {cells} |\n");
        }
        lines
    }
}

impl Target {
    /// Returns the cells with the ratio, the target and the verdict; `None` if a value is missing.
    fn judge(self, value: impl Fn(Side) -> Option<f64>) -> Option<String> {
        let ratio = match self {
            AtLeast(_, side) | AtMost(_, side) => value(Current)? / value(side)?,
            Limit(_) => value(Current)?,
        };
        let (target, is_met) = match self {
            AtLeast(factor, side) => (format!("at least {factor} × {side}"), ratio >= factor),
            AtMost(factor, side) => (format!("at most {factor} × {side}"), ratio <= factor),
            Limit(limit) => (format!("at most {limit}"), ratio <= limit),
        };
        Some(format!("{ratio:.3} | {target} | {}", if is_met { "met" } else { "MISSED" }))
    }
}

/// Returns the median and the maximum in milliseconds.
pub(super) fn median_and_slowest(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort_unstable();
    // With few samples, the two in the middle can be far apart.
    let upper = times.get(times.len() / 2).copied().unwrap_or_default();
    let median = (quantile(&times, 0.5) + upper) / 2;
    [median, quantile(&times, 1.0)].map(|time| time.as_secs_f64() * 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_side_does_not_hide_the_verdict_on_the_others() {
        let outcome = Outcome::from([
            (Current, Some(vec![1600.0])),
            (Baseline, None),
            (Etcd, Some(vec![2000.0])),
        ]);
        let kill = "| 1600.00 | FAILED | 2000.00 | 0.800 | at most 0.7 × etcd | MISSED |";
        assert!(Measure::Kill.table_lines(&outcome).contains(kill));
        assert!(Measure::Site.table_lines(&outcome).contains("| at most 1 × etcd | met |"));
    }
}
