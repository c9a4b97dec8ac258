//! Subcommands `relay` and `proxy`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use hydrascale_benches::relay::{Load, serve_proxy};
use hydrascale_kit::derp::{Node, Target};
use hydrascale_kit::load::cpu_time;
use serde_json::json;
use tokio::net::TcpListener;

/// Duration of the traffic before the measurement, in which buffers and TCP windows grow.
const WARM_UP: Duration = Duration::from_millis(300);

#[derive(Args)]
pub(crate) struct Arguments {
    /// Server to load: https://IP:PORT or http://IP:PORT for a relay, proxy://IP:PORT for the proxy
    target: Target,
    /// Number of pairs of a sender and a receiver
    #[arg(long, default_value_t = 10, value_parser = positive())]
    pairs: usize,
    /// Maximum number of packets in flight per pair; relays queue 32 packets per client
    #[arg(long, default_value_t = 32, value_parser = positive())]
    window: usize,
    /// Duration of the measurement in seconds
    #[arg(long, default_value = "3", value_parser = seconds)]
    seconds: Duration,
    /// Process ids of the server, to measure packets per CPU-second
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Control server with which the nodes register first, IP:PORT
    #[arg(long, requires = "auth_key")]
    control: Option<SocketAddr>,
    /// Reusable pre-auth key of the control server
    #[arg(long, requires = "control")]
    auth_key: Option<String>,
}

fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

fn seconds(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

pub(crate) async fn run(arguments: Arguments) -> Result<()> {
    let pair = |_| [Node::generate(), Node::generate()];
    let load = Load {
        target: arguments.target,
        nodes: (0..arguments.pairs).map(pair).collect(),
        window: arguments.window,
    };
    if let Some((control, auth_key)) = arguments.control.zip(arguments.auth_key) {
        for node in load.nodes.as_flattened() {
            node.register(control, &auth_key).await?;
        }
    }
    let mut pairs = load.connect().await?;
    pairs.run(WARM_UP).await?;

    let before = cpu_time(&arguments.pids)?;
    let throughput = pairs.run(arguments.seconds).await?;
    let cpu = cpu_time(&arguments.pids)?.saturating_sub(before);

    let mut line = json!({
        "pairs": arguments.pairs,
        "window": arguments.window,
        "packets": throughput.packets,
        "packets_per_s": throughput.per_second,
        "loss": throughput.loss,
        "p50_ms": throughput.median.as_secs_f64() * 1000.0,
        "p99_ms": throughput.p99.as_secs_f64() * 1000.0,
    });
    if !arguments.pids.is_empty() {
        ensure!(!cpu.is_zero(), "the processes of --pids used no CPU time");
        line["server_cpu_s"] = json!(cpu.as_secs_f64());
        line["packets_per_cpu_s"] = json!(throughput.packets as f64 / cpu.as_secs_f64());
    }
    println!("{line}");
    Ok(())
}

pub(crate) async fn proxy(listen: SocketAddr) -> Result<()> {
    let listener =
        TcpListener::bind(listen).await.with_context(|| format!("cannot listen on {listen}"))?;
    println!("listening on {}", listener.local_addr()?);
    serve_proxy(listener).await
}
