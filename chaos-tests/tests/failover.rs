//! Replicas are killed while clients exchange traffic: established paths never fail, clients move
//! to another replica without registering again, and no node is shown as offline.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{self, Ark, Caddy, ClientOptions, Forwarder};
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::fleet::{Fleet, Plan, Policy, Start};
use hydrascale_kit::flood::Flood;
use hydrascale_kit::load::Streams;
use hydrascale_kit::log::{Log, Mark};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::observer::{Observer, PeerChangeKind};
use hydrascale_kit::program::Program;
use hydrascale_kit::requests::{RequestLoop, Samples};
use hydrascale_kit::{Context, Group, Scenario, fleet, homes, wait};

const LIMIT: Duration = Duration::from_secs(420);
const EVERYTHING: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Caddy,
    Program::Forwarder,
    Program::Ark,
];
const REACH_LIMIT: Duration = Duration::from_secs(40);
/// Time limit for Go clients to open a map stream at another replica.
const MOVE_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for clients that are just reconnecting to have a map stream again.
const LOOK_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for a relayed path to work again: clients choose a new home region when their relay
/// is gone.
const RELAY_LIMIT: Duration = Duration::from_secs(60);
/// Longer than any grace period after which a node is marked offline (25 s after the death of a
/// replica).
const FLAP_WINDOW: Duration = Duration::from_secs(32);
const EVERY: Duration = Duration::from_millis(100);
/// Time limit of a request; a user would consider a longer one failed. Two packets lost in
/// succession at the start of a connection cost 3 s.
const REQUEST_LIMIT: Duration = Duration::from_secs(8);
/// Longest allowed time without an answer on a direct path.
const DIRECT_MAX: Duration = Duration::from_secs(3);
/// Number of real clients in the tailnet, each with one map stream through the balancer.
const CLIENTS: f64 = 6.0;
/// Number of map streams in the tailnet: one per client, and one observer per replica.
const STREAMS: f64 = CLIENTS + 3.0;
/// Time limit before the next kill until every client has a map stream.
const COMPLETE_LIMIT: Duration = Duration::from_secs(30);
const FIRST_USER: u32 = 2001;
const MAP_STREAMS: &str = "hydrascale_map_streams";
const LAST_LOG_INDEX: &str = "hydrascale_raft_last_log_index";
const PURGED_INDEX: &str = "hydrascale_raft_purged_index";

pub(crate) fn group() -> Group {
    Group::new("failover").ci([
        Scenario::new(
            "killing replicas one after another under traffic interrupts no client",
            LIMIT,
            EVERYTHING,
            |context| kills(context).boxed_local(),
        ),
        Scenario::new(
            "a replica that was down for longer than the log is retained catches up",
            LIMIT,
            &[Program::Server],
            |context| snapshot(context).boxed_local(),
        ),
        Scenario::new(
            "a killed replica refuses reconnecting clients and never accepts and drops them",
            LIMIT,
            &[Program::Server],
            |context| refuse(context).boxed_local(),
        ),
        Scenario::new(
            "simulated clients follow the model over a kill, and hs-load reports every failure",
            LIMIT,
            &[Program::Server],
            |context| simulated_clients(context).boxed_local(),
        ),
    ])
}

struct Tailnet {
    context: Context,
    cluster: Cluster,
    balancer: Balancer,
    direct: [Caddy; 2],
    relayed: [Caddy; 2],
    forwarder: Forwarder,
    _ark: Ark,
    observers: Vec<Observer>,
}

impl Tailnet {
    async fn start(context: &Context) -> Result<Self> {
        let cluster = Cluster::start(context, 3).await?;
        let balancer = Balancer::start(context).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        let addresses: Vec<_> = cluster
            .replicas()
            .iter()
            .map(|one| one.client_address())
            .collect();
        let mut observers = Vec::new();
        for first in 0..addresses.len() {
            let mut servers = addresses.clone();
            servers.rotate_left(first);
            let hostname = format!("watcher-{first}");
            observers.push(Observer::start(&hostname, &servers, &auth_key).await?);
        }
        // All map streams start at one follower, which is killed first.
        let holder = (cluster.leader().await? + 1) % cluster.size();
        balancer.route_to(|replica| replica == holder).await?;
        let mut users = FIRST_USER..;
        let mut launch = |hostname: &str, home: usize, relay_only: bool| -> Result<ClientOptions> {
            let user = users.next().context("no user id is left")?;
            homes::pin(user, home, 3)?;
            if relay_only {
                homes::forbid_direct_paths(user)?;
            }
            Ok(ClientOptions {
                hostname: hostname.to_owned(),
                control_url: Balancer::url(),
                auth_key: auth_key.clone(),
                user,
                scratch: context.scratch().to_owned(),
            })
        };
        let one = Caddy::start(&launch("one", 0, false)?, &[("two", 18_001)])?;
        let two = Caddy::start(&launch("two", 1, false)?, &[("one", 18_002)])?;
        let three = Caddy::start(&launch("three", 0, true)?, &[("four", 18_003)])?;
        let four = Caddy::start(&launch("four", 2, true)?, &[("three", 18_004)])?;
        for caddy in [&one, &two, &three, &four] {
            caddy.wait_up().await?;
        }
        let five = launch("five", 1, false)?;
        let forwarder = Forwarder::start(Program::Forwarder, &five, "one", 18_005).await?;
        let ark = Ark::start(&launch("six", 2, false)?).await?;
        Ok(Self {
            context: context.clone(),
            cluster,
            balancer,
            direct: [one, two],
            relayed: [three, four],
            forwarder,
            _ark: ark,
            observers,
        })
    }

