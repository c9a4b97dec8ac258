//! Devices that restart after their node or their tailnet was deleted.

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::program::Program;

use super::commands::{approve, check_refused, create_tailnet, names, run, start_single, text};

const REFUSAL: &str = "no longer in a tailnet";

pub(super) async fn current_client(context: Context) -> Result<()> {
    Box::pin(remove_and_restart(&context, Program::Tailscale)).await
}

pub(super) async fn oldest_client(context: Context) -> Result<()> {
    Box::pin(remove_and_restart(&context, Program::TailscaleOldest)).await
}

async fn remove_and_restart(context: &Context, program: Program) -> Result<()> {
    let (cluster, _balancer) = start_single(context).await?;
    let key = create_tailnet(&cluster, "acme").await?;
    let join = async |hostname: &str, path: &str| {
        let url = format!("{}{path}", Balancer::url());
        Tailscaled::join_with(program, &ClientOptions::new(context, hostname, &url, &key), "").await
    };
    let (mut plain, mut named, mut expired) =
        tokio::try_join!(join("plain", ""), join("named", "/t/acme"), join("expired", ""))?;

    context.step("a deleted node restarts at the plain URL");
    run(&cluster, "nodes delete plain --tailnet acme").await?;
    plain = plain.restart(program).await?;
    plain.expect_status(REFUSAL).await?;
    check_refused(plain.up("--force-reauth --reset").await, REFUSAL)?;

    context.step("an expired node still gets a login in its own tailnet");
    run(&cluster, "nodes expire expired --tailnet acme").await?;
    expired = expired.restart(program).await?;
    expired.expect_status("/t/acme/register/").await?;

    context.step("another customer gets the name");
    run(&cluster, "tailnets delete acme --now").await?;
    run(&cluster, "tailnets release acme").await?;
    create_tailnet(&cluster, "acme").await?;
    named = named.restart(program).await?;
    named.expect_status(REFUSAL).await?;
    expired.expect_status(REFUSAL).await?;
    for tailnet in ["default", "acme"] {
        for command in ["auth list", "audit list"] {
            let list = run(&cluster, &format!("{command} --tailnet {tailnet}")).await?.to_string();
            ensure!(!list.contains("authreq") && !list.contains("node.login"), "{tailnet}: {list}");
        }
    }

    context.step("someone logs the devices in");
    tokio::try_join!(log_in(&cluster, &plain), log_in(&cluster, &named))?;
    ensure!(names(&cluster, "nodes list --tailnet acme").await? == ["named", "plain"]);
    Ok(())
}

async fn log_in(cluster: &Cluster, client: &Tailscaled) -> Result<()> {
    let login =
        format!("login --login-server={}/t/acme --hostname={}", Balancer::url(), client.hostname());
    let approval = async {
        client.expect_status("/t/acme/register/").await?;
        approve(cluster, &text(&client.status().await?["AuthURL"])?, "acme").await
    };
    tokio::try_join!(client.run(&login), approval).map(drop)
}
