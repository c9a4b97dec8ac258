//! Two of three replicas are killed: changes are refused, clients get a warning, and everything
//! that needs no change still works.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{self, Caddy, ClientOptions};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::observer::{Observer, Peer};
use hydrascale_kit::program::Program;
use hydrascale_kit::requests::{RequestLoop, Samples};
use hydrascale_kit::{Context, Group, Scenario, homes, wait};

const LIMIT: Duration = Duration::from_secs(240);
const NEEDED: &[Program] = &[Program::Server, Program::Haproxy, Program::Caddy];
const REACH_LIMIT: Duration = Duration::from_secs(40);
const EVERY: Duration = Duration::from_millis(100);
/// Longest allowed time without an answer.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Time limit of a request. Two packets lost in succession at the start of a connection cost 3 s.
const REQUEST_LIMIT: Duration = Duration::from_secs(8);
/// Time limit for the first STUN answer. Idle clients measure relays about every 25 s.
const STUN_LIMIT: Duration = Duration::from_secs(60);
/// Time limit until the replica knows that there is no leader.
const REFUSAL_LIMIT: Duration = Duration::from_secs(30);
/// Time limit until clients get a warning: 9 s without a leader with these timers, and a reserve
/// for a slow test machine.
const WARNING_LIMIT: Duration = Duration::from_secs(30);
const WARNING: &str = "Control plane degraded";
/// Minimum number of requests over the relay; a run with fewer proves nothing.
const REQUESTS_MIN: usize = 100;
/// Time limit for these requests.
const REQUESTS_LIMIT: Duration = Duration::from_secs(60);
/// Time limit until changes succeed again.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);
const FIRST_USER: u32 = 2601;
const STUN_ANSWERS: &str = "stun_addrfamily_total";
/// Index of the replica that keeps running.
const SURVIVOR: usize = 2;

pub(crate) fn group() -> Group {
    Group::new("quorum").ci([Scenario::new(
        "the last of three replicas still relays and answers STUN, and refuses changes",
        LIMIT,
        NEEDED,
        |context| alone(context).boxed_local(),
    )])
}

async fn alone(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    let balancer = Balancer::start(&context).await?;
    balancer.route_to(|replica| replica == SURVIVOR).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let launch = |hostname: &str, user: u32| -> Result<ClientOptions> {
        homes::pin(user, SURVIVOR, cluster.size())?;
        homes::forbid_direct_paths(user)?;
        Ok(ClientOptions {
            hostname: hostname.to_owned(),
            control_url: Balancer::url(),
            auth_key: auth_key.clone(),
            user,
            scratch: context.scratch().to_owned(),
        })
    };
    let one = Caddy::start(&launch("one", FIRST_USER)?, &[("two", 18_001)])?;
    let two = Caddy::start(&launch("two", FIRST_USER + 1)?, &[("one", 18_002)])?;
    for caddy in [&one, &two] {
        caddy.wait_up().await?;
    }
    one.reach("two", REACH_LIMIT).await?;
    two.reach("one", REACH_LIMIT).await?;
    let survivor = cluster.replica(SURVIVOR)?.client_address();
    let observer = Observer::start("observer", &[survivor], &auth_key).await?;
    let both = |peers: &BTreeMap<String, Peer>| peers.len() == 2;
    observer
        .wait_for("both clients are present", REACH_LIMIT, both)
        .await?;
    let early = observer.warnings();
    ensure!(
        early.is_empty(),
        "there is a warning although all replicas are running: {early:?}"
    );

    let marks = [&one, &two].map(|caddy| (caddy.log(), caddy.log().mark()));
    for other in 0..SURVIVOR {
        cluster.kill(other).await?;
    }
    let relayed = RequestLoop::start(one.address_of("two")?, "/", EVERY, REQUEST_LIMIT);
    clients_are_warned(&context, &observer).await?;
    changes_are_refused(&context, &cluster).await?;
    stun_goes_on(&context, &cluster).await?;
    let enough = async || (relayed.made() >= REQUESTS_MIN).then_some(());
    let enough = wait::until(
        "enough requests were sent without a quorum",
        REQUESTS_LIMIT,
        enough,
    )
    .await;
    check_relayed(&context, &relayed.finish().await?)?;
    enough?;

    for other in 0..SURVIVOR {
        cluster.up(other).await?;
    }
    let mut tried = 0;
    let changes = async || {
        tried += 1;
        let name = format!("user{tried}");
        let replica = cluster.replica(SURVIVOR).ok()?;
        replica.command(&["users", "create", &name]).await.ok()
    };
    wait::until("a change succeeds again", CHANGE_LIMIT, changes).await?;
    let calm = async || observer.warnings().is_empty().then_some(());
    wait::until("the warning is removed", WARNING_LIMIT, calm).await?;
    for (log, mark) in marks {
        let again = log.lines_since(mark, clients::registered);
        ensure!(again.is_empty(), "a client registered again: {again:?}");
        let loops = clients::stream_loops(log, mark);
        ensure!(
            loops.is_empty(),
            "a client requests map streams in a loop: {loops:?}"
        );
    }
    cluster.check_alive()
}

/// Real clients do not log warnings, so a simulated node checks them.
async fn clients_are_warned(context: &Context, observer: &Observer) -> Result<()> {
    let warned = async || {
        let mut titles = observer.warnings().into_values();
        titles.any(|title| title == WARNING).then_some(())
    };
    let ((), took) = wait::until("clients get a warning", WARNING_LIMIT, warned).await?;
    let figure = format!("{took:.1?} after the quorum was lost");
    context.measured(
        &format!("time until clients get the warning `{WARNING}`"),
        figure,
    );
    Ok(())
}

async fn changes_are_refused(context: &Context, cluster: &Cluster) -> Result<()> {
    let replica = cluster.replica(SURVIVOR)?;
    let refused = async || {
        let asked = replica.command(&["users", "create", "refused"]).await;
        let said = format!("{:#}", asked.err()?);
        said.contains("no leader").then_some(said)
    };
    let (said, _) = wait::until(
        "the change is refused because there is no leader",
        REFUSAL_LIMIT,
        refused,
    )
    .await?;
    context.step(&format!("a change is refused with: {said}"));
    Ok(())
}

/// Waits until clients have measured the remaining replica.
async fn stun_goes_on(context: &Context, cluster: &Cluster) -> Result<()> {
    let replica = cluster.replica(SURVIVOR)?;
    let before = replica.metric(STUN_ANSWERS).await?;
    let begin = Instant::now();
    let measured = async || {
        let now = replica.metric(STUN_ANSWERS).await.ok()?;
        (now > before).then_some(())
    };
    wait::until("the replica answers a STUN request", STUN_LIMIT, measured).await?;
    let figure = format!("{:.0?} after the quorum was lost", begin.elapsed());
    context.measured("first STUN answer", figure);
    Ok(())
}

fn check_relayed(context: &Context, samples: &Samples) -> Result<()> {
    let figure = format!(
        "{} requests, slowest {:.0?}",
        samples.len(),
        samples.slowest()
    );
    context.measured("relayed path without a quorum", figure);
    let failures = samples.failures();
    ensure!(
        failures.is_empty(),
        "requests on the relayed path failed: {failures:?}"
    );
    let longest = samples.longest_stall();
    ensure!(
        longest < WAIT_MAX,
        "the relayed path had no answer for {longest:?}"
    );
    Ok(())
}
