//! Membership changes: replicas that join, leave, or replace a dead replica.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{
    Cluster, EXECUTABLE,
    config::{BOOTSTRAP_KEY, Options},
    link_executable,
    replica::Replica,
};
use crate::{
    log::{Log, Mark},
    program::Program,
    runner::Context,
    wait,
};

/// Time limit for a removed replica to exit.
const END_LIMIT: Duration = Duration::from_secs(40);
/// Value of `--wait` for `cluster upgrade check`.
const SAFE_LIMIT: &str = "25s";
/// Name of the executable under test in the scenario's directory, if the cluster was started with
/// another one.
const UPGRADED: &str = "hydrascale-upgraded";
/// Line for [`Options::cluster_lines`] that makes a replica join as non-voting.
const NON_VOTING: &str = "\n  non_voting: true";
/// Time limit after the exit of a process until its log is complete.
const LOG_LIMIT: Duration = Duration::from_secs(5);

/// End of a replica's process that has exited by itself.
#[derive(Debug)]
pub struct Exit {
    /// Exit code; `None` if a signal terminated the process.
    pub code: Option<i32>,
    /// Log of the process.
    pub log: Log,
}

impl Exit {
    /// Exit code of a replica whose disk has failed or is full.
    pub const DISK_FAILED: i32 = 74;
    /// Exit code of a replica for which a restart cannot help.
    pub const NEEDS_OPERATOR: i32 = 78;

    /// Returns the first log line that contains `text`.
    pub async fn line_with(&self, text: &str) -> Result<String> {
        let what = format!("the replica logs {text:?}");
        let has_text = |line: &str| line.contains(text);
        let line = self.log.wait_for(&what, Mark::START, LOG_LIMIT, has_text);
        Ok(line.await?.text.to_string())
    }

    /// Checks the exit code, and that the log contains each of `texts`.
    pub async fn check(&self, code: i32, texts: &[&str]) -> Result<()> {
        ensure!(
            self.code == Some(code),
            "the exit code is {:?}, expected {code}: see {}",
            self.code,
            self.log.path().display()
        );
        for text in texts {
            self.line_with(text).await?;
        }
        Ok(())
    }
}

impl Cluster {
    /// Starts `size` empty replicas at once, which form a cluster by themselves.
    pub async fn form(context: &Context, size: usize) -> Result<Self> {
        Self::form_with(context, size, Options::default()).await
    }

    /// Like [`Self::form`], with other options.
    pub async fn form_with(context: &Context, size: usize, mut options: Options) -> Result<Self> {
        options.expect = Some(size);
        let mut cluster = Self::prepare(context, &Program::Server.path(), size, options)?;
        let key_path = context.scratch().join(BOOTSTRAP_KEY);
        let key = key_path.to_str().context("the path is not valid UTF-8")?;
        let words = ["generate", "sealing-key", "--file", key];
        cluster.replica(0)?.command(&words).await?;
        for index in 0..size {
            cluster.start_replica(index)?;
        }
        for index in 0..size {
            cluster.wait_ready(index).await?;
        }
        cluster.note_term(true).await?;
        Ok(cluster)
    }

    /// Adds the next replica and waits until it votes. Returns its index.
    pub async fn grow(&mut self) -> Result<usize> {
        self.grow_with(self.options).await
    }

    /// Adds the next replica as non-voting, without the cluster's own [`Options::cluster_lines`].
    /// Returns its index.
    pub async fn grow_non_voting(&mut self) -> Result<usize> {
        self.grow_configured(NON_VOTING).await
    }

    /// Adds the next replica with other [`Options::cluster_lines`]. Returns its index.
    pub async fn grow_configured(&mut self, cluster_lines: &'static str) -> Result<usize> {
        let options = Options { cluster_lines, ..self.options };
        self.grow_with(options).await
    }

    async fn grow_with(&mut self, options: Options) -> Result<usize> {
        let index = self.replicas.len();
        self.add(&options)?;
        self.join(index).await?;
        Ok(index)
    }

    /// Prepares the next replica without starting it.
    fn add(&mut self, options: &Options) -> Result<()> {
        let index = self.replicas.len();
        let replica = Replica::prepare(self.context.scratch(), index, &self.executable, options)?;
        self.replicas.push(replica);
        Ok(())
    }

