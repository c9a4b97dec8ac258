//! A policy that is set on one replica opens and closes ports between official clients with map
//! streams at the other replicas. The test measures how long that takes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::Replica;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::web::{self, Route};
use hydrascale_kit::{Context, Group, scenarios, wait};

const LIMIT: Duration = Duration::from_secs(300);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale];
/// Time limit for a policy to take effect. Nodes that become visible to each other may start a
/// WireGuard handshake at once and invalidate each other's; they retry after 5 s.
const EFFECT_LIMIT: Duration = Duration::from_secs(60);
/// Bound on that time, on an idle machine.
const EFFECT_MAX: Duration = Duration::from_secs(15);
/// A port counts as closed after this time without an answer.
const SILENCE: Duration = Duration::from_millis(500);
/// Shortest time limit of a request to a port that is about to open: a dropped packet is not
/// retransmitted for a second.
const ASK_AGAIN: Duration = Duration::from_millis(50);
const ROUNDS: usize = 5;
/// Number of nodes with which the addresses of a user become a range in filters.
const NODES_BEFORE: usize = 16;

/// Closes one port; the nodes still see each other.
const PORT_SHUT: &str = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:80"]}]}"#;
/// Hides the nodes from each other.
const ALL_SHUT: &str = r#"{"acls": []}"#;
const OPEN: &str = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:80,81"]}]}"#;
/// Refused, because its own test fails.
const FAILS_ITS_TEST: &str = r#"{
    "acls": [],
    "tests": [{"src": "alice@", "accept": ["100.64.0.1:81"]}],
}"#;

pub(crate) fn group() -> Group {
    Group::new("policy").test(scenarios! {
            LIMIT, NEEDS;
            "a policy set on one replica opens and closes a port between nodes on the others" => port,
        }).release(scenarios! {
        LIMIT, NEEDS;
        "a policy set on one replica hides and unhides nodes on the others" => visibility,
        "a range of sources admits the nodes in it over IPv4 and IPv6" => range_of_sources,
    })
}

async fn port(context: Context) -> Result<()> {
    alternate(&context, PORT_SHUT).await
}

async fn visibility(context: Context) -> Result<()> {
    alternate(&context, ALL_SHUT).await
}

async fn range_of_sources(context: Context) -> Result<()> {
    let tailnet = Tailnet::start(&context).await?;
    web::serve().await?;
    let rule = r#"{"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["80"]}]}"#;
    set(tailnet.cluster.replica(0)?, rule).await?;
    for _ in 0..NODES_BEFORE {
        tailnet.observer(0).await?;
    }
    let [server, client] = tailnet.join_pair([("one", 1), ("two", 2)], Paths::Direct).await?;
    for range in ["100.64.0.1-100.64.0.", "::1-fd7a:"] {
        server.expect("debug netmap", range).await?;
    }
    for address in server.run("ip").await?.lines() {
        client.route(address).reach().await?;
    }
    Ok(())
}

async fn alternate(context: &Context, shut: &str) -> Result<()> {
    let tailnet = Tailnet::start(context).await?;
    web::serve().await?;
    let _server = tailnet.join_through(1, &tailnet.client("one").home_at(1)?).await?;
    let client = tailnet.join_through(2, &tailnet.client("two").home_at(2)?).await?;
    let first = client.route("one");
    let second = Route { port: web::SECOND_PORT, ..first.clone() };
    second.reach().await?;

    // Silence alone could come from a loaded machine.
    let is_shut = async |_| {
        let is_explained = async || match shut {
            PORT_SHUT => first.get(SILENCE / 2).await.is_ok(),
            _ => client.status().await.is_ok_and(|status| status["Peer"].is_null()),
        };
        let (answer, is_explained) = tokio::join!(second.get(SILENCE), is_explained());
        answer.is_err() && is_explained
    };
    let is_open = async |waited: Duration| second.get(ASK_AGAIN.max(waited / 4)).await.is_ok();
    let replica = tailnet.cluster.replica(0)?;
    let mut closed = Vec::new();
    let mut opened = Vec::new();
    for _ in 0..ROUNDS {
        closed.push(effect(replica, shut, is_shut).await?);
        opened.push(effect(replica, OPEN, is_open).await?);
    }
    check_refusal(replica).await?;
    second.reach().await?;
    first.reach().await?;
    context.measured("time from the command to the closed port", summary(&mut closed));
    context.measured("time from the command to the open port", summary(&mut opened));
    let longest = closed.into_iter().chain(opened).max().unwrap_or_default();
    context.check_time("longest time until a policy has an effect", longest, EFFECT_MAX)
}

/// Sets a policy with the command line.
async fn set(replica: &Replica, text: &str) -> Result<()> {
    let file = replica.dir().join("policy.hujson");
    std::fs::write(&file, text)?;
    let words = ["policy", "set", "--file", &file.to_string_lossy()];
    replica.command(&words).await.map(drop)
}

/// Sets a policy while it repeats `probe`, which gets the time so far. Returns the time from the
/// start of the command to the start of the first probe that returns true.
async fn effect(
    replica: &Replica,
    text: &str,
    probe: impl AsyncFn(Duration) -> bool,
) -> Result<Duration> {
    let begin = Instant::now();
    let look = async || {
        let waited = begin.elapsed();
        probe(waited).await.then_some(waited)
    };
    let what = format!("the policy has an effect: {text}");
    let ((), (took, _)) =
        tokio::try_join!(set(replica, text), wait::until(&what, EFFECT_LIMIT, look))?;
    Ok(took)
}

/// Checks that a policy that fails its own test creates no version.
async fn check_refusal(replica: &Replica) -> Result<()> {
    let before = replica.command(&["policy", "history"]).await?;
    let refused = set(replica, FAILS_ITS_TEST).await;
    ensure!(refused.is_err(), "a policy that fails its own test was accepted");
    let after = replica.command(&["policy", "history"]).await?;
    ensure!(before == after, "a refused policy created a version");
    Ok(())
}

fn summary(times: &mut [Duration]) -> String {
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let worst = times.last().copied().unwrap_or_default();
    format!("median {median:.0?}, worst {worst:.0?} of {}", times.len())
}
