//! Row `burst`: more nodes join at once than the replicas can serve, and none may lose its stream.

use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::Policy;
use hydrascale_kit::load::{Figure, Streams};
use hydrascale_kit::{fleet, wait};

use crate::bench::{Bench, OPTIONS, Side};

const WORKLOAD: &str = "burst";
const NODES: usize = 4000;
/// Time limit until an overloaded replica returns its metrics.
const SCRAPE_LIMIT: Duration = Duration::from_secs(10);
/// Parts of the names of the metrics that say why a replica has ended streams.
const REASONS: [&str; 4] = ["map_ends", "mapresponse_ended", "bound_hits", "raft_term"];

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    bench.once(WORKLOAD, &[NODES], async |n| measure(bench, n).await).await
}

async fn measure(bench: &Bench, n: usize) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(Side::Current, 3, OPTIONS).await?;
    let load = Streams {
        plan: fleet::prepare(&cluster, Policy::AllowAll, n).await?,
        at_once: true,
        idle: Duration::ZERO,
        changes: 0,
        pids: cluster.pids(),
    };
    let figures = bench.profiled(WORKLOAD, &cluster.pids(), load.run()).await?;
    if figures.is_err() {
        print_reasons(&cluster).await;
    }
    Ok(figures?.into_iter().map(|(_, figure)| figure).collect())
}

async fn print_reasons(cluster: &Cluster) {
    for replica in cluster.replicas() {
        let scrape = async || replica.metrics().await.ok();
        let Ok((metrics, _)) = wait::until("metrics", SCRAPE_LIMIT, scrape).await else {
            continue;
        };
        let counted =
            metrics.lines().filter(|line| !line.starts_with('#') && !line.ends_with(" 0"));
        for line in counted.filter(|line| REASONS.iter().any(|reason| line.contains(reason))) {
            println!("     {}: {line}", replica.client_address());
        }
    }
}
