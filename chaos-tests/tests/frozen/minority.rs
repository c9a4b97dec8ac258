//! Clients without direct paths at the only replica that is left.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::network::address::{RELAY_PORT, STUN_PORT};
use hydrascale_kit::network::blocked::Blocked;
use hydrascale_kit::process::Signal;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::{Context, homes};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::frozen::observe::{lacks_peer, reach_each_other, reaches, time_until, until, wait_home};

/// Replica that is left.
const LAST: usize = 2;
/// Time for which a user that was cut off must stay so after the clients have reached the replica.
const WATCH: Duration = Duration::from_secs(10);
/// Time without a quorum that is longer than the default of `cluster.serve_without_quorum`.
const LONG_OUTAGE: Duration = Duration::from_secs(16 * 60);
/// Interval between measurements of the relays. A client keeps its home for 8 s after a frame.
const MEASURE_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Absence {
    Stopped,
    Frozen,
}

pub(crate) async fn restarted(context: Context) -> Result<()> {
    outdated(&context, Absence::Stopped).await
}

pub(crate) async fn thawed(context: Context) -> Result<()> {
    outdated(&context, Absence::Frozen).await
}

/// Cuts the user `bob` off while one replica is absent, and leaves only that replica.
async fn outdated(context: &Context, absence: Absence) -> Result<()> {
    let mut tailnet = Tailnet::start_with(context, Options::PRODUCTION).await?;
    let bob = tailnet.cluster.create_auth_key("bob").await?;
    tailnet.set_policy(&policy(&["alice@", "bob@"])).await?;
    let server = join(&tailnet, "server", LAST, None).await?;
    let laptop = join(&tailnet, "laptop", LAST, None).await?;
    let guest = join(&tailnet, "guest", LAST, Some(bob)).await?;
    until("bob has access", async || reaches(&guest, &server).await).await?;

    // A client that moved to another relay now would keep it after its death: clients change their
    // home only while they have a map stream.
    let mut blocked = Blocked::default();
    for other in 0..LAST {
        blocked.refuse((tailnet.cluster.replica(other)?.ip(), RELAY_PORT).into())?;
    }
    match absence {
        Absence::Stopped => tailnet.cluster.terminate(LAST).await?,
        Absence::Frozen => tailnet.cluster.replica(LAST)?.signal(Signal::Stop).await?,
    }
    let file = context.scratch().join("policy.json");
    std::fs::write(&file, policy(&["alice@"]).to_string())?;
    let words = ["policy", "set", "-f", &file.to_string_lossy()];
    tailnet.cluster.retry_command(0, &words).await?;
    let is_cut_off =
        async || lacks_peer(&server, "guest").await && lacks_peer(&guest, "server").await;
    until("bob is cut off", is_cut_off).await?;

    let marks =
        [&server, &guest].map(|client| (client.process().log(), client.process().log().mark()));
    for other in 0..LAST {
        tailnet.cluster.kill(other).await?;
    }
    match absence {
        Absence::Stopped => tailnet.cluster.start_replica(LAST)?,
        Absence::Frozen => {
            let replica = tailnet.cluster.replica(LAST)?;
            replica.signal(Signal::Continue).await?;
        }
    }
    let is_refusal = |line: &str| line.contains("initial fetch failed 503");
    let has_answered = async || {
        let mut logs = marks.iter();
        logs.all(|(log, mark)| !log.lines_since(*mark, is_refusal).is_empty())
            || !is_cut_off().await
    };
    until("the replica answers the map requests", has_answered).await?;
    let returned = time_until(Instant::now(), WATCH, async || !is_cut_off().await).await;
    ensure!(returned.is_none(), "bob is a peer again");
    let is_relayed = async || reach_each_other(&laptop, &server).await;
    until("the relay serves alice", is_relayed).await?;
    ensure!(!reaches(&guest, &server).await, "bob has access again");
    tailnet.cluster.check_alive()
}

/// Returns a policy that gives these users access to the nodes of `alice`.
fn policy(users: &[&str]) -> Value {
    json!({"acls": [{"action": "accept", "src": users, "dst": ["alice@:*"]}]})
}

pub(crate) async fn last_relay(context: Context) -> Result<()> {
    move_to_last_relay(&context, None).await
}

pub(crate) async fn last_relay_late(context: Context) -> Result<()> {
    move_to_last_relay(&context, Some(LONG_OUTAGE)).await
}

/// Kills the home relays of two clients. The remaining relay is unreachable for `delay`.
async fn move_to_last_relay(context: &Context, delay: Option<Duration>) -> Result<()> {
    let mut tailnet = Tailnet::start_with(context, Options::PRODUCTION).await?;
    let laptop = join(&tailnet, "laptop", 0, None).await?;
    let server = join(&tailnet, "server", 1, None).await?;
    wait_home(&server, "laptop", tailnet.cluster.replica(0)?.name()).await?;
    wait_home(&laptop, "server", tailnet.cluster.replica(1)?.name()).await?;
    let is_relayed = async || reach_each_other(&laptop, &server).await;
    until("the clients reach each other", is_relayed).await?;

    let mut blocked = Blocked::default();
    for port in [RELAY_PORT, STUN_PORT] {
        blocked.refuse(SocketAddr::from((tailnet.cluster.replica(LAST)?.ip(), port)))?;
    }
    for (home, client) in [&laptop, &server].into_iter().enumerate() {
        homes::unpin(client.user(), home)?;
    }
    for other in 0..LAST {
        tailnet.cluster.kill(other).await?;
    }
    if let Some(delay) = delay {
        sleep(delay).await;
    }
    drop(blocked);
    let took = until("the clients use the last relay", is_relayed).await?;
    context.measured("relayed traffic without a quorum", format!("{took:.1?}"));
    let last = tailnet.cluster.replica(LAST)?.name();
    tokio::try_join!(wait_new_home(&laptop, &server, last), wait_new_home(&server, &laptop, last),)?;
    tailnet.cluster.check_alive()
}

/// Makes `client` measure the relays until `viewer` sees its home at `replica`. An idle client stops
/// measuring, and stays at its old home for as long as another relay stands in for that one.
async fn wait_new_home(client: &Tailscaled, viewer: &Tailscaled, replica: &str) -> Result<()> {
    let measure = async {
        loop {
            sleep(MEASURE_EVERY).await;
            client.run("debug restun").await?;
        }
    };
    tokio::select! {
        seen = wait_home(viewer, client.hostname(), replica) => seen,
        failed = measure => failed,
    }
}

/// Joins a client without direct paths whose map stream and home relay are at replica `home`, as
/// `alice` unless there is another key.
async fn join(
    tailnet: &Tailnet,
    hostname: &str,
    home: usize,
    auth_key: Option<String>,
) -> Result<Tailscaled> {
    let mut options = tailnet.client_at(hostname, home, Paths::Relayed)?;
    options.auth_key = auth_key.unwrap_or(options.auth_key);
    tailnet.join_through(home, &options).await
}
