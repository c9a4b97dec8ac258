//! A cluster is lost and recovered: from a backup into empty directories, and from one replica of
//! three. No registration that was acknowledged before is lost, and clients continue without a new
//! registration.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::cluster::{Cluster, Options, check_addresses};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, wait};

const LIMIT: Duration = Duration::from_secs(300);
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for a replica to catch up.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);
/// Number of registrations before the backup.
const REGISTERED: usize = 30;
const BACKUPS_FAILED: &str = "hydrascale_backups_failed_total";

pub(crate) fn group() -> Group {
    let scenario = |name, run| Scenario::new(name, LIMIT, &[Program::Server], run);
    let test = scenario("a lost cluster is restored from its backup", |context| {
        restored(context).boxed_local()
    });
    Group::new("rescue").test([test]).ci([
        scenario(
            "a cluster is recovered from one of three replicas after the loss of the quorum",
            |context| recovered(context).boxed_local(),
        ),
        scenario(
            "a scheduled backup is an alarm if it fails, and an audit record if it is written",
            |context| scheduled(context).boxed_local(),
        ),
    ])
}

/// Registers a node through replica `index` and returns its identity.
async fn register(cluster: &Cluster, index: usize, auth_key: &str, name: &str) -> Result<Identity> {
    let server = cluster.replica(index)?.client_address();
    let key = fetch_server_key(server).await?;
    let identity = Identity::generate(&mut rand::rng());
    let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
    let registration = Registration {
        auth_key: auth_key.to_owned(),
        hostname: name.to_owned(),
        ..Registration::default()
    };
    let answer = connection.register(&registration).await?;
    ensure!(answer.authorized, "registration of {name} was refused: {}", answer.error);
    Ok(identity)
}

async fn restored(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let mut nodes = Vec::new();
    for turn in 0..REGISTERED {
        nodes.push(register(&cluster, turn % 3, &auth_key, &format!("n{turn}")).await?);
    }
    let server = cluster.replica(2)?.client_address();
    let server_key = fetch_server_key(server).await?;

    let file = context.scratch().join("tailnet.backup");
    let name = file.to_str().context("the path is not valid UTF-8")?;
    let begin = Instant::now();
    // More nodes register in the meantime; the backup may or may not contain them.
    let late = async {
        for turn in 0..REGISTERED {
            register(&cluster, turn % 3, &auth_key, &format!("late{turn}")).await?;
        }
        Ok::<_, anyhow::Error>(())
    };
    let create = ["backup", "create", name];
    let (made, late) = tokio::join!(cluster.replica(1)?.command(&create), late);
    let (made, ()) = (made?, late?);
    context.measured("time to create a backup during writes", format!("{:.1?}", begin.elapsed()));
    let api_key = cluster.replica(0)?.command(&["apikeys", "list"]).await?;
    let verified = cluster.replica(2)?.command(&["backup", "verify", name]).await?;
    ensure!(
        verified == made,
        "the output of `backup verify`, {verified}, differs from the output of `backup create`, {made}"
    );

    for index in 0..3 {
        cluster.kill(index).await?;
    }
    let begin = Instant::now();
    cluster.restore(0, &file).await?;
    for index in 1..3 {
        cluster.rejoin(index).await?;
    }
    cluster.wait_voters(0, 3, SETTLE_LIMIT).await?;
    context.measured("time from the backup to three replicas", format!("{:.1?}", begin.elapsed()));

    let status = cluster.status(0).await?;
    ensure!(
        status["clusterId"] != made["clusterId"],
        "the restored cluster has the cluster id of the old one"
    );
    ensure!(fetch_server_key(server).await? == server_key, "the Noise key has changed");
    let listed = cluster.wait_equal(EQUAL_LIMIT).await?;
    check_addresses(&listed)?;
    for node in &nodes {
        let key = node.node_key();
        ensure!(
            listed.iter().any(|listed| listed.node_key == key),
            "{key} was acknowledged before the backup but is missing"
        );
    }
    let kept = cluster.replica(2)?.command(&["apikeys", "list"]).await?;
    ensure!(kept == api_key, "the API keys are {kept}, expected {api_key}");
    // Nodes that registered before the backup can stream again with the same keys.
    for (turn, node) in nodes.iter().enumerate() {
        let server = cluster.replica(turn % 3)?.client_address();
        let mut connection = Connection::open(server, &server_key, node, CAPVER).await?;
        let mut stream = connection.stream(&format!("n{turn}")).await?;
        let first = tokio::time::timeout(SETTLE_LIMIT, stream.next())
            .await??
            .with_context(|| format!("the map stream of n{turn} ended without a message"))?;
        ensure!(first["Node"]["MachineAuthorized"] == true, "n{turn} is not authorized: {first}");
    }
    register(&cluster, 1, &auth_key, "after").await?;
    let again = cluster.replica(0)?.command(&["backup", "restore", name]).await;
    let refused =
        format!("{:#}", again.err().context("a backup was restored over a running replica")?);
    ensure!(refused.contains("choose an empty directory"), "{refused}");
    cluster.check_alive()
}

