//! Token refresh, with a provider that rotates its refresh tokens.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::sso::Sso;
use hydrascale_kit::wait::until;

const LIMIT: Duration = Duration::from_secs(30);

pub(crate) async fn follows(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "\n  refresh_interval: 3s").await?;
    let laptop = sso.join("laptop", "carol", "").await?;
    // Each fault follows a finished refresh, so that it loses no rotated token.
    change_group(&mut sso, "first").await?;
    sso.tailnet.kill_leader().await?;
    change_group(&mut sso, "second").await?;
    sso.provider.stop().await?;
    expect(&mut sso, "cluster status", "token refresh").await?;
    ensure!(laptop.status().await?["BackendState"] == "Running", "an outage suspended the user");
    sso.provider.restart().await?;
    change_group(&mut sso, "third").await?;

    sso.provider.set_disabled("carol", true)?;
    laptop.expect_state("NeedsLogin").await?;
    sso.provider.set_disabled("carol", false)?;
    laptop.expect_state("Running").await?;
    change_group(&mut sso, "fourth").await
}

/// This provider refuses the token of a disabled account like the token of an ended session.
pub(crate) async fn grace(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "\n  refresh_interval: 2s").await?;
    let laptop = sso.join("laptop", "carol", "").await?;
    let phone = sso.join("phone", "dave", "").await?;
    sso.provider.set_disabled("carol", true)?;
    sso.provider.set_disabled("dave", true)?;
    expect(&mut sso, "cluster status", "2 users must log in again").await?;
    laptop.expect("status", "To keep your access, log in before").await?;
    laptop.reach("phone").await?;
    sso.tailnet.administer("oidc grace end").await?;
    phone.expect_state("NeedsLogin").await?;
    sso.tailnet.administer("oidc grace lift").await?;
    phone.expect_state("Running").await?;
    laptop.reach("phone").await
}

async fn change_group(sso: &mut Sso, group: &str) -> Result<()> {
    sso.provider.set_groups("carol", &[group])?;
    expect(sso, "users list", &format!("group:{group}@default")).await
}

async fn expect(sso: &mut Sso, command: &str, text: &str) -> Result<()> {
    let look = async || {
        let answer = sso.tailnet.administer(command).await.ok()?;
        answer.to_string().contains(text).then_some(())
    };
    until(text, LIMIT, look).await.map(drop)
}
