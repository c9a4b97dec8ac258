//! A provider that fails or changes, and a second implementation.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::Sso;
use hydrascale_kit::{Context, wait};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::sso::checks::{EXPIRY, LIFETIME, alarm, audited, online};

/// Unlike the first provider, this one has no PKCE and an issuer that ends in a slash.
const ZITADEL: &str = "
  providers:
    zitadel:
      issuer: http://127.0.0.1:9998/
      client_id: web
      admit_all: true
      client_secret_path: ../zitadel.secret
      refresh_interval: 1s";
const WAIT_LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn outage_and_rotation(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, EXPIRY).await?;
    let (laptop, link) = sso.begin("laptop", "").await?;
    sso.browser.open(&link).await?;
    sso.browser.click("Sign in with").await?;
    // Every replica has the old key, and the provider restarts in the middle of a login.
    sso.provider.rotate_keys().await?;
    sso.browser.submit_login("carol").await?.expect(200, "laptop")?;
    sso.browser.click("Connect this device").await?;
    online(&mut sso.tailnet, &laptop, "carol@example.com", LIFETIME).await?;

    sso.provider.stop().await?;
    for index in 0..3 {
        sso.tailnet.cluster.kill(index).await?;
        sso.tailnet.cluster.up(index).await?;
    }
    sso.tailnet.balancer.wait_checked().await?;
    let (phone, link) = sso.begin("phone", "").await?;
    sso.browser.open(&link).await?;
    sso.browser.click("Sign in with").await?.expect(503, "is not responding")?;
    sso.tailnet.join("server", "").await?.reach("laptop").await?;
    alarm(&mut sso.tailnet, true).await?;
    audited(&mut sso.tailnet, "refused", &["phone"]).await?;

    sso.provider.restart().await?;
    sso.confirm(&link, "dave").await?;
    online(&mut sso.tailnet, &phone, "dave@example.com", LIFETIME).await?;
    alarm(&mut sso.tailnet, false).await
}

pub(crate) async fn two_providers(context: Context) -> Result<()> {
    let mut zitadel = start_zitadel(&context).await?;
    let mut sso = Sso::start(&context, &format!("{EXPIRY}{ZITADEL}")).await?;
    let (laptop, link) = sso.begin("laptop", "").await?;
    let leader = sso.tailnet.cluster.leader().await?;
    sso.tailnet.balancer.route_to(|index| index == leader).await?;
    sso.browser.open(&link).await?;
    sso.browser.click("Sign in with zitadel").await?;
    sso.tailnet.kill_leader().await?;
    sso.tailnet.route_to_next().await?;
    // This provider keeps no session, so the request for an offline token needs a second login.
    sso.browser.submit_login("test-user2").await?;
    sso.browser.submit_login("test-user2").await?.expect(200, "laptop")?;
    sso.tailnet.route_to_next().await?;
    sso.browser.click("Connect this device").await?;
    let node = online(&mut sso.tailnet, &laptop, "test-user2@zitadel.ch", LIFETIME).await?;
    ensure!(node["user"]["providerId"] == "http://127.0.0.1:9998/id2", "{node}");

    // The same subject at another issuer is another user.
    let phone = sso.join("phone", "id2", "").await?;
    let other = online(&mut sso.tailnet, &phone, "id2@example.com", LIFETIME).await?;
    ensure!(other["user"]["id"] != node["user"]["id"], "the same user: {other}");
    phone.reach("laptop").await?;
    alarm(&mut sso.tailnet, false).await?;

    // After a restart this provider has a new signing key and knows no refresh token.
    zitadel.kill().await?;
    let _zitadel = start_zitadel(&context).await?;
    laptop.expect_state("NeedsLogin").await?;
    sso.browser.open(&laptop.begin_login("--force-reauth").await?).await?;
    sso.browser.click("Sign in with zitadel").await?;
    sso.browser.submit_login("test-user2").await?;
    sso.browser.submit_login("test-user2").await?;
    sso.browser.click("Connect this device").await?;
    online(&mut sso.tailnet, &laptop, "test-user2@zitadel.ch", LIFETIME).await.map(drop)
}

async fn start_zitadel(context: &Context) -> Result<Process> {
    std::fs::write(context.scratch().join("zitadel.secret"), "secret\n")?;
    let mut command = Command::new(Program::Zitadel.path());
    command.env_clear().env("REDIRECT_URI", Balancer::url() + "/oidc/callback");
    let process = Process::start("zitadel", command, &context.scratch().join("zitadel.log"))?;
    let listens = async || TcpStream::connect("127.0.0.1:9998").await.ok();
    wait::until("zitadel's server listens", WAIT_LIMIT, listens).await?;
    Ok(process)
}
