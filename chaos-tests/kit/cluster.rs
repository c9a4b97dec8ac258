//! Cluster of real replica processes, each with its own IP address.

mod clock;
mod config;
mod data_dir;
mod leap;
mod members;
mod preload;
mod replica;
mod slow_sync;
mod state;

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::sleep;

pub use clock::{CLOCK_DELAY, Skew, TIME_TOLERANCE, ms_ahead, time_of};
pub use config::{Options, TIMING_MULTIPLIER, Tls};
pub use data_dir::{CopyOf, DirCopy};
pub use leap::Leap;
pub use members::Exit;
pub use replica::{Replica, sum_of};
pub use slow_sync::SlowSync;
pub use state::{Node, check_addresses, nodes_of};

use crate::network::address::BALANCER_IP;
use crate::program::Program;
use crate::runner::Context;
use crate::{certificate, wait};
use replica::READY_LIMIT;

/// Name of the executable in the scenario's directory.
const EXECUTABLE: &str = "hydrascale";
/// Time limit for repeating a command, and interval between two attempts.
const RETRY_LIMIT: Duration = Duration::from_secs(45);
const RETRY_EVERY: Duration = Duration::from_millis(500);
/// Time limit until a new leader is known after the loss of one.
const LEADER_LIMIT: Duration = Duration::from_secs(30);

/// Replicas that form one cluster. Their processes are killed when it is dropped.
pub struct Cluster {
    context: Context,
    replicas: Vec<Replica>,
    /// Executable of replicas that are added later.
    executable: PathBuf,
    options: Options,
    term: u64,
}

impl Cluster {
    /// Starts a cluster of `size` replicas: the first by `cluster init`, the others with join
    /// tokens.
    pub async fn start(context: &Context, size: usize) -> Result<Self> {
        Self::start_with(context, size, Options::default()).await
    }

    /// Like [`Cluster::start`], with the given options.
    pub async fn start_with(context: &Context, size: usize, options: Options) -> Result<Self> {
        Self::start_executable(context, &Program::Server.path(), size, options).await
    }

    /// Like [`Cluster::start_with`], with the given executable instead of the one under test.
    pub async fn start_executable(
        context: &Context,
        executable: &Path,
        size: usize,
        options: Options,
    ) -> Result<Self> {
        let mut cluster = Self::prepare(context, executable, size, options)?;
        let first = cluster.replica(0)?;
        first.command(&["cluster", "init"]).await?;
        cluster.up(0).await?;
        for index in 1..size {
            cluster.join(index).await?;
        }
        cluster.note_term(true).await?;
        context.step(&format!("{size} replicas are ready"));
        Ok(cluster)
    }

    /// Prepares replicas with a configuration and without data.
    fn prepare(
        context: &Context,
        executable: &Path,
        size: usize,
        options: Options,
    ) -> Result<Self> {
        let copy = context.scratch().join(EXECUTABLE);
        link_executable(executable, &copy)?;
        if matches!(options.tls, Tls::Replicas | Tls::Balancer) {
            match options.sites {
                [] => certificate::make(context.scratch(), &BALANCER_IP.to_string())?,
                _ => certificate::make_for_sites(context.scratch())?,
            }
        }
        if options.trusted_relays {
            certificate::make_for_relays(context.scratch())?;
        }
        let replicas: Result<Vec<Replica>> = (0..size)
            .map(|index| {
                let own = std::env::var_os(crate::program::FIRST_SERVER).filter(|_| index == 0);
                let executable = own.map_or_else(|| copy.clone(), PathBuf::from);
                Replica::prepare(context.scratch(), index, &executable, &options)
            })
            .collect();
        Ok(Self {
            context: context.clone(),
            replicas: replicas?,
            executable: copy,
            options,
            term: 0,
        })
    }

