//! Replicas that run with the previous feature level are drained and then upgraded one after
//! another while official clients exchange traffic, and the cluster is raised to the new feature level.
//! No request fails, no client registers again or is shown as offline, and each step delays relayed
//! traffic for less than a second.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options, sum_of};
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::traffic::requests::{RequestLoop, Samples};
use hydrascale_kit::{Context, Group, homes, scenarios, wait, web};
use tokio::time::sleep;

use Step::{Drain, FlapWindow, Raise, Upgrade};

const LIMIT: Duration = Duration::from_secs(420);
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// Bound on the time until clients leave a drained replica, on an idle machine.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// Bound on the time until the relay mesh is complete after a step, on an idle machine.
const MESH_MAX: Duration = Duration::from_secs(20);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale];
const EVERY: Duration = Duration::from_millis(50);
/// Longer than the grace period after which a node without a map stream is marked offline (10 s).
const FLAP_WINDOW: Duration = Duration::from_secs(12);
/// Longest allowed delay of a relayed path by one step. Time in which the direct path is delayed as
/// well does not count: no replica is involved in that path, so the test machine stalled.
const STALL_MAX: Duration = Duration::from_secs(1);
/// Number of requests after each step. They take 1.5 s, so that a delay that is too long shows.
const REQUESTS_AFTER: usize = 30;
/// Feature level of the previous version, with which the replicas start.
const OLD: &str = "\n  feature_level_max: 5";
const NEW: &str = "";
/// Clients with the replicas whose relays are their homes at first.
const DIRECT: [(&str, usize); 2] = [("one", 0), ("two", 1)];
const RELAYED: [(&str, usize); 2] = [("three", 0), ("four", 2)];
const CLIENTS: usize = DIRECT.len() + RELAYED.len();
const PATHS: [&str; 3] = ["direct path", "path three to four", "path four to three"];
const ALL_STEPS: &[Step] =
    &[Drain(0), Drain(1), Drain(2), Upgrade(0), Upgrade(1), Upgrade(2), Raise, FlapWindow];

pub(crate) fn group() -> Group {
    Group::new("rolling").release(scenarios! {
        LIMIT, NEEDS;
        "a rolling drain and a rolling upgrade interrupt no client" => all_steps,
        #[alone = "asserts a gap under 1 s"]
        "a drain and an upgrade of a home relay delay traffic for less than a second" => two_steps,
    })
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Drain(usize),
    Upgrade(usize),
    Raise,
    /// Waits until a client that the last upgrade has lost would be shown as offline.
    FlapWindow,
}

async fn all_steps(context: Context) -> Result<()> {
    Box::pin(roll(&context, ALL_STEPS)).await
}

/// Each step takes the home of a client without direct paths. Replica 0 is the first leader.
async fn two_steps(context: Context) -> Result<()> {
    Box::pin(roll(&context, &[Upgrade(2), Drain(0)])).await
}

async fn roll(context: &Context, steps: &[Step]) -> Result<()> {
    let options = Options { cluster_lines: OLD, ..Options::default() };
    let mut tailnet = Tailnet::start_with(context, options).await?;
    web::serve().await?;
    let (observer, [one, two], [three, four]) = tokio::try_join!(
        tailnet.observer(0),
        tailnet.join_pair(DIRECT, Paths::Direct),
        tailnet.join_pair(RELAYED, Paths::Relayed)
    )?;
    let clients = [&one, &two, &three, &four];
    for (client, (_, home)) in clients.iter().zip(DIRECT.into_iter().chain(RELAYED)) {
        homes::unpin(client.user(), home)?;
    }
    let routes = [one.route("two"), three.route("four"), four.route("three")];
    let traffic = routes.map(|route| RequestLoop::start(route, EVERY));

    let begin = Instant::now();
    let mut upgraded = begin;
    let mut begun = Vec::new();
    let mut paths = Vec::new();
    for step in steps.iter().copied() {
        let step_begin = Instant::now();
        begun.push((step, step_begin));
        match step {
            Drain(index) => drain(context, &mut tailnet, index).await?,
            Upgrade(index) => upgraded = upgrade(&mut tailnet.cluster, index).await?,
            Raise => raise(&tailnet.cluster).await?,
            FlapWindow => sleep(FLAP_WINDOW.saturating_sub(upgraded.elapsed())).await,
        }
        tokio::try_join!(settle(context, &tailnet), traffic[0].wait_more(REQUESTS_AFTER))?;
        observer
            .wait_for("all clients are present", STEP_LIMIT, |peers| peers.len() == CLIENTS)
            .await?;
        context.step(&format!("{step:?} took {:.1?}", step_begin.elapsed()));
    }
    for (path, requests) in PATHS.into_iter().zip(traffic) {
        let samples = requests.finish().await?;
        samples.check(context, path)?;
        paths.push(samples);
    }
    observer.check_no_flap(begin)?;
    clients.iter().try_for_each(|client| client.check_registered_once())?;
    tailnet.check_alive()?;
    check_delays(context, &begun, &paths)
}

