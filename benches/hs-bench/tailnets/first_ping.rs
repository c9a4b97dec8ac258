//! Time from the creation of a tailnet to the first ping between two official clients in it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::load::Figure;
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use serde_json::json;
use tokio::time::sleep;

use super::{as_operator, create_with_key};
use crate::bench::{Bench, Side, quantiles};

const TAILNETS: usize = 5;
/// Time limit for one ping.
const PING_LIMIT: Duration = Duration::from_secs(1);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(10);
/// Time limit for one tailnet.
const LIMIT: Duration = Duration::from_secs(60);

pub(super) async fn run(bench: &Bench) -> Result<()> {
    let one = async |_| measure(bench).await;
    let sides = [Side::Current];
    bench.compare("tailnets-ping", TAILNETS, 1, &sides, one).await
}

async fn measure(bench: &Bench) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(Side::Current, 3, Options::PRODUCTION).await?;
    let mut times = Vec::new();
    for number in 0..TAILNETS {
        let from = start_daemon(bench, &cluster, 2 * number).await?;
        let to = start_daemon(bench, &cluster, 2 * number + 1).await?;
        let rest = as_operator(&cluster, Rest::new(&cluster).await?).await?;
        times.push(first_ping(rest, &format!("new{number}"), &from, &to).await?);
    }
    let metrics = [("first ping p50", 0.5), ("first ping max", 1.0)];
    Ok(quantiles(times, &metrics))
}

/// Starts a client that has not logged in. The clients use the replicas in turn.
async fn start_daemon(bench: &Bench, cluster: &Cluster, number: usize) -> Result<Tailscaled> {
    let replica = cluster.replica(number % cluster.size())?;
    let scratch = replica.dir().parent().context("no scratch directory")?;
    let url = format!("http://{}", replica.client_address());
    let options = ClientOptions {
        scratch: scratch.to_owned(),
        ..ClientOptions::new(bench.context(), &format!("official{number}"), &url, "")
    };
    Tailscaled::start(Program::Tailscale, &options).await
}

/// Creates a tailnet with a user and keys, logs both clients in, and pings. Returns the total time.
async fn first_ping(
    mut rest: Rest,
    name: &str,
    from: &Tailscaled,
    to: &Tailscaled,
) -> Result<Duration> {
    let begin = Instant::now();
    rest.key = create_with_key(&rest, name).await?;
    let key = rest.user_with_key("people", json!({ "reusable": true }));
    let flags = format!("--auth-key={}", key.await?);
    tokio::try_join!(from.up(&flags), to.up(&flags))?;
    let status = to.status().await?;
    let address = status["TailscaleIPs"][0].as_str().context("no address")?;
    // An earlier ping would lose its WireGuard handshake, which a client repeats only after 5 s.
    while !(knows_relay(from, to).await
        && knows_relay(to, from).await
        && from.ping(address, PING_LIMIT).await)
    {
        ensure!(begin.elapsed() < LIMIT, "no ping in {name} after {LIMIT:?}");
        sleep(PAUSE).await;
    }
    Ok(begin.elapsed())
}

/// Returns true if the netmap of `client` has the home relay of `peer`.
async fn knows_relay(client: &Tailscaled, peer: &Tailscaled) -> bool {
    let status = client.peer(peer.hostname()).await;
    status.is_ok_and(|status| status["Relay"].as_str().is_some_and(|relay| !relay.is_empty()))
}
