//! One tailnet on three replicas: official clients join through different replicas and reach each
//! other, directly and through relays. All nodes see a new node soon, and clients that are too old
//! get an error that says so.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use hydrascale_kit::clients::{self, Tailscaled};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::Mark;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::observer::Observer;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::{Context, Group, scenarios, wait, web};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(240);
const STEP_LIMIT: Duration = Duration::from_secs(60);
const NEEDS: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Tailscale,
    Program::TailscaleOldest,
    Program::Tsnet,
];
/// Limit for the median time until the nodes at all other replicas see a new node.
const SEEN_MEDIAN: Duration = Duration::from_secs(1);
/// Limit for each single node: a replica may have to wait for its disk once.
const SEEN_LIMIT: Duration = Duration::from_secs(10);
/// Clients with the replicas whose relays are their homes.
const HOMES: [(&str, usize); 4] = [("laptop", 0), ("embedded", 1), ("oldest", 2), ("server", 2)];

pub(crate) fn group() -> Group {
    Group::new("tailnet")
        .release(scenarios! {
            LIMIT, NEEDS;
            "every pair of clients communicates directly" => direct_pairs,
            "every pair of clients communicates through relays" => relayed_pairs,
        })
        .ci(scenarios! {
            LIMIT, &[Program::Server];
            "a changed file of DNS records on one replica reaches the nodes at the others" => extra_records,
            "a login started on one replica is approved on another and completed on a third" => login,
            "a client older than the oldest supported version is refused with a clear error" => too_old,
        })
        .release(scenarios! {
            LIMIT, &[Program::Server];
            #[alone = "asserts a median under 1 s"]
            "a node that joins through one replica is visible at the others within a second" => seen_soon,
        })
}

async fn direct_pairs(context: Context) -> Result<()> {
    pairs(&context, Paths::Direct).await
}

async fn relayed_pairs(context: Context) -> Result<()> {
    pairs(&context, Paths::Relayed).await
}

