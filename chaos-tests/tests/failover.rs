//! Replicas are killed while clients exchange traffic: established paths never fail, clients move
//! to another replica without registering again, and no node is shown as offline.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::clients::{self, Tailscaled};
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::fleet::{Fleet, Plan, Policy, Start};
use hydrascale_kit::load::Streams;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::traffic::flood::Flood;
use hydrascale_kit::traffic::requests::{RequestLoop, Samples};
use hydrascale_kit::{Context, Group, fleet, scenarios, wait, web};
use tokio::time::sleep;

const LIMIT: Duration = Duration::from_secs(420);
const STEP_LIMIT: Duration = Duration::from_secs(60);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale, Program::Tsnet];
const NEEDS_RUST: &[Program] =
    &[Program::Server, Program::Haproxy, Program::Tailscale, Program::RustClient];
/// Longest allowed time until a client has a netmap from another replica.
const MOVE_MAX: Duration = Duration::from_secs(5);
/// Time limit for a relayed path to work again.
const RELAY_LIMIT: Duration = Duration::from_secs(60);
/// Longer than any grace period after which a node is marked offline (25 s after the death of a
/// replica), and than the window in which a client must not repeat its map requests.
const QUIET: Duration = Duration::from_secs(61);
const EVERY: Duration = Duration::from_millis(100);
const MAP_STREAMS: &str = "hydrascale_map_streams";
const LAST_LOG_INDEX: &str = "hydrascale_raft_last_log_index";
const PURGED_INDEX: &str = "hydrascale_raft_purged_index";

pub(crate) fn group() -> Group {
    Group::new("failover")
        .test(scenarios! {
            LIMIT, NEEDS;
            "clients outlast a killed leader, and a new one joins" => killed_leader,
        })
        .release(scenarios! {
            LIMIT, NEEDS;
            "killing replicas one after another under traffic interrupts no client" => kills,
        })
        .release(scenarios! {
            LIMIT, NEEDS;
            #[alone = "asserts a new netmap within 5 s, and a gap under 3 s"]
            "clients of a killed replica move within seconds, and direct paths do not stall" => quick_moves,
        })
        .ci(scenarios! {
            LIMIT, &[Program::Server];
            "a replica that was down for longer than the log is retained catches up" => snapshot,
            "a killed replica refuses reconnecting clients and never accepts and drops them" => refuse,
            "simulated clients follow the model over a kill, and hs-load reports every failure" => simulated_clients,
        })
        .weekly(scenarios! {
            LIMIT, NEEDS_RUST;
            "Tailscale's Rust client exchanges traffic before and after its replica is killed" => rust_client,
        })
}

async fn killed_leader(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    web::serve().await?;
    let leader = tailnet.cluster.leader().await?;
    tailnet.balancer.route_to(|replica| replica == leader).await?;
    let options = ["laptop", "server"].map(|name| tailnet.client(name));
    let (laptop, server) =
        tokio::try_join!(Tailscaled::join(&options[0]), Tailscaled::join_tsnet(&options[1]))?;
    tailnet.balancer.route_to(|_| true).await?;
    laptop.reach_directly("server").await?;
    server.reach_directly("laptop").await?;

    let requests = RequestLoop::start_lasting(laptop.route("server"), EVERY);
    requests.wait_more(1).await?;
    let moved = kill(&context, &mut tailnet, leader, &[&laptop, &server], 2).await?;
    ensure!(moved == 2, "a client was not at the leader");
    let phone = tailnet.join("phone", "").await?;
    for peer in ["laptop", "server"] {
        phone.route(peer).reach().await?;
    }
    requests.finish().await?.check(&context, "direct path")?;
    laptop.check_registered_once()?;
    server.check_registered_once()?;
    tailnet.check_alive()
}

