//! Official clients at a site whose replica has lost its peers. There is no load balancer.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::network::sites::{A, B, C};
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::{Regions, Setup};
use hydrascale_kit::{Context, Scenario, scenarios};
use tokio::process::Command;
use tokio::time::sleep_until;

use crate::frozen::observe::{
    STEP_LIMIT, lacks_peer, peer, reach_each_other, time_until, until, wait_home,
};

const LIMIT: Duration = Duration::from_secs(400);
const NEEDS: &[Program] = &[Program::Server, Program::Tailscale];
/// Documented time within which a client leaves a replica that is cut off.
const MOVE_LIMIT: Duration = Duration::from_secs(45);
/// Text of the warning that a replica without a quorum sends with its netmaps.
const DEGRADED: &str = "cannot accept changes";

pub(super) fn ci() -> Vec<Scenario> {
    scenarios![LIMIT, NEEDS;
        "a restarted replica without a quorum serves a restarted client, but its copy does not" => restart,
    ]
}

pub(super) fn release() -> Vec<Scenario> {
    scenarios![LIMIT, NEEDS;
        "clients move off a cut-off replica by DNS records" => move_by_records,
        "clients move off a cut-off replica by the dial plan" => move_by_dial_plan,
        "clients move past a second cut-off replica" => move_past_minority,
        "the ephemeral node of a cut-off site outlasts its timeout" => ephemeral,
        "restarts do not extend the service without a quorum" => period,
    ]
}

async fn move_by_records(context: Context) -> Result<()> {
    move_clients(&context, "").await
}

/// The period ends before the clients are sent away, which must not lock out those that return.
async fn move_by_dial_plan(context: Context) -> Result<()> {
    move_clients(&context, "\n  dial_plan: true\n  serve_without_quorum: 20s").await
}

async fn move_clients(context: &Context, cluster_lines: &'static str) -> Result<()> {
    let options = Options { tls: Tls::Replicas, cluster_lines, ..Regions::OPTIONS };
    let mut regions = start(context, options).await?;
    let lost = regions.join(A, "lost", "").await?.id().await?;
    let laptop = regions.join(C, "laptop", "").await?;
    let confined_options = regions.client(C, "confined")?;
    let confined_ip = confined_options.host.as_ref().context("the client has no host")?.ip();
    for other in [A, B] {
        regions.network.cut_between(confined_ip, replica_ip(other));
    }
    let confined = Tailscaled::join(&confined_options).await?;
    wait_streams(&regions, 2).await?;

    let mark = confined.log().mark();
    regions.network.cut_from_peers(C);
    let cut = Instant::now();
    regions.cluster.retry_command(A, &["nodes", "delete", "--identifier", &lost]).await?;
    let new = regions.join(C, "new", "").await?;
    expect_revocation(context, "a new client", &new, cut).await?;
    expect_revocation(context, "a connected client", &laptop, cut).await?;
    let laptop = laptop.restart_without_netmap().await?;
    expect_revocation(context, "a restarted client", &laptop, Instant::now()).await?;

    let is_poll = |line: &str| line.contains("PollNetMap: stream=true");
    confined.log().wait_for("a new map request", mark, STEP_LIMIT, is_poll).await?;
    wait_streams(&regions, 1).await?;
    regions.network.heal();
    regions.network.cut_from_peers(C);
    expect_revocation(context, "a client that was confined", &confined, Instant::now()).await?;

    let log = regions.cluster.replica(C)?.log()?;
    let healed = log.mark();
    regions.network.heal();
    let is_announced = |line: &str| line.contains("replica announced");
    log.wait_for("the announcement", healed, STEP_LIMIT, is_announced).await?;
    regions.cluster.wait_restartable(B).await?;
    let announcements = regions.cluster.replica(C)?.count_lines(healed, is_announced);
    ensure!(announcements == 1, "the replica was declared dead again after its return");
    // The clients dial again, and no longer avoid the nearest replica.
    for other in [B, A] {
        regions.cluster.kill(other).await?;
        regions.cluster.up(other).await?;
    }
    wait_streams(&regions, 3).await?;
    regions.cluster.check_alive()
}

async fn move_past_minority(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, sites: &[A, B, C, A, C], ..Regions::OPTIONS };
    let setup = Setup { replicas: 5, options, ..Setup::default() };
    let regions = Regions::start_with(&context, setup).await?;
    let lost = regions.join(A, "lost", "").await?.id().await?;
    let laptop = regions.join(C, "laptop", "").await?;
    for replica in [2, 4] {
        regions.network.cut_from_peers(replica);
    }
    let cut = Instant::now();
    regions.cluster.retry_command(A, &["nodes", "delete", "--identifier", &lost]).await?;
    expect_revocation(&context, "a connected client", &laptop, cut).await
}

async fn ephemeral(context: Context) -> Result<()> {
    let blocks = "node: {ephemeral: {inactivity_timeout: 66s}}";
    let mut regions = start(&context, Options { blocks, ..Regions::OPTIONS }).await?;
    let words = ["preauthkeys", "create", "--user", "1", "--ephemeral", "--reusable"];
    let key = regions.cluster.retry_command(A, &words).await?;
    let auth_key = key["key"].as_str().context("no key was created")?;
    let join = async |site, hostname| {
        let options = regions.client(site, hostname)?;
        Tailscaled::join(&ClientOptions { auth_key: auth_key.to_owned(), ..options }).await
    };
    let pod = join(C, "pod").await?;
    let finished = join(A, "finished").await?;
    let server = regions.join(A, "server", "").await?;
    let is_online =
        async |online: bool| peer(&server, "pod").await.is_ok_and(|pod| pod["Online"] == online);
    until("the pod is online", async || is_online(true).await).await?;

    regions.network.cut_site(C);
    until("the pod is offline", async || is_online(false).await).await?;
    drop(finished);
    regions.cluster.retry_command(A, &["cluster", "transfer-leader"]).await?;
    time_until(Instant::now(), 2 * STEP_LIMIT, async || lacks_peer(&server, "finished").await)
        .await
        .context("the node that has left was not deleted")?;
    ensure!(is_online(false).await, "the node at the cut-off site was deleted");

    regions.network.heal();
    until("the pod is online again", async || is_online(true).await).await?;
    server.reach("pod").await?;
    pod.check_registered_once()?;
    regions.cluster.check_alive()
}

