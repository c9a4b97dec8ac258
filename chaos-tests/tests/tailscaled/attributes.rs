//! Posture attributes and node attributes.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::{Context, wait};
use serde_json::json;
use tokio::time::sleep;

use crate::tailscaled::local_api::set_device_attributes;
use crate::tailscaled::tailnet::Tailnet;

const LIMIT: Duration = Duration::from_secs(60);
/// Unlike a TSMP ping, this one passes the packet filter.
const PING: &str = "ping --icmp --c=1 --timeout=1s 100.64.0.2";

pub(crate) async fn posture(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "postures": {
            "posture:safe": ["self:encrypted == true"],
            "posture:prod": ["custom:prod == true"],
        },
        "grants": [
            {"src": ["*"], "dst": ["*"], "ip": ["*"], "srcPosture": ["posture:safe", "posture:prod"]},
        ],
    });
    tailnet.set_policy(&policy).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let server = tailnet.join("server", "").await?;
    let report =
        async |value| set_device_attributes(&laptop, &json!({"self:encrypted": value})).await;
    let claim = set_device_attributes(&laptop, &json!({"custom:prod": true})).await;
    ensure!(format!("{claim:?}").contains("start with self:"), "{claim:?}");
    expect_no_access(&laptop, &server).await?;
    report(Some(true)).await?;
    laptop.expect(PING, "pong").await?;
    report(None).await?;
    expect_no_access(&laptop, &server).await?;

    tailnet.kill_leader().await?;
    wait::until("the attribute is stored", LIMIT, async || {
        sleep(Duration::from_millis(500)).await;
        report(Some(true)).await.ok()
    })
    .await?;
    laptop.expect(PING, "pong").await?;
    tailnet.administer("nodes posture set -i 1 self:encrypted false").await?;
    let refused = format!("{:?}", report(Some(true)).await);
    ensure!(refused.contains("set by an administrator"), "{refused}");
    expect_no_access(&laptop, &server).await?;
    tailnet.administer("nodes posture set -i 1 custom:prod").await?;
    laptop.expect(PING, "pong").await.map(drop)
}

async fn expect_no_access(laptop: &Tailscaled, server: &Tailscaled) -> Result<()> {
    server.expect_status("\"Peer\": null").await?;
    ensure!(laptop.run(PING).await.is_err(), "the server answers");
    Ok(())
}

pub(crate) async fn node_attributes(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let phone = tailnet.join("phone", "").await?;
    let policy = json!({"nodeAttrs": [{"target": ["alice@"], "app": {"a.test/b": ["by-policy"]}}]});
    tailnet.set_policy(&policy).await?;
    laptop.expect_status("by-policy").await?;
    tailnet.administer(r#"nodes attributes set -i 1 a.test/b ["per-node"]"#).await?;
    let own = laptop.expect_status("per-node").await?;
    ensure!(!own.contains("by-policy"), "the laptop has both: {own}");
    let other = phone.expect_status("by-policy").await?;
    ensure!(!other.contains("per-node"), "the phone has both: {other}");

    tailnet.kill_leader().await?;
    tailnet.administer("nodes attributes unset -i 1 a.test/b").await?;
    laptop.expect_status("by-policy").await.map(drop)
}
