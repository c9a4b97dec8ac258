//! Load generator `hs-load`.

#![allow(clippy::print_stdout, reason = "results go to standard output")]

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use hydrascale_benches::load::{
    Registrations, Streams, floor, millis, raise_open_files_limit, resident_bytes,
};

/// Interval between checks of the open streams.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Parser)]
#[command(
    name = "hs-load",
    about = "Loads a Hydrascale cluster with simulated nodes"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure the limits of this machine: disk, cryptography, sockets and compression
    Floor {
        /// Folder on the disk to measure
        folder: PathBuf,
        #[arg(long, default_value_t = 5)]
        seconds: u64,
    },
    /// Read the sockets of the write loop of `floor`
    #[command(hide = true)]
    Drain { sockets: usize, bytes: usize },
    /// Register nodes as fast as the cluster acknowledges them
    Register {
        #[command(flatten)]
        target: Target,
        /// Number of concurrent clients; several numbers start several runs
        #[arg(long, value_delimiter = ',', default_value = "1,16,64")]
        clients: Vec<NonZeroUsize>,
        /// Number of nodes per run; their connections are opened before it starts
        #[arg(long, default_value_t = 5000)]
        count: usize,
    },
    /// Open idle map streams and keep them open
    Streams {
        #[command(flatten)]
        target: Target,
        #[arg(long, default_value_t = 1000)]
        count: usize,
        /// Seconds for which the streams stay open once all are open
        #[arg(long, default_value_t = 60)]
        seconds: u64,
        /// Process ids of the replicas, to measure the growth of their memory
        #[arg(long, value_delimiter = ',')]
        pids: Vec<u32>,
    },
}

#[derive(Args)]
struct Target {
    /// Addresses of the replicas, host:port
    #[arg(long, value_delimiter = ',', required = true)]
    servers: Vec<SocketAddr>,
    /// Reusable pre-auth key
    #[arg(long)]
    auth_key: String,
}

#[tokio::main]
async fn main() -> Result<()> {
    raise_open_files_limit()?;
    match Arguments::parse().command {
        Command::Floor { folder, seconds } => {
            let seconds = Duration::from_secs(seconds);
            for figure in floor::measure_all(&std::env::current_exe()?, &folder, seconds)? {
                println!("{}: {:.2} {}", figure.metric, figure.value, figure.unit);
            }
            Ok(())
        }
        Command::Drain { sockets, bytes } => floor::drain(sockets, bytes).await,
        Command::Register {
            target,
            clients,
            count,
        } => register(target, &clients, count).await,
        Command::Streams {
            target,
            count,
            seconds,
            pids,
        } => streams(target, count, Duration::from_secs(seconds), &pids).await,
    }
}

async fn register(target: Target, clients: &[NonZeroUsize], count: usize) -> Result<()> {
    println!("| clients | registrations/s | median | p99 |\n|---|---|---|---|");
    for clients in clients {
        let load = Registrations {
            servers: target.servers.clone(),
            auth_key: target.auth_key.clone(),
            clients: clients.get(),
            count,
            seed: rand::random(),
        };
        let rate = load.connect().await?.register().await?;
        let (median, p99) = (millis(rate.median), millis(rate.p99));
        println!("| {clients} | {:.0} | {median} | {p99} |", rate.per_second);
    }
    Ok(())
}

async fn streams(target: Target, count: usize, hold: Duration, pids: &[u32]) -> Result<()> {
    let before = resident_bytes(pids)?;
    let mut streams =
        Streams::open(&target.servers, &target.auth_key, count, rand::random()).await?;
    println!("{} streams are open", streams.len());
    let end = tokio::time::Instant::now() + hold;
    while tokio::time::Instant::now() < end {
        tokio::time::sleep(LOOK_EVERY).await;
        streams.check()?;
    }
    if !pids.is_empty() {
        let grown = resident_bytes(pids)?.saturating_sub(before);
        let each = grown.checked_div(count as u64).unwrap_or_default();
        println!(
            "memory of all replicas grew by {} MiB, {} KiB per stream",
            grown >> 20,
            each >> 10
        );
    }
    Ok(())
}
