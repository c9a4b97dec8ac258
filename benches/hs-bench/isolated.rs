//! Rows that share one fleet in which users do not see each other, because building it takes longer
//! than most of the measurements.

mod memory;
pub(crate) mod prober;
mod reconnect;
pub(crate) mod revoker;
pub(crate) mod workday;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_benches::floor;
use hydrascale_kit::fleet::{Fleet, Start};
use hydrascale_kit::load::{Figure, cpu_time};
use hydrascale_kit::{fleet, runner};

use self::memory::Memory;
use self::workday::Workday;
use crate::bench::{Bench, Sample, Side};
use crate::storm::OPTIONS;

/// The rows in the order in which they use a fleet.
pub(crate) const ROWS: [&str; 7] = [JOINS, MEMORY, IDLE, FAN_OUT, WORKDAY, FILTERS, RECONNECT];
const JOINS: &str = "joins";
const MEMORY: &str = "memory";
const IDLE: &str = "idle";
const FAN_OUT: &str = "fan-out";
const WORKDAY: &str = "workday";
const FILTERS: &str = "filters";
const RECONNECT: &str = "reconnect";

const SIZES: [usize; 4] = [1000, 2500, 5000, 10_000];
/// Time after the last message in which the replicas finish their work and release memory.
const SETTLE: Duration = Duration::from_secs(5);
/// Time in which each idle stream gets about one keep-alive.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(60);
const CHANGES: u32 = 30;
const CPU_PER_CHANGE: &str = "cpu per change";

/// One run of all sides.
struct Pair<'a> {
    bench: &'a Bench,
    n: usize,
    number: usize,
    /// Rows that lack this pair.
    rows: Vec<&'static str>,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let wanted = ROWS.into_iter().filter(|row| bench.wants(row));
        let missing: Vec<_> =
            wanted.map(|row| (row, bench.missing_pairs(row, n, pairs(row, n)))).collect();
        let numbers: BTreeSet<usize> = missing.iter().flat_map(|(_, all)| all).copied().collect();
        for number in numbers {
            let lacking = missing.iter().filter(|(_, all)| all.contains(&number));
            let rows = Vec::from_iter(lacking.map(|(row, _)| *row));
            // `memory` needs nodes that register before they connect, and `joins` others.
            for rows in rows.chunk_by(|one, next| (*one, *next) != (JOINS, MEMORY)) {
                let pair = Pair { bench, n, number, rows: rows.to_vec() };
                bench.record(number, &pair.measure().await?)?;
            }
        }
    }
    Ok(())
}

/// Returns the number of pairs of a row at size `n`.
fn pairs(row: &str, n: usize) -> usize {
    match (row, n) {
        (_, 10_000) => 3,
        (FAN_OUT, 1000) => 5,
        (WORKDAY, 1000) => 3,
        // A figure needs a whole period of keep-alives, which is too long for each size of a plot.
        (IDLE | WORKDAY | FILTERS, 2500 | 5000) => 0,
        _ => 1,
    }
}

/// Returns the share of a core that the processes use while the clients only read their streams.
async fn idle_share(fleet: &mut Fleet, pids: &[u32], duration: Duration) -> Result<f64> {
    let before = cpu_time(pids)?;
    let begin = Instant::now();
    fleet.hold(duration).await?;
    Ok((cpu_time(pids)? - before).div_duration_f64(begin.elapsed()))
}

