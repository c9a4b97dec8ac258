//! Command line of `hs-bench`.

use std::env;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{self, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Parser, Subcommand};
use hydrascale_kit::fleet::Policy;
use hydrascale_kit::program::Program;

use crate::bench::Side;
use crate::calls::Shape;
use crate::regions::Measure;
use crate::rows::{self, Row};
use crate::tailnets::hostile::Attack;

/// Measure the server beside an earlier version and its peers
#[derive(Parser)]
#[command(name = "hs-bench")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// Rows to measure
    #[arg(value_parser = PossibleValuesParser::new(rows::names()))]
    #[arg(default_values = rows::default_names())]
    rows: Vec<String>,
    /// Server executable under test [default: the one beside this program]
    #[arg(long, value_name = "FILE")]
    pub(crate) server: Option<PathBuf>,
    /// Server executable of the earlier version
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Executable of headscale 0.26 or newer, for the rows `headscale` and `idle`
    #[arg(long, value_name = "FILE")]
    headscale: Option<PathBuf>,
    /// Measure only these sides [default: all]
    #[arg(long, value_delimiter = ',')]
    pub(crate) sides: Vec<Side>,
    /// Numbers of nodes, streams, clients, faults, tailnets or log entries [default: depends on the row]
    #[arg(long, value_delimiter = ',')]
    pub(crate) sizes: Vec<NonZeroUsize>,
    /// Duration of one run in seconds [default: depends on the row]
    #[arg(long)]
    pub(crate) seconds: Option<NonZeroU64>,
    /// Number of runs of each side [default: depends on the row]
    #[arg(long)]
    pub(crate) pairs: Option<NonZeroUsize>,
    /// Policy of the row `reconnect`
    #[arg(long, default_value = "company")]
    pub(crate) policy: Policy,
    /// Run only these measures of the row `regions` [default: all]
    #[arg(long, value_delimiter = ',')]
    pub(crate) measures: Vec<Measure>,
    /// Run only these attacks of the row `hostile` [default: each]
    #[arg(long, value_delimiter = ',')]
    pub(crate) attacks: Vec<Attack>,
    /// Measure only these shapes of the tailnet in the row `calls` [default: all]
    #[arg(long, value_delimiter = ',')]
    pub(crate) shapes: Vec<Shape>,
    /// Script of the row `calls`, instead of the one that covers everything
    #[arg(long, value_name = "FILE")]
    pub(crate) script: Option<PathBuf>,
    /// Number of samples for each median of the row `regions`
    #[arg(long)]
    pub(crate) samples: Option<NonZeroUsize>,
    /// Run one side of this measure, as a child process of the row `regions`
    #[arg(long, hide = true)]
    pub(crate) part: Option<Measure>,
    /// Data directory from which that child process starts
    #[arg(long, hide = true)]
    pub(crate) template: Option<PathBuf>,
    /// Print the hottest functions of each run, and record no results; needs perf
    #[arg(long)]
    pub(crate) profile: bool,
    /// Directory of the results [default: bench in HYDRASCALE_TEST_CACHE]
    #[arg(long, value_name = "DIR", global = true)]
    pub(crate) results: Option<PathBuf>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Print the results as Markdown tables, and plot them into cost.svg and peers.svg
    Report {
        /// File with results [default: the file of this commit]
        file: Option<PathBuf>,
    },
    /// Run a part of the fleet of the row `scale`
    #[command(hide = true)]
    Part,
}

impl Arguments {
    /// Returns the selected rows.
    pub(crate) fn selected(&self) -> Vec<&'static Row> {
        rows::all().filter(|row| self.rows.iter().any(|name| name == row.name)).collect()
    }

    /// Returns true if the side is selected.
    pub(crate) fn wants_side(&self, side: Side) -> bool {
        self.sides.is_empty() || self.sides.contains(&side)
    }

    /// Returns the options that also apply to a child process.
    pub(crate) fn inherited(&self) -> Vec<String> {
        let options = [
            self.server.as_ref().map(|file| format!("--server={}", file.display())),
            self.baseline.as_ref().map(|file| format!("--baseline={}", file.display())),
            self.seconds.map(|seconds| format!("--seconds={seconds}")),
            self.samples.map(|samples| format!("--samples={samples}")),
        ];
        options.into_iter().flatten().collect()
    }

    /// Checks that the selected servers exist, so that a run does not fail after minutes.
    pub(crate) fn check(&self) -> Result<()> {
        for side in self.selected().into_iter().flat_map(|row| row.servers) {
            if self.wants_side(*side) {
                self.executable(*side)?;
            }
        }
        Ok(())
    }

    /// Returns the executable of a side; for [`Side::Floor`] it is `hs-load`.
    pub(crate) fn executable(&self, side: Side) -> Result<PathBuf> {
        let file = match side {
            Side::Current => match &self.server {
                Some(file) => file.clone(),
                None => installed(Program::Server)?,
            },
            Side::Baseline => self.baseline.clone().context(
                "no earlier version given; use --baseline, or leave it out with --sides",
            )?,
            Side::Headscale => self.headscale.clone().context(
                "no executable of headscale given; use HEADSCALE=file with make, or --headscale",
            )?,
            Side::Etcd => installed(Program::Etcd)?,
            Side::Derper => installed(Program::Derper)?,
            Side::Floor => env::current_exe()?.with_file_name("hs-load"),
        };
        ensure!(file.is_file(), "the executable of side {side} does not exist: {}", file.display());
        Ok(path::absolute(file)?)
    }
}

/// Returns the path of a program, or an error that says how to install it.
fn installed(program: Program) -> Result<PathBuf> {
    match program.missing() {
        Some(remedy) => bail!("missing {remedy}"),
        None => Ok(program.path()),
    }
}
