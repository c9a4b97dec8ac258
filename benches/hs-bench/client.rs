//! Row `client`: work of an official client with many peers, when another one joins or restarts.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::fleet;
use hydrascale_kit::fleet::{Fleet, Plan, Policy, Start};
use hydrascale_kit::load::{Activity, Figure};
use hydrascale_kit::program::Program;
use tokio::time::sleep;

use crate::arguments::installed;
use crate::bench::{Bench, Side, VERSIONS};

const PEERS: usize = 1000;
const PAIRS: usize = 3;
/// Number of joins, and of restarts: one at each replica.
const EVENTS: u32 = 3;
/// Time in which a client that has started reports its endpoints and its home relay.
const SETTLE: Duration = Duration::from_secs(3);
/// User id of the first official client.
const FIRST_USER: u32 = 2001;

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    installed(Program::Tailscale)?;
    for n in bench.sizes(&[PEERS]) {
        let one = async |side| measure(bench, side, n).await;
        bench.compare("client", n, PAIRS, &VERSIONS, one).await?;
    }
    Ok(())
}

async fn measure(bench: &Bench, side: Side, n: usize) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(side, 3, Options::PRODUCTION).await?;
    let key = cluster.create_auth_key("people").await?;
    let mut fleet = join_fleet(&cluster, &key, n).await?;
    let observer = join(&cluster, &key, 0).await?;

    let mut peers = Vec::new();
    let joins = async {
        for number in 1..=EVENTS {
            peers.push(join(&cluster, &key, number).await?);
        }
        Ok(())
    };
    let per_join = cost(&observer, ["cpu per join", "rebuilds per join"], joins).await?;
    reach(&observer, &peers).await?;

    let mut restarted = Vec::new();
    let restarts = async {
        for peer in peers {
            let peer = peer.restart(Program::Tailscale).await?;
            peer.expect_state("Running").await?;
            restarted.push(peer);
            sleep(SETTLE).await;
        }
        Ok(())
    };
    let metrics = ["cpu per restart", "rebuilds per restart"];
    let per_restart = cost(&observer, metrics, restarts).await?;
    reach(&observer, &restarted).await?;

    let seen = observer.status().await?["Peer"].as_object().map_or(0, |all| all.len());
    ensure!(seen == n + restarted.len(), "the client has {seen} peers");
    fleet.converge().await?;
    Ok([per_join, per_restart].concat())
}

async fn join_fleet(cluster: &Cluster, key: &str, size: usize) -> Result<Fleet> {
    let plan = Plan {
        servers: cluster.client_addresses().into_iter().map(Into::into).collect(),
        policy: Policy::AllowAll,
        auth_keys: vec![key.to_owned()],
        size,
        limit: fleet::LIMIT,
    };
    let mut fleet = Fleet::new(plan).await?;
    fleet.connect(Start::default()).await;
    fleet.converge().await?;
    Ok(fleet)
}

async fn join(cluster: &Cluster, key: &str, number: u32) -> Result<Tailscaled> {
    let replica = cluster.replica(number as usize % cluster.size())?;
    let scratch = replica.dir().parent().context("no scratch directory")?;
    let options = ClientOptions {
        hostname: format!("official{number}"),
        control_url: format!("http://{}", replica.client_address()),
        auth_key: key.to_owned(),
        user: FIRST_USER + number,
        scratch: scratch.to_owned(),
        host: None,
    };
    let client = Tailscaled::start(Program::Tailscale, &options).await?;
    client.up(&format!("--auth-key={key}")).await?;
    sleep(SETTLE).await;
    Ok(client)
}

/// Returns the observer's CPU time without its idle work, and its rebuilds, for one of the `events`.
async fn cost(
    observer: &Tailscaled,
    [cpu, rebuilds]: [&'static str; 2],
    events: impl Future<Output = Result<()>>,
) -> Result<[Figure; 2]> {
    let pid = [observer.process().pid()];
    let before = observer.rebuilds().await?;
    // A burst, such as a garbage collection, is not the rate of the idle work.
    let mut idle = Vec::new();
    for _ in 0..3 {
        idle.extend(Activity::during(&pid, sleep(Duration::from_secs(1)).map(Ok)).await?);
    }
    idle.sort_by_key(|second| second.cpu);
    let busy = Activity::during(&pid, events).await?;
    let count = observer.rebuilds().await? - before;
    Ok([
        Figure::millis(cpu, busy[0].cpu_above(&idle[0]) / EVENTS),
        Figure::new(rebuilds, count / f64::from(EVENTS), "1"),
    ])
}

async fn reach(observer: &Tailscaled, peers: &[Tailscaled]) -> Result<()> {
    for peer in peers {
        observer.reach(&peer.run("ip -4").await?).await?;
    }
    Ok(())
}
