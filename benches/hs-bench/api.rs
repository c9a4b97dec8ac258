//! Row `api`: `GET /api/v1/node` on a follower, compared with a copy.
//!
//! The copy, which is the floor, comes from a thread that answers each request with one write of the same
//! bytes, on the same address. The same client reads both over open connections, in turns, and
//! discards the bytes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::fleet::{Fleet, Plan, Policy, Start};
use hydrascale_kit::limit::within;
use hydrascale_kit::load::Figure;
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

use crate::bench::{Bench, Sample, Side, quantiles};

const WORKLOAD: &str = "api";
const LIMIT: Duration = Duration::from_secs(1800);
const NODES: usize = 10_000;
const NODES_PER_USER: usize = 50;
const CONNECTED_PER_USER: usize = 5;
const ROUNDS: usize = 21;
const READERS: usize = 64;
const REQUESTS_PER_READER: usize = 30;
const BUFFER_BYTES: usize = 256 * 1024;
/// Pause before a single request, in which the replicas finish other work.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
/// Pause after which `lastSeen` of all connected nodes has changed.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// Metrics of the parallel readers, without and with changes of nodes.
const PARALLEL: [(&str, f64); 2] = [("64 readers, p50", 0.5), ("64 readers, p99", 0.99)];
const CHANGING: [(&str, f64); 2] =
    [("64 readers beside changes, p50", 0.5), ("64 readers beside changes, p99", 0.99)];

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[NODES]) {
        let n = n.next_multiple_of(NODES_PER_USER);
        for pair in bench.missing_pairs(WORKLOAD, n, 1) {
            let [list, copy] = within(LIMIT, Box::pin(measure(bench, n))).await?;
            let mut samples = Sample::all(WORKLOAD, n, Side::Current, &list);
            samples.extend(Sample::all(WORKLOAD, n, Side::Floor, &copy));
            bench.record(pair, &samples)?;
        }
    }
    Ok(())
}

/// Returns the figures of the list and of the copy.
async fn measure(bench: &Bench, n: usize) -> Result<[Vec<Figure>; 2]> {
    let options = Options { log_level: "info", ..Options::default() };
    let cluster = bench.cluster(Side::Current, 3, options).await?;
    let rest = Rest::new(&cluster).await?;
    let _streams = fill(&rest, n).await?;
    let api = rest.servers[(cluster.leader().await? + 1) % cluster.size()];
    let mut reader = Reader::open(api, &rest).await?;
    let mut body = Vec::new();
    let first = Figure::millis("first request", reader.get(|_| {}).await?);
    reader.get(|bytes| body.extend_from_slice(bytes)).await?;
    let mut of_list = vec![first];
    of_list.extend(describe(&body, n)?);
    let copy = serve_copies(api.ip(), &body)?;
    let mut of_copy = Vec::new();
    for (metric, changes, pause) in [
        ("unchanged", 0, SHORT_PAUSE),
        ("in a new second", 0, LONG_PAUSE),
        ("after 1 change", 1, SHORT_PAUSE),
        ("after 20 changes", 20, SHORT_PAUSE),
    ] {
        let [list, copy] = in_turns(&rest, n, [api, copy], changes, pause).await?;
        of_list.extend(quantiles(list, &[(metric, 0.5)]));
        of_copy.extend(quantiles(copy, &[(metric, 0.5)]));
    }
    of_copy.extend(quantiles(in_parallel(&rest, copy).await?, &PARALLEL));
    of_list.extend(quantiles(in_parallel(&rest, api).await?, &PARALLEL));
    tokio::select! {
        times = in_parallel(&rest, api) => of_list.extend(quantiles(times?, &CHANGING)),
        failed = keep_changing(&rest, n) => failed?,
    }
    Ok([of_list, of_copy])
}

