//! Services for the rows: options, clusters, profiles and results.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::fleet::Policy;
use hydrascale_kit::load::{Figure, quantile};
use hydrascale_kit::{Context, runner};
use serde::{Deserialize, Serialize};

use crate::arguments::Arguments;
use crate::calls::Shape;
use crate::etcd::Etcd;
use crate::profile::Profile;
use crate::regions::Measure;
use crate::results::Results;
use crate::tailnets::hostile::Attack;

/// Subject of a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Side {
    /// Server under test
    Current,
    /// Earlier version of the server
    Baseline,
    /// etcd with three members
    Etcd,
    /// Official relay
    Derper,
    /// headscale with SQLite
    Headscale,
    /// Minimal work that the task requires on this machine
    Floor,
}

/// Sides that are versions of the server.
pub(crate) const VERSIONS: [Side; 2] = [Side::Current, Side::Baseline];

/// Options of the clusters that serve a fleet.
pub(crate) const OPTIONS: Options = Options { tls: Tls::Replicas, ..Options::PRODUCTION };

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// Measured value. Samples of one pair that differ only in side and value form a ratio.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) workload: &'static str,
    /// Size of the workload: nodes, streams or clients.
    pub(crate) n: usize,
    pub(crate) side: Side,
    pub(crate) metric: &'static str,
    pub(crate) value: f64,
    pub(crate) unit: &'static str,
}

impl Sample {
    /// Returns the figures of one side as samples.
    pub(crate) fn all(
        workload: &'static str,
        n: usize,
        side: Side,
        figures: &[Figure],
    ) -> Vec<Self> {
        let sample =
            |&Figure { metric, value, unit }| Self { workload, n, side, metric, value, unit };
        figures.iter().map(sample).collect()
    }
}

