//! SSH rules with `action: check`.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::network::netns;
use hydrascale_kit::program::Program;
use hydrascale_kit::ssh::{OUTPUT, has_run, line_with, log_in};
use hydrascale_kit::sso::Sso;
use serde_json::json;

pub(crate) async fn check(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "").await?;
    let laptop = sso.join("laptop", "carol", "").await?;
    let Sso { tailnet, browser, .. } = &mut sso;
    let policy = json!({
        "tagOwners": {"tag:server": []},
        "acls": [{"action": "accept", "src": ["carol@"], "dst": ["tag:server:22"]}],
        "ssh": [{"action": "check", "src": ["carol@"], "dst": ["tag:server"], "users": ["deploy"]}],
    });
    tailnet.set_policy(&policy).await?;
    let mut options = tailnet.client("server");
    options.auth_key = tailnet.create_key("--tags tag:server").await?;
    let server = tailnet.join_with(Program::Tailscale, &options, "--ssh").await?;
    netns::add_account("deploy", options.user, server.home())?;
    laptop.reach("server").await?;

    let login = log_in(&laptop)?;
    let line = line_with(&login, "/auth/").await?;
    let link = line.split_whitespace().last().context("no link")?;
    // The provider asks for the password although the browser has a session.
    browser.open(link).await?;
    browser.click("Sign in with").await?;
    let question = browser.submit_login("carol").await?;
    question.expect(200, "deploy")?;
    ensure!(!has_run(&login), "the login did not wait for the confirmation");

    tailnet.route_to_next().await?;
    browser.sign_in(link, "dave").await?.expect(403, "does not own")?;
    browser.sign_in(link, "carol").await?.expect(200, "deploy")?;
    tailnet.kill_leader().await?;
    ensure!(!has_run(&login), "another account approved the login");
    browser.click("Approve").await?.expect(200, "approved")?;
    line_with(&login, OUTPUT).await.map(drop)
}
