//! Cluster of the demo: starts the replicas and runs commands on them.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::program;
use super::replica::{DemoReplica, POLL_INTERVAL};

/// User who owns the nodes that connect with the printed key.
const USER: &str = "demo";
/// Lifetime of the printed key.
const KEY_LIFETIME: &str = "24h";
/// Scopes of the first session in the console, which can also set up single sign-on and create tailnets.
pub const FIRST_SESSION_SCOPES: [&str; 2] = ["all", "cluster:secrets"];
/// Time for which an unused link to the console is valid.
const LINK_LIFETIME: &str = "1h";

/// Replicas of the demo, and the program that runs their commands.
pub(super) struct Demo {
    pub(super) program: PathBuf,
    pub(super) dir: PathBuf,
    pub(super) server_url: String,
    pub(super) replicas: Vec<DemoReplica>,
}

impl Demo {
    pub(super) fn prepare(dir: &Path, count: usize, server_url: &str) -> anyhow::Result<Self> {
        let program =
            std::env::current_exe().context("cannot determine the path of this program")?;
        let mut taken = BTreeSet::new();
        let replicas = (1..=count)
            .map(|number| DemoReplica::prepare(dir, number, server_url, &mut taken))
            .collect::<Result<_, _>>()
            .context("cannot create the replica directories")?;
        let demo =
            Self { program, dir: dir.to_owned(), server_url: server_url.to_owned(), replicas };
        let address = |replica: &DemoReplica| format!("unix://{}", replica.socket_path().display());
        let addresses: Vec<_> = demo.replicas.iter().map(address).collect();
        let config = format!("cli:\n  address: {}\n", json!(addresses));
        std::fs::write(demo.cli_config(), config).context("cannot write cli.yaml")?;
        Ok(demo)
    }

    /// Returns the configuration with which a command uses the first replica that answers.
    pub(super) fn cli_config(&self) -> PathBuf {
        self.dir.join("cli.yaml")
    }

    pub(super) fn client_addrs(&self) -> Vec<SocketAddr> {
        self.replicas.iter().map(|replica| replica.client_addr).collect()
    }

    /// Starts the cluster with the commands that an operator would use, and returns a reusable
    /// pre-auth key.
    pub(super) async fn start(&mut self, out: &mut (dyn Write + Send)) -> anyhow::Result<String> {
        let program = self.program.clone();
        let (first, others) = self.replicas.split_first_mut().context(NO_REPLICA)?;
        if first.is_new() {
            first.command(&program, &["cluster", "init"]).await?;
        }
        first.start(&program)?;
        // Members of an existing cluster start together: one alone has no quorum.
        for member in others.iter_mut().filter(|replica| !replica.is_new()) {
            member.start(&program)?;
        }
        first.wait_ready(&program).await?;
        writeln!(out, "replica {} is ready", first.name)?;
        // New replicas join one after the other, so that their ids are in the order of their names.
        for replica in others {
            if replica.is_new() {
                let token = first.command(&program, &["cluster", "join-token", "create"]).await?;
                replica.store_join_token(text(&token, "joinToken")?)?;
                replica.start(&program)?;
            }
            replica.wait_ready(&program).await?;
            writeln!(out, "replica {} is ready", replica.name)?;
        }
        self.wait_for_voters().await?;
        self.pre_auth_key().await
    }