async fn restart(context: Context) -> Result<()> {
    let mut regions = start(&context, Regions::OPTIONS).await?;
    let join = async |hostname| Tailscaled::join(&regions.client(C, hostname)?.relay_only()?).await;
    let (server, laptop) = tokio::try_join!(join("server"), join("laptop"))?;
    wait_home(&laptop, "server", regions.cluster.replica(C)?.name()).await?;
    regions.network.cut_site(C);
    laptop.expect_status(DEGRADED).await?;
    let laptop = restart_both(&mut regions, laptop).await?;
    until("the clients reach each other", async || reach_each_other(&laptop, &server).await)
        .await?;

    regions.cluster.kill(C).await?;
    let data = regions.cluster.replica(C)?.data();
    let original = data.with_extension("original");
    std::fs::rename(&data, &original)?;
    ensure!(Command::new("cp").arg("-a").arg(original).arg(data).status().await?.success());
    regions.cluster.start_replica(C)?;
    wait_logged(&regions, "the data directory is a copy").await?;
    expect_refusal(&laptop.restart_without_netmap().await?, "has not caught up").await
}

async fn period(context: Context) -> Result<()> {
    let cluster_lines = "\n  serve_without_quorum: 60s";
    let options = Options { tls: Tls::Replicas, cluster_lines, ..Regions::OPTIONS };
    let mut regions = start(&context, options).await?;
    let mut laptop = regions.join(C, "laptop", "").await?;
    regions.network.cut_site(C);
    let cut = Instant::now();
    laptop.expect_status(DEGRADED).await?;
    for seconds in [15, 35, 61] {
        laptop = restart_both(&mut regions, laptop).await?;
        context.step(&format!("served {:.1?} after the cut", cut.elapsed()));
        sleep_until((cut + Duration::from_secs(seconds)).into()).await;
    }
    let laptop = laptop.restart_without_netmap().await?;
    expect_refusal(&laptop, "for too long").await?;
    regions.cluster.terminate(C).await?;
    regions.cluster.start_replica(C)?;
    wait_logged(&regions, "longer than cluster.serve_without_quorum").await?;

    regions.network.heal();
    laptop.expect_state("Running").await?;
    let record = regions.cluster.replica(C)?.data().join("outage.json");
    until("the record of the outage is deleted", async || !record.exists()).await?;
    regions.cluster.check_alive()
}

async fn start(context: &Context, options: Options) -> Result<Regions> {
    let regions = Regions::start_with(context, Setup { options, ..Setup::default() }).await?;
    // Before that, clients do not know the relay of the replica.
    wait_logged(&regions, "replica announced").await?;
    Ok(regions)
}

/// Kills and starts the replica at C and a client, and waits until the client has a netmap.
async fn restart_both(regions: &mut Regions, client: Tailscaled) -> Result<Tailscaled> {
    let record = regions.cluster.replica(C)?.data().join("outage.json");
    // If the record is missing, the next step shows the effect.
    time_until(Instant::now(), Duration::from_secs(10), async || record.exists()).await;
    regions.cluster.kill(C).await?;
    regions.cluster.start_replica(C)?;
    // A client that finds this port closed waits for the silent addresses until TCP gives up.
    wait_logged(regions, "replica started").await?;
    let restarted = client.restart_without_netmap().await?;
    restarted.expect_state("Running").await?;
    Ok(restarted)
}

/// Requires that the client has a netmap without the node `lost` in time.
async fn expect_revocation(
    context: &Context,
    who: &str,
    client: &Tailscaled,
    since: Instant,
) -> Result<()> {
    let is_revoked =
        async || client.expect_state("Running").await.is_ok() && lacks_peer(client, "lost").await;
    let took = time_until(since, MOVE_LIMIT, is_revoked)
        .await
        .with_context(|| format!("{who} got no revocation within {MOVE_LIMIT:?}"))?;
    context.measured(&format!("revocation at {who}"), format!("{took:.1?}"));
    Ok(())
}

async fn expect_refusal(client: &Tailscaled, reason: &str) -> Result<()> {
    client.log().wait_for(reason, Mark::START, STEP_LIMIT, |line| line.contains(reason)).await?;
    ensure!(client.status().await?["BackendState"] != "Running", "the client has a netmap");
    Ok(())
}

async fn wait_logged(regions: &Regions, text: &str) -> Result<()> {
    let log = regions.cluster.replica(C)?.log()?;
    log.wait_for(text, Mark::START, STEP_LIMIT, |line| line.contains(text)).await.map(drop)
}

async fn wait_streams(regions: &Regions, count: u8) -> Result<()> {
    let replica = regions.cluster.replica(C)?;
    let has_count =
        async || replica.metric("hydrascale_map_streams").await.ok() == Some(count.into());
    until(&format!("the replica at C has {count} map streams"), has_count).await.map(drop)
}