impl Pair<'_> {
    async fn measure(&self) -> Result<Vec<Sample>> {
        let mut samples = Vec::new();
        for side in self.bench.sides(&[Side::Current, Side::Baseline]) {
            samples.extend(self.measure_side(side).await?);
        }
        // After the fleets: with their sockets, the write loop would exceed the limit of open files.
        if self.has(FAN_OUT) && !self.bench.sides(&[Side::Floor]).is_empty() {
            samples.extend(self.samples(FAN_OUT, Side::Floor, &self.write_loop().await?));
        }
        Ok(samples)
    }

    async fn measure_side(&self, side: Side) -> Result<Vec<Sample>> {
        let mut cluster = self.bench.cluster(side, 3, OPTIONS).await?;
        if self.has(RECONNECT) {
            reconnect::check_capacity(&cluster, self.n)?;
        }
        let pids = cluster.pids();
        let mut memory = Memory::of_empty(&pids)?;
        let plan = fleet::prepare(&cluster, self.bench.policy(), self.n);
        let mut fleet = Fleet::new(self.timed(side, "created the users", plan).await?).await?;
        let mut samples = Vec::new();
        if !self.has(JOINS) {
            self.timed(side, "registered the nodes", fleet.register()).await?;
        }
        if self.has(MEMORY) {
            fleet.hold(SETTLE).await?;
            memory.note_nodes(&pids)?;
        }
        if self.needs_spread_streams() {
            let figures =
                self.timed(side, "opened the streams", self.connect(&mut fleet, &pids)).await?;
            if self.has(JOINS) {
                samples.extend(self.samples(JOINS, side, &figures));
            }
            fleet.hold(SETTLE).await?;
        }
        let retries = fleet.traffic().retries;
        if self.has(MEMORY) {
            samples.extend(self.samples(MEMORY, side, &memory.figures(&pids, self.n)?));
        }
        if self.has(IDLE) {
            samples.extend(self.samples(IDLE, side, &[self.idle(&mut fleet, &pids).await?]));
        }
        if self.has(FAN_OUT) {
            samples.extend(self.samples(FAN_OUT, side, &self.fan_out(&mut fleet, &pids).await?));
        }
        if self.has(WORKDAY) || self.has(FILTERS) {
            let day = Workday::prepare(&cluster, &mut fleet).await?;
            samples.extend(self.workday(side, day, &pids).await?);
        }
        let lost = fleet.traffic().retries - retries;
        ensure!(lost == 0, "{side} lost streams during a measurement: {lost} retries");
        if self.has(RECONNECT) {
            samples.extend(reconnect::measure(self, side, &mut cluster, &mut fleet).await?);
        }
        Ok(samples)
    }

    /// Opens all streams, and returns the cost until all netmaps are complete.
    async fn connect(&self, fleet: &mut Fleet, pids: &[u32]) -> Result<[Figure; 2]> {
        let work = async {
            let before = cpu_time(pids)?;
            let begin = Instant::now();
            // An overloaded replica may end streams while the fleet is built.
            let start = Start { reconnects: true, ..Start::default() };
            fleet.connect(start).await;
            let complete = fleet.converge().await?;
            let cpu = (cpu_time(pids)? - before) / u32::try_from(self.n)?;
            Ok([Figure::millis("cpu per node", cpu), Figure::seconds("wall", complete - begin)])
        };
        match self.has(JOINS) {
            true => self.bench.profiled(JOINS, pids, work).await?,
            false => work.await,
        }
    }

    async fn workday(&self, side: Side, mut day: Workday<'_>, pids: &[u32]) -> Result<Vec<Sample>> {
        let mut samples = Vec::new();
        if self.has(WORKDAY) {
            let figures = self.bench.profiled(WORKDAY, pids, day.changes()).await??;
            samples.extend(self.samples(WORKDAY, side, &figures));
        }
        if self.has(FILTERS) {
            let figure = self.bench.profiled(FILTERS, pids, day.filters()).await??;
            samples.extend(self.samples(FILTERS, side, &[figure]));
        }
        Ok(samples)
    }

    async fn idle(&self, fleet: &mut Fleet, pids: &[u32]) -> Result<Figure> {
        let periods = if self.n < 10_000 { 1 } else { 2 };
        let duration = self.bench.seconds(KEEP_ALIVE_PERIOD * periods);
        let work = idle_share(fleet, pids, duration);
        let share = self.bench.profiled(IDLE, pids, work).await??;
        fleet.converge().await?;
        Ok(Figure::new("cpu", share * 100.0, "% of a core"))
    }

    async fn fan_out(&self, fleet: &mut Fleet, pids: &[u32]) -> Result<Vec<Figure>> {
        let idle_share = idle_share(fleet, pids, SETTLE).await?;
        let work = async {
            let before = cpu_time(pids)?;
            let begin = Instant::now();
            let mut figures = fleet.fan_out(CHANGES).await?.figures().to_vec();
            let cpu = cpu_time(pids)? - before;
            let above_idle = cpu.saturating_sub(begin.elapsed().mul_f64(idle_share));
            figures.push(Figure::millis(CPU_PER_CHANGE, above_idle / CHANGES));
            figures.push(Figure::millis("cpu per change with idle work", cpu / CHANGES));
            Ok(figures)
        };
        self.bench.profiled(FAN_OUT, pids, work).await?
    }

    async fn write_loop(&self) -> Result<[Figure; 2]> {
        runner::wait_until_alone().await?;
        let hs_load = self.bench.executable(Side::Floor)?;
        let least = floor::write_loop(&hs_load, self.n, floor::DELTA_BYTES)?;
        Ok([Figure::millis(CPU_PER_CHANGE, least.cpu), Figure::millis("last receiver", least.wall)])
    }

    /// Runs a step of the preparation, and prints its duration.
    async fn timed<T>(
        &self,
        side: Side,
        done: &str,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let begin = Instant::now();
        let result = work.await?;
        let n = self.n;
        let took = begin.elapsed();
        self.bench.context().step(&format!("{side}, n = {n}: {done} in {took:.1?}"));
        Ok(result)
    }

    fn has(&self, row: &str) -> bool {
        self.rows.contains(&row)
    }

    /// Returns true if a row needs streams on all replicas, as all except `reconnect` do.
    fn needs_spread_streams(&self) -> bool {
        self.rows != [RECONNECT]
    }

    fn samples(&self, row: &'static str, side: Side, figures: &[Figure]) -> Vec<Sample> {
        Sample::all(row, self.n, side, figures)
    }
}
