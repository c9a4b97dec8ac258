//! Rows `headscale` and `idle`: three replicas beside one headscale process with SQLite, both without TLS and
//! without a policy, so every node sees every other. `idle` also has three members of etcd without clients.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_benches::Registrations;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::fleet::{Fleet, Plan, Policy, Start};
use hydrascale_kit::load::{Activity, Figure, Streams, cpu_time, resident_bytes};
use hydrascale_kit::noise::fetch_server_key;
use hydrascale_kit::process::Process;
use hydrascale_kit::wait;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::sleep;

use crate::bench::{Bench, Side};
use crate::small::NODES;

pub(crate) const SIDES: [Side; 2] = [Side::Current, Side::Headscale];
pub(crate) const IDLE_SIDES: [Side; 3] = [Side::Current, Side::Headscale, Side::Etcd];
/// While 300 nodes join on two cores, headscale 0.29.2 ends map streams, which fails the run.
const SIZES: [usize; 1] = [100];
const PAIRS: usize = 3;
/// Number of registrations in flight.
const CLIENTS: usize = 16;
/// Time in which a server finishes the work of the joins.
const SETTLE: Duration = Duration::from_secs(5);
/// Duration of the idle run, which includes one keep-alive of each map stream.
const IDLE: Duration = Duration::from_mins(1);
/// Number of nodes that change their endpoints, two per second.
const CHANGES: u32 = 10;
/// Time limit for a start, and for a fleet without progress.
const LIMIT: Duration = Duration::from_secs(120);
/// Figures of [`Streams`] that are recorded: phase, metric, and the name in the results.
const FIGURES: [(&str, &str, &str); 6] = [
    ("join", "wall", "all join"),
    ("join", "cpu", "all join, cpu"),
    ("join", "memory per node", "memory per node"),
    ("fan-out", "p50", "changed endpoint, p50"),
    ("fan-out", "p99", "changed endpoint, p99"),
    ("fan-out", "cpu", "10 changed endpoints, cpu"),
];

/// The settings of headscale's example file, without anything that needs the internet.
const CONFIG: &str = "\
server_url: http://127.0.0.1:8080
listen_addr: 127.0.0.1:8080
unix_socket: ./headscale.sock
disable_check_updates: true
noise: {private_key_path: noise.key}
prefixes: {v4: 100.64.0.0/10, v6: 'fd7a:115c:a1e0::/48'}
database: {type: sqlite, gorm: {prepare_stmt: true}, sqlite: {path: db.sqlite, write_ahead_log: true}}
dns: {magic_dns: true, base_domain: tailnet.test, override_local_dns: false}
derp:
  urls: []
  server: {enabled: true, region_id: 900, region_code: one, stun_listen_addr: '127.0.0.1:3478',
    private_key_path: derp.key, automatically_add_embedded_derp_region: true}
";
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 8080);

/// Running server of either side, with one user.
struct Control {
    addresses: Vec<SocketAddr>,
    pids: Vec<u32>,
    /// Reusable pre-auth key.
    auth_key: String,
    /// Stops the processes when it is dropped.
    _processes: (Option<Cluster>, Option<Process>),
}

impl Control {
    fn plan(&self, size: usize) -> Plan {
        Plan {
            servers: self.addresses.iter().map(|address| (*address).into()).collect(),
            policy: Policy::AllowAll,
            auth_keys: vec![self.auth_key.clone()],
            size,
            limit: LIMIT,
        }
    }
}

pub(crate) async fn run_idle(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[NODES]) {
        let measure = async |side| match side == Side::Etcd {
            true => idle_etcd(bench).await,
            false => idle(bench, start(bench, side).await?, n).await,
        };
        bench.compare("idle", n, PAIRS, &IDLE_SIDES, measure).await?;
    }
    Ok(())
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let measure = async |side| {
            let mut figures = register(start(bench, side).await?, n).await?;
            figures.extend(stream(start(bench, side).await?, n).await?);
            Ok(figures)
        };
        bench.compare("headscale", n, PAIRS, &SIDES, measure).await?;
    }
    Ok(())
}

