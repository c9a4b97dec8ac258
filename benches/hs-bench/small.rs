//! Row `small`: three replicas, and a single replica, with a few idle nodes.

use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::cluster::{Cluster, Replica};
use hydrascale_kit::costs::{Event, SmallTailnet};
use hydrascale_kit::load::{Activity, Figure, written_bytes};

use crate::bench::{Bench, OPTIONS, Side, VERSIONS};

/// Number of nodes of a small tailnet.
pub(crate) const NODES: usize = 20;
const SECONDS: Duration = Duration::from_secs(20);
const PAIRS: usize = 3;
const SECONDS_PER_DAY: f64 = 86_400.0;
const MIB: f64 = 1024.0 * 1024.0;

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[NODES]) {
        for (workload, replicas) in [("small", 3), ("small-single", 1)] {
            let one = async |side| measure(bench, side, replicas, n).await;
            bench.compare(workload, n, PAIRS, &VERSIONS, one).await?;
        }
    }
    Ok(())
}

/// Returns the figures of `replicas` replicas with `n` idle nodes.
async fn measure(bench: &Bench, side: Side, replicas: usize, n: usize) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(side, replicas, OPTIONS).await?;
    let mut tailnet = SmallTailnet::start(&cluster, n, 0).await?;
    let pids = cluster.pids();
    let seconds = bench.seconds(SECONDS).as_secs();
    let work = Activity::during(&pids, tailnet.run(Event::IdleSecond, seconds.try_into()?));
    let written = || -> Result<Vec<u64>> { pids.iter().copied().map(written_bytes).collect() };
    let before = written()?;
    let idle = bench.profiled("small", &pids, work).await??;
    let rates =
        written()?.into_iter().zip(before).zip(&idle).map(|((after, before), activity)| {
            (after - before) as f64 / activity.wall.as_secs_f64()
        });
    let most = rates.fold(0.0, f64::max) * SECONDS_PER_DAY / 1e6;
    let mut figures = idle_figures(&cluster, &idle)?;
    figures.push(Figure::new("idle writes to the busiest disk", most, "MB/day"));
    Ok(figures)
}

/// Returns the idle work of all replicas together, and their mean memory.
pub(crate) fn idle_figures(cluster: &Cluster, idle: &[Activity]) -> Result<Vec<Figure>> {
    let percent = || idle.iter().map(|activity| activity.share() * 100.0);
    let busiest = percent().fold(0.0, f64::max);
    let wake_ups = idle.iter().map(Activity::wake_up_rate).sum();
    Ok(vec![
        Figure::new("idle cpu", percent().sum(), "% of a core"),
        Figure::new("idle cpu of the busiest replica", busiest, "% of a core"),
        Figure::new("idle wake-ups", wake_ups, "1/s"),
        mean_size("resident per replica", cluster, |replica| replica.memory("VmRSS"))?,
        mean_size("anonymous per replica", cluster, |replica| replica.memory("RssAnon"))?,
    ])
}

/// Returns the mean of a number of bytes over the replicas.
pub(crate) fn mean_size(
    metric: &'static str,
    cluster: &Cluster,
    bytes: impl Fn(&Replica) -> Result<u64>,
) -> Result<Figure> {
    let sum = cluster.replicas().iter().map(bytes).sum::<Result<u64>>()?;
    let mean = sum as f64 / cluster.size() as f64;
    Ok(Figure::new(metric, mean / MIB, "MiB"))
}
