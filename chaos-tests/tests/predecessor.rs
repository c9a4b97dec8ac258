//! A rolling upgrade from the executable of the previous release, while official clients exchange
//! traffic, nodes register and an administrator creates users. Each version leads a round of all
//! commands, snapshots cross in both directions, one replica is rolled back, and then the feature
//! level rises. Digests and outcomes stay equal, and no acknowledged write is lost.
//!
//! The environment variable `HYDRASCALE_PREDECESSOR` contains the path of the previous executable.
//! Without it the scenario is reported as skipped, and CI passes.

mod first_release;
mod peer;
mod round;
mod writes;

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::traffic::requests::RequestLoop;
use hydrascale_kit::{Context, Group, Scenario, homes, http, wait, web};
use hydrascale_raft::FEATURE_LEVELS;
use serde_json::json;

use self::peer::Peer;
use self::round::Round;
use self::writes::Writes;

/// Environment variable for the path of the previous version's executable.
const PREDECESSOR: &str = "HYDRASCALE_PREDECESSOR";
const LIMIT: Duration = Duration::from_secs(900);
/// Time limit for a replica to catch up, and for a membership change.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
/// Pause between two requests of a client to its peer.
const REQUEST_EVERY: Duration = Duration::from_millis(200);
/// Log entries between two snapshots, and entries kept after one. A round has more.
const SNAPSHOT_EVERY: u64 = 100;
/// Additional tailnet that exists during the whole upgrade.
const TENANT: &str = "tenant";
/// Indexes of the replicas `a`, `b` and `c`.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

pub(crate) fn group() -> Group {
    let scenario = Scenario::new(
        "a rolling upgrade from the previous version keeps states equal and loses no write",
        LIMIT,
        &[Program::Server, Program::Haproxy, Program::Tailscale],
        |context| Box::pin(drill(context)),
    );
    Group::new("predecessor")
        .release([scenario.with_input(PREDECESSOR)])
        .release(first_release::scenarios())
}