async fn kills(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    web::serve().await?;
    let observers = try_join_all((0..3).map(|first| tailnet.observer(first))).await?;
    let holder = route_to_follower(&tailnet).await?;
    let ([one, two, five], [three, four]) = tokio::try_join!(
        join_direct(&tailnet),
        tailnet.join_pair([("three", 0), ("four", 2)], Paths::Relayed)
    )?;
    tailnet.balancer.route_to(|_| true).await?;
    let all = [&one, &two, &three, &four, &five];
    let streams = all.len() + observers.len();
    let before = identities(&tailnet).await?;
    ensure!(tailnet.streams_at(holder).await? >= all.len(), "a client is at another replica");

    let begin = Instant::now();
    let direct = start_direct(&one, &five);
    let routes = [three.route("four"), four.route("three")];
    let relayed = routes.clone().map(|route| RequestLoop::start(route, 2 * EVERY));
    let mut periods = Vec::new();
    // The replica with all map streams, the leader, and then each replica in turn.
    for victim in [Some(holder), None, Some(0), Some(1), Some(2)] {
        let index = victim.unwrap_or(tailnet.cluster.leader().await?);
        let killed = Instant::now();
        kill(&context, &mut tailnet, index, &all, streams).await?;
        restart(&mut tailnet, index).await?;
        // The next kill must not start in the gap of this one.
        for route in &routes {
            route.reach().await?;
        }
        periods.push((index, killed..Instant::now()));
    }
    for (path, requests) in direct {
        requests.finish().await?.check(&context, path)?;
    }
    for (path, requests) in ["three to four", "four to three"].into_iter().zip(relayed) {
        report_relay_gaps(&context, path, &requests.finish().await?, &periods)?;
    }

    // This is the only scenario that watches official clients for so long.
    let marks = all.map(|client| client.log().mark());
    sleep(QUIET).await;
    for (client, mark) in all.into_iter().zip(marks) {
        clients::check_no_stream_loop(client.log(), mark)?;
        client.check_registered_once()?;
    }
    observers.iter().try_for_each(|observer| observer.check_no_flap(begin))?;
    let after = identities(&tailnet).await?;
    ensure!(after == before, "node ids or addresses changed:\n{before:?}\n{after:?}");
    tailnet.check_alive()
}

async fn quick_moves(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    web::serve().await?;
    let holder = route_to_follower(&tailnet).await?;
    let [one, two, five] = join_direct(&tailnet).await?;
    let all = [&one, &two, &five];
    let direct = start_direct(&one, &five);

    // All clients move from a follower to the leader, and then from the leader to any replica.
    let leader = tailnet.cluster.leader().await?;
    tailnet.balancer.route_to(|replica| replica == leader).await?;
    let mut moved = kill(&context, &mut tailnet, holder, &all, all.len()).await?;
    tailnet.balancer.route_to(|_| true).await?;
    restart(&mut tailnet, holder).await?;
    tailnet.balancer.wait_checked().await?;
    moved += kill(&context, &mut tailnet, leader, &all, all.len()).await?;
    ensure!(moved == 2 * all.len(), "not all clients had to move twice");
    for (path, requests) in direct {
        requests.finish().await?.check(&context, path)?;
    }
    tailnet.check_alive()
}

