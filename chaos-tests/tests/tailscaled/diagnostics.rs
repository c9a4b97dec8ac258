//! A healthy tailnet looks healthy, and is quiet.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::Mark;
use hydrascale_kit::program::is_tailscale_at_least;
use tokio::time::sleep;

use crate::tailscaled::tailnet::Tailnet;

/// Time for which the requests of idle clients are counted.
const MINUTE: Duration = Duration::from_secs(60);
/// Time in which clients report their new endpoints and home relays after a replica's death.
const SETTLING: Duration = Duration::from_secs(10);
/// Maximum number of map requests of an idle client in a minute.
const MAP_REQUESTS_MAX: usize = 3;
/// Part of the output of `debug derp` if a relay of the region works.
const CONNECTED: &str = "established a DERP connection";

pub(crate) async fn commands(context: Context) -> Result<()> {
    // `debug derp` reports a missing IPv6 address as an error, and up to 1.94 a pinned certificate.
    let options = Options { trusted_relays: true, dual_stack_relays: true, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let laptop = tailnet.join("laptop", "").await?;
    expect_healthy(&laptop).await?;
    // In 1.80.3, the command also dials the nodes with `STUNOnly`, and reports each attempt as an error.
    let success = match is_tailscale_at_least(94) {
        true => "\"Errors\": null",
        false => CONNECTED,
    };
    expect_relays(&laptop, &tailnet.cluster, success).await?;
    tailnet.kill_leader().await?;
    expect_healthy(&laptop).await?;
    // Each region also lists the relay of the dead replica, which is an error.
    expect_relays(&laptop, &tailnet.cluster, CONNECTED).await
}

/// The command waits 5 s for STUN from each relay that stands in, although the map turns that off.
async fn expect_relays(client: &Tailscaled, cluster: &Cluster, text: &str) -> Result<()> {
    let checks = cluster.running().map(async |(_, replica)| {
        let output = client.run(&format!("debug derp {}", replica.name())).await?;
        ensure!(output.contains(text), "no {text:?} in {output}");
        Ok(())
    });
    futures::future::try_join_all(checks).await.map(drop)
}

async fn expect_healthy(client: &Tailscaled) -> Result<()> {
    let address = client.run("ip -4").await?;
    client.resolve("laptop.tail.test", &address).await?;
    client.expect("netcheck", "UDP: true").await?;
    client.expect(&format!("whois {address}"), "alice").await?;
    client.expect("lock status", "NOT enabled").await?;
    client.expect_status("\"Health\": []").await.map(drop)
}

pub(crate) async fn quiet(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    tailnet.kill_leader().await?;
    let server = tailnet.join("server", "").await?;
    laptop.reach("server").await?;
    sleep(SETTLING).await;

    let logs = [laptop.process().log(), server.process().log()];
    let marks = logs.map(|log| log.mark());
    sleep(MINUTE).await;
    for (log, mark) in logs.into_iter().zip(marks) {
        let count = |mark| log.lines_since(mark, |line| line.contains("PollNetMap: stream=")).len();
        ensure!(count(Mark::START) > 0, "the client does not log its map requests");
        context.measured("map requests of an idle client in a minute", count(mark));
        ensure!(count(mark) <= MAP_REQUESTS_MAX, "see {}", log.path().display());
    }
    for (_, replica) in tailnet.cluster.running() {
        let metrics = replica.metrics().await?;
        let requests = metrics.lines().filter(|line| line.contains("noise_requests_total{"));
        // 503 is the answer during an election.
        let is_served = |line: &str| line.contains("status=\"20") || line.contains("status=\"503");
        let refused: Vec<_> = requests.filter(|line| !is_served(line)).collect();
        ensure!(refused.is_empty(), "requests were refused: {refused:?}");
    }
    Ok(())
}
