//! Row `tailnets`: cost of idle tailnets, and fairness between two.

mod fairness;
pub(crate) mod hostile;

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::FutureExt as _;
use hydrascale_benches::closed_loop;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::{Activity, Figure};
use hydrascale_kit::rest::Rest;
use serde_json::json;
use tokio::time::sleep;

use crate::bench::{Bench, OPTIONS, Sample, Side};
use crate::small::idle_figures;

const IDLE: &str = "tailnets-idle";
const TAILNETS: usize = 10_000;
/// Number of tailnets that are created at a time.
const AT_A_TIME: usize = 32;
/// Time after the last change in which the replicas finish their work and release memory.
const SETTLE: Duration = Duration::from_secs(10);
const SECONDS: Duration = Duration::from_secs(30);

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[TAILNETS]) {
        for pair in bench.missing_pairs(IDLE, n, 1) {
            bench.record(pair, &measure_idle(bench, n).await?)?;
        }
    }
    fairness::run(bench).await
}

/// Returns the figures of a cluster with `n` additional tailnets, and as [`Side::Floor`] the
/// figures of the same cluster before it had them.
async fn measure_idle(bench: &Bench, n: usize) -> Result<Vec<Sample>> {
    let cluster = bench.cluster(Side::Current, 3, OPTIONS).await?;
    let rest = as_operator(&cluster, Rest::with_tls(&cluster).await?).await?;
    let without = idle(bench, &cluster).await?;
    let before = memory(&cluster)?;
    let create = async |number| create(&rest, &format!("idle{number}")).await;
    let rate = closed_loop(AT_A_TIME, (0..n).map(create)).await?;
    let mut with = idle(bench, &cluster).await?;
    let growth = memory(&cluster)?
        .into_iter()
        .zip(before)
        .map(|(after, before)| after.saturating_sub(before));
    let each = growth.max().unwrap_or_default() as f64 / n as f64;
    with.push(Figure::new("resident per tailnet", each / 1024.0, "KiB"));
    with.push(Figure::new("creations", rate.per_second, "1/s"));
    let sides = [(Side::Current, with), (Side::Floor, without)];
    let samples = sides.map(|(side, figures)| Sample::all(IDLE, n, side, &figures));
    Ok(samples.concat())
}

async fn idle(bench: &Bench, cluster: &Cluster) -> Result<Vec<Figure>> {
    sleep(SETTLE).await;
    let pids = cluster.pids();
    let work = Activity::during(&pids, sleep(bench.seconds(SECONDS)).map(Ok));
    idle_figures(cluster, &bench.profiled(IDLE, &pids, work).await??)
}

/// Returns the resident bytes of each replica.
fn memory(cluster: &Cluster) -> Result<Vec<u64>> {
    let replicas = cluster.replicas().iter();
    replicas.map(|replica| replica.memory("VmRSS")).collect()
}

/// Gives `rest` an API key with the scope `tailnets`, which the default key lacks.
async fn as_operator(cluster: &Cluster, mut rest: Rest) -> Result<Rest> {
    let words = ["apikeys", "create", "--scope=tailnets"];
    let made = cluster.replica(0)?.command(&words).await?;
    let key = made.as_str().or_else(|| made["apiKey"].as_str());
    key.context("no API key")?.clone_into(&mut rest.key);
    Ok(rest)
}

/// Creates a tailnet with the default quotas.
async fn create(operator: &Rest, name: &str) -> Result<()> {
    let created = operator.ok("POST", "/tailnet", json!({ "name": name }));
    created.await.map(drop)
}

/// Creates a tailnet, and returns an API key of it.
async fn create_with_key(operator: &Rest, name: &str) -> Result<String> {
    create(operator, name).await?;
    // The paths of `Rest` are relative to `/api/v1`.
    let path = format!("/../../t/{name}/api/v1/apikey");
    let body = json!({ "expiration": "2999-01-01T00:00:00Z" });
    let made = operator.ok("POST", &path, body).await?;
    Ok(made["apiKey"].as_str().context("no API key")?.to_owned())
}
