//! Row `relay`: packets per CPU-second and latency of the relay, of `derper` and of a TLS proxy.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::load::Figure;
use hydrascale_kit::network::address::{RELAY_PORT, replica_ip};
use hydrascale_kit::process::Process;
use hydrascale_kit::wait;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::bench::{Bench, Side};

const WORKLOAD: &str = "relay";
const SIDES: [Side; 4] = [Side::Current, Side::Baseline, Side::Derper, Side::Floor];
/// Numbers of pairs of clients.
const SIZES: [usize; 3] = [1, 10, 100];
/// Size that is measured only once, for the plot.
const PLOT_SIZE: usize = 10;
/// Packets in flight per pair under load: the depth of a client's queue in the relays.
const WINDOW: usize = 32;
const PAIRS: usize = 5;
const SECONDS: Duration = Duration::from_secs(3);
/// Time limit until `derper` or the proxy listens.
const START_LIMIT: Duration = Duration::from_secs(20);

/// Output of `hs-load relay`, which has checked every packet.
#[derive(Deserialize)]
struct Figures {
    packets_per_cpu_s: f64,
    packets_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
}

/// Measures every side at every size, and then with a single packet in flight.
pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let pairs = if n == PLOT_SIZE { 1 } else { PAIRS };
        let loaded = async |side| Ok(measure(bench, side, n, WINDOW).await?.throughput());
        bench.compare(WORKLOAD, n, pairs, &SIDES, loaded).await?;
    }
    let single = async |side| Ok(measure(bench, side, 1, 1).await?.latency());
    bench.compare("relay-latency", 1, PAIRS, &SIDES, single).await
}

async fn measure(bench: &Bench, side: Side, n: usize, window: usize) -> Result<Figures> {
    let address = SocketAddr::from((replica_ip(0), RELAY_PORT));
    let mut load = Command::new(bench.executable(Side::Floor)?);
    let seconds = bench.seconds(SECONDS).as_secs_f64();
    load.args([
        "relay",
        &format!("--pairs={n}"),
        &format!("--window={window}"),
        &format!("--seconds={seconds}"),
    ]);
    match side {
        Side::Current | Side::Baseline => {
            let cluster = bench.cluster(side, 1, Options::PRODUCTION).await?;
            let replica = cluster.replica(0)?;
            let auth_key = cluster.create_auth_key("people").await?;
            load.arg(format!("https://{address}"))
                .arg(format!("--control={}", replica.client_address()))
                .arg(format!("--auth-key={auth_key}"));
            drive(bench, load, replica.pid().context("the replica is down")?).await
        }
        Side::Derper => {
            let derper = start_derper(bench, address).await?;
            load.arg(format!("https://{address}"));
            drive(bench, load, derper.pid()).await
        }
        Side::Floor => {
            let proxy = start_proxy(bench, address).await?;
            load.arg(format!("proxy://{address}"));
            drive(bench, load, proxy.pid()).await
        }
        Side::Etcd | Side::Headscale => bail!("the row has no side {side}"),
    }
}

/// Starts `derper` with a self-signed certificate. It admits every client.
async fn start_derper(bench: &Bench, address: SocketAddr) -> Result<Process> {
    let mut command = Command::new(bench.executable(Side::Derper)?);
    command
        .args(["--certmode=manual", "--certdir=.", "--http-port=-1"])
        .args(["-c=derper.json", &format!("-a={address}")])
        .arg(format!("--hostname={}", address.ip()));
    start(bench, "derper", command, address).await
}

async fn start_proxy(bench: &Bench, address: SocketAddr) -> Result<Process> {
    let mut command = Command::new(bench.executable(Side::Floor)?);
    command.args(["proxy", &address.to_string()]);
    start(bench, "proxy", command, address).await
}

/// Starts a server in a fresh context, and waits until it listens on `address`.
async fn start(
    bench: &Bench,
    name: &str,
    mut command: Command,
    address: SocketAddr,
) -> Result<Process> {
    let context = bench.context_alone().await?;
    command.current_dir(context.scratch()).env_clear();
    let log = context.scratch().join(format!("{name}.log"));
    let server = Process::start(name, command, &log)?;
    let connect = async || TcpStream::connect(address).await.ok();
    wait::until(&format!("{name} listens"), START_LIMIT, connect).await?;
    Ok(server)
}

/// Runs the command `load` against the server with the process id `pid`.
async fn drive(bench: &Bench, mut load: Command, pid: u32) -> Result<Figures> {
    load.arg(format!("--pids={pid}")).kill_on_drop(true);
    let loading = async { load.output().await };
    let output =
        bench.profiled(WORKLOAD, &[pid], loading).await?.context("cannot start hs-load")?;
    ensure!(
        output.status.success(),
        "hs-load failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}

impl Figures {
    fn throughput(&self) -> Vec<Figure> {
        vec![
            Figure::new("per_cpu_second", self.packets_per_cpu_s, "packets/CPU-s"),
            Figure::new("rate", self.packets_per_s, "packets/s"),
            Figure::new("p99", self.p99_ms, "ms"),
        ]
    }

    fn latency(&self) -> Vec<Figure> {
        vec![Figure::new("p50", self.p50_ms, "ms"), Figure::new("p99", self.p99_ms, "ms")]
    }
}