/// Drains a replica until it is no client's home region and a map stream has left it, then undrains
/// it. Another test checks that all streams leave.
async fn drain(context: &Context, tailnet: &mut Tailnet, index: usize) -> Result<()> {
    tailnet.cluster.note_term(false).await?;
    let led = tailnet.cluster.leader().await? == index;
    let asked = (index + 1) % tailnet.cluster.size();
    let id = tailnet.cluster.id_of(index).await?;
    let before = tailnet.streams_at(index).await?;
    let words = ["cluster", "drain", &id, "--wait", "0s"];
    tailnet.cluster.retry_command(asked, &words).await?;
    let begin = Instant::now();
    wait::until_ok("clients leave the drained replica", STEP_LIMIT, async || {
        let status = tailnet.cluster.status(asked).await?;
        let mut members = status["members"].as_array().into_iter().flatten();
        let member = members.find(|member| member["id"].as_u64() == id.parse().ok());
        let announced = &member.context("the replica is not in the cluster status")?["announced"];
        ensure!(announced["homes"] == 0, "{announced}");
        let streams = tailnet.streams_at(index).await?;
        ensure!(streams < before.max(1), "{streams} map streams remain");
        Ok(())
    })
    .await?;
    context.check_time("time to drain", begin.elapsed(), DRAIN_MAX)?;
    tailnet.cluster.retry_command(asked, &["cluster", "undrain", &id]).await?;
    // A drained leader hands over leadership, which causes an election.
    tailnet.cluster.note_term(led).await
}

/// Stops a replica with SIGTERM as soon as that is safe, and starts it with the new feature level.
/// Returns the time at which it had stopped.
async fn upgrade(cluster: &mut Cluster, index: usize) -> Result<Instant> {
    cluster.note_term(false).await?;
    cluster.wait_restartable(index).await?;
    cluster.terminate(index).await?;
    let stopped = Instant::now();
    cluster.configure(index, NEW)?;
    cluster.up(index).await?;
    cluster.note_term(true).await?;
    Ok(stopped)
}

/// Raises the cluster to the new feature level.
async fn raise(cluster: &Cluster) -> Result<()> {
    let before = cluster.status(0).await?;
    ensure!(before["featureLevel"] == 5, "the cluster was already raised: {before}");
    let level = cluster.finalize_upgrade(0).await?;
    ensure!(level == 6, "the feature level is {level}, expected 6");
    Ok(())
}

/// Waits until all replicas have the same state, all nodes have a map stream, and every relay has a
/// mesh stream to the two others and knows all clients.
async fn settle(context: &Context, tailnet: &Tailnet) -> Result<()> {
    tailnet.cluster.wait_equal(STEP_LIMIT).await?;
    tailnet.wait_streams(CLIENTS + 1).await?;
    let begin = Instant::now();
    wait::until_ok("the relay mesh is complete", STEP_LIMIT, async || {
        for replica in tailnet.cluster.replicas() {
            let metrics = replica.metrics().await?;
            let links = sum_of(&metrics, "derp_mesh_links");
            let known =
                sum_of(&metrics, "derp_clients_local") + sum_of(&metrics, "derp_clients_remote");
            ensure!(links >= 2.0 && known >= CLIENTS as f64, "{links} links, {known} clients");
        }
        Ok(())
    })
    .await?;
    context.check_time("time until the mesh is complete", begin.elapsed(), MESH_MAX)
}

/// Checks that no step delayed a relayed path for too long. The period of a step lasts until the
/// next one, so that it includes late effects.
fn check_delays(context: &Context, steps: &[(Step, Instant)], paths: &[Samples]) -> Result<()> {
    let stalls = paths[0].stalls();
    for (path, samples) in PATHS.iter().zip(paths).skip(1) {
        let ends = steps.iter().skip(1).map(|(_, begin)| *begin);
        for ((step, begin), end) in steps.iter().zip(ends.chain([Instant::now()])) {
            let delay = samples.unusable_time(&(*begin..end), EVERY, &stalls);
            let what = format!("delay of {path} by {step:?}");
            context.check_time(&what, delay, STALL_MAX)?;
        }
    }
    Ok(())
}