async fn drill(context: Context) -> Result<()> {
    let executable = PathBuf::from(env::var_os(PREDECESSOR).context(PREDECESSOR)?);
    let options = Options {
        cluster_lines: "\n  auto_upgrade: false",
        snapshot_every: Some(SNAPSHOT_EVERY),
        log_level: "info",
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_executable(&context, &executable, options).await?;
    let policy = json!({"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}]});
    tailnet.set_policy(&policy).await?;
    tailnet.administer(&format!("tailnets create {TENANT}")).await?;
    web::serve().await?;
    let [one, two] = tailnet.join_pair([("one", A), ("two", C)], Paths::Relayed).await?;
    homes::unpin(one.user(), A)?;
    homes::unpin(two.user(), C)?;
    let traffic = RequestLoop::start(one.route("two"), REQUEST_EVERY);
    let writes = Writes::start(&tailnet.cluster).await?;

    let mut upgrade = Upgrade::new(&context, &mut tailnet.cluster).await?;
    upgrade.lead_with_both_versions().await?;
    upgrade.exchange_snapshots().await?;
    upgrade.roll_back_and_forward().await?;
    upgrade.raise_level().await?;

    traffic.finish().await?.check(&context, "relayed path")?;
    let three = tailnet.join("three", "").await?;
    for client in [&one, &two] {
        client.route(three.hostname()).reach().await?;
        client.check_registered_once()?;
    }
    tailnet.cluster.grow().await?;
    context.step("another client and another replica have joined");
    writes.finish(&context, &tailnet.cluster).await?;
    tailnet.check_alive()
}

#[derive(Clone, Copy, Debug)]
enum Version {
    Old,
    New,
}

struct Upgrade<'a> {
    context: &'a Context,
    cluster: &'a mut Cluster,
    old_level: u64,
}

impl<'a> Upgrade<'a> {
    async fn new(context: &'a Context, cluster: &'a mut Cluster) -> Result<Self> {
        let old_level = cluster.finalize_upgrade(A).await?;
        Ok(Self { context, cluster, old_level })
    }

    /// Upgrades `a`. Each version leads a round, and the other one confirms its outcomes.
    async fn lead_with_both_versions(&mut self) -> Result<()> {
        self.restart(A, Version::New).await?;
        self.check_no_config_warning().await?;
        self.check_dry_run().await?;
        for (leader, witness) in [(B, A), (A, B)] {
            let round = Round::run(self.context, self.cluster, leader).await?;
            round.compare_outcomes(self.cluster, witness).await?;
        }
        Ok(())
    }

    /// Upgrades `b`. Each version misses a round, and gets it in a snapshot of the other one.
    async fn exchange_snapshots(&mut self) -> Result<()> {
        for (from, to, version) in [(C, B, Version::New), (A, C, Version::Old)] {
            lead(self.cluster, from).await?;
            self.stop(to).await?;
            let behind = self.cluster.status(from).await?["lastLogIndex"].as_u64();
            Round::run(self.context, self.cluster, from).await?;
            wait::until_ok("the leader has purged its log", SETTLE_LIMIT, async || {
                let purged = self.cluster.status(from).await?["purgedIndex"].as_u64();
                ensure!(purged > behind, "only up to {purged:?}");
                Ok(())
            })
            .await?;
            self.start(to, version).await?;
            let replica = self.cluster.replica(to)?;
            let installed = replica.metric("hydrascale_raft_snapshots_installed_total").await?;
            ensure!(installed > 0.0, "replica {} caught up without a snapshot", replica.name());
            ensure!(self.cluster.leader().await? == from, "the leader has changed");
            self.context.step(&format!("the {version:?} version installed the other's snapshot"));
        }
        Ok(())
    }

    /// Lets the old version lead from the data directory of the new one, then upgrades all replicas.
    async fn roll_back_and_forward(&mut self) -> Result<()> {
        self.restart(A, Version::Old).await?;
        Round::run(self.context, self.cluster, A).await?;
        self.restart(C, Version::New).await?;
        self.restart(A, Version::New).await
    }

    async fn raise_level(&mut self) -> Result<()> {
        let before = self.cluster.status(A).await?["featureLevel"].take();
        ensure!(before == self.old_level, "the feature level rose early, to {before}");
        let level = self.cluster.finalize_upgrade(A).await?;
        ensure!(level == u64::from(FEATURE_LEVELS.max), "the feature level is {level}");
        self.context.step(&format!("feature level {before} was raised to {level}"));
        Round::run(self.context, self.cluster, B).await?;
        if level > self.old_level {
            self.stop(C).await?;
            self.cluster.downgrade_executable(C)?;
            let reason = format!("the cluster has feature level {level}");
            self.cluster.start_expecting_exit(C, |line| line.contains(&reason)).await?;
            self.start(C, Version::New).await?;
        }
        Ok(())
    }

    /// Checks that neither version executes a dry run.
    async fn check_dry_run(&self) -> Result<()> {
        for index in [A, B] {
            let replica = self.cluster.replica(index)?;
            let socket = Endpoint::Local(replica.socket());
            let body = r#"{"name": "previewed"}"#;
            let answer = http::post(&socket, "/api/v1/dry-run/user", body, SETTLE_LIMIT).await?;
            ensure!(answer.status == 200, "replica {}: {answer:?}", replica.name());
            let users = replica.command(&["users", "list"]).await?;
            ensure!(!users.to_string().contains("previewed"), "the dry run has created a user");
        }
        Ok(())
    }

    /// Checks that neither version takes the other's equal configuration for a different one.
    async fn check_no_config_warning(&self) -> Result<()> {
        for (index, replica) in self.cluster.running() {
            // A linearizable read, after which the replica has the announcements of the others.
            replica.get("/user").await?;
            let status = self.cluster.status(index).await?;
            let warnings = status["warnings"].as_array().context("the status has no warnings")?;
            ensure!(
                !warnings
                    .iter()
                    .map(ToString::to_string)
                    .any(|text| text.contains("SIGHUP") || text.contains("systemctl reload")),
                "replica {} warns about the configuration: {warnings:?}",
                replica.name()
            );
        }
        Ok(())
    }

    async fn restart(&mut self, index: usize, version: Version) -> Result<()> {
        self.stop(index).await?;
        self.start(index, version).await
    }

    async fn stop(&mut self, index: usize) -> Result<()> {
        self.cluster.wait_restartable(index).await?;
        self.cluster.terminate(index).await
    }

    async fn start(&mut self, index: usize, version: Version) -> Result<()> {
        match version {
            Version::Old => self.cluster.downgrade_executable(index)?,
            Version::New => self.cluster.upgrade_executable(index)?,
        }
        self.cluster.up(index).await?;
        self.cluster.wait_restartable(index).await?;
        let peers = Peer::connect_all(self.cluster).await?;
        peer::compare_digests(&peers, peers[index].identify(0).await?.applied_index).await?;
        self.context.step(&format!("replica {} runs the {version:?} version", peers[index].name));
        Ok(())
    }
}

/// Makes a replica the leader.
async fn lead(cluster: &Cluster, index: usize) -> Result<()> {
    if cluster.leader().await? != index {
        let words = ["cluster", "transfer-leader", cluster.replica(index)?.name()];
        cluster.retry_command(index, &words).await?;
    }
    ensure!(cluster.leader().await? == index, "another replica took over");
    Ok(())
}