async fn register(control: Control, count: usize) -> Result<Vec<Figure>> {
    let registrations = Registrations {
        servers: control.addresses.clone(),
        auth_key: control.auth_key.clone(),
        clients: CLIENTS,
        count,
        seed: rand::random(),
    };
    let mut connected = registrations.connect().await?;
    let before = cpu_time(&control.pids)?;
    let rate = connected.register().await?;
    Ok(vec![
        Figure::new("registrations", rate.per_second, "1/s"),
        Figure::seconds("registrations, cpu", cpu_time(&control.pids)? - before),
    ])
}

async fn stream(control: Control, size: usize) -> Result<Vec<Figure>> {
    let empty = resident_bytes(&control.pids)? as f64 / f64::from(1 << 20);
    let streams = Streams {
        plan: control.plan(size),
        at_once: false,
        idle: Duration::ZERO,
        changes: CHANGES,
        pids: control.pids.clone(),
    };
    let renamed = |(phase, figure): (&str, Figure)| {
        let (.., metric) =
            FIGURES.iter().find(|known| (known.0, known.1) == (phase, figure.metric))?;
        Some(Figure { metric, ..figure })
    };
    let figures = streams.run().await?.into_iter().filter_map(renamed);
    Ok(figures.chain([Figure::new("memory without nodes", empty, "MiB")]).collect())
}

async fn idle(bench: &Bench, control: Control, size: usize) -> Result<Vec<Figure>> {
    let mut fleet = Fleet::new(control.plan(size)).await?;
    fleet.connect(Start::default()).await;
    fleet.converge().await?;
    fleet.hold(SETTLE).await?;
    measure_idle(bench, &control.pids, fleet.hold(bench.seconds(IDLE))).await
}

async fn idle_etcd(bench: &Bench) -> Result<Vec<Figure>> {
    let etcd = bench.etcd().await?;
    for member in 0..etcd.size() {
        etcd.wait_ready(member).await?;
    }
    sleep(SETTLE).await;
    measure_idle(bench, &etcd.pids(), sleep(bench.seconds(IDLE)).map(Ok)).await
}

async fn measure_idle(
    bench: &Bench,
    pids: &[u32],
    waiting: impl Future<Output = Result<()>>,
) -> Result<Vec<Figure>> {
    let idle = bench.profiled("idle", pids, Activity::during(pids, waiting)).await??;
    let resident = resident_bytes(pids)? as f64 / f64::from(1 << 20);
    Ok(vec![
        Figure::new("cpu", idle.iter().map(Activity::share).sum::<f64>() * 100.0, "% of a core"),
        Figure::new("wake-ups", idle.iter().map(Activity::wake_up_rate).sum(), "1/s"),
        Figure::new("resident per process", resident / pids.len() as f64, "MiB"),
    ])
}

async fn start(bench: &Bench, side: Side) -> Result<Control> {
    if side == Side::Headscale {
        return start_headscale(bench).await;
    }
    let cluster = bench.cluster(side, 3, Options::PRODUCTION).await?;
    Ok(Control {
        addresses: cluster.client_addresses(),
        pids: cluster.pids(),
        auth_key: cluster.create_auth_key("people").await?,
        _processes: (Some(cluster), None),
    })
}

async fn start_headscale(bench: &Bench) -> Result<Control> {
    let executable = bench.executable(Side::Headscale)?;
    let context = bench.context_alone().await?;
    let dir = context.scratch();
    fs::write(dir.join("config.yaml"), CONFIG)?;
    let command = |line: &str| {
        let mut command = Command::new(&executable);
        command.current_dir(dir).args(line.split(' ')).args(["--config", "config.yaml"]);
        command
    };
    let process = Process::start("headscale", command("serve"), &dir.join("log"))?;
    wait::until_ok("headscale serves clients", LIMIT, async || fetch_server_key(ADDRESS).await)
        .await?;
    let call = async |line: &str| -> Result<Value> {
        let done = command(line).args(["--output", "json"]).output().await?;
        let error = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "`headscale {line}` failed: {error}");
        Ok(serde_json::from_slice(&done.stdout)?)
    };
    call("users create people").await?;
    let made = call("preauthkeys create --user 1 --reusable").await?;
    Ok(Control {
        addresses: vec![ADDRESS],
        pids: vec![process.pid()],
        auth_key: made["key"].as_str().context("headscale printed no key")?.to_owned(),
        _processes: (None, Some(process)),
    })
}
