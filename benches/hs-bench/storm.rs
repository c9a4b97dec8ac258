//! Row `storm`: all nodes join an empty tailnet at the same moment, and every node sees every other.

use std::time::Instant;

use anyhow::Result;
use hydrascale_benches::floor;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::fleet::{Fleet, Policy, Start, Traffic};
use hydrascale_kit::load::{Figure, cpu_time};
use hydrascale_kit::{fleet, runner};

use crate::bench::{Bench, Sample, Side};

/// Options of the clusters that serve a fleet.
pub(crate) const OPTIONS: Options = Options { tls: Tls::Replicas, ..Options::PRODUCTION };

const WORKLOAD: &str = "storm";
const SIZES: [usize; 4] = [250, 500, 1000, 2000];
/// Size that gets [`PAIRS`] pairs; the others get one.
const MAIN_SIZE: usize = 1000;
const PAIRS: usize = 5;
const CPU: &str = "cpu";

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let pairs = if n == MAIN_SIZE { PAIRS } else { 1 };
        for pair in bench.missing_pairs(WORKLOAD, n, pairs) {
            let mut samples = Vec::new();
            for side in bench.sides(&[Side::Current, Side::Baseline]) {
                let (figures, traffic) = join(bench, side, n).await?;
                samples.extend(Sample::all(WORKLOAD, n, side, &figures));
                if side == Side::Current && !bench.sides(&[Side::Floor]).is_empty() {
                    let least = least_cpu(bench, n, traffic).await?;
                    samples.extend(Sample::all(WORKLOAD, n, Side::Floor, &[least]));
                }
            }
            bench.record(pair, &samples)?;
        }
    }
    Ok(())
}

async fn join(bench: &Bench, side: Side, n: usize) -> Result<(Vec<Figure>, Traffic)> {
    let cluster = bench.cluster(side, 3, OPTIONS).await?;
    let mut fleet = Fleet::new(fleet::prepare(&cluster, Policy::AllowAll, n).await?).await?;
    let pids = cluster.pids();
    let own = [std::process::id()];
    let start = Start { server: None, at_once: true, reconnects: true };
    let work = async {
        let server_before = cpu_time(&pids)?;
        let generator_before = cpu_time(&own)?;
        let begin = Instant::now();
        fleet.connect(start).await;
        anyhow::Ok(vec![
            Figure::seconds("wall", fleet.converge().await? - begin),
            Figure::seconds(CPU, cpu_time(&pids)? - server_before),
            Figure::seconds("generator cpu", cpu_time(&own)? - generator_before),
        ])
    };
    let mut figures = bench.profiled(WORKLOAD, &pids, work).await??;
    let traffic = fleet.traffic();
    figures.extend(traffic.figures(n));
    Ok((figures, traffic))
}

/// Returns the CPU time of `n` handshakes, and of sealing and writing the given messages.
async fn least_cpu(bench: &Bench, n: usize, traffic: Traffic) -> Result<Figure> {
    runner::wait_until_alone().await?;
    let handshakes = floor::handshake_cpu()?.mul_f64(n as f64);
    let sealing = floor::seal_cpu_per_byte()? * traffic.bytes as f64;
    let write_loop = floor::write_loop(&bench.executable(Side::Floor)?, n, floor::DELTA_BYTES)?;
    let writes = write_loop.cpu.mul_f64(traffic.messages as f64 / n as f64);
    Ok(Figure::new(CPU, (handshakes + writes).as_secs_f64() + sealing, "s"))
}
