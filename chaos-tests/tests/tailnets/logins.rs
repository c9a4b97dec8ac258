//! Choice of the tailnet by a system policy, and single sign-on in an additional tailnet.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::Sso;
use hydrascale_kit::{Context, wait};
use serde_json::json;

use super::commands::{approve, check_refused, create_tailnet, names, run, start_single, text};

/// A replica stores the records without an actor once a minute.
const RECORD_LIMIT: Duration = Duration::from_secs(90);

pub(super) async fn required_tailnet(context: Context) -> Result<()> {
    let (cluster, _balancer) = start_single(&context).await?;
    let first_key = cluster.create_auth_key("alice").await?;
    let key = create_tailnet(&cluster, "acme").await?;
    let globex_key = create_tailnet(&cluster, "globex").await?;
    for (hostname, key) in [("first", first_key), ("globex", globex_key)] {
        let client = start_managed(&context, hostname).await?;
        let login = client.up(&format!("--auth-key={key}")).await;
        check_refused(login, "requires the tailnet acme")?;
    }
    let kiosk = start_managed(&context, "kiosk").await?;
    kiosk.up(&format!("--auth-key={key}")).await?;

    // Without a key, the policy chooses the tailnet at the plain URL.
    let laptop = start_managed(&context, "laptop").await?;
    approve(&cluster, &laptop.begin_login("").await?, "acme").await?;
    laptop.reach("kiosk").await?;
    for name in ["default", "globex"] {
        let nodes = names(&cluster, &format!("nodes list --tailnet {name}")).await?;
        ensure!(nodes.is_empty(), "{name} has {nodes:?}");
    }
    Ok(())
}

/// Starts a client whose system policy requires the tailnet `acme`.
async fn start_managed(context: &Context, hostname: &str) -> Result<Tailscaled> {
    let options = ClientOptions::new(context, hostname, &Balancer::url(), "");
    let client = Tailscaled::start(Program::Tailscale, &options).await?;
    let policy = json!({"Tailnet": "required:acme"});
    std::fs::write(client.home().join("syspolicy.json"), policy.to_string())?;
    client.restart(Program::Tailscale).await
}

/// The first tailnet admits every account, and its administrators are the group `ops`.
pub(super) async fn single_sign_on(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "\n  roles: {admin: [ops]}").await?;
    sso.provider.set_groups("carol", &["ops", "acme-audit"])?;
    sso.provider.set_groups("dave", &["ops"])?;
    sso.tailnet.administer("tailnets create acme").await?;
    let options = ClientOptions {
        control_url: format!("{}/t/acme", Balancer::url()),
        ..sso.tailnet.client("laptop")
    };
    let laptop = Tailscaled::start(Program::Tailscale, &options).await?;
    let link = laptop.begin_login("").await?;
    let page = sso.browser.open(&link).await?;
    page.expect(200, "--tailnet acme")?;
    ensure!(!page.text.contains("Sign in with"), "{}", page.text);

    let rules = "--users carol@example.com --role auditor=acme-audit";
    sso.tailnet.administer(&format!("tailnets sso set acme {rules}")).await?;
    sso.tailnet.kill_leader().await?;
    let page = sso.browser.sign_in(&link, "dave").await?;
    page.expect(403, "not allowed")?;
    sso.confirm(&link, "carol").await?.expect(200, "")?;
    laptop.expect_status("laptop.acme.ts.internal").await?;

    let desktop = sso.join("desktop", "carol", "").await?;
    desktop.expect_status("desktop.tail.test").await?;
    check_only_user(&sso.tailnet.cluster, "acme", "auditor").await?;
    check_only_user(&sso.tailnet.cluster, "default", "admin").await
}

/// Checks that `carol` is the only user of a tailnet who has a role, and that it is this one.
async fn check_only_user(cluster: &Cluster, tailnet: &str, role: &str) -> Result<()> {
    let users = run(cluster, &format!("users role list --tailnet {tailnet}")).await?;
    let listed = users.as_array().context("the output is not a list")?.iter();
    let with_role = Vec::from_iter(listed.filter(|user| user["role"] != "member"));
    ensure!(with_role.len() == 1, "{users}");
    ensure!(with_role[0].to_string().contains("carol"), "{users}");
    ensure!(text(&with_role[0]["role"])? == role, "{users}");
    Ok(())
}

pub(super) async fn refused_stranger(context: Context) -> Result<()> {
    let mut sso = Sso::start(&context, "").await?;
    sso.tailnet.administer("tailnets create acme").await?;
    sso.tailnet.administer("tailnets sso set acme --users carol@example.com").await?;
    let options = ClientOptions {
        control_url: format!("{}/t/acme", Balancer::url()),
        ..sso.tailnet.client("bait")
    };
    let bait = Tailscaled::start(Program::Tailscale, &options).await?;
    let link = bait.begin_login("").await?;
    sso.browser.sign_in(&link, "dave").await?.expect(403, "not allowed")?;
    check_anonymous_refusal(&sso.tailnet.cluster).await
}

/// Checks that the audit log of `acme` has the refusal of `dave`, but not his account or address.
async fn check_anonymous_refusal(cluster: &Cluster) -> Result<()> {
    wait::until_ok("an anonymous record of the refusal", RECORD_LIMIT, async || {
        let log = run(cluster, "audit list --tailnet acme").await?;
        ensure!(!log.to_string().contains("dave"), "{log}");
        let mut records = log.as_array().into_iter().flatten();
        let refusal = records
            .find(|record| record.to_string().contains("not allowed in this tailnet"))
            .with_context(|| format!("no refusal in {log}"))?;
        ensure!(refusal["source"].as_str().is_none_or(str::is_empty), "{refusal}");
        Ok(())
    })
    .await
}
