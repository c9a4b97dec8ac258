//! Fleet in several processes, for more connections than one process may open.
//!
//! Each process reads a [`Setup`] and then [`Order`]s, and answers each order. All are lines of JSON.

use std::env;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet;
use hydrascale_kit::fleet::{Fleet, Nodes, Plan, Policy, Start, Traffic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{from_str, to_string};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, stdin};
use tokio::process::{Child, Command};

/// Maximum number of clients of a process. It fits a limit of 16,384 open files.
pub(super) const CLIENTS_MAX: usize = 15_000;

#[derive(Serialize, Deserialize)]
struct Setup {
    certificate: PathBuf,
    replicas: Vec<SocketAddr>,
    auth_keys: Vec<String>,
    size: usize,
    numbers: Range<usize>,
}

#[derive(Serialize, Deserialize)]
enum Order {
    /// Returns [`Nodes`].
    Nodes,
    /// Returns [`Traffic`].
    Converge(Vec<Nodes>),
    /// Returns nothing.
    ChangeEndpoint(usize),
}

/// Processes of a fleet under [`Policy::Isolated`]. They are killed on drop.
pub(super) struct Parts(Vec<Child>);

impl Parts {
    /// Starts the processes, whose nodes begin to join.
    pub(super) async fn start(cluster: &Cluster, plan: &Plan) -> Result<Self> {
        let mut parts = Vec::new();
        for first in (0..plan.size).step_by(CLIENTS_MAX) {
            let mut part = Command::new(env::current_exe()?)
                .arg("part")
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let setup = Setup {
                certificate: cluster.certificate(),
                replicas: cluster.client_addresses(),
                auth_keys: plan.auth_keys.clone(),
                size: plan.size,
                numbers: first..plan.size.min(first + CLIENTS_MAX),
            };
            send(&mut part, &setup).await?;
            parts.push(part);
        }
        Ok(Self(parts))
    }

    /// Waits until every netmap equals the model of the whole fleet. Returns the fleet's counters.
    pub(super) async fn converge(&mut self) -> Result<Traffic> {
        let nodes = self.ask_all(&Order::Nodes).await?;
        let traffic: Vec<Traffic> = self.ask_all(&Order::Converge(nodes)).await?;
        Ok(traffic.into_iter().sum())
    }

    /// Changes an endpoint of a node of the first process.
    pub(super) async fn change_endpoint(&mut self, number: usize) -> Result<()> {
        ask(&mut self.0[0], &Order::ChangeEndpoint(number)).await
    }

    async fn ask_all<T: DeserializeOwned>(&mut self, order: &Order) -> Result<Vec<T>> {
        try_join_all(self.0.iter_mut().map(|part| ask(part, order))).await
    }
}

async fn send(part: &mut Child, message: &impl Serialize) -> Result<()> {
    let input = part.stdin.as_mut().context("the process has no input")?;
    let line = to_string(message)? + "\n";
    Ok(input.write_all(line.as_bytes()).await?)
}

async fn ask<T: DeserializeOwned>(part: &mut Child, order: &Order) -> Result<T> {
    send(part, order).await?;
    let output = part.stdout.as_mut().context("the process has no output")?;
    let line = BufReader::new(output).lines().next_line().await?;
    Ok(from_str(&line.context("a process of the fleet has failed")?)?)
}

/// Runs one part of a fleet until standard input ends.
#[tokio::main]
pub(crate) async fn serve_part() -> Result<()> {
    let mut lines = BufReader::new(stdin()).lines();
    let setup: Setup = from_str(&lines.next_line().await?.unwrap_or_default())?;
    let plan = Plan {
        servers: fleet::servers(&setup.certificate, &setup.replicas).await?,
        policy: Policy::Isolated,
        auth_keys: setup.auth_keys,
        size: setup.size,
        limit: fleet::LIMIT,
    };
    let mut fleet = Fleet::part(plan, setup.numbers).await?;
    let start = Start { reconnects: true, ..Start::default() };
    fleet.connect(start).await;
    while let Some(line) = lines.next_line().await? {
        let answer = match from_str(&line)? {
            Order::Nodes => to_string(&fleet.nodes().await?),
            Order::Converge(nodes) => {
                fleet.converge_with(&nodes).await?;
                to_string(&fleet.traffic())
            }
            Order::ChangeEndpoint(number) => to_string(&fleet.change_endpoint(number).await?),
        };
        println!("{}", answer?);
    }
    Ok(())
}
