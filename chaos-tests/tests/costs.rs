//! Limits on the work that joins, writes and idle time cause in replicas and in official clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::costs::{Event, SmallTailnet};
use hydrascale_kit::load::Activity;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Group, scenarios};
use tokio::time::sleep;

/// The registration, the map stream with the disco key, and the first report.
const LOG_ENTRIES_PER_JOIN_MAX: f64 = 3.0;
/// Limit for the sum of three replicas: about twice the usual number.
const WAKE_UPS_PER_IDLE_SECOND_MAX: f64 = 280.0;

/// The same for one registration after the other: a quarter above the usual number of the test build.
const WAKE_UPS_PER_WRITE_MAX: f64 = 50.0;
/// One on each replica, and a share of the checks of their disks.
const SYNCS_PER_WRITE_MAX: f64 = 3.2;
/// Number of registrations in each of the [`EVENTS`] rounds.
const WRITES: usize = 30;

const LIMIT: Duration = Duration::from_secs(180);
const NODES: usize = 20;
/// Number of events of each kind. Their median is not changed by a stall or an election.
const EVENTS: usize = 7;
/// Time in which a client that has started reports its endpoints and its home relay.
const SETTLE: Duration = Duration::from_secs(3);

pub(crate) fn group() -> Group {
    Group::new("costs")
        .ci(scenarios! {
            LIMIT, &[Program::Server];
            #[alone = "counts wake-ups and batches, which depend on the load"]
            "a join takes few log entries, and idle replicas rarely wake up" => replicas,
            #[alone = "counts wake-ups, which depend on the load"]
            "one write takes few wake-ups, and one sync on each replica" => writes,
        })
        .release(scenarios! {
            LIMIT, &[Program::Server, Program::Haproxy, Program::Tailscale];
            #[alone = "a client also rebuilds its netmap if a delta waits for 2 s"]
            "a client does not rebuild its netmap when a peer joins or restarts" => client,
        })
}

async fn replicas(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Options::PRODUCTION };
    let cluster = Cluster::start_with(&context, 3, options).await?;
    let mut tailnet = SmallTailnet::start(&cluster, NODES, EVENTS).await?;
    let (mut wake_ups, mut entries) = ([0.0; EVENTS], [0.0; EVENTS]);
    for count in &mut wake_ups {
        let costs = tailnet.cost(&cluster, Event::IdleSecond, 1).await?;
        *count = costs.iter().map(|cost| cost.activity.wake_up_rate()).sum();
    }
    for count in &mut entries {
        *count = tailnet.cost(&cluster, Event::Join, 1).await?[0].log_entries;
    }
    check(&context, "log entries per join", entries, LOG_ENTRIES_PER_JOIN_MAX)?;
    check(&context, "wake-ups per idle second", wake_ups, WAKE_UPS_PER_IDLE_SECOND_MAX)
}

async fn writes(context: Context) -> Result<()> {
    let cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let servers = cluster.client_addresses();
    let server_key = fetch_server_key(servers[0]).await?;
    let count_syncs = async || -> Result<f64> {
        let counts = cluster
            .replicas()
            .iter()
            .map(|replica| replica.metric("hydrascale_raft_log_syncs_total"));
        Ok(try_join_all(counts).await?.into_iter().sum())
    };
    let (mut wake_ups, mut syncs) = ([0.0; EVENTS], [0.0; EVENTS]);
    for round in 0..EVENTS {
        let mut connections = Vec::new();
        for server in servers.iter().cycle().take(WRITES) {
            let identity = Identity::generate(&mut rand::rng());
            connections.push(Connection::open(*server, &server_key, &identity, CAPVER).await?);
        }
        let register = async {
            for (number, connection) in connections.iter_mut().enumerate() {
                let hostname = format!("node-{round}-{number}");
                let registration = Registration {
                    auth_key: auth_key.clone(),
                    hostname,
                    ..Registration::default()
                };
                let answer = connection.register(&registration).await?;
                ensure!(answer.authorized, "registration refused: {}", answer.error);
            }
            Ok(())
        };
        let before = count_syncs().await?;
        let activities = Activity::during(&cluster.pids(), register).await?;
        syncs[round] = (count_syncs().await? - before) / WRITES as f64;
        wake_ups[round] =
            activities.iter().map(|activity| activity.wake_ups as f64).sum::<f64>() / WRITES as f64;
    }
    check(&context, "syncs per write", syncs, SYNCS_PER_WRITE_MAX)?;
    check(&context, "wake-ups per write", wake_ups, WAKE_UPS_PER_WRITE_MAX)
}

fn check(context: &Context, what: &str, mut counts: [f64; EVENTS], limit: f64) -> Result<()> {
    counts.sort_by(f64::total_cmp);
    let median = counts[EVENTS / 2];
    context.measured(what, format!("{median:.1}, the median of {counts:.1?}"));
    ensure!(
        median <= limit,
        "{median:.1} {what} exceed the limit of {limit}; see `make bench ROW=budget`"
    );
    Ok(())
}

async fn client(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let observer = tailnet.join("observer", "").await?;
    sleep(SETTLE).await;
    let before = observer.rebuilds().await?;

    let peer = tailnet.join("peer", "").await?;
    let address = peer.run("ip -4").await?;
    sleep(SETTLE).await;
    observer.reach(&address).await?;
    let by_join = observer.rebuilds().await? - before;

    let peer = peer.restart(Program::Tailscale).await?;
    peer.expect_state("Running").await?;
    sleep(SETTLE).await;
    observer.reach(&address).await?;
    let by_restart = observer.rebuilds().await? - before - by_join;
    ensure!(
        by_join + by_restart == 0.0,
        "the join caused {by_join} rebuilds, and the restart {by_restart}"
    );
    Ok(())
}