    /// Establishes every path before the first kill.
    async fn establish(&self) -> Result<()> {
        let [one, two] = &self.direct;
        one.reach("two", REACH_LIMIT).await?;
        two.reach("one", REACH_LIMIT).await?;
        self.forwarder.reach(REACH_LIMIT).await?;
        let [three, four] = &self.relayed;
        three.reach("four", REACH_LIMIT).await?;
        four.reach("three", REACH_LIMIT).await?;
        for log in [one.log(), two.log(), self.forwarder.log()] {
            let found = clients::direct_path_found;
            log.wait_for(
                "the client uses a direct path",
                Mark::START,
                REACH_LIMIT,
                found,
            )
            .await?;
        }
        Ok(())
    }

    /// Returns the logs of the Go clients by host name.
    fn go_logs(&self) -> BTreeMap<&str, &Log> {
        let caddies = self.direct.iter().chain(&self.relayed);
        let mut logs: BTreeMap<&str, &Log> = caddies
            .map(|caddy| (caddy.hostname(), caddy.log()))
            .collect();
        logs.insert("five", self.forwarder.log());
        logs
    }

    /// Returns id and addresses of every node by host name.
    async fn identities(&self) -> Result<BTreeMap<String, (String, Vec<IpAddr>)>> {
        let nodes = self.cluster.wait_equal(Duration::from_secs(20)).await?;
        Ok(nodes
            .into_iter()
            .map(|node| (node.hostname, (node.id, node.addresses)))
            .collect())
    }
}

async fn kills(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    tailnet.establish().await?;
    tailnet.balancer.route_to(|_| true).await?;
    let identities = tailnet.identities().await?;
    context.step("all paths are established");

    let begin = Instant::now();
    let direct = RequestLoop::start(
        tailnet.direct[0].address_of("two")?,
        "/",
        EVERY,
        REQUEST_LIMIT,
    );
    let forwarded = RequestLoop::start(tailnet.forwarder.address(), "/", EVERY, REQUEST_LIMIT);
    let [three, four] = &tailnet.relayed;
    let there = RequestLoop::start(three.address_of("four")?, "/", EVERY, REQUEST_LIMIT);
    let back = RequestLoop::start(four.address_of("three")?, "/", EVERY, REQUEST_LIMIT);

    let mut windows = Vec::new();
    let holder = replica_with_all_streams(&tailnet.cluster).await?;
    windows.push(kill_one(&mut tailnet, "the replica with all map streams", holder).await?);
    let leader = tailnet.cluster.leader().await?;
    windows.push(kill_one(&mut tailnet, "the leader", leader).await?);
    for index in 0..tailnet.cluster.size() {
        windows.push(kill_one(&mut tailnet, "the next replica in turn", index).await?);
    }
    tokio::time::sleep(FLAP_WINDOW).await;

    for (name, requests) in [("direct", direct), ("forwarded", forwarded)] {
        let samples = requests.finish().await?;
        context.measured(
            &format!("{name} path under kills"),
            format!(
                "{} requests, slowest {:.0?}",
                samples.len(),
                samples.slowest()
            ),
        );
        let failures = samples.failures();
        ensure!(
            failures.is_empty(),
            "requests on the {name} path failed: {failures:?}"
        );
        let longest = samples.longest_stall();
        ensure!(
            longest < DIRECT_MAX,
            "the {name} path had no answer for {longest:?}"
        );
    }
    report_relay_gaps(&context, "three to four", &there.finish().await?, &windows)?;
    report_relay_gaps(&context, "four to three", &back.finish().await?, &windows)?;
    check_no_flap(&tailnet, begin)?;
    let now = tailnet.identities().await?;
    ensure!(
        now == identities,
        "node ids or addresses changed:\n{identities:?}\n{now:?}"
    );
    tailnet.cluster.check_alive()?;
    tailnet.balancer.check()
}

