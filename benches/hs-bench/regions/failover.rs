//! Time from the failure of the leader at site A to the next write at one of the other sites.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hydrascale_kit::network::sites::{A, B, C};
use hydrascale_kit::wait;
use tokio::time::{interval, sleep, timeout};

use super::deployment::{Deployment, STEP_LIMIT, Writer};
use super::measure::median_and_slowest;
use super::part::wait_for_turn;
use crate::bench::{Bench, Side};

const FAULTS: usize = 10;
/// Time after which a failover counts as this long.
const CAP: Duration = Duration::from_secs(12);
/// Interval between two writes at one site after the fault.
const EVERY: Duration = Duration::from_millis(40);
/// Time limit of one write, which bounds the number of open connections.
const WRITE_LIMIT: Duration = Duration::from_secs(4);
/// Duration of the writes before a fault.
const BEFORE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process is killed, and its host resets the connections.
    Kill,
    /// No packet leaves or reaches the site.
    SiteLoss,
}

pub(super) async fn run(
    bench: &Bench,
    side: Side,
    entries: usize,
    fault: Fault,
    loss: f64,
) -> Result<Vec<f64>> {
    let mut deployment = Deployment::start(bench, side, entries).await?;
    let writer = deployment.writer(entries).await?;
    wait_for_turn().await?;
    let faults = bench.samples(FAULTS);
    let mut gaps = Vec::new();
    let mut capped = 0;
    loop {
        wait::until_ok("site A leads steadily", STEP_LIMIT, async || {
            settle(&deployment, &writer, loss).await
        })
        .await?;
        let begin = Instant::now();
        if fault == Fault::SiteLoss {
            deployment.network().cut_site(A);
        }
        deployment.kill(A).await?;
        capped += usize::from(timeout(CAP, next_write(&writer)).await.is_err());
        let gap = begin.elapsed().min(CAP);
        bench.context().measured("next write", format!("{gap:.2?}"));
        gaps.push(gap);
        // Once most runs have reached the cap, further ones cannot change the median.
        if gaps.len() == faults || capped > faults / 2 {
            break;
        }
        deployment.network().heal();
        deployment.network().change_links(|link| link.loss = 0.0);
        deployment.up(A).await?;
    }
    let [median, slowest] = median_and_slowest(gaps);
    Ok(vec![median, slowest, capped as f64])
}

/// Moves the leader to site A, turns the packet loss on, and writes for a while.
async fn settle(deployment: &Deployment, writer: &Writer, loss: f64) -> Result<()> {
    let write = async || tokio::try_join!(writer.write(B), writer.write(C));
    deployment.network().change_links(|link| link.loss = 0.0);
    deployment.lead_at_a().await?;
    timeout(WRITE_LIMIT, write()).await??;
    deployment.network().change_links(|link| link.loss = loss);
    let begin = Instant::now();
    while begin.elapsed() < BEFORE {
        write().await?;
    }
    // The fault must not have a fixed position between two heartbeats.
    sleep(Duration::from_millis(rand::random_range(0..300))).await;
    ensure!(deployment.leader().await? == A, "the leader has left site A");
    Ok(())
}

/// Writes at both remaining sites, without waiting for responses, until one write succeeds.
async fn next_write(writer: &Writer) {
    let mut ticks = interval(EVERY);
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => open.extend([B, C].map(|site| timeout(WRITE_LIMIT, writer.write(site)))),
            Some(result) = open.next() => if matches!(result, Ok(Ok(()))) {
                return;
            },
        }
    }
}