    /// Replaces the executable of a stopped replica by the one under test. Replicas that are added
    /// later use it as well.
    pub fn upgrade_executable(&mut self, index: usize) -> Result<()> {
        let replica = self.replica(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        let upgraded = self.context.scratch().join(UPGRADED);
        // Replicas that were upgraded before run this copy.
        if self.executable != upgraded {
            link_executable(&Program::Server.path(), &upgraded)?;
            self.executable.clone_from(&upgraded);
        }
        self.replica_mut(index)?.set_executable(&upgraded);
        Ok(())
    }

    /// Gives a stopped replica the executable with which the cluster was started.
    pub fn downgrade_executable(&mut self, index: usize) -> Result<()> {
        self.set_executable(index, &self.context.scratch().join(EXECUTABLE))
    }

    /// Starts another replica with a join token, and returns its index without waiting for it.
    pub fn begin_join(&mut self, token: &str) -> Result<usize> {
        let index = self.replicas.len();
        let options = self.options;
        self.add(&options)?;
        self.replica(index)?.write_token(token)?;
        self.start_replica(index).map(|()| index)
    }

    /// Makes a stopped replica run this executable from its next start.
    pub fn set_executable(&mut self, index: usize, executable: &Path) -> Result<()> {
        let replica = self.replica_mut(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.set_executable(executable);
        Ok(())
    }

    /// Starts replica `index` without data and with a join token, as a new replica with the same
    /// name and address. `index` may be the next free one.
    pub async fn start_new(&mut self, index: usize, token: &str) -> Result<()> {
        if index == self.replicas.len() {
            let options = self.options;
            self.add(&options)?;
        }
        let replica = self.replica(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.wipe().context("empty the data directory")?;
        replica.write_token(token)?;
        self.up(index).await.map(drop)
    }

    /// Empties the data directory of a stopped replica and starts it without waiting for readiness.
    pub fn start_empty(&mut self, index: usize) -> Result<()> {
        let replica = self.replica(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.wipe().context("empty the data directory")?;
        self.start_replica(index)
    }

    /// Returns true if the process of a replica has exited by itself.
    pub fn has_exited(&mut self, index: usize) -> Result<bool> {
        Ok(self.replica_mut(index)?.has_exited())
    }

    /// Marks a replica as stopped after it has exited by itself, as expected.
    pub fn mark_stopped(&mut self, index: usize) -> Result<()> {
        self.replica_mut(index)?.mark_stopped();
        Ok(())
    }

    /// Restores a backup into the emptied data directory of a stopped replica and starts it as the
    /// first replica of a new cluster.
    pub async fn restore(&mut self, index: usize, backup: &Path) -> Result<()> {
        let replica = self.replica(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.wipe().context("empty the data directory")?;
        let backup = backup.to_str().context("the path is not valid UTF-8")?;
        replica.command(&["backup", "restore", backup]).await?;
        self.up(index).await.map(drop)
    }

    /// Empties the data directory of a stopped replica and joins it to the running cluster as a new
    /// replica.
    pub async fn rejoin(&mut self, index: usize) -> Result<()> {
        let (_, asked) = self.running().next().context("no replica runs")?;
        let made = asked.command(&["cluster", "join-token", "create"]).await?;
        let token = made["joinToken"].as_str().context("no join token in the output")?.to_owned();
        self.start_new(index, &token).await
    }

    /// Rewrites the configuration of a stopped replica with other [`Options::cluster_lines`].
    pub fn configure(&mut self, index: usize, cluster_lines: &'static str) -> Result<()> {
        let options = Options { cluster_lines, ..self.options };
        let replica = self.replica(index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.configure(&options)
    }

    /// Waits until a replica may be restarted, according to `cluster upgrade check` on another one.
    pub async fn wait_restartable(&self, index: usize) -> Result<()> {
        let mut others = self.running().filter(|(other, _)| *other != index);
        let (_, asked) = others.next().context("no other replica runs")?;
        let words = ["cluster", "upgrade", "check", "--wait", SAFE_LIMIT];
        asked.command(&words).await.map(drop)
    }

    /// Raises the feature level to the highest one that all replicas support, through replica
    /// `asked`. Returns the new level.
    pub async fn finalize_upgrade(&self, asked: usize) -> Result<u64> {
        let words = ["cluster", "upgrade", "finalize"];
        let raised = self.retry_command(asked, &words).await?;
        let level = raised["featureLevel"].as_u64();
        level.with_context(|| format!("no feature level in {raised}"))
    }

    /// Starts a replica that must exit by itself, with a reason in its log: a line for which
    /// `holds` returns true.
    pub async fn start_expecting_exit(
        &mut self,
        index: usize,
        holds: impl Fn(&str) -> bool,
    ) -> Result<()> {
        self.start_replica(index)?;
        let name = self.replica(index)?.name().to_owned();
        let replica = self.replica_mut(index)?;
        let ended = async || replica.has_exited().then_some(());
        wait::until(&format!("replica {name} exits"), END_LIMIT, ended).await?;
        let log = self.replica(index)?.log()?;
        log.wait_for("the replica logs the reason", Mark::START, END_LIMIT, holds).await?;
        self.replica_mut(index)?.mark_stopped();
        Ok(())
    }

    /// Waits until a replica has exited by itself, and marks it as stopped.
    pub async fn wait_exit(&mut self, index: usize, limit: Duration) -> Result<Exit> {
        let replica = self.replica_mut(index)?;
        let what = format!("replica {} exits", replica.name());
        let (status, _) = wait::until(&what, limit, async || replica.exit_status()).await?;
        let log = replica.log()?.clone();
        replica.mark_stopped();
        Ok(Exit { code: status.code(), log })
    }

    /// Waits until a removed replica has exited by itself.
    pub async fn wait_removed(&mut self, index: usize) -> Result<()> {
        self.wait_exit(index, END_LIMIT).await.map(drop)
    }

    /// Returns the replica id of a running replica.
    pub async fn id_of(&self, index: usize) -> Result<String> {
        let status = self.status(index).await?;
        Ok(status["replicaId"].to_string())
    }

    /// Waits until a replica reports exactly `count` members, all of them voters, and no membership
    /// change in progress.
    pub async fn wait_voters(&self, index: usize, count: usize, limit: Duration) -> Result<()> {
        let settled = async || {
            let (voters, members) = self.members(index).await?;
            (voters == count && members == count).then_some(())
        };
        wait::until(&format!("the cluster has {count} voters"), limit, settled).await.map(drop)
    }

    /// Returns the number of voters and of members that a replica reports; `None` during a
    /// membership change.
    pub async fn members(&self, index: usize) -> Option<(usize, usize)> {
        let status = self.status(index).await.ok()?;
        let members = status["members"].as_array()?;
        let votes = |member: &&Value| member["voter"] == true;
        let voters = members.iter().filter(votes).count();
        (status["joint"] == false).then_some((voters, members.len()))
    }
}
