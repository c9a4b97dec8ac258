//! Mistakes of an operator that would make two clusters under one URL, or bring back old settings.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::cluster::{Cluster, Options, Replica, Tls};
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Group, Scenario, wait};
use tokio::net::TcpListener;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(300);
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
const SERVER: &[Program] = &[Program::Server];
const TAILNET: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale];
const OTHER_CLUSTERS: &str = "hydrascale_other_clusters";

pub(crate) fn group() -> Group {
    let scenario = |name, needs, run| Scenario::new(name, LIMIT, needs, run);
    let ci = [
        scenario(
            "a restore or an init beside a running cluster is refused, and a forced one never serves",
            TAILNET,
            |context| beside(context).boxed_local(),
        ),
        scenario("a restart with an old file does not change the settings", SERVER, |context| {
            old_file(context).boxed_local()
        }),
        scenario(
            "a drill contacts no outside service until it is restored for use",
            SERVER,
            |context| isolated_drill(context).boxed_local(),
        ),
    ];
    Group::new("one_cluster").ci(ci).release([
        scenario(
            "replicas that all start empty beside their backups do not serve",
            SERVER,
            |context| empty_beside_backups(context).boxed_local(),
        ),
        scenario(
            "old replicas that boot after a recovery yield until they are kept",
            SERVER,
            |context| superseded(context).boxed_local(),
        ),
        scenario(
            "of the restores of one backup on each replica only one serves",
            SERVER,
            |context| on_each(context).boxed_local(),
        ),
        scenario(
            "a replica with a wrong peer address is refused, or says why it is not admitted",
            SERVER,
            |context| wrong_address(context).boxed_local(),
        ),
    ])
}

/// Checks that a command fails with `text` in its error.
async fn expect_refusal(replica: &Replica, words: &[&str], text: &str) -> Result<()> {
    let refused =
        replica.command(words).await.err().with_context(|| format!("{words:?} was not refused"))?;
    ensure!(format!("{refused:#}").contains(text), "{refused:#}");
    Ok(())
}

/// Waits until the warnings of a replica contain `text`, or no longer do.
async fn wait_warning(cluster: &Cluster, index: usize, text: &str, is_shown: bool) -> Result<()> {
    let what = format!("replica {index} shows the warning {text:?}: {is_shown}");
    wait::until_ok(&what, SETTLE_LIMIT, async || {
        let warnings = cluster.status(index).await?["warnings"].to_string();
        ensure!(warnings.contains(text) == is_shown, "{warnings}");
        Ok(())
    })
    .await
}

/// Starts a replica and checks that its first answer says that it leaves the URL to another cluster.
async fn start_yielding(cluster: &mut Cluster, index: usize) -> Result<()> {
    cluster.start_replica(index)?;
    let replica = cluster.replica(index)?;
    wait::until_ok("the replica yields", SETTLE_LIMIT, async || {
        let answer = replica.readiness().await?;
        ensure!(answer.status == 200 || answer.body.contains("another cluster"), "{}", answer.body);
        Ok(answer.status != 200)
    })
    .await?
    .then_some(())
    .context("the second cluster was ready")
}

fn edit_config(replica: &Replica, from: &str, to: &str) -> Result<()> {
    let path = replica.dir().join("config.yaml");
    let text = fs::read_to_string(&path)?;
    ensure!(text.contains(from), "the configuration has no {from:?}");
    Ok(fs::write(path, text.replace(from, to))?)
}

async fn create_backup(context: &Context, cluster: &Cluster) -> Result<String> {
    let file = context.scratch().join("b.backup").display().to_string();
    cluster.retry_command(0, &["backup", "create", &file]).await?;
    Ok(file)
}