    async fn join(&mut self, index: usize) -> Result<()> {
        let (asked, replica) = self.running().next().context("no replica runs")?;
        let made = replica.command(&["cluster", "join-token", "create"]).await?;
        let token =
            made["joinToken"].as_str().with_context(|| format!("no join token in {made}"))?;
        self.replica(index)?.write_token(token)?;
        self.up(index).await?;
        // A joint configuration still needs a majority of the old voters. The new replica must know
        // its end too, or the loss of the leader could leave the others in it.
        let count = self.running().count();
        let settled = async || {
            for witness in [asked, index] {
                let status = self.status(witness).await.ok()?;
                let members = status["members"].as_array()?;
                let placed = members
                    .iter()
                    .filter(|member| member["voter"] == true || member["nonVoting"] == true);
                (status["joint"] == false && placed.count() == count).then_some(())?;
            }
            Some(())
        };
        let what = format!("{count} replicas are voters or configured as non-voting");
        wait::until(&what, READY_LIMIT, settled).await.map(drop)
    }

    /// Returns the number of replicas, running or not.
    pub const fn size(&self) -> usize {
        self.replicas.len()
    }

    /// Returns replica `index`.
    pub fn replica(&self, index: usize) -> Result<&Replica> {
        self.replicas.get(index).with_context(|| format!("no replica {index}"))
    }

    /// Returns all replicas.
    pub fn replicas(&self) -> &[Replica] {
        &self.replicas
    }

    /// Returns the addresses for clients of all replicas.
    pub fn client_addresses(&self) -> Vec<SocketAddr> {
        self.replicas.iter().map(Replica::client_address).collect()
    }

    /// Returns the file with the certificate for clients, which exists if the cluster uses TLS.
    pub fn certificate(&self) -> PathBuf {
        certificate::certificate(self.context.scratch())
    }

    /// Returns the process ids of the running replicas.
    pub fn pids(&self) -> Vec<u32> {
        self.replicas.iter().filter_map(Replica::pid).collect()
    }

    /// Starts a replica and waits until it is ready. Returns the time that this took.
    pub async fn up(&mut self, index: usize) -> Result<Duration> {
        let replica = self.replica_mut(index)?;
        replica.start()?;
        replica.wait_ready().await
    }

    /// Kills a replica with SIGKILL.
    pub async fn kill(&mut self, index: usize) -> Result<()> {
        self.context.step(&format!("kill -9 of replica {}", self.replica(index)?.name()));
        self.replica_mut(index)?.kill().await
    }

    /// Starts a replica without waiting for readiness.
    pub fn start_replica(&mut self, index: usize) -> Result<()> {
        self.replica_mut(index)?.start()
    }

    /// Waits until a started replica is ready. Returns the time that this took.
    pub async fn wait_ready(&mut self, index: usize) -> Result<Duration> {
        self.replica_mut(index)?.wait_ready().await
    }

    /// Stops a replica with SIGTERM and waits until it has drained and exited.
    pub async fn terminate(&mut self, index: usize) -> Result<()> {
        self.replica_mut(index)?.terminate().await
    }

    fn replica_mut(&mut self, index: usize) -> Result<&mut Replica> {
        self.replicas.get_mut(index).with_context(|| format!("no replica {index}"))
    }

    /// Returns the status of the cluster as a replica reports it, like `cluster status`.
    pub async fn status(&self, index: usize) -> Result<Value> {
        self.replica(index)?.get("/cluster/status").await
    }

    /// Returns the index of the leader, according to its own status.
    pub async fn leader(&self) -> Result<usize> {
        let known = async || {
            for (index, _) in self.running() {
                let status = self.status(index).await.ok()?;
                if status["role"] == "leader" {
                    return Some(index);
                }
            }
            None
        };
        let (leader, _) = wait::until("a replica is leader", LEADER_LIMIT, known).await?;
        Ok(leader)
    }

    /// Returns the replicas whose process is running.
    pub fn running(&self) -> impl Iterator<Item = (usize, &Replica)> {
        self.replicas.iter().enumerate().filter(|(_, replica)| replica.is_up())
    }

    /// Returns the current Raft term of the leader.
    pub async fn term(&self) -> Result<u64> {
        let status = self.status(self.leader().await?).await?;
        status["term"].as_u64().context("the cluster status has no term")
    }