/// Registers the nodes. The policy gives them no peers, so that the load generator stays idle.
async fn fill(rest: &Rest, n: usize) -> Result<Vec<Fleet>> {
    rest.ok("PUT", "/policy", json!({"policy": r#"{"acls": []}"#})).await?;
    let mut streams = Vec::new();
    for user in 0..n / NODES_PER_USER {
        let key = rest.user_with_key(&format!("user{user}"), json!({"reusable": true})).await?;
        let register =
            async |number| rest.register(&key, &format!("node-{user}-{number}"), &[]).await;
        try_join_all((CONNECTED_PER_USER..NODES_PER_USER).map(&register)).await?;
        streams.push(connect(rest, key).await?);
    }
    Ok(streams)
}

/// Opens the map streams of one user. Their netmaps are not compared with the model.
async fn connect(rest: &Rest, auth_key: String) -> Result<Fleet> {
    let plan = Plan {
        servers: rest.servers.iter().copied().map(Into::into).collect(),
        policy: Policy::AllowAll,
        auth_keys: vec![auth_key],
        size: CONNECTED_PER_USER,
        limit: LIMIT,
    };
    let mut fleet = Fleet::new(plan).await?;
    let begin = Instant::now();
    fleet.connect(Start::default()).await;
    fleet.full_maps(begin).await?;
    Ok(fleet)
}

fn describe(body: &[u8], n: usize) -> Result<[Figure; 2]> {
    let list: Value = serde_json::from_slice(body)?;
    let nodes = list["nodes"].as_array().context("no list of nodes")?;
    ensure!(nodes.len() == n, "{} nodes are listed", nodes.len());
    let connected = nodes.iter().filter(|node| node["online"] == true).count();
    Ok([
        Figure::new("connected", connected as f64, "nodes"),
        Figure::new("size", body.len() as f64, "B"),
    ])
}

async fn rename_a_node(rest: &Rest, n: usize) -> Result<()> {
    let id = rand::random_range(1..=n);
    let name = rand::random::<u64>();
    rest.ok("POST", &format!("/node/{id}/rename/n{name:x}"), json!({})).await.map(drop)
}

async fn keep_changing(rest: &Rest, n: usize) -> Result<()> {
    loop {
        rename_a_node(rest, n).await?;
        sleep(SHORT_PAUSE).await;
    }
}

async fn in_turns(
    rest: &Rest,
    n: usize,
    servers: [SocketAddr; 2],
    changes: usize,
    pause: Duration,
) -> Result<[Vec<Duration>; 2]> {
    let mut readers = try_join_all(servers.map(|server| Reader::open(server, rest))).await?;
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        try_join_all((0..changes).map(|_| rename_a_node(rest, n))).await?;
        for (reader, times) in readers.iter_mut().zip(&mut times) {
            sleep(pause).await;
            times.push(reader.get(|_| {}).await?);
        }
    }
    Ok(times)
}

async fn in_parallel(rest: &Rest, server: SocketAddr) -> Result<Vec<Duration>> {
    let mut tasks = tokio::task::JoinSet::new();
    for mut reader in try_join_all((0..READERS).map(|_| Reader::open(server, rest))).await? {
        tasks.spawn(async move {
            let mut times = Vec::new();
            for _ in 0..REQUESTS_PER_READER {
                times.push(reader.get(|_| {}).await?);
            }
            anyhow::Ok(times)
        });
    }
    let mut times = Vec::new();
    while let Some(done) = tasks.join_next().await {
        times.extend(done??);
    }
    Ok(times)
}

struct Reader {
    stream: tokio::io::BufReader<tokio::net::TcpStream>,
    request: String,
}

impl Reader {
    async fn open(server: SocketAddr, rest: &Rest) -> Result<Self> {
        let stream = tokio::net::TcpStream::connect(server).await?;
        let headers = format!("Host: {server}\r\nAuthorization: Bearer {}", rest.key);
        Ok(Self {
            stream: tokio::io::BufReader::with_capacity(BUFFER_BYTES, stream),
            request: format!("GET /api/v1/node HTTP/1.1\r\n{headers}\r\n\r\n"),
        })
    }

    /// Returns the time from the request to the last byte of the body, which goes to `sink`.
    async fn get(&mut self, mut sink: impl FnMut(&[u8])) -> Result<Duration> {
        let begin = Instant::now();
        self.stream.write_all(self.request.as_bytes()).await?;
        let mut head = String::new();
        while self.stream.read_line(&mut head).await? > "\r\n".len() {}
        ensure!(head.starts_with("HTTP/1.1 200"), "response {head:?}");
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut left: usize = length.context("the response has no length")?.parse()?;
        while left > 0 {
            let bytes = self.stream.fill_buf().await?;
            let read = bytes.len();
            ensure!((1..=left).contains(&read), "the body has another length");
            sink(bytes);
            self.stream.consume(read);
            left -= read;
        }
        Ok(begin.elapsed())
    }
}

fn serve_copies(ip: IpAddr, body: &[u8]) -> Result<SocketAddr> {
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
    let response = Arc::new([head.as_bytes(), body].concat());
    let listener = TcpListener::bind((ip, 0))?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let response = Arc::clone(&response);
            std::thread::spawn(move || answer_all(&stream, &response));
        }
    });
    Ok(address)
}

fn answer_all(mut stream: &TcpStream, response: &[u8]) -> Result<()> {
    stream.set_nodelay(true)?;
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            stream.write_all(response)?;
        }
    }
    Ok(())
}
