//! Figures of one run, and the file that stores them.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::meter::Section;

/// Kind of cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Metric {
    /// Instructions of Rust functions.
    Instructions,
    /// Allocations and reallocations of Rust code.
    Allocations,
    /// Bytes sent to clients, or bytes of stored rows.
    Bytes,
    /// Map streams that a change has woken.
    Streams,
    /// Map streams that have received a message.
    Receivers,
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Instructions => "instructions",
            Self::Allocations => "allocations",
            Self::Bytes => "bytes",
            Self::Streams => "streams",
            Self::Receivers => "receivers",
        })
    }
}

/// Values of one metric of one workload, by size.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Series(pub(crate) BTreeMap<usize, u64>);

impl Series {
    /// Returns the exponent of the power law through the smallest and the largest size; `None` for
    /// a single size, or if both values are zero.
    pub(crate) fn exponent(&self) -> Option<f64> {
        let mut points = self.0.iter().map(|(n, value)| (*n as f64, *value as f64));
        let (small, large) = (points.next()?, points.next_back()?);
        Some((large.1 / small.1).log(large.0 / small.0)).filter(|exponent| !exponent.is_nan())
    }
}

/// Costs of all workloads.
#[derive(Serialize, Deserialize)]
pub(crate) struct Figures {
    /// Compiler, profile and processor for which the instructions are valid.
    pub(crate) platform: String,
    workloads: BTreeMap<String, BTreeMap<Metric, Series>>,
}

impl Figures {
    /// Collects the costs of the sections.
    pub(crate) fn of(platform: String, sections: &[Section]) -> Self {
        let mut workloads = BTreeMap::<_, BTreeMap<_, Series>>::new();
        for section in sections {
            let metrics = workloads.entry(section.workload.clone()).or_default();
            for (metric, value) in &section.costs {
                let series = metrics.entry(*metric).or_default();
                series.0.insert(section.n, *value);
            }
        }
        Self { platform, workloads }
    }

    /// Reads a file that [`Self::write`] has written.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(path)?)?);
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    /// Writes the figures as JSON.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let json = serde_json::to_string_pretty(self)? + "\n";
        std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns all series with their workloads and metrics.
    pub(crate) fn series(&self) -> impl Iterator<Item = (&str, Metric, &Series)> {
        self.workloads.iter().flat_map(|(workload, metrics)| {
            let metrics = metrics.iter();
            metrics.map(|(metric, series)| (workload.as_str(), *metric, series))
        })
    }

    /// Returns all values by workload, metric and size.
    pub(crate) fn values(&self) -> BTreeMap<(&str, Metric, usize), u64> {
        let values = self.series().flat_map(|(workload, metric, series)| {
            let values = series.0.iter();
            values.map(move |(n, value)| ((workload, metric, *n), *value))
        });
        values.collect()
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (workload, metric, series) in self.series() {
            write!(f, "{workload:<24}{metric:<12}")?;
            for (n, value) in &series.0 {
                write!(f, "{value:>12} at N = {n}")?;
            }
            if let Some(exponent) = series.exponent() {
                write!(f, "   exponent {exponent:.2}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
