//! Throughput of the ingress, compared with a plain TCP forwarder beside the same `tailscaled`.
//!
//! An ingress node cannot reach port 443 of a node, so the policy changes between the downloads:
//! for the forwarder, the same `tailscaled` is an ordinary node.

use anyhow::{Result, ensure};
use hydrascale_kit::clients::LocalApi;
use hydrascale_kit::{Context, wait};
use serde_json::json;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::{INGRESS_IPS, LIMIT, NAME, Site, policy};

const ROUNDS: usize = 7;
const RATIO_MIN: f64 = 0.8;
/// Size of the forwarder's buffers, equal to the largest ones of the ingress.
const BUFFER_BYTES: usize = 64 * 1024;

pub(crate) async fn compare(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    let ingress = site.ingress(0, "--source-rate 100000 --node-rate 100000").await?;
    site.publish("443").await?;
    let [funnel_ip, forwarder_ip] = INGRESS_IPS;
    site.expect_page(funnel_ip, 443).await?;
    let node_ip = site.web.run("ip -4").await?.trim().to_owned();
    let listener = TcpListener::bind((forwarder_ip, 443)).await?;
    site.tasks.spawn(forward(listener, ingress.node.local_api(), node_ip));

    let ordinary = json!({"tagOwners": {"tag:ingress": []}});
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        let variants = [(funnel_ip, &policy(Some("443"))), (forwarder_ip, &ordinary)];
        for ((ip, policy), rates) in variants.into_iter().zip(&mut rates) {
            site.tailnet.set_policy(policy).await?;
            let url = format!("--http1.1 -o /dev/null --resolve {NAME}:443:{ip} https://{NAME}");
            let works = async || site.internet.curl(&format!("--max-time 2 {url}/")).await.ok();
            wait::until("the page is reachable", LIMIT, works).await?;
            // This succeeds once the path is direct.
            ingress.node.expect("ping --c=1 web", "pong").await?;
            let rate = site.internet.curl(&format!("-w %{{speed_download}} {url}/large")).await?;
            rates.push(rate.parse::<f64>()? * 8e-6);
        }
    }
    let [funnel, forwarder] = [("the ingress", 0), ("the forwarder", 1)].map(|(name, index)| {
        let rates = &mut rates[index];
        rates.sort_by(f64::total_cmp);
        let min = rates[0];
        let median = rates[ROUNDS / 2];
        let max = rates[ROUNDS - 1];
        context.measured(
            &format!("throughput of {name}"),
            format!("{median:.0} Mbit/s ({min:.0} to {max:.0})"),
        );
        median
    });
    let ratio = funnel / forwarder;
    context.measured("ratio of the medians", format!("{ratio:.2}"));
    ensure!(ratio >= RATIO_MIN, "the ingress has {ratio:.2} times the throughput of the forwarder");
    Ok(())
}

/// Copies the bytes of each connection to port 443 of the node, and does nothing else.
async fn forward(listener: TcpListener, api: LocalApi, node_ip: String) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        let api = api.clone();
        let node_ip = node_ip.clone();
        connections.spawn(async move {
            client.set_nodelay(true)?;
            let mut node = api.dial(&node_ip, 443).await?;
            copy_bidirectional_with_sizes(&mut client, &mut node, BUFFER_BYTES, BUFFER_BYTES)
                .await?;
            anyhow::Ok(())
        });
    }
}
