//! Delays that nodes see at site C, which is the farthest from the leader.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::sites::{A, C};
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::Regions;
use tokio::time::{sleep, timeout};

use super::deployment::{POLICIES, STEP_LIMIT, start_server};
use super::measure::median_and_slowest;
use super::part::wait_for_turn;
use crate::arguments::installed;
use crate::bench::{Bench, Side};

const SAMPLES: usize = 10;
/// Pause before each sample, in which the writes of the previous one commit.
const PAUSE: Duration = Duration::from_secs(1);
/// Relay region of the replica at site C.
const HOME: u32 = 3;

/// Measures the time from a node's report until its peer has read the new endpoint.
pub(super) async fn endpoint(bench: &Bench, side: Side, entries: usize) -> Result<Vec<f64>> {
    let regions = start(bench, side, Regions::OPTIONS, entries).await?;
    let (mut laptop, _stream) = regions.connect(C, "laptop").await?;
    let (_, mut peer) = regions.connect(C, "peer").await?;
    laptop.update("laptop", HOME, &["192.0.2.1:1"]).await?;
    let mut times = Vec::new();
    for sample in 0..bench.samples(SAMPLES) {
        sleep(PAUSE).await;
        let endpoint = format!("192.0.2.1:{}", 40_000 + sample);
        let endpoints = [endpoint.as_str()];
        let begin = Instant::now();
        let arrival = async {
            let delta = peer.until(|message| message.to_string().contains(&endpoint));
            timeout(STEP_LIMIT, delta).await.context("the peer did not get the endpoint")??;
            Ok(begin.elapsed())
        };
        let ((), took) = tokio::try_join!(laptop.update("laptop", HOME, &endpoints), arrival)?;
        times.push(took);
    }
    finish(bench, &regions, times).await
}

/// Measures the first `tailscale up` of official clients whose daemons already run.
pub(super) async fn up(
    bench: &Bench,
    side: Side,
    entries: usize,
    serves_port_80: bool,
) -> Result<Vec<f64>> {
    installed(Program::Tailscale)?;
    let blocks = if serves_port_80 { "http_listen_addr: $ADDRESS:80" } else { "" };
    let options = Options { tls: Tls::Replicas, blocks, ..Regions::OPTIONS };
    let regions = start(bench, side, options, entries).await?;
    let mut times = Vec::new();
    for sample in 0..bench.samples(SAMPLES) {
        let options = regions.client(C, &format!("laptop{sample}"))?;
        let client = Tailscaled::start(Program::Tailscale, &options).await?;
        sleep(PAUSE).await;
        let begin = Instant::now();
        client.up(&format!("--auth-key={}", regions.auth_key)).await?;
        times.push(begin.elapsed());
    }
    finish(bench, &regions, times).await
}

async fn start(bench: &Bench, side: Side, options: Options, entries: usize) -> Result<Regions> {
    let regions = start_server(bench, side, options, entries, POLICIES).await?;
    wait_for_turn().await?;
    Ok(regions)
}

async fn finish(bench: &Bench, regions: &Regions, times: Vec<Duration>) -> Result<Vec<f64>> {
    bench.context().measured("times", format!("{times:.2?}"));
    ensure!(regions.cluster.leader().await? == A, "the leader has left site A");
    Ok(median_and_slowest(times).into())
}