async fn beside(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let _first = tailnet.join("first", "").await?;
    let rest = Rest::with_tls(&tailnet.cluster).await?;
    let file = create_backup(&context, &tailnet.cluster).await?;
    for (name, command) in
        [("init", &["cluster", "init"][..]), ("restore", &["backup", "restore", &file])]
    {
        let cluster = &mut tailnet.cluster;
        cluster.kill(2).await?;
        wait_warning(cluster, 0, "another cluster", false).await?;
        cluster.replica(2)?.wipe()?;
        expect_refusal(cluster.replica(2)?, command, "`cluster replace REPLICA`").await?;
        let forced = [command, &["--drill"]].concat();
        cluster.replica(2)?.command(&forced).await?;
        start_yielding(cluster, 2).await?;
        let started = Instant::now();
        for index in 0..3 {
            wait_warning(cluster, index, "another cluster", true).await?;
            ensure!(cluster.replica(index)?.metric(OTHER_CLUSTERS).await? > 0.5);
        }
        let figure = format!("{:.1?}", started.elapsed());
        context.measured(&format!("alarm on all replicas after the {name}"), figure);
        let mut statuses = Vec::new();
        for _ in 0..3 {
            statuses.push(rest.call("GET", "/user", None).await?.0);
        }
        statuses.sort_unstable();
        ensure!(statuses == [200, 200, 503], "an API key got {statuses:?}");
    }
    let _second = tailnet.join("second", "").await?;
    let cluster = &mut tailnet.cluster;
    ensure!(cluster.replica(0)?.get("/node").await?.to_string().contains("second"));

    // Only an operator lets the copy take over.
    for index in 0..2 {
        cluster.kill(index).await?;
    }
    cluster.retry_command(2, &["cluster", "keep"]).await?;
    cluster.wait_ready(2).await?;
    cluster.check_alive()
}

async fn superseded(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    cluster.replica(2)?.command(&["cluster", "recover", "--unsafe"]).await?;
    cluster.up(2).await?;
    cluster.retry_command(2, &["users", "create", "after"]).await?;
    for index in 0..2 {
        start_yielding(&mut cluster, index).await?;
    }
    wait_warning(&cluster, 2, "has stopped serving", true).await?;
    cluster.wait_ready(2).await?;
    let listed = cluster.retry_command(2, &["cluster", "conflicts"]).await?;
    ensure!(listed["changes"][0]["action"] == "user.create", "{listed}");

    // The old cluster stays down through a restart while the recovered one is down too.
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    for index in 0..2 {
        start_yielding(&mut cluster, index).await?;
    }
    cluster.retry_command(0, &["cluster", "keep"]).await?;
    for index in 0..2 {
        cluster.wait_ready(index).await?;
        // A cluster yields only to one that reports a quorum, which can be later than its readiness.
        wait::until_ok("the kept cluster reports a quorum", SETTLE_LIMIT, async || {
            let status = cluster.status(index).await?;
            ensure!(status["quorum"] == true, "{status}");
            Ok(())
        })
        .await?;
    }
    start_yielding(&mut cluster, 2).await?;
    cluster.check_alive()
}

async fn empty_beside_backups(context: Context) -> Result<()> {
    let backups = context.scratch().join("backups");
    let options = Options {
        blocks: format!("backup: {{directory: {}}}\n", backups.display()).leak(),
        ..Options::default()
    };
    let mut cluster = Cluster::form_with(&context, 3, options).await?;
    wait::until("there is a backup", SETTLE_LIMIT, async || {
        let mut files = fs::read_dir(&backups).ok()?.flatten();
        files.find(|file| file.file_name().to_string_lossy().ends_with(".backup"))
    })
    .await?;
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    for index in 0..3 {
        cluster.start_empty(index)?;
    }
    for index in 0..3 {
        wait_warning(&cluster, index, "new and empty", true).await?;
        ensure!(cluster.replica(index)?.readiness().await?.status == 503);
    }
    cluster.retry_command(0, &["cluster", "keep"]).await?;
    for index in 0..3 {
        cluster.wait_ready(index).await?;
    }
    cluster.check_alive()
}

async fn on_each(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    let file = create_backup(&context, &cluster).await?;
    let restore = ["backup", "restore", &file];
    for index in 0..2 {
        cluster.kill(index).await?;
        cluster.replica(index)?.wipe()?;
    }
    wait::until_ok("the leftover has no quorum", SETTLE_LIMIT, async || {
        expect_refusal(cluster.replica(0)?, &restore, "without a quorum").await
    })
    .await?;
    cluster.kill(2).await?;
    cluster.replica(2)?.wipe()?;
    for index in 0..2 {
        cluster.replica(index)?.command(&restore).await?;
    }
    // The later restore runs first, and yields when it meets the earlier one.
    cluster.up(1).await?;
    cluster.up(0).await?;
    wait_warning(&cluster, 1, "serves no clients", true).await?;
    ensure!(cluster.replica(1)?.readiness().await?.status == 503);
    expect_refusal(cluster.replica(2)?, &restore, "has a quorum").await?;

    edit_config(cluster.replica(2)?, &Tls::Off.url(), "http://127.0.0.1:1")?;
    let drill = ["backup", "restore", &file, "--drill"];
    cluster.replica(2)?.command(&drill).await?;
    cluster.up(2).await?;
    wait_warning(&cluster, 2, "another cluster", false).await?;
    cluster.check_alive()
}