async fn pairs(context: &Context, paths: Paths) -> Result<()> {
    let options = Options {
        // The oldest client cannot use a relay whose certificate is pinned.
        trusted_relays: true,
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_with(context, options).await?;
    web::serve().await?;
    let all = join_everywhere(&tailnet, paths).await?;
    check_homes(&tailnet, &all[0], &all[1]).await?;
    for from in &all {
        let peers = HOMES.iter().filter(|(name, _)| *name != from.hostname());
        try_join_all(peers.map(async |(peer, _)| match paths {
            Paths::Direct => from.reach_directly(peer).await,
            Paths::Relayed => from.route(peer).reach().await,
        }))
        .await?;
    }
    for client in &all {
        let name = client.hostname();
        let log = client.log();
        let is_direct = !log.lines_since(Mark::START, clients::direct_path_found).is_empty();
        ensure!(
            is_direct == (paths == Paths::Direct),
            "the log of {name} does not show {paths:?} paths"
        );
        let opened = log.lines_since(Mark::START, clients::stream_opened);
        ensure!(!opened.is_empty(), "{name} has requested no map stream");
        clients::check_no_stream_loop(log, Mark::START)?;
    }
    if paths == Paths::Relayed {
        check_relays_used(&tailnet.cluster).await?;
    }
    tailnet.check_alive()?;
    tailnet.cluster.note_term(false).await
}

/// Joins the clients of [`HOMES`], each through another replica than its home, and at least one
/// through each replica.
async fn join_everywhere(tailnet: &Tailnet, paths: Paths) -> Result<[Tailscaled; 4]> {
    let [laptop, embedded, oldest, server] =
        HOMES.map(|(name, home)| tailnet.client_at(name, home, paths));
    let laptop = tailnet.join_through(1, &laptop?).await?;
    tailnet.balancer.route_to(|replica| replica == 2).await?;
    let embedded = Tailscaled::join_tsnet(&embedded?).await?;
    tailnet.balancer.route_to(|replica| replica == 0).await?;
    let oldest = oldest?;
    let server = server?;
    let (oldest, server) = tokio::try_join!(
        Tailscaled::join_with(Program::TailscaleOldest, &oldest, ""),
        Tailscaled::join(&server)
    )?;
    tailnet.balancer.route_to(|_| true).await?;
    for index in 0..tailnet.cluster.size() {
        ensure!(tailnet.streams_at(index).await? > 0, "no client joined through replica {index}");
    }
    Ok([laptop, embedded, oldest, server])
}

/// Waits until a peer sees each client at the home that it is pinned to.
async fn check_homes(tailnet: &Tailnet, viewer: &Tailscaled, other: &Tailscaled) -> Result<()> {
    for (name, home) in HOMES {
        let viewer = if name == viewer.hostname() { other } else { viewer };
        let relay = tailnet.cluster.replica(home)?.name();
        let is_home = async || (viewer.peer(name).await.ok()?["Relay"] == relay).then_some(());
        wait::until(&format!("the home of {name} is {relay}"), STEP_LIMIT, is_home).await?;
    }
    Ok(())
}

/// Checks that more than one relay forwarded traffic. Not all need to, because a client answers
/// through the relay that the request came from.
async fn check_relays_used(cluster: &Cluster) -> Result<()> {
    let mut used = 0;
    for replica in cluster.replicas() {
        let sent = replica.metric("derp_packets_sent_kind_total{kind=\"other\"}");
        used += usize::from(sent.await? > 0.0);
    }
    ensure!(used > 1, "{used} relays forwarded traffic, expected several");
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
    let median = delays.get(delays.len() / 2).context("no delay was measured")?;
    let worst = delays.last().context("no delay was measured")?;
    context.measured(
        "time until a node that joined through a is visible at b and c",
        format!("median {median:.0?}, worst {worst:.0?} of {} joins", JOINS),
    );
    ensure!(*median < SEEN_MEDIAN, "new nodes became visible too late, median {median:?}");
    cluster.wait_equal(Duration::from_secs(30)).await?;
    cluster.note_term(false).await
}

async fn extra_records(context: Context) -> Result<()> {
    let options =
        Options { dns_lines: "\n  extra_records_path: records.json", ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let mut observers = Vec::new();
    for replica in cluster.replicas() {
        let hostname = format!("watcher-{}", replica.name());
        observers.push(Observer::start(&hostname, &[replica.client_address()], &auth_key).await?);
    }
    let file = cluster.replica(0)?.dir().join("records.json");
    for address in ["100.64.0.9", "100.64.0.10"] {
        let record = json!({"name": "wiki.tn.example.org", "type": "A", "value": address});
        std::fs::write(&file, json!([record]).to_string())?;
        let seen = async || {
            let mut observers = observers.iter();
            let all = observers.all(|observer| observer.extra_records() == [address]);
            all.then_some(())
        };
        let what = format!("all nodes have the record {address}");
        let ((), took) = wait::until(&what, STEP_LIMIT, seen).await?;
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
    let asking = Registration { hostname: HOSTNAME.to_owned(), ..Registration::default() };
    let mut connection = Connection::open(first.client_address(), &key, &identity, CAPVER).await?;
    let asked = connection.register(&asking).await?;
    ensure!(!asked.authorized, "a node was admitted without a pre-auth key");
    let id = asked.auth_url.rsplit('/').next().context("the response has no login page")?;

    let waiting = Registration { followup: asked.auth_url.clone(), ..asking };
    let mut connection = Connection::open(third.client_address(), &key, &identity, CAPVER).await?;
    let answer = connection.register(&waiting);
    let approve = async {
        // The replica keeps the request open until the node is approved.
        tokio::time::sleep(Duration::from_secs(1)).await;
        second.command(&["auth", "register", "--auth-id", id, "--user", "people"]).await
    };
    let begin = Instant::now();
    let (answer, approved) = tokio::try_join!(answer, approve)?;
    ensure!(answer.authorized, "the node was approved but is not authorized: {answer:?}");
    ensure!(
        begin.elapsed() >= Duration::from_secs(1),
        "the request was answered before the approval"
    );
    context.step(&format!("the node was approved as {}", approved["givenName"]));
    let nodes = cluster.wait_equal(Duration::from_secs(30)).await?;
    ensure!(nodes.len() == 1, "expected one node: {nodes:?}");
    cluster.note_term(false).await
}

async fn too_old(context: Context) -> Result<()> {
    const CAPVER_1_56: u16 = 82;
    let cluster = Cluster::start(&context, 1).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let server = cluster.replica(0)?.client_address();
    let key = fetch_server_key(server).await?;
    let identity = Identity::generate(&mut rand::rng());
    let registration =
        Registration { auth_key, hostname: "old".to_owned(), ..Registration::default() };
    let mut connection = Connection::open(server, &key, &identity, CAPVER_1_56).await?;
    let answer = format!("{:?}", connection.register(&registration).await);
    ensure!(answer.contains("unsupported client version"), "{answer}");
    let listed = cluster.replica(0)?.command(&["nodes", "list"]).await?;
    ensure!(listed.as_array().is_some_and(Vec::is_empty), "the refused client is listed: {listed}");
    Ok(())
}
