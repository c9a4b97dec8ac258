//! Pause of relayed traffic when a relay at its own address fails, and when it returns. The clients'
//! map streams are at another replica; `silent.rs` measures the case in which they fail too.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::blocked::Blocked;
use hydrascale_kit::process::Signal;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::{Context, homes};
use tokio::time::sleep;

use crate::frozen::observe::{peer, reaches, until, wait_home};

/// Interval between pings.
const EVERY: Duration = Duration::from_millis(100);
/// Time limit of a ping, and the number of pings that can be open at that interval.
const PING_LIMIT: Duration = Duration::from_secs(1);
const PINGS_OPEN_MAX: usize = 16;
/// Duration of each observation: longer than the 10 s after which a replica is declared dead, and
/// after which its relay returns.
const OBSERVATION: Duration = Duration::from_secs(14);
/// Limit of each pause. A client that must first notice the failure by itself needs 6 s or more.
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    Killed,
    Frozen,
    DeadHost,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victim {
    Follower,
    Leader,
}

pub(crate) async fn measure(context: Context, failure: Failure, victim: Victim) -> Result<()> {
    let options = Options {
        // The relays then have pinned certificates.
        tls: Tls::Balancer,
        ..Options::PRODUCTION
    };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let victim = (tailnet.cluster.leader().await? + usize::from(victim == Victim::Follower)) % 3;
    // The region of this replica lists the victim's relay as its second one, so it changes too.
    let other = (victim + 2) % 3;
    tailnet.balancer.route_to(|index| index == other).await?;
    let affected = join_pair(&tailnet, ["laptop", "server"], victim).await?;
    let others = join_pair(&tailnet, ["phone", "printer"], other).await?;
    let pauses = async || tokio::try_join!(longest_pause(&affected), longest_pause(&others));

    let mut blocked = Blocked::default();
    let fail = async {
        sleep(PING_LIMIT).await;
        if failure == Failure::DeadHost {
            blocked.drop_packets(tailnet.cluster.replica(victim)?.ip())?;
        }
        match failure {
            Failure::Killed => tailnet.cluster.kill(victim).await,
            Failure::Frozen | Failure::DeadHost => {
                tailnet.cluster.replica(victim)?.signal(Signal::Stop).await
            }
        }
    };
    let (at_failure, ()) = tokio::try_join!(pauses(), fail)?;
    context.check_time("pause at the failed relay", at_failure.0, PAUSE_MAX)?;
    context.check_time("pause at another relay", at_failure.1, PAUSE_MAX)?;

    drop(blocked);
    match failure {
        Failure::Killed => drop(tailnet.cluster.up(victim).await?),
        Failure::Frozen | Failure::DeadHost => {
            tailnet.cluster.replica(victim)?.signal(Signal::Continue).await?;
        }
    }
    let at_return = pauses().await?;
    context.check_time("pause at the return", at_return.0.max(at_return.1), PAUSE_MAX)?;

    context.step("a new client uses the relay that has returned");
    let replica = tailnet.cluster.replica(victim)?;
    let late = Tailscaled::join(&tailnet.client_at("late", victim, Paths::Relayed)?).await?;
    wait_home(&others[0], "late", replica.name()).await?;
    until("it is reachable", async || reaches(&others[0], &late).await).await?;
    tailnet.check_alive()
}

/// Joins two clients without direct paths whose home is the relay of replica `home`.
async fn join_pair(tailnet: &Tailnet, names: [&str; 2], home: usize) -> Result<[Tailscaled; 2]> {
    let join = async |name| Tailscaled::join(&tailnet.client_at(name, home, Paths::Relayed)?).await;
    let (one, other) = tokio::try_join!(join(names[0]), join(names[1]))?;
    let relay = tailnet.cluster.replica(home)?.name();
    for (viewer, peer) in [(&one, &other), (&other, &one)] {
        wait_home(viewer, peer.hostname(), relay).await?;
        // A client that gets no STUN answer from a region needs 3 s for each measurement.
        homes::unpin(peer.user(), home)?;
    }
    until("the clients reach each other", async || reaches(&one, &other).await).await?;
    Ok([one, other])
}

/// Pings the second client, which sends nothing by itself. Returns the longest time without an answer.
async fn longest_pause([from, to]: &[Tailscaled; 2]) -> Result<Duration> {
    let peer = peer(from, to.hostname()).await?;
    let address = peer["TailscaleIPs"][0].as_str().context("the peer is missing")?;
    let pings = stream::repeat(())
        .then(|()| sleep(EVERY))
        .take_until(sleep(OBSERVATION))
        .map(|()| from.ping(address, PING_LIMIT));
    let answers = pings
        .buffer_unordered(PINGS_OPEN_MAX)
        .filter_map(async |is_answered| is_answered.then(Instant::now));
    let mut times = vec![Instant::now()];
    times.extend(answers.collect::<Vec<_>>().await);
    times.push(Instant::now());
    let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
    Ok(pauses.max().unwrap_or_default())
}