/// One port stands for syslog, the trace collector, the identity provider and a webhook.
async fn isolated_drill(context: Context) -> Result<()> {
    /// Time in which each of these would be contacted; traces are sent every five seconds.
    const QUIET: Duration = Duration::from_secs(7);
    let options =
        Options { blocks: "\nwebhooks: {allowed_networks: [127.0.0.0/8]}", ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 1, options).await?;
    let outside = TcpListener::bind("127.0.0.1:0").await?;
    let address = outside.local_addr()?;
    let url = format!("http://{address}");
    cluster.retry_command(0, &["webhooks", "create", &url]).await?;
    let file = create_backup(&context, &cluster).await?;
    cluster.kill(0).await?;
    cluster.replica(0)?.wipe()?;
    let services = format!(
        "audit: {{syslog: 'tcp://{address}'}}\notlp: {{endpoint: '{url}'}}\n\
         oidc: {{issuer: '{url}', client_id: a, client_secret: b, allowed_domains: [a.test]}}\n\
         webhooks:"
    );
    edit_config(cluster.replica(0)?, "webhooks:", &services)?;
    cluster.replica(0)?.command(&["backup", "restore", &file, "--drill"]).await?;
    cluster.up(0).await?;
    cluster.wait_ready(0).await?;
    cluster.retry_command(0, &["users", "create", "ann"]).await?;
    ensure!(timeout(QUIET, outside.accept()).await.is_err(), "the drill has contacted a service");

    fs::remove_file(file)?;
    let file = create_backup(&context, &cluster).await?;
    cluster.kill(0).await?;
    cluster.replica(0)?.wipe()?;
    cluster.replica(0)?.command(&["backup", "restore", &file]).await?;
    cluster.up(0).await?;
    timeout(SETTLE_LIMIT, outside.accept()).await.context("no service is contacted")??;
    cluster.check_alive()
}

async fn wrong_address(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 3).await?;
    let id = cluster.id_of(2).await?;
    cluster.retry_command(0, &["cluster", "remove", &id]).await?;
    cluster.wait_removed(2).await?;
    let made = cluster.retry_command(0, &["cluster", "join-token", "create"]).await?;
    let token = made["joinToken"].as_str().context("no join token")?;
    let (member, joiner) = (cluster.replica(1)?, cluster.replica(2)?);
    let line = |replica: &Replica| format!("peer_advertise_addr: {}", replica.ip());
    joiner.wipe()?;
    edit_config(joiner, &line(joiner), &line(member))?;
    expect_refusal(joiner, &["cluster", "join", token], "has the address").await?;

    edit_config(joiner, &line(member), "peer_advertise_addr: 127.0.0.1")?;
    joiner.command(&["cluster", "join", token]).await?;
    cluster.start_replica(2)?;
    wait_warning(&cluster, 2, "the leader cannot reach", true).await
}

async fn old_file(context: Context) -> Result<()> {
    const CURRENT: &str = "node: {expiry: 24h}\n";
    const OLD: &str = "node: {expiry: 0}\n";
    let backups = context.scratch().join("backups");
    let options = Options {
        blocks: format!("{CURRENT}backup: {{directory: {}}}\n", backups.display()).leak(),
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let odd = format!("replica {}: node.expiry: not in effect", cluster.replica(2)?.name());
    cluster.terminate(2).await?;
    edit_config(cluster.replica(2)?, CURRENT, OLD)?;
    cluster.up(2).await?;
    wait_warning(&cluster, 0, &odd, true).await?;

    // A reload changes the settings at once, and a reload on a replica of the majority undoes that.
    edit_config(cluster.replica(2)?, OLD, "node: {expiry: 1h}\n")?;
    cluster.replica(2)?.signal(Signal::Hangup).await?;
    wait_warning(&cluster, 0, &odd, false).await?;
    cluster.replica(0)?.signal(Signal::Hangup).await?;
    wait_warning(&cluster, 0, &odd, true).await?;

    let name = cluster.replica(2)?.name();
    let id = cluster.id_of(2).await?;
    let prefix = format!("hydrascale-{name}-id{id}-");
    wait::until("a backup has the replica's name", SETTLE_LIMIT, async || {
        let mut files = fs::read_dir(&backups).ok()?.flatten();
        files.find(|file| file.file_name().to_string_lossy().starts_with(&prefix))
    })
    .await?;
    cluster.check_alive()
}
