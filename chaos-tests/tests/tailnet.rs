//! One tailnet on three replicas: real clients join through different replicas and reach each
//! other, directly and through relays. All nodes see a new node soon, and clients that are too old
//! get an error that says so.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt as _;
use futures::future::try_join_all;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{self, Ark, Caddy, ClientOptions, Forwarder};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::{Log, Mark};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::observer::Observer;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, homes, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(240);
const EVERYTHING: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Caddy,
    Program::Forwarder,
    Program::Ark,
];
/// Time limit for the first request between two nodes, including finding a path.
const REACH_LIMIT: Duration = Duration::from_secs(40);
/// Limit for the median time until the nodes at all other replicas see a new node.
const SEEN_MEDIAN: Duration = Duration::from_secs(1);
/// Limit for each single node: a replica may have to wait for its disk once.
const SEEN_LIMIT: Duration = Duration::from_secs(10);
/// Time for which clients are checked for repeated map stream requests.
const WATCHED: Duration = Duration::from_secs(61);
const SERVERS: [&str; 2] = ["one", "two"];
const MAP_STREAMS: &str = "hydrascale_map_streams";
/// First user id of the clients.
const FIRST_USER: u32 = 2001;

pub(crate) fn group() -> Group {
    Group::new("tailnet")
        .ci([
            Scenario::new(
                "every pair of clients of which one has an HTTP server communicates directly",
                LIMIT,
                EVERYTHING,
                |context| pairs(context, Paths::Direct).boxed_local(),
            ),
            Scenario::new(
                "every pair of clients of which one has an HTTP server communicates through relays",
                LIMIT,
                EVERYTHING,
                |context| pairs(context, Paths::Relayed).boxed_local(),
            ),
            Scenario::new(
                "a changed file of DNS records on one replica reaches the nodes at the others",
                LIMIT,
                &[Program::Server],
                |context| extra_records(context).boxed_local(),
            ),
            Scenario::new(
                "a login started on one replica is approved on another and completed on a third",
                LIMIT,
                &[Program::Server],
                |context| login(context).boxed_local(),
            ),
            Scenario::new(
                "a client older than the oldest supported version is refused with a clear error",
                LIMIT,
                &[Program::Server, Program::ForwarderOld],
                |context| too_old(context).boxed_local(),
            ),
        ])
        .ci([Scenario::new(
            "a node that joins through one replica is visible at the others within a second",
            LIMIT,
            &[Program::Server],
            |context| seen_soon(context).boxed_local(),
        )])
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Paths {
    Direct,
    Relayed,
}

/// Tailnet of real clients.
struct Tailnet {
    cluster: Cluster,
    _balancer: Balancer,
    caddies: Vec<Caddy>,
    forwarders: Vec<Forwarder>,
    ark: Ark,
    observer: Observer,
}

impl Tailnet {
    async fn start(context: &Context, paths: Paths) -> Result<Self> {
        let cluster = Cluster::start(context, 3).await?;
        let balancer = Balancer::start(context).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        let observer = Observer::start(
            "observer",
            &[cluster.replica(0)?.client_address()],
            &auth_key,
        )
        .await?;
        let mut users = FIRST_USER..;
        let mut launch = |hostname: &str, home: usize| -> Result<ClientOptions> {
            let user = users.next().context("no user id is left")?;
            homes::pin(user, home, 3)?;
            if paths == Paths::Relayed {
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
        // Each client joins through another replica than the one before.
        balancer.route_to(|replica| replica == 1).await?;
        let one = Caddy::start(&launch("one", 0)?, &[("two", 18_001)])?;
        one.wait_up().await?;
        balancer.route_to(|replica| replica == 2).await?;
        let two = Caddy::start(&launch("two", 1)?, &[("one", 18_002)])?;
        two.wait_up().await?;
        balancer.route_to(|replica| replica == 0).await?;
        let third = launch("three", 2)?;
        let third = Forwarder::start(Program::Forwarder, &third, "one", 18_003).await?;
        let fourth = launch("four", 2)?;
        let fourth = Forwarder::start(Program::Forwarder, &fourth, "two", 18_004).await?;
        // Forwarders accept their start command before they join. The observer has its map stream
        // at this replica, too.
        let joined = async || {
            let streams = cluster.replica(0).ok()?.metric(MAP_STREAMS).await.ok()?;
            (streams >= 3.0).then_some(())
        };
        wait::until("both forwarders have joined", REACH_LIMIT, joined).await?;
        balancer.route_to(|replica| replica == 1).await?;
        let ark = Ark::start(&launch("five", 2)?).await?;
        balancer.route_to(|_| true).await?;
        Ok(Self {
            cluster,
            _balancer: balancer,
            caddies: vec![one, two],
            forwarders: vec![third, fourth],
            ark,
            observer,
        })
    }
}

async fn pairs(context: Context, paths: Paths) -> Result<()> {
    let mut tailnet = Tailnet::start(&context, paths).await?;
    let begin = Instant::now();
    check_homes(&tailnet).await?;
    for (caddy, peer) in tailnet.caddies.iter().zip(SERVERS.iter().rev()) {
        let took = caddy.reach(peer, REACH_LIMIT).await?;
        context.step(&format!(
            "{} reached {peer} after {took:.1?}",
            caddy.hostname()
        ));
    }
    forward(&context, &tailnet, paths).await?;
    for peer in SERVERS {
        let took = tailnet.ark.reach(peer, REACH_LIMIT).await?;
        context.step(&format!("ark reached {peer} after {took:.1?}"));
    }
    for caddy in &tailnet.caddies {
        check_path(caddy.hostname(), caddy.log(), paths).await?;
    }
    check_relays_used(&tailnet, paths).await?;
    check_spread(&context, &tailnet).await?;
    // Now each forwarder connects to the other server.
    for forwarder in std::mem::take(&mut tailnet.forwarders) {
        let other = SERVERS.iter().find(|server| **server != forwarder.peer());
        let turned = forwarder
            .switch_peer(other.context("there is no other server")?)
            .await?;
        tailnet.forwarders.push(turned);
    }
    forward(&context, &tailnet, paths).await?;
    tokio::time::sleep(WATCHED.saturating_sub(begin.elapsed())).await;
    check_no_poll_loops(&tailnet)?;
    tailnet.cluster.check_alive()?;
    tailnet.cluster.note_term(false).await
}

/// Checks that each forwarder reaches its peer.
async fn forward(context: &Context, tailnet: &Tailnet, paths: Paths) -> Result<()> {
    for forwarder in &tailnet.forwarders {
        let (name, peer) = (forwarder.hostname(), forwarder.peer());
        let took = forwarder.reach(REACH_LIMIT).await?;
        context.step(&format!("{name} reached {peer} after {took:.1?}"));
        check_path(name, forwarder.log(), paths).await?;
    }
    Ok(())
}

/// Checks that every replica has the map stream of a client.
async fn check_spread(context: &Context, tailnet: &Tailnet) -> Result<()> {
    for (index, replica) in tailnet.cluster.replicas().iter().enumerate() {
        let streams = replica.metric(MAP_STREAMS).await?;
        context.step(&format!(
            "replica {} has {streams} map streams",
            replica.name()
        ));
        // The first replica also has the observer's map stream.
        let clients = if index == 0 { streams - 1.0 } else { streams };
        ensure!(
            clients >= 1.0,
            "no client joined through replica {}",
            replica.name()
        );
    }
    Ok(())
}

/// Checks that every client has the home region that it is pinned to; there are three different
/// ones.
async fn check_homes(tailnet: &Tailnet) -> Result<()> {
    let pinned = [
        ("one", 0),
        ("two", 1),
        ("three", 2),
        ("four", 2),
        ("five", 2),
    ];
    let observer = &tailnet.observer;
    observer
        .wait_for(
            "every peer has a home region",
            Duration::from_secs(30),
            |peers| {
                pinned
                    .iter()
                    .all(|(name, _)| peers.get(*name).is_some_and(|peer| peer.home != 0))
            },
        )
        .await?;
    let peers = observer.peers();
    let home = |name: &str| peers.get(name).map(|peer| peer.home);
    for (name, place) in pinned {
        for (other, other_place) in pinned {
            let same = home(name) == home(other);
            ensure!(
                same == (place == other_place),
                "home regions differ from the pinned ones: {name} {:?}, {other} {:?}",
                home(name),
                home(other)
            );
        }
    }
    Ok(())
}

/// Checks for relayed paths that more than one relay forwarded traffic. Not all need to, because a
/// client answers through the relay that the request came from.
async fn check_relays_used(tailnet: &Tailnet, paths: Paths) -> Result<()> {
    let mut used = 0;
    for replica in tailnet.cluster.replicas() {
        let carried = replica
            .metric("derp_packets_sent_kind_total{kind=\"other\"}")
            .await?;
        used += usize::from(carried > 0.0);
    }
    let fine = paths == Paths::Direct || used > 1;
    ensure!(fine, "{used} relays forwarded traffic, expected several");
    Ok(())
}

/// Checks that a client has found a direct path to its peer, or for relayed paths that it has found
/// none.
async fn check_path(name: &str, log: &Log, paths: Paths) -> Result<()> {
    let found = || log.lines_since(Mark::START, clients::direct_path_found);
    match paths {
        Paths::Direct => {
            let direct = async || (!found().is_empty()).then_some(());
            let what = format!("{name} uses a direct path");
            wait::until(&what, Duration::from_secs(10), direct)
                .await
                .map(drop)
        }
        Paths::Relayed => {
            let found = found();
            ensure!(
                found.is_empty(),
                "{name} uses a direct path although it is blocked: {found:?}"
            );
            Ok(())
        }
    }
}

fn check_no_poll_loops(tailnet: &Tailnet) -> Result<()> {
    let caddies = tailnet.caddies.iter().map(Caddy::log);
    for log in caddies.chain(tailnet.forwarders.iter().map(Forwarder::log)) {
        let opened = log.lines_since(Mark::START, clients::stream_opened).len();
        ensure!(
            opened > 0,
            "a client has requested no map stream: see {}",
            log.path().display()
        );
        let loops = clients::stream_loops(log, Mark::START);
        ensure!(
            loops.is_empty(),
            "a client requests map streams in a loop: see {}",
            log.path().display()
        );
    }
    Ok(())
}

async fn seen_soon(context: Context) -> Result<()> {
    const JOINS: usize = 20;
    let mut cluster = Cluster::start(&context, 3).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let mut observers = Vec::new();
    for replica in cluster.replicas().iter().skip(1) {
        let hostname = format!("watcher-{}", replica.name());
        observers.push(Observer::start(&hostname, &[replica.client_address()], &auth_key).await?);
    }
    let joining = cluster.replica(0)?.client_address();
    let server_key = fetch_server_key(joining).await?;
    let mut delays = Vec::new();
    for number in 0..JOINS {
        let identity = Identity::generate(&mut rand::rng());
        let hostname = format!("new-{number}");
        let mut connection = Connection::open(joining, &server_key, &identity, CAPVER).await?;
        let registration = Registration {
            auth_key: auth_key.clone(),
            hostname: hostname.clone(),
            ..Registration::default()
        };
        let registered = connection.register(&registration).await?;
        ensure!(
            registered.authorized,
            "registration of {hostname} was refused: {}",
            registered.error
        );
        let what = format!("{hostname} has joined");
        let seen = observers.iter().map(|observer| {
            observer.wait_for(&what, SEEN_LIMIT, |peers| peers.contains_key(&hostname))
        });
        let seen = try_join_all(seen).await?;
        delays.extend(seen.into_iter().max());
    }
    delays.sort();
    let median = delays
        .get(delays.len() / 2)
        .context("no delay was measured")?;
    let worst = delays.last().context("no delay was measured")?;
    context.measured(
        "time until a node that joined through a is visible at b and c",
        format!("median {median:.0?}, worst {worst:.0?} of {} joins", JOINS),
    );
    ensure!(
        *median < SEEN_MEDIAN,
        "new nodes became visible too late, median {median:?}"
    );
    cluster.wait_equal(Duration::from_secs(30)).await?;
    cluster.note_term(false).await
}

async fn extra_records(context: Context) -> Result<()> {
    let options = Options {
        dns_lines: "\n  extra_records_path: records.json",
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let mut observers = Vec::new();
    for replica in cluster.replicas() {
        let hostname = format!("watcher-{}", replica.name());
        observers.push(Observer::start(&hostname, &[replica.client_address()], &auth_key).await?);
    }
    let file = cluster.replica(0)?.folder().join("records.json");
    for address in ["100.64.0.9", "100.64.0.10"] {
        let record = json!({"name": "wiki.tn.example.org", "type": "A", "value": address});
        std::fs::write(&file, json!([record]).to_string())?;
        let seen = async || {
            let mut observers = observers.iter();
            let all = observers.all(|observer| observer.extra_records() == [address]);
            all.then_some(())
        };
        let what = format!("all nodes have the record {address}");
        let ((), took) = wait::until(&what, SEEN_LIMIT, seen).await?;
        context.step(&format!("{what} after {took:.1?}"));
    }
    cluster.wait_equal(Duration::from_secs(30)).await?;
    cluster.note_term(false).await
}

async fn login(context: Context) -> Result<()> {
    const HOSTNAME: &str = "laptop";
    let mut cluster = Cluster::start(&context, 3).await?;
    cluster.create_auth_key("people").await?;
    let [first, second, third] = cluster.replicas() else {
        bail!("the cluster does not have three replicas")
    };
    let key = fetch_server_key(first.client_address()).await?;
    let identity = Identity::generate(&mut rand::rng());
    let asking = Registration {
        hostname: HOSTNAME.to_owned(),
        ..Registration::default()
    };
    let mut connection = Connection::open(first.client_address(), &key, &identity, CAPVER).await?;
    let asked = connection.register(&asking).await?;
    ensure!(
        !asked.authorized,
        "a node was admitted without a pre-auth key"
    );
    let id = asked
        .auth_url
        .rsplit('/')
        .next()
        .context("the response has no login page")?;

    let waiting = Registration {
        followup: asked.auth_url.clone(),
        ..asking
    };
    let mut connection = Connection::open(third.client_address(), &key, &identity, CAPVER).await?;
    let answer = connection.register(&waiting);
    let approve = async {
        // The replica keeps the request open until the node is approved.
        tokio::time::sleep(Duration::from_secs(1)).await;
        second
            .command(&["auth", "register", "--auth-id", id, "--user", "people"])
            .await
    };
    let begin = Instant::now();
    let (answer, approved) = tokio::try_join!(answer, approve)?;
    ensure!(
        answer.authorized,
        "the node was approved but is not authorized: {answer:?}"
    );
    ensure!(
        begin.elapsed() >= Duration::from_secs(1),
        "the request was answered before the approval"
    );
    context.step(&format!(
        "the node was approved as {}",
        approved["givenName"]
    ));
    let nodes = cluster.wait_equal(Duration::from_secs(30)).await?;
    ensure!(nodes.len() == 1, "expected one node: {nodes:?}");
    cluster.note_term(false).await
}

async fn too_old(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 1).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let launch = ClientOptions {
        hostname: "old".to_owned(),
        control_url: format!("http://{}", cluster.replica(0)?.client_address()),
        auth_key,
        user: FIRST_USER,
        scratch: context.scratch().to_owned(),
    };
    let old = Forwarder::start(Program::ForwarderOld, &launch, "peer", 18_005).await?;
    let told = |line: &str| line.contains("unsupported client version");
    let log = old.log();
    let line = log
        .wait_for(
            "the old client logs the error",
            Mark::START,
            REACH_LIMIT,
            told,
        )
        .await?;
    context.step(&line.text);
    let listed = cluster.replica(0)?.command(&["nodes", "list"]).await?;
    ensure!(
        listed.as_array().is_some_and(Vec::is_empty),
        "the refused client is listed: {listed}"
    );
    Ok(())
}