/// Returns quantiles of `times` in milliseconds, for pairs of a metric and a share from 0 to 1.
pub(crate) fn quantiles(mut times: Vec<Duration>, metrics: &[(&'static str, f64)]) -> Vec<Figure> {
    times.sort_unstable();
    let figure = |&(metric, share)| Figure::millis(metric, quantile(&times, share));
    metrics.iter().map(figure).collect()
}

/// One run of the program.
pub(crate) struct Bench {
    context: Context,
    arguments: Arguments,
    results: Results,
    /// Number of scratch directories so far.
    dirs: Cell<usize>,
    /// Scratch directory that is deleted when the next one is created.
    last_dir: RefCell<Option<PathBuf>>,
}

impl Bench {
    pub(crate) fn new(context: Context, arguments: Arguments) -> Result<Self> {
        Ok(Self {
            context,
            results: Results::open(arguments.results.as_deref())?,
            arguments,
            dirs: Cell::new(0),
            last_dir: RefCell::new(None),
        })
    }

    /// Returns the context of the whole run.
    pub(crate) const fn context(&self) -> &Context {
        &self.context
    }

    /// Returns true if `--measures` selects this measure.
    pub(crate) fn wants_measure(&self, measure: Measure) -> bool {
        self.arguments.measures.is_empty() || self.arguments.measures.contains(&measure)
    }

    /// Returns true if `--attacks` selects this attack.
    pub(crate) fn wants_attack(&self, attack: Attack) -> bool {
        self.arguments.attacks.is_empty() || self.arguments.attacks.contains(&attack)
    }

    /// Returns true if `--shapes` selects this shape.
    pub(crate) fn wants_shape(&self, shape: Shape) -> bool {
        self.arguments.shapes.is_empty() || self.arguments.shapes.contains(&shape)
    }

    /// Returns the file of `--script`.
    pub(crate) fn script(&self) -> Option<&Path> {
        self.arguments.script.as_deref()
    }

    /// Returns the options that also apply to a child process.
    pub(crate) fn inherited_options(&self) -> Vec<String> {
        self.arguments.inherited()
    }

    /// Returns the directory of `--template`.
    pub(crate) fn template(&self) -> Option<&Path> {
        self.arguments.template.as_deref()
    }

    /// Returns the number of `--samples`, or else `default`.
    pub(crate) fn samples(&self, default: usize) -> usize {
        self.arguments.samples.map_or(default, usize::from)
    }

    /// Returns the value of `--policy`.
    pub(crate) const fn policy(&self) -> Policy {
        self.arguments.policy
    }

    /// Returns the sizes of `--sizes`, or else `default`.
    pub(crate) fn sizes(&self, default: &[usize]) -> Vec<usize> {
        match self.arguments.sizes.as_slice() {
            [] => default.to_vec(),
            sizes => sizes.iter().map(|size| size.get()).collect(),
        }
    }

    /// Returns the duration of `--seconds`, or else `default`.
    pub(crate) fn seconds(&self, default: Duration) -> Duration {
        let given = self.arguments.seconds;
        given.map_or(default, |seconds| Duration::from_secs(seconds.get()))
    }

    /// Returns the numbers of the pairs, below `count` or `--pairs`, that the results of this
    /// commit lack. A trial repeats all pairs.
    pub(crate) fn missing_pairs(&self, workload: &str, n: usize, count: usize) -> Vec<usize> {
        let count = self.arguments.pairs.map_or(count, usize::from);
        let missing: Vec<usize> = (0..count)
            .filter(|pair| self.is_trial() || !self.results.has_pair(workload, n, *pair))
            .collect();
        if missing.len() < count {
            let done = count - missing.len();
            self.context.step(&format!(
                "{workload}, n = {n}: {done} of {count} pairs are already in the results"
            ));
        }
        missing
    }

    /// Records the missing pairs of a workload at size `n`. `measure` runs one side.
    pub(crate) async fn compare(
        &self,
        workload: &'static str,
        n: usize,
        pairs: usize,
        sides: &[Side],
        measure: impl AsyncFn(Side) -> Result<Vec<Figure>>,
    ) -> Result<()> {
        for pair in self.missing_pairs(workload, n, pairs) {
            let mut samples = Vec::new();
            for side in self.sides(sides) {
                let figures = Box::pin(measure(side))
                    .await
                    .with_context(|| format!("side {side}, n = {n}"))?;
                samples.extend(Sample::all(workload, n, side, &figures));
            }
            self.record(pair, &samples)?;
        }
        Ok(())
    }

    /// Records one run of the current server for each size, by default for `sizes`.
    pub(crate) async fn once(
        &self,
        workload: &'static str,
        sizes: &[usize],
        measure: impl AsyncFn(usize) -> Result<Vec<Figure>>,
    ) -> Result<()> {
        for n in self.sizes(sizes) {
            let one = async |_| measure(n).await;
            self.compare(workload, n, 1, &[Side::Current], one).await?;
        }
        Ok(())
    }

    /// Returns true if the run is not a regular measurement of a commit.
    fn is_trial(&self) -> bool {
        self.results.is_dirty()
            || cfg!(debug_assertions)
            || self.arguments.server.is_some()
            || self.arguments.profile
            || self.arguments.policy != Policy::Company
            || self.arguments.seconds.is_some()
            || self.arguments.samples.is_some()
            || self.arguments.script.is_some()
            || !self.arguments.sides.is_empty()
    }

    /// Returns the given sides that `--sides` selects.
    pub(crate) fn sides(&self, all: &[Side]) -> Vec<Side> {
        let all = all.iter().copied();
        all.filter(|side| self.arguments.wants_side(*side)).collect()
    }

    /// Returns true if `--sides` names this side.
    pub(crate) fn names_side(&self, side: Side) -> bool {
        self.arguments.sides.contains(&side)
    }

    /// Returns the executable of a side; for [`Side::Floor`] it is `hs-load`.
    pub(crate) fn executable(&self, side: Side) -> Result<PathBuf> {
        self.arguments.executable(side)
    }

    /// Returns a context with a new, empty scratch directory, and deletes the previous one.
    pub(crate) fn fresh_context(&self) -> Result<Context> {
        let number = self.dirs.replace(self.dirs.get() + 1);
        let context = self.context.in_subdir(&number.to_string())?;
        if let Some(previous) = self.last_dir.replace(Some(context.scratch().to_owned())) {
            // A killed process may still create a file. The rest is deleted at the end.
            let _ = fs::remove_dir_all(previous);
        }
        Ok(context)
    }

    /// Returns a fresh context, after all earlier processes have exited.
    pub(crate) async fn context_alone(&self) -> Result<Context> {
        runner::wait_until_alone().await?;
        self.fresh_context()
    }

    /// Keeps the current scratch directory, for its logs.
    pub(crate) fn keep_dir(&self) {
        self.last_dir.take();
    }

    /// Starts a cluster in a fresh context, after all earlier processes have exited.
    pub(crate) async fn cluster(
        &self,
        side: Side,
        size: usize,
        options: Options,
    ) -> Result<Cluster> {
        let executable = self.executable(side)?;
        Cluster::start_executable(&self.context_alone().await?, &executable, size, options).await
    }

    /// Starts etcd in a fresh context, after all earlier processes have exited.
    pub(crate) async fn etcd(&self) -> Result<Etcd> {
        self.executable(Side::Etcd)?;
        Etcd::start(&self.context_alone().await?).await
    }

    /// Runs `work`. With `--profile`, samples the processes meanwhile and prints their hottest
    /// functions.
    pub(crate) async fn profiled<T>(
        &self,
        workload: &str,
        pids: &[u32],
        work: impl Future<Output = T>,
    ) -> Result<T> {
        if !self.arguments.profile {
            return Ok(work.await);
        }
        let profile = Profile::start(&self.context, self.results.dir(), workload, pids).await?;
        let done = work.await;
        println!("{}", profile.finish().await?);
        Ok(done)
    }

    /// Prints the samples of one complete pair, and appends them to the results unless the run is
    /// profiled.
    pub(crate) fn record(&self, pair: usize, samples: &[Sample]) -> Result<()> {
        for sample in samples {
            let Sample { workload, n, side, metric, value, unit } = sample;
            self.context.step(&format!(
                "{workload}, n = {n}, pair {pair}: {side:8} {metric} {value:.3} {unit}"
            ));
        }
        if self.arguments.profile {
            return Ok(());
        }
        self.results.append(pair, samples, self.is_trial())
    }
}
