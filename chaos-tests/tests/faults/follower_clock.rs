//! A wrong clock on a follower.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{CLOCK_DELAY, Cluster, Skew, ms_ahead, time_of};
use hydrascale_kit::observer::Observer;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use time::OffsetDateTime;
use tokio::time::sleep;

use crate::faults::checks::{
    ApiKey, EFFECT_LIMIT, HOUR_MS, OWN_CLOCKS, YEAR_MS, check_ahead, eventually, follower, member,
    node_named, run, start_with_clocks, text, wait_metric, wait_no_warning, wait_not_ready,
    wait_status_time, wait_warning,
};

pub(crate) async fn behind(context: Context) -> Result<()> {
    let (mut cluster, _links) = start_with_clocks(&context, 3).await?;
    let leader = cluster.leader().await?;
    let follower = follower(&cluster).await?;
    let revoked = ApiKey::create(&cluster, leader, "90d").await?;
    let short = ApiKey::create(&cluster, leader, "5s").await?;
    step(&cluster, follower, -3 * HOUR_MS).await?;
    revoked.wait_accepted(&cluster, follower).await?;

    run(&cluster, leader, &format!("apikeys expire -i {}", revoked.id)).await?;
    revoked.wait_refused(&cluster, follower).await?;
    short.wait_refused(&cluster, follower).await?;
    check_reported(&cluster, follower, -3 * HOUR_MS).await?;
    correct(&mut cluster, follower).await
}

pub(crate) async fn ahead(context: Context) -> Result<()> {
    let (mut cluster, _links) = start_with_clocks(&context, 3).await?;
    let leader = cluster.leader().await?;
    let follower = follower(&cluster).await?;
    let auth_key = cluster.create_auth_key("alice").await?;
    let _laptop = Observer::start("laptop", &cluster.client_addresses(), &auth_key).await?;
    let laptop = node_named(&cluster, leader, "laptop").await?;
    let key = ApiKey::create(&cluster, leader, "1h").await?;
    step(&cluster, follower, 3 * HOUR_MS).await?;

    let asked = OffsetDateTime::now_utc();
    run(&cluster, follower, &format!("nodes expire -i {}", text(&laptop, "id")?)).await?;
    let expiry = time_of(&node_named(&cluster, leader, "laptop").await?["expiry"])?;
    check_ahead("the expiry of the node", ms_ahead(expiry, asked), 0)?;
    key.wait_accepted(&cluster, follower).await?;
    check_reported(&cluster, follower, 3 * HOUR_MS).await?;
    correct(&mut cluster, follower).await
}

pub(crate) async fn clients(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start_with(&context, OWN_CLOCKS).await?;
    let follower = follower(&tailnet.cluster).await?;
    tailnet.balancer.route_to(|index| index == follower).await?;
    let _server = join(&tailnet, "server").await?;
    let laptop = join(&tailnet, "laptop").await?;
    laptop.reach("server").await?;
    tailnet.balancer.route_to(|_| true).await?;

    let cluster = &tailnet.cluster;
    let begin = Instant::now();
    cluster.replica(follower)?.set_clock(Skew::step(YEAR_MS))?;
    // Each rename makes the replica compute the netmap again.
    let server = node_named(cluster, follower, "server").await?;
    let id = text(&server, "id")?;
    let rename = async |name: &str| {
        cluster.retry_command(follower, &["nodes", "rename", "-i", id, name]).await
    };
    for turn in 0.. {
        rename(&format!("server{turn}")).await?;
        check_has_peer(&laptop).await?;
        if begin.elapsed() > 3 * CLOCK_DELAY {
            break;
        }
        sleep(CLOCK_DELAY / 10).await;
    }
    rename("renamed").await?;
    laptop.reach("renamed").await?;

    // A node that connects to this replica without the balancer gets its peers too.
    let direct = [cluster.replica(follower)?.client_address()];
    let phone = Observer::start("phone", &direct, &tailnet.client("phone").auth_key).await?;
    phone.wait_online(&["laptop", "renamed"], EFFECT_LIMIT).await?;
    check_reported(cluster, follower, YEAR_MS).await?;
    correct(&mut tailnet.cluster, follower).await
}

/// Logs a client in without changing the routing of the balancer.
async fn join(tailnet: &Tailnet, hostname: &str) -> Result<Tailscaled> {
    let options = tailnet.client(hostname);
    let client = Tailscaled::start(Program::Tailscale, &options).await?;
    client.up(&format!("--auth-key={}", options.auth_key)).await?;
    Ok(client)
}

async fn check_has_peer(client: &Tailscaled) -> Result<()> {
    let status = client.status().await?;
    let state = &status["BackendState"];
    let peers = status["Peer"].as_object().into_iter().flat_map(|peers| peers.values());
    let valid = peers.filter(|peer| peer["Expired"] != true).count();
    ensure!(
        state == "Running" && valid == 1,
        "the client is in state {state} and has {valid} peers that are not expired, expected 1"
    );
    Ok(())
}

/// Steps a clock and waits until the replica has the new time.
async fn step(cluster: &Cluster, index: usize, offset_ms: i64) -> Result<()> {
    cluster.replica(index)?.set_clock(Skew::step(offset_ms))?;
    sleep(CLOCK_DELAY).await;
    Ok(())
}

/// Checks that readiness, status and metrics show the wrong clock, and only that one.
async fn check_reported(cluster: &Cluster, wrong: usize, offset_ms: i64) -> Result<()> {
    wait_not_ready(cluster, wrong, "clock").await?;
    for (index, replica) in cluster.running() {
        wait_warning(cluster, index, "clock").await?;
        wait_status_time(cluster, index, 0).await?;
        eventually(async || {
            let member = member(cluster, index, wrong).await?;
            let shown = member["clockOffsetMs"]
                .as_i64()
                .with_context(|| format!("no clock offset in {member}"))?;
            check_ahead("the clock in the status", shown, offset_ms)
        })
        .await?;
        let own_ms = if index == wrong { offset_ms } else { 0 };
        let is_own = |seconds: f64| check_ahead("", (seconds * 1000.0) as i64, own_ms).is_ok();
        wait_metric(cluster, index, "hydrascale_clock_offset_seconds", is_own).await?;
        let ready = replica.readiness().await?;
        ensure!(index == wrong || ready.status == 200, "replica {}: {ready:?}", replica.name());
    }
    Ok(())
}

/// Corrects a clock, and checks that the replica is ready again and the warnings end.
async fn correct(cluster: &mut Cluster, wrong: usize) -> Result<()> {
    cluster.replica(wrong)?.set_clock(Skew::NONE)?;
    cluster.wait_ready(wrong).await?;
    for index in 0..cluster.size() {
        wait_no_warning(cluster, index, "clock").await?;
    }
    cluster.check_alive()?;
    // New connections fail if the replica has renewed its certificate by the wrong time.
    cluster.kill(wrong).await?;
    cluster.up(wrong).await.map(drop)
}
