//! Load generator `hs-load`.

#![allow(clippy::print_stdout, reason = "results go to standard output")]

mod relay;

use std::fs;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand};
use hydrascale_benches::Registrations;
use hydrascale_kit::fleet::{Plan, Policy};
use hydrascale_kit::load::{Streams, millis, raise_open_files_limit};
use hydrascale_kit::noise::Server;
use tokio::runtime::Builder;

#[derive(Parser)]
#[command(name = "hs-load", about = "Load a control server or a DERP relay with simulated nodes")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Register nodes as fast as the cluster acknowledges them
    Register {
        #[command(flatten)]
        target: Target,
        /// Number of concurrent clients; several numbers start several runs
        #[arg(long, value_delimiter = ',', default_value = "1,16,64")]
        clients: Vec<NonZeroUsize>,
        /// Number of nodes per run; their connections are opened before it starts
        #[arg(long, default_value = "5000")]
        count: NonZeroUsize,
    },
    /// Join nodes to any control server, check their netmaps, and print figures as JSON lines
    Streams(StreamsArguments),
    /// Send packets through any DERP relay, and print the result as a line of JSON
    Relay(relay::Arguments),
    /// Serve a TLS proxy that only copies bytes, for comparison with relays
    Proxy {
        /// Address to listen on, IP:PORT
        listen: SocketAddr,
    },
}

#[derive(Args)]
struct StreamsArguments {
    /// URLs of the server or of its replicas, such as `https://control.example.com`
    #[arg(long, value_delimiter = ',', required = true)]
    servers: Vec<String>,
    /// PEM file with the certificates to trust [default: the system's certificates]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Reusable pre-auth key
    #[arg(long, required_unless_present = "auth_keys_file")]
    auth_key: Option<String>,
    /// File with reusable pre-auth keys, one per line
    #[arg(long, value_name = "FILE", conflicts_with = "auth_key")]
    auth_keys_file: Option<PathBuf>,
    /// Policy that is in force on the server
    #[arg(long, default_value = "allow-all")]
    policy: Policy,
    /// Number of nodes
    #[arg(long, default_value_t = 1000)]
    count: usize,
    /// Connect all nodes at the same moment
    #[arg(long)]
    at_once: bool,
    /// Seconds for which the streams stay idle after the nodes have joined
    #[arg(long, default_value_t = 0)]
    seconds: u64,
    /// Number of endpoint changes after that, two per second
    #[arg(long, default_value_t = 0)]
    changes: u32,
    /// Seconds without progress after which the run fails
    #[arg(long, default_value_t = 180)]
    timeout: u64,
    /// Process ids of the replicas, to measure their CPU time and memory
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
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

fn main() -> Result<()> {
    raise_open_files_limit()?;
    let command = Arguments::parse().command;
    // The load of a relay has one thread, so that the other cores are left to the server.
    let mut runtime = match matches!(command, Command::Relay(_)) {
        true => Builder::new_current_thread(),
        false => Builder::new_multi_thread(),
    };
    runtime.enable_all().build()?.block_on(run(command))
}

async fn run(command: Command) -> Result<()> {
    match command {
        Command::Register { target, clients, count } => register(target, &clients, count).await,
        Command::Streams(arguments) => streams(arguments).await,
        Command::Relay(arguments) => relay::run(arguments).await,
        Command::Proxy { listen } => relay::proxy(listen).await,
    }
}

async fn register(target: Target, clients: &[NonZeroUsize], count: NonZeroUsize) -> Result<()> {
    let mut rows = Vec::new();
    for clients in clients {
        let load = Registrations {
            servers: target.servers.clone(),
            auth_key: target.auth_key.clone(),
            clients: clients.get(),
            count: count.get(),
            seed: rand::random(),
        };
        let rate = load.connect().await?.register().await?;
        let median = millis(rate.median);
        let p99 = millis(rate.p99);
        rows.push(format!("| {clients} | {:.0} | {median} | {p99} |", rate.per_second));
    }
    println!("| clients | registrations/s | median | p99 |\n|---|---|---|---|");
    println!("{}", rows.join("\n"));
    Ok(())
}

async fn streams(arguments: StreamsArguments) -> Result<()> {
    let mut servers = Vec::new();
    for url in &arguments.servers {
        servers.push(Server::resolve(url, arguments.ca_file.as_deref()).await?);
    }
    let keys = match &arguments.auth_keys_file {
        // The path is not named, because it may be a key that was given by mistake.
        Some(file) => fs::read_to_string(file).context("read the file of pre-auth keys")?,
        None => arguments.auth_key.unwrap_or_default(),
    };
    let load = Streams {
        plan: Plan {
            servers,
            policy: arguments.policy,
            auth_keys: keys.split_whitespace().map(str::to_owned).collect(),
            size: arguments.count,
            limit: Duration::from_secs(arguments.timeout),
        },
        at_once: arguments.at_once,
        idle: Duration::from_secs(arguments.seconds),
        changes: arguments.changes,
        pids: arguments.pids,
    };
    for (workload, figure) in load.run().await? {
        let mut line = serde_json::to_value(figure)?;
        line["workload"] = workload.into();
        line["n"] = arguments.count.into();
        println!("{line}");
    }
    Ok(())
}