    /// Waits until all replicas vote, so that the cluster tolerates as many failures as it can.
    async fn wait_for_voters(&mut self) -> anyhow::Result<()> {
        while self.voters().await < self.replicas.len() {
            for replica in &mut self.replicas {
                replica.check_running()?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn voters(&self) -> usize {
        let status = self.query(&["cluster", "status"]).await.unwrap_or(Value::Null);
        let members = status.get("members").and_then(Value::as_array);
        members.map_or(0, |members| {
            members.iter().filter(|member| member.get("voter") == Some(&Value::Bool(true))).count()
        })
    }

    /// Runs a command on the first replica that answers, and returns its output.
    pub(super) async fn query(&self, args: &[&str]) -> anyhow::Result<Value> {
        program::run(&self.program, &self.cli_config(), args).await
    }

    /// Returns the position of the leader, if it is a running replica.
    async fn leader(&mut self) -> Option<usize> {
        let status = self.query(&["cluster", "status"]).await.ok()?;
        let mut members = status["members"].as_array()?.iter();
        let leader = members.find(|member| member["id"] == status["leader"])?;
        let is_leader =
            |replica: &mut DemoReplica| leader["name"] == replica.name && replica.is_running();
        self.replicas.iter_mut().position(is_leader)
    }

    /// Waits for the end of an election; `None` if too few replicas are running for one.
    async fn wait_for_leader(&mut self) -> Option<usize> {
        while self.running() >= self.majority() {
            if let Some(leader) = self.leader().await {
                return Some(leader);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn running(&mut self) -> usize {
        self.replicas.iter_mut().map(|replica| usize::from(replica.is_running())).sum()
    }

    pub(super) const fn majority(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    /// Kills the leader, and waits for the next one if a majority is left.
    pub(super) async fn kill_leader(&mut self) -> anyhow::Result<String> {
        let old = self.wait_for_leader().await.context(NO_QUORUM)?;
        self.replicas[old].kill().await?;
        let result = match self.wait_for_leader().await {
            Some(new) => format!("The new leader is {}.", self.replicas[new].name),
            None => "Too few replicas are left: changes are blocked until you run `demo restart`."
                .to_owned(),
        };
        let old = &self.replicas[old].name;
        Ok(format!("Killed the leader {old}. {result}"))
    }

    /// Starts the replicas that are not running, and waits until they are ready.
    pub(super) async fn restart(&mut self) -> anyhow::Result<String> {
        let mut names = Vec::new();
        for replica in &mut self.replicas {
            if !replica.is_running() {
                // A frozen process still holds its ports and its data directory.
                if replica.pid().is_some() {
                    replica.kill().await?;
                }
                replica.start(&self.program)?;
                names.push(replica.name.clone());
            }
        }
        if names.is_empty() {
            return Ok("All replicas are running.".to_owned());
        }
        for replica in &mut self.replicas {
            replica.wait_ready(&self.program).await?;
        }
        Ok(format!("Started {}.", names.join(", ")))
    }

    /// Returns a link that signs in to the console once.
    pub(super) async fn console_link(&mut self) -> anyhow::Result<String> {
        ensure!(self.running() >= self.majority(), NO_QUORUM);
        let scopes = FIRST_SESSION_SCOPES.join(",");
        let create = ["apikeys", "link", "--expiration", LINK_LIFETIME, "--scope", &scopes];
        let created = self.query(&create).await?;
        Ok(text(&created, "url")?.to_owned())
    }

    /// Creates the demo's user if it does not exist, and a new pre-auth key for it.
    async fn pre_auth_key(&self) -> anyhow::Result<String> {
        let first = self.replicas.first().context(NO_REPLICA)?;
        let found = first.command(&self.program, &["users", "list", "--name", USER]).await?;
        let user = match found.get(0) {
            Some(user) => user.clone(),
            None => first.command(&self.program, &["users", "create", USER]).await?,
        };
        let create = ["preauthkeys", "create", "--reusable"];
        let options = ["--expiration", KEY_LIFETIME, "--user", text(&user, "id")?];
        let args = [&create[..], &options[..]].concat();
        let created = first.command(&self.program, &args).await?;
        Ok(text(&created, "key")?.to_owned())
    }

    pub(super) async fn stop(&mut self, limit: Duration) {
        futures::future::join_all(self.replicas.iter_mut().map(|replica| replica.stop(limit)))
            .await;
    }

    /// Prints the last lines of each log after a failure.
    pub(super) fn print_logs(&self, out: &mut dyn Write) -> anyhow::Result<()> {
        for replica in &self.replicas {
            let log = std::fs::read_to_string(replica.log_path()).unwrap_or_default();
            let skip = log.lines().count().saturating_sub(5);
            for line in log.lines().skip(skip) {
                writeln!(out, "{}: {line}", replica.name)?;
            }
        }
        Ok(())
    }
}

const NO_QUORUM: &str = "no quorum, because too few replicas are running: run `demo restart`";
const NO_REPLICA: &str = "the demo has no replica";

fn text<'a>(value: &'a Value, key: &str) -> anyhow::Result<&'a str> {
    value
        .get(key)
        .and_then(Value::as_str)
        .with_context(|| format!("the response has no field {key}"))
}
