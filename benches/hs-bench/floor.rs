//! Row `floor`: the limits of the machine, which explain the figures of the other rows.

use std::time::Duration;

use anyhow::Result;
use hydrascale_benches::floor::measure_all;
use tokio::task::spawn_blocking;

use crate::bench::{Bench, Sample, Side};

const WORKLOAD: &str = "floor";
const PAIRS: usize = 3;
/// Duration of the disk's measurement.
const SECONDS: Duration = Duration::from_secs(2);

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for pair in bench.missing_pairs(WORKLOAD, 1, PAIRS) {
        let hs_load = bench.executable(Side::Floor)?;
        let dir = bench.context().scratch().to_owned();
        let seconds = bench.seconds(SECONDS);
        let figures = spawn_blocking(move || measure_all(&hs_load, &dir, seconds)).await??;
        bench.record(pair, &Sample::all(WORKLOAD, 1, Side::Floor, &figures))?;
    }
    Ok(())
}
