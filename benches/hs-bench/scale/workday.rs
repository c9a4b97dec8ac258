//! The load of a working day, whose rates grow with the tailnet.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::{Activity, Figure};
use hydrascale_kit::rest::Rest;
use tokio::time::{Instant, sleep, sleep_until};

use super::SETTLE;
use super::parts::{CLIENTS_MAX, Parts};
use crate::ci_node::CiNode;

/// Length of the measurement: each stream gets one ping in it.
const PERIOD: Duration = Duration::from_secs(25);
/// Numbers of nodes for which one laptop changes, and one CI node joins and leaves, in a period.
const NODES_PER_CHANGE: usize = 40;
const NODES_PER_VISIT: usize = 200;
/// Time for which a CI node stays.
const VISIT: Duration = Duration::from_secs(1);
/// Number of the first laptop.
const LAPTOPS_FROM: usize = 20;

/// Returns the CPU use of the replicas under that load, with their idle work.
pub(super) async fn measure(cluster: &Cluster, parts: &mut Parts, n: usize) -> Result<[Figure; 3]> {
    let rest = Rest::with_tls(cluster).await?;
    let changes = n / NODES_PER_CHANGE;
    let mut ci_nodes = CiNode::prepare(cluster, "ci", n / NODES_PER_VISIT).await?;
    let before = parts.converge().await?;
    sleep(SETTLE).await;
    let start = Instant::now();
    let visits = ci_nodes.len();
    let turn = |number: usize, count: usize| {
        sleep_until(start + (PERIOD - 2 * VISIT).mul_f64(number as f64 / count as f64))
    };
    let laptops = async {
        for number in 0..changes {
            turn(number, changes).await;
            let laptop = number * (n.min(CLIENTS_MAX) - LAPTOPS_FROM) / changes;
            parts.change_endpoint(LAPTOPS_FROM + laptop).await?;
        }
        sleep_until(start + PERIOD).await;
        Ok(())
    };
    let visits = ci_nodes.iter_mut().enumerate().map(async |(number, node)| {
        turn(number, visits).await;
        node.join().await?;
        sleep(VISIT).await;
        node.leave(&rest).await
    });
    let load = async { tokio::try_join!(laptops, try_join_all(visits)).map(drop) };
    let busy = Activity::during(&cluster.pids(), load).await?;
    let bytes = parts.converge().await?.bytes - before.bytes;
    let percent = || busy.iter().map(|activity| activity.share() * 100.0);
    Ok([
        Figure::new("workday cpu", percent().sum(), "% of a core"),
        Figure::new(
            "workday cpu of the busiest replica",
            percent().fold(0.0, f64::max),
            "% of a core",
        ),
        Figure::new("workday traffic", bytes as f64 / PERIOD.as_secs_f64(), "B/s"),
    ])
}