/// The Rust client forwards each connection to `server`, so it both accepts and opens connections.
async fn rust_client(context: Context) -> Result<()> {
    let options = Options {
        // The client cannot use a relay whose certificate is pinned.
        trusted_relays: true,
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    web::serve().await?;
    let pair = [("laptop", 0), ("server", 0)];
    let [laptop, server] = tailnet.join_pair(pair, Paths::Direct).await?;
    tailnet.balancer.route_to(|replica| replica == 1).await?;
    let options = tailnet.client("rust").home_at(0)?;
    let _rust = clients::start_embedded(Program::RustClient, &options, &["server"])?;
    laptop.route("rust").reach().await?;
    tailnet.balancer.route_to(|_| true).await?;

    kill(&context, &mut tailnet, 1, &[&laptop, &server], 3).await?;
    laptop.route("rust").reach().await?;
    // The client can know this peer only from its new map stream.
    let phone = tailnet.join("phone", "").await?;
    phone.route("rust").reach().await?;
    tailnet.check_alive()
}

/// Sends all new connections to one follower. Returns its index.
async fn route_to_follower(tailnet: &Tailnet) -> Result<usize> {
    let follower = (tailnet.cluster.leader().await? + 1) % tailnet.cluster.size();
    tailnet.balancer.route_to(|replica| replica == follower).await?;
    Ok(follower)
}

/// Joins `one`, and `two` and the tsnet node `five`, which have direct paths to `one`.
async fn join_direct(tailnet: &Tailnet) -> Result<[Tailscaled; 3]> {
    let options = tailnet.client("five").home_at(1)?;
    let ([one, two], five) = tokio::try_join!(
        tailnet.join_pair([("one", 0), ("two", 1)], Paths::Direct),
        Tailscaled::join_tsnet(&options)
    )?;
    five.reach_directly("one").await?;
    one.reach_directly("five").await?;
    Ok([one, two, five])
}

fn start_direct(one: &Tailscaled, five: &Tailscaled) -> [(&'static str, RequestLoop); 2] {
    let new = RequestLoop::start(one.route("two"), EVERY);
    let lasting = RequestLoop::start_lasting(five.route("one"), EVERY);
    [("direct path, new connections", new), ("direct path, one connection", lasting)]
}

/// Kills a replica, and waits until the others have a leader and all `streams`. Returns the number
/// of clients that had to move.
async fn kill(
    context: &Context,
    tailnet: &mut Tailnet,
    index: usize,
    all: &[&Tailscaled],
    streams: usize,
) -> Result<usize> {
    tailnet.cluster.note_term(false).await?;
    tailnet.wait_streams(streams).await?;
    let marks: Vec<_> = all.iter().map(|client| client.log().mark()).collect();
    tailnet.cluster.kill(index).await?;
    // Clients notice the kill when the process is gone.
    let gone = Instant::now();
    tailnet.wait_streams(streams).await?;
    tailnet.cluster.note_term(true).await?;
    let mut moves = Vec::new();
    for (client, mark) in all.iter().zip(marks) {
        let opened = client.log().lines_since(mark, clients::stream_opened);
        // Otherwise this client had its stream at another replica.
        let Some(opened) = opened.first() else {
            continue;
        };
        let served = async || {
            let mut netmaps = client.log().lines_since(mark, clients::netmap_received).into_iter();
            netmaps.find(|line| line.at > opened.at)
        };
        let what = format!("{} has a netmap from its new stream", client.hostname());
        let (netmap, _) = wait::until(&what, STEP_LIMIT, served).await?;
        moves.push(netmap.at.saturating_duration_since(gone));
    }
    let name = tailnet.cluster.replica(index)?.name();
    let what = format!("time until the clients of the killed replica {name} have a netmap");
    let slowest = moves.iter().max().copied().unwrap_or_default();
    context.check_time(&what, slowest, MOVE_MAX)?;
    Ok(moves.len())
}

/// Starts a killed replica and waits until it has caught up.
async fn restart(tailnet: &mut Tailnet, index: usize) -> Result<()> {
    tailnet.cluster.up(index).await?;
    tailnet.cluster.wait_equal(STEP_LIMIT).await?;
    tailnet.cluster.note_term(true).await
}

/// Returns id and addresses of every node by host name.
async fn identities(tailnet: &Tailnet) -> Result<BTreeMap<String, (String, Vec<IpAddr>)>> {
    let nodes = tailnet.cluster.wait_equal(STEP_LIMIT).await?.into_iter();
    Ok(nodes.map(|node| (node.hostname, (node.id, node.addresses))).collect())
}

/// Reports the longest gap of a relayed path in the period after each kill.
fn report_relay_gaps(
    context: &Context,
    path: &str,
    samples: &Samples,
    periods: &[(usize, Range<Instant>)],
) -> Result<()> {
    let stalls = samples.stalls();
    for (index, period) in periods {
        let during = stalls.iter().filter(|stall| period.contains(&stall.since));
        let gap = during.map(|stall| stall.took).max().unwrap_or_default();
        let what = format!("relayed path {path}, kill of replica {index}");
        context.measured(&what, format!("{gap:.1?} without an answer"));
        ensure!(gap < RELAY_LIMIT, "{what}: no answer for {gap:?}");
    }
    Ok(())
}

async fn snapshot(context: Context) -> Result<()> {
    // Concurrent registrations share an entry, so there may be as few as 133.
    const SNAPSHOT_EVERY: u64 = 20;
    const JOINS: usize = 400;
    const AT_ONCE: usize = 3;
    let options = Options { snapshot_every: Some(SNAPSHOT_EVERY), ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    cluster.kill(2).await?;
    // Entries can arrive until the kill. The stopped replica has no valid one beyond the leader's log.
    let leader = cluster.replica(cluster.leader().await?)?;
    let held = leader.metric(LAST_LOG_INDEX).await?;
    let server = cluster.replica(0)?.client_address();
    let key = fetch_server_key(server).await?;
    let join = async |number: usize| -> Result<()> {
        let identity = Identity::generate(&mut rand::rng());
        let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
        let registration = Registration {
            auth_key: auth_key.clone(),
            hostname: format!("n{number}"),
            ..Registration::default()
        };
        let registered = connection.register(&registration).await?;
        ensure!(
            registered.authorized,
            "registration of n{number} was refused: {}",
            registered.error
        );
        Ok(())
    };
    stream::iter((0..JOINS).map(join)).buffer_unordered(AT_ONCE).try_collect::<Vec<()>>().await?;
    // A leader retains the log entries that it is currently sending.
    let purged = async || {
        let index = async |replica| cluster.replica(replica).ok()?.metric(PURGED_INDEX).await.ok();
        (index(0).await? > held && index(1).await? > held).then_some(())
    };
    wait::until(
        "both replicas have purged log entries that the stopped replica needs",
        STEP_LIMIT,
        purged,
    )
    .await?;
    let ready = cluster.up(2).await?;
    let nodes = cluster.wait_equal(Duration::from_secs(30)).await?;
    ensure!(nodes.len() == JOINS, "{} nodes are listed, expected {JOINS}", nodes.len());
    let received = cluster.replica(2)?.metric("hydrascale_raft_snapshots_received_total").await?;
    ensure!(received >= 1.0, "the replica caught up without a snapshot");
    context.measured("time until a replica that needs a snapshot is ready", format!("{ready:.1?}"));
    cluster.check_alive()
}

async fn refuse(context: Context) -> Result<()> {
    const KILLS: usize = 5;
    const CONNECTIONS: usize = 500;
    let mut cluster = Cluster::start(&context, 1).await?;
    let server = cluster.replica(0)?.client_address();
    for _ in 0..KILLS {
        let flood = Flood::start(server, CONNECTIONS).await?;
        let reconnects = flood.reconnect(Duration::from_secs(20));
        let (reconnects, ()) = futures::try_join!(reconnects, cluster.kill(0))?;
        ensure!(reconnects.dropped == 0, "{reconnects:?}");
        cluster.up(0).await?;
    }
    cluster.check_alive()
}

async fn simulated_clients(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let plan = fleet::prepare(&cluster, Policy::Isolated, 32).await?;
    let mut fleet = Fleet::new(plan.clone()).await?;
    fleet.connect(Start { reconnects: true, ..Start::default() }).await;
    fleet.converge().await?;
    fleet.fan_out(3).await?;

    let wrong_key = "hskey-auth-000000000000-wrong";
    let refused = Plan { auth_keys: vec![wrong_key.to_owned(); 4], ..plan.clone() };
    let error = load_error(refused, "the server refused the registration").await?;
    ensure!(!error.contains(wrong_key), "the key is printed: {error}");

    let interrupted = load_error(Plan { size: 3, ..plan }, "lost the map stream");
    let kill = async {
        let streaming = async || {
            let streams = cluster.replica(2).ok()?.metric(MAP_STREAMS).await.ok()?;
            // Ten streams of the fleet and one of the load.
            (streams > 10.0).then_some(())
        };
        wait::until("the load has its streams", STEP_LIMIT, streaming).await?;
        // The replica counts a stream before it sends the full map.
        sleep(Duration::from_secs(2)).await;
        cluster.kill(2).await
    };
    tokio::try_join!(interrupted, kill)?;
    // Until a client notices the kill, its old netmap equals the model.
    let noticed = async || (fleet.traffic().retries >= 10).then_some(());
    wait::until("the clients lose their streams", STEP_LIMIT, noticed).await?;
    fleet.converge().await?;
    Ok(())
}

/// Runs the load of `hs-load streams`, which must fail with the given reason. Returns its error.
async fn load_error(plan: Plan, reason: &str) -> Result<String> {
    let load = Streams { plan, at_once: false, idle: STEP_LIMIT, changes: 0, pids: Vec::new() };
    let error = load.run().await.err().context("the load reported figures")?;
    let error = format!("{error:#}");
    ensure!(error.contains(reason), "expected {reason:?}: {error}");
    Ok(error)
}
