//! Figures of other rows, which show whether a cluster at one site pays for the support of several.

use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::load::Figure;

use super::part::wait_for_turn;
use crate::bench::{Bench, Side};
use crate::failover::kill_leaders;
use crate::small;

const KILLS: usize = 20;
/// Duration of the load after a kill. Without etcd, it can be shorter than in the row `failover`.
const AFTER: Duration = Duration::from_millis(1500);

pub(super) async fn failover(bench: &Bench, side: Side) -> Result<Vec<f64>> {
    let cluster = bench.cluster(side, 3, Options::PRODUCTION).await?;
    wait_for_turn().await?;
    select(&kill_leaders(cluster, bench.samples(KILLS), AFTER).await?, "p50")
}

pub(super) async fn idle_cpu(bench: &Bench, side: Side) -> Result<Vec<f64>> {
    wait_for_turn().await?;
    select(&small::measure(bench, side, 3, small::NODES).await?, "idle cpu")
}

fn select(figures: &[Figure], metric: &str) -> Result<Vec<f64>> {
    let figure = figures.iter().find(|figure| figure.metric == metric);
    Ok(vec![figure.with_context(|| format!("no figure {metric}"))?.value])
}