    /// Compares the term with the last one noted. Reports elections that the test did not cause as
    /// a figure; they are not a failure.
    pub async fn note_term(&mut self, asked_for: bool) -> Result<()> {
        let term = self.term().await?;
        if term != self.term && !asked_for {
            let before = self.term;
            let elections = term.saturating_sub(self.term);
            self.context.measured(
                "elections that the test did not cause",
                format!("{elections} (term {before} to {term})"),
            );
        }
        self.term = term;
        Ok(())
    }

    /// Creates a user and a reusable pre-auth key for it. Returns the key.
    pub async fn create_auth_key(&self, user: &str) -> Result<String> {
        let (_, replica) = self.running().next().context("no replica runs")?;
        let made = replica.command(&["users", "create", user]).await?;
        let id = made["id"].as_str().with_context(|| format!("no id in {made}"))?;
        let words = ["preauthkeys", "create", "--user", id, "--reusable", "--expiration", "24h"];
        let made = replica.command(&words).await?;
        Ok(made["key"].as_str().with_context(|| format!("no key in {made}"))?.to_owned())
    }

    /// Creates an API key and returns it.
    pub async fn create_api_key(&self) -> Result<String> {
        let (_, replica) = self.running().next().context("no replica runs")?;
        let made = replica.command(&["apikeys", "create"]).await?;
        let key = made.as_str().or_else(|| made["apiKey"].as_str());
        Ok(key.with_context(|| format!("no key in {made}"))?.to_owned())
    }

    /// Runs a command on one replica and repeats it until it succeeds. On a slow test machine, a
    /// replica may miss a probe, or there may be no leader at the moment. The command must be
    /// repeatable.
    pub async fn retry_command(&self, index: usize, words: &[&str]) -> Result<Value> {
        let begin = Instant::now();
        loop {
            match self.replica(index)?.command(words).await {
                Err(error) if begin.elapsed() < RETRY_LIMIT => {
                    self.context.step(&format!("repeating the command: {error:#}"));
                    sleep(RETRY_EVERY).await;
                }
                done => return done,
            }
        }
    }

    /// Waits until all running replicas have the same state. Returns the list of nodes.
    pub async fn wait_equal(&self, limit: Duration) -> Result<Vec<Node>> {
        let begin = Instant::now();
        loop {
            match self.equal_nodes().await {
                Err(_) if begin.elapsed() < limit => sleep(RETRY_EVERY).await,
                done => return done,
            }
        }
    }

    async fn equal_nodes(&self) -> Result<Vec<Node>> {
        let dump =
            async |replica: &Replica| Ok((replica.name().to_owned(), state::dump(replica).await?));
        let dumps: Result<Vec<_>> = try_join_all(self.running().map(|(_, one)| dump(one))).await;
        let dumps = dumps?;
        let (name, first) = dumps.first().context("no replica runs")?;
        if let Some((other, dump)) = dumps.iter().find(|(_, dump)| dump != first) {
            bail!("{name} and {other} differ: {}", first.difference(dump));
        }
        nodes_of(&first.nodes)
    }

    /// Checks that no replica has exited by itself.
    pub fn check_alive(&mut self) -> Result<()> {
        for replica in self.replicas.iter_mut().filter(|replica| replica.is_up()) {
            ensure!(!replica.has_exited(), "replica {} exited unexpectedly", replica.name());
        }
        Ok(())
    }
}

/// Gives an executable a second name, so that a build in the meantime does not change what is
/// tested. A copy, of hundreds of megabytes, is made only on another file system.
fn link_executable(from: &Path, to: &Path) -> Result<()> {
    // A copy onto an earlier link would empty the original.
    let _ = fs::remove_file(to);
    let from = fs::canonicalize(from).with_context(|| format!("find {}", from.display()))?;
    let linked = fs::hard_link(&from, to).or_else(|_| fs::copy(&from, to).map(drop));
    linked.with_context(|| format!("copy executable {}", from.display()))
}
