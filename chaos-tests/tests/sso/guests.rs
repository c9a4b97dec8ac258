//! A guest with the official client.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::time_of;
use hydrascale_kit::sso::Sso;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// Shorter than the time after which a replica without a quorum sends its clients away.
const LAST_ACCESS: Duration = Duration::from_secs(12);
/// Time that a loaded machine may need to deliver the end, and to open a connection.
const TOLERANCE: Duration = Duration::from_secs(5);

pub(crate) async fn one_port_until_the_end(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "\n  guests: only").await?;
    let listeners =
        [TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?];
    let (open, closed) = (listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port());
    let policy = json!({
        "groups": {"group:contractors": []},
        "tagOwners": {"tag:db": []},
        "grants": [
            {"src": ["*", "autogroup:member", "100.64.0.0/10"], "dst": ["*"], "ip": ["*"]},
            {"src": ["group:contractors"], "dst": ["tag:db"], "ip": [open.to_string()]},
        ],
    });
    sso.tailnet.set_policy(&policy).await?;
    let mut options = sso.tailnet.client("db");
    options.auth_key = sso.tailnet.create_key("--tags tag:db").await?;
    let db = sso.tailnet.join_through(0, &options).await?;
    let _wiki = sso.tailnet.join("wiki", "").await?;

    context.step("the guest accepts the invitation, and connects a device");
    let invited = sso
        .tailnet
        .administer("users invite carol@example.com --group group:contractors --for 30d")
        .await?;
    let link = invited["link"].as_str().context("no link")?;
    sso.browser.sign_in(link, "carol").await?.expect(200, "Accept this invitation")?;
    sso.browser.click("Accept").await?.expect(200, "tailscale up")?;
    sso.browser.open(link).await?.expect(410, "already accepted")?;
    let laptop = sso.join("laptop", "carol", "").await?;
    laptop.reach("db").await?;
    ensure!(laptop.peer("wiki").await.is_err(), "the guest sees the wiki");
    let api = laptop.local_api();
    let connects = async |port| matches!(timeout(TOLERANCE, api.dial("db", port)).await, Ok(Ok(_)));
    ensure!(connects(open).await && !connects(closed).await, "the guest has other ports");

    context.step("the access ends on the last replica");
    let user = sso
        .tailnet
        .administer(&format!("users set-end carol@example.com {}s", LAST_ACCESS.as_secs()))
        .await?;
    let end = SystemTime::from(time_of(&user["endsAt"])?);
    sso.tailnet.cluster.kill(1).await?;
    sso.tailnet.cluster.kill(2).await?;
    ensure!(SystemTime::now() < end, "the access has ended before the quorum");
    hydrascale_kit::wait::until(
        "the server drops the guest",
        LAST_ACCESS + TOLERANCE,
        async || db.peer("laptop").await.is_err().then_some(()),
    )
    .await?;
    ensure!(SystemTime::now() >= end, "the access has ended early");
    ensure!(!connects(open).await, "a new connection was accepted");
    Ok(())
}