async fn snapshot(context: Context) -> Result<()> {
    // Concurrent registrations share an entry, so there may be as few as 133.
    const SNAPSHOT_EVERY: u64 = 20;
    const JOINS: usize = 400;
    const AT_ONCE: usize = 3;
    const PURGED_LIMIT: Duration = Duration::from_secs(5);
    let options = Options {
        snapshot_every: Some(SNAPSHOT_EVERY),
        ..Options::default()
    };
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
    stream::iter((0..JOINS).map(join))
        .buffer_unordered(AT_ONCE)
        .try_collect::<Vec<()>>()
        .await?;
    // A leader retains the log entries that it is currently sending.
    let purged = async || {
        let index = async |replica| {
            cluster
                .replica(replica)
                .ok()?
                .metric(PURGED_INDEX)
                .await
                .ok()
        };
        (index(0).await? > held && index(1).await? > held).then_some(())
    };
    wait::until(
        "both replicas have purged log entries that the stopped replica needs",
        PURGED_LIMIT,
        purged,
    )
    .await?;
    let ready = cluster.up(2).await?;
    let nodes = cluster.wait_equal(Duration::from_secs(30)).await?;
    ensure!(
        nodes.len() == JOINS,
        "{} nodes are listed, expected {JOINS}",
        nodes.len()
    );
    let received = cluster
        .replica(2)?
        .metric("hydrascale_raft_snapshots_received_total")
        .await?;
    ensure!(received >= 1.0, "the replica caught up without a snapshot");
    context.measured(
        "time until a replica that needs a snapshot is ready",
        format!("{ready:.1?}"),
    );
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

/// Killed replica, and the time from the kill until it was running and had caught up.
struct Window {
    what: String,
    begin: Instant,
    end: Instant,
}

async fn kill_one(tailnet: &mut Tailnet, what: &str, index: usize) -> Result<Window> {
    let context = tailnet.context.clone();
    tailnet.cluster.note_term(false).await?;
    wait_complete(tailnet, COMPLETE_LIMIT).await?;
    let held = tailnet.cluster.replica(index)?.metric(MAP_STREAMS).await?;
    let marks: BTreeMap<String, Mark> = tailnet
        .go_logs()
        .iter()
        .map(|(name, log)| ((*name).to_owned(), log.mark()))
        .collect();
    let what = format!("{what} ({})", tailnet.cluster.replica(index)?.name());
    let begin = Instant::now();
    tailnet.cluster.kill(index).await?;
    // Clients notice the kill when the process is gone.
    let gone = Instant::now();
    tokio::time::sleep(MOVE_LIMIT).await;
    // A client may be reconnecting at this moment.
    let whole = wait_complete(tailnet, LOOK_LIMIT).await;
    whole.with_context(|| format!("after the kill of {what}, which had {held} map streams"))?;
    let mut moved = Vec::new();
    for (name, log) in tailnet.go_logs() {
        let mark = marks.get(name).copied().unwrap_or_default();
        let registered = log.lines_since(mark, clients::registered);
        ensure!(
            registered.is_empty(),
            "{name} registered again: {registered:?}"
        );
        let opened = log.lines_since(mark, clients::stream_opened);
        // This client had its stream at another replica.
        let Some(opened) = opened.first().map(|line| line.at) else {
            continue;
        };
        let netmaps = log.lines_since(mark, clients::netmap_received);
        let served = netmaps.iter().find(|line| line.at > opened);
        let served =
            served.with_context(|| format!("{name} received no netmap on its new stream"))?;
        let took = served.at.saturating_duration_since(gone);
        ensure!(
            took < MOVE_LIMIT,
            "{name} received a netmap only after {took:?}"
        );
        moved.push(took);
    }
    context.measured(
        &format!("clients with a new map stream after the kill of {what}"),
        format!(
            "{} of {held} map streams, slowest after {:.1?}",
            moved.len(),
            moved.iter().max().unwrap_or(&Duration::ZERO)
        ),
    );
    let ready = tailnet.cluster.up(index).await?;
    let equal = Instant::now();
    tailnet.cluster.wait_equal(Duration::from_secs(20)).await?;
    context.step(&format!(
        "the replica was ready again after {ready:.1?} and had caught up {:.1?} later",
        equal.elapsed()
    ));
    tailnet.cluster.note_term(true).await?;
    wait_relayed(tailnet).await?;
    print_home_regions(tailnet);
    Ok(Window {
        what,
        begin,
        end: Instant::now(),
    })
}

/// Waits until every client has a map stream.
async fn wait_complete(tailnet: &Tailnet, limit: Duration) -> Result<()> {
    let whole = async || (streams(&tailnet.cluster).await.ok()? >= STREAMS).then_some(());
    let whole = wait::until("every client has a map stream", limit, whole);
    whole.await.map(drop)
}

/// Waits until relayed paths work again in both directions, so that the next kill does not start in
/// the gap of this one.
async fn wait_relayed(tailnet: &Tailnet) -> Result<()> {
    let [three, four] = &tailnet.relayed;
    three.reach("four", RELAY_LIMIT).await?;
    four.reach("three", RELAY_LIMIT).await.map(drop)
}

/// Prints the home region of each client. It may differ from the one that the client is pinned to:
/// a client that receives packets through its new home region stays there.
fn print_home_regions(tailnet: &Tailnet) {
    let peers = tailnet.observers.iter().flat_map(Observer::peers);
    let homes: BTreeMap<String, u64> = peers.map(|(name, peer)| (name, peer.home)).collect();
    tailnet.context.step(&format!("home regions: {homes:?}"));
}

/// Returns the number of map streams on all running replicas.
async fn streams(cluster: &Cluster) -> Result<f64> {
    let mut streams = 0.0;
    for (_, replica) in cluster.running() {
        streams += replica.metric(MAP_STREAMS).await?;
    }
    Ok(streams)
}

/// Returns the replica that serves the map streams of all clients.
async fn replica_with_all_streams(cluster: &Cluster) -> Result<usize> {
    for (index, replica) in cluster.running() {
        if replica.metric(MAP_STREAMS).await? >= CLIENTS {
            return Ok(index);
        }
    }
    bail!("no replica serves the map streams of all clients")
}

fn report_relay_gaps(
    context: &Context,
    path: &str,
    samples: &Samples,
    windows: &[Window],
) -> Result<()> {
    let stalls = samples.stalls();
    for window in windows {
        let during = window.begin..window.end;
        let during = stalls.iter().filter(|wait| during.contains(&wait.since));
        let gap = during.map(|wait| wait.took).max().unwrap_or_default();
        let figure = format!("{gap:.1?} without an answer");
        context.measured(
            &format!("relayed path {path}, kill of {}", window.what),
            figure,
        );
        ensure!(
            gap < RELAY_LIMIT,
            "relayed path {path}, kill of {}: no answer for {gap:?}",
            window.what
        );
    }
    Ok(())
}

/// Checks that no observer saw a client go offline or disappear.
fn check_no_flap(tailnet: &Tailnet, since: Instant) -> Result<()> {
    for observer in &tailnet.observers {
        let events = observer.events_since(since);
        let flap = events
            .iter()
            .find(|event| matches!(event.kind, PeerChangeKind::Offline | PeerChangeKind::Left));
        if let Some(flap) = flap {
            bail!(
                "{} was shown as {:?} {:.1?} after the start",
                flap.peer,
                flap.kind,
                flap.at - since
            );
        }
    }
    Ok(())
}

async fn simulated_clients(context: Context) -> Result<()> {
    let options = Options {
        tls: Tls::Replicas,
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let plan = fleet::prepare(&cluster, Policy::Isolated, 32).await?;
    let mut fleet = Fleet::new(plan.clone()).await?;
    fleet
        .connect(Start {
            reconnects: true,
            ..Start::default()
        })
        .await;
    fleet.converge().await?;
    fleet.fan_out(3).await?;

    let wrong_key = "hskey-auth-000000000000-wrong";
    let refused = Plan {
        auth_keys: vec![wrong_key.to_owned(); 4],
        ..plan.clone()
    };
    let error = load_error(refused, "the server refused the registration").await?;
    ensure!(!error.contains(wrong_key), "the key is printed: {error}");

    let interrupted = load_error(Plan { size: 3, ..plan }, "lost the map stream");
    let kill = async {
        let streaming = async || {
            let streams = cluster.replica(2).ok()?.metric(MAP_STREAMS).await.ok()?;
            // Ten streams of the fleet and one of the load.
            (streams > 10.0).then_some(())
        };
        wait::until("the load has its streams", COMPLETE_LIMIT, streaming).await?;
        // The replica counts a stream before it sends the full map.
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.kill(2).await
    };
    tokio::try_join!(interrupted, kill)?;
    // Until a client notices the kill, its old netmap equals the model.
    let noticed = async || (fleet.traffic().retries >= 10).then_some(());
    wait::until("the clients lose their streams", COMPLETE_LIMIT, noticed).await?;
    fleet.converge().await?;
    Ok(())
}

/// Runs the load of `hs-load streams`, which must fail with the given reason. Returns its error.
async fn load_error(plan: Plan, reason: &str) -> Result<String> {
    let load = Streams {
        plan,
        at_once: false,
        idle: COMPLETE_LIMIT,
        changes: 0,
        pids: Vec::new(),
    };
    let error = load
        .run()
        .await
        .err()
        .context("the load reported figures")?;
    let error = format!("{error:#}");
    ensure!(error.contains(reason), "expected {reason:?}: {error}");
    Ok(error)
}
