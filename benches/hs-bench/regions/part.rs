//! Child process that runs one side of one measure, in a namespace with its own network.
//!
//! The child starts its cluster, prints [`PREPARED`], and measures when its input is closed. The
//! preparation of one cluster thus never disturbs the measurement of another.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum as _;
use hydrascale_kit::network::netns;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::failover::Fault;
use super::{ENTRIES, Measure, catch_up, failover, writes};
use crate::bench::{Bench, Side};

const PREPARED: &str = "prepared";
/// Start of the line with the results, which follow as a JSON array.
const VALUES: &str = "values ";
/// Time without output after which a part counts as hung.
const SILENCE_LIMIT: Duration = Duration::from_secs(600);
/// Share of the packets that a lossy link drops in each direction.
const LOSS: f64 = 0.01;

pub(super) struct Part {
    pub(super) measure: Measure,
    pub(super) side: Side,
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Part {
    pub(super) fn start(
        bench: &Bench,
        measure: Measure,
        side: Side,
        entries: usize,
        template: &Path,
    ) -> Result<Self> {
        let name = measure.to_possible_value().context("the measure has no name")?;
        let mut child = Command::from(netns::command_inside()?)
            .args(["regions", "--part", name.get_name()])
            .args([format!("--sides={side}"), format!("--sizes={entries}")])
            .arg("--template")
            .arg(template)
            .args(bench.inherited_options())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?).lines();
        Ok(Self { measure, side, child, output })
    }

    /// Waits until the part is ready to measure, or has failed.
    pub(super) async fn wait_prepared(&mut self) {
        self.read_until(PREPARED).await;
    }

    /// Lets the part begin its measurement.
    pub(super) fn release(&mut self) {
        self.child.stdin = None;
    }

    /// Runs the part to its end. Returns `None` if it has failed; it has then printed the reason.
    pub(super) async fn finish(&mut self) -> Option<Vec<f64>> {
        self.release();
        let values = self.read_until(VALUES).await?;
        // The part deletes its files before it exits.
        let _ = timeout(SILENCE_LIMIT, self.child.wait()).await;
        serde_json::from_str(&values).ok()
    }

    /// Prints the part's output up to a line with this prefix, and returns the rest of that line.
    async fn read_until(&mut self, prefix: &str) -> Option<String> {
        let name = format!("{}, {}", self.measure.definition().workload, self.side);
        while let Ok(Ok(Some(line))) = timeout(SILENCE_LIMIT, self.output.next_line()).await {
            match line.strip_prefix(prefix) {
                Some(rest) => return Some(rest.to_owned()),
                None => println!("     {name}: {}", line.trim()),
            }
        }
        let _ = self.child.kill().await;
        None
    }
}

/// Entry point of the child process.
pub(crate) async fn serve(bench: &Bench, measure: Measure) -> Result<()> {
    let definition = measure.definition();
    let side = bench.sides(definition.sides).pop().context("the measure has no such side")?;
    let entries = bench.sizes(&[ENTRIES])[0];
    let failover = |fault, loss| Box::pin(failover::run(bench, side, entries, fault, loss));
    let values = match measure {
        Measure::Writes => Box::pin(writes::run(bench, side, entries)).await,
        Measure::Kill => failover(Fault::Kill, 0.0).await,
        Measure::KillLossy => failover(Fault::Kill, LOSS).await,
        Measure::Site => failover(Fault::SiteLoss, 0.0).await,
        Measure::SiteLossy => failover(Fault::SiteLoss, LOSS).await,
        Measure::CatchUp => Box::pin(catch_up::run(bench, side, entries)).await,
    }
    .with_context(|| format!("{}, {side}", definition.workload))?;
    println!("{VALUES}{}", serde_json::to_string(&values)?);
    Ok(())
}

/// Tells the parent that this part is prepared, and waits until it may measure.
pub(super) async fn wait_for_turn() -> Result<()> {
    println!("{PREPARED}");
    spawn_blocking(|| io::read_to_string(io::stdin())).await??;
    Ok(())
}