async fn recovered(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let mut nodes = Vec::new();
    for turn in 0..REGISTERED {
        nodes.push(register(&cluster, turn % 3, &auth_key, &format!("n{turn}")).await?);
    }
    cluster.wait_equal(EQUAL_LIMIT).await?;
    let recover = ["cluster", "recover", "--unsafe"];
    let running = refusal(&cluster, &recover).await?;
    ensure!(running.contains("stop it first"), "{running}");

    cluster.kill(0).await?;
    let company = refusal(&cluster, &recover).await?;
    ensure!(company.contains("is still running"), "{company}");
    for index in [1, 2] {
        cluster.kill(index).await?;
    }
    let made = cluster.replica(0)?.command(&recover).await?;
    let kept = made["kept"].as_str().context("the output names no directory with the old data")?;
    ensure!(
        std::path::Path::new(kept).join("identity.json").exists(),
        "{kept} does not contain the old data"
    );
    cluster.up(0).await?;
    let alone = refusal(&cluster, &recover).await?;
    ensure!(alone.contains("stop it first"), "{alone}");

    // A replica of the old cluster that starts again is informed of the new one.
    cluster.start_replica(2)?;
    wait::until_ok("the old replica knows the new cluster", SETTLE_LIMIT, async || {
        let warnings = cluster.status(2).await?["warnings"].to_string();
        ensure!(warnings.contains("another cluster"), "{warnings}");
        Ok(())
    })
    .await?;
    cluster.kill(2).await?;
    for index in [1, 2] {
        cluster.rejoin(index).await?;
    }
    cluster.wait_voters(0, 3, SETTLE_LIMIT).await?;
    let listed = cluster.wait_equal(EQUAL_LIMIT).await?;
    check_addresses(&listed)?;
    for node in &nodes {
        let key = node.node_key();
        ensure!(listed.iter().any(|listed| listed.node_key == key), "{key} is missing");
    }
    register(&cluster, 1, &auth_key, "after").await?;
    cluster.check_alive()
}

/// Returns the error of a command on the first replica that must be refused.
async fn refusal(cluster: &Cluster, words: &[&str]) -> Result<String> {
    let done = cluster.replica(0)?.command(words).await;
    let refused = done.err().with_context(|| format!("{words:?} was not refused"))?;
    Ok(format!("{refused:#}"))
}

async fn scheduled(context: Context) -> Result<()> {
    let directory = context.scratch().join("backups");
    std::fs::write(&directory, "a file in the place of the directory")?;
    let options = Options {
        blocks: format!("backup: {{directory: {}}}\n", directory.display()).leak(),
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 1, options).await?;
    wait_for_backup_alarm(&cluster, true).await?;
    let failures = cluster.replica(0)?.metric(BACKUPS_FAILED).await?;
    ensure!(failures < 2.0, "the first failure raised no alarm");

    cluster.terminate(0).await?;
    std::fs::remove_file(&directory)?;
    cluster.up(0).await?;
    let replica = cluster.replica(0)?;
    let (file, _) = wait::until("the audit log has the backup", SETTLE_LIMIT, async || {
        let list = ["audit", "list", "--action", "cluster.backup"];
        let records = replica.command(&list).await.ok()?;
        records.pointer("/0/target")?.as_str().map(str::to_owned)
    })
    .await?;
    replica.command(&["backup", "verify", &file]).await?;
    wait_for_backup_alarm(&cluster, false).await
}

async fn wait_for_backup_alarm(cluster: &Cluster, is_raised: bool) -> Result<()> {
    let what = if is_raised { "the status has the alarm" } else { "the alarm is cleared" };
    wait::until(what, SETTLE_LIMIT, async || {
        let status = cluster.status(0).await.ok()?.to_string();
        (status.contains("scheduled backup of replica") == is_raised).then_some(())
    })
    .await
    .map(drop)
}
