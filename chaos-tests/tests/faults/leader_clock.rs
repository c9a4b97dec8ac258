//! A wrong clock on the replica that stamps the commands: a leader, or a single replica.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{CLOCK_DELAY, Cluster, Skew, time_of};
use hydrascale_kit::log::Mark;
use hydrascale_kit::observer::{Observer, PeerChangeKind};
use hydrascale_kit::traffic::writes::Writes;
use serde_json::Value;
use tokio::time::sleep;

use crate::faults::checks::{
    ApiKey, EFFECT_LIMIT, YEAR_MS, check_ahead, eventually, items, node_named, run,
    start_with_clocks, start_writes, text, wait_metric, wait_no_warning, wait_status_time,
    wait_warning,
};

/// Duration of the wrong time.
const STEP: Duration = Duration::from_secs(4);
const RESET: &str = "cluster reset-time";
const UNCONFIRMED: &str = "hydrascale_clock_unconfirmed";

pub(crate) async fn leader(context: Context) -> Result<()> {
    let (mut cluster, _links) = start_with_clocks(&context, 3).await?;
    let leader = cluster.leader().await?;
    let writes = step_under_writes(&cluster, leader).await?;
    context.measured(
        "writes while the leader's clock is a year ahead",
        format!(
            "{} of {} failed, slowest {:.0?}",
            writes.failed(),
            writes.0.len(),
            writes.slowest()?
        ),
    );
    for index in 0..cluster.size() {
        cluster.wait_ready(index).await?;
        wait_status_time(&cluster, index, 0).await?;
        wait_no_warning(&cluster, index, "clock").await?;
    }
    cluster.check_alive()
}

/// Sets a clock a year ahead for [`STEP`] under ten writes a second, and checks that the replicated
/// time, nodes and new keys are not affected.
async fn step_under_writes(cluster: &Cluster, index: usize) -> Result<Writes> {
    let replica = cluster.replica(index)?;
    let auth_key = cluster.create_auth_key("alice").await?;
    let mut servers = cluster.client_addresses();
    servers.rotate_left(index);
    let _server = Observer::start("server", &servers, &auth_key).await?;
    let laptop = Observer::start("laptop", &servers, &auth_key).await?;
    laptop.wait_online(&["server"], EFFECT_LIMIT).await?;

    let begin = Instant::now();
    let mark = replica.log()?.mark();
    let writer = start_writes(cluster, index, 0)?;
    replica.set_clock(Skew::step(YEAR_MS))?;
    sleep(STEP).await;
    replica.set_clock(Skew::NONE)?;
    sleep(CLOCK_DELAY).await;
    let writes = writer.finish().await?;

    check_ahead("the replicated time", cluster.replicated_ahead_ms(index).await?, 0)?;
    let events = laptop.events_since(begin);
    let has_left = events.iter().any(|one| one.kind == PeerChangeKind::Left);
    ensure!(!has_left, "a node lost its peer: {events:?}");
    let new_key = create_auth_key(cluster, "1h").await?;
    Observer::start("phone", &servers, text(&new_key, "key")?).await?;
    let noticed = replica.count_lines(mark, |line| line.contains("clock"));
    ensure!(noticed > 0, "the replica logged nothing about its clock");
    Ok(writes)
}

pub(crate) async fn majority(context: Context) -> Result<()> {
    /// Long enough for each retention job to run.
    const JUMP: Duration = Duration::from_secs(70);
    let (cluster, _links) = start_with_clocks(&context, 3).await?;
    let auth_key = cluster.create_auth_key("alice").await?;
    let set_clocks = |ahead_ms| {
        cluster
            .replicas()
            .iter()
            .take(2)
            .try_for_each(|replica| replica.set_clock(Skew::step(ahead_ms)))
    };
    set_clocks(2 * YEAR_MS)?;
    wait_status_time(&cluster, 0, 2 * YEAR_MS).await?;
    sleep(JUMP).await;
    set_clocks(0)?;
    eventually(async || {
        run(&cluster, 0, "cluster reset-time --yes").await?;
        check_ahead("the replicated time", cluster.replicated_ahead_ms(0).await?, 0)
    })
    .await?;

    let records = cluster.retry_command(0, &["audit", "list", "--action", "user.create"]).await?;
    ensure!(records.to_string().contains("user.create"), "the record was deleted: {records}");
    Observer::start("laptop", &cluster.client_addresses(), &auth_key).await.map(drop)
}

pub(crate) async fn single_leap(context: Context) -> Result<()> {
    let (mut cluster, _links) = start_with_clocks(&context, 1).await?;
    let writes = step_under_writes(&cluster, 0).await?;
    ensure!(writes.failed() == 0, "{} writes failed", writes.failed());
    wait_no_warning(&cluster, 0, RESET).await?;

    context.step("the clock stays a year ahead");
    let key = ApiKey::create(&cluster, 0, "90d").await?;
    cluster.replica(0)?.set_clock(Skew::step(YEAR_MS))?;
    wait_warning(&cluster, 0, RESET).await?;
    wait_metric(&cluster, 0, UNCONFIRMED, |value| value > 0.0).await?;
    cluster.wait_ready(0).await?;
    check_expiries_go_on(&cluster).await?;

    let listed = run(&cluster, 0, "cluster reset-time --dry-run").await?;
    ensure!(lists(&listed["expired"], "API key", &key.id), "{listed}");
    check_time(&cluster, 0).await?;
    key.wait_accepted(&cluster, 0).await?;

    run(&cluster, 0, "cluster reset-time --yes").await?;
    check_time(&cluster, YEAR_MS).await?;
    key.wait_refused(&cluster, 0).await?;
    wait_no_warning(&cluster, 0, RESET).await?;
    wait_metric(&cluster, 0, UNCONFIRMED, |value| value == 0.0).await?;
    cluster.check_alive()
}

/// Checks that a revoked key is refused, and that a key expires without any write.
async fn check_expiries_go_on(cluster: &Cluster) -> Result<()> {
    let revoked = ApiKey::create(cluster, 0, "10y").await?;
    revoked.wait_accepted(cluster, 0).await?;
    run(cluster, 0, &format!("apikeys expire -i {}", revoked.id)).await?;
    revoked.wait_refused(cluster, 0).await?;
    let short = ApiKey::create(cluster, 0, "5s").await?;
    short.wait_accepted(cluster, 0).await?;
    short.wait_refused(cluster, 0).await
}

pub(crate) async fn single_start(context: Context) -> Result<()> {
    let (mut cluster, _links) = start_with_clocks(&context, 1).await?;
    let auth_key = cluster.create_auth_key("alice").await?;
    let servers = cluster.client_addresses();
    drop(Observer::start("laptop", &servers, &auth_key).await?);
    let key = ApiKey::create(&cluster, 0, "90d").await?;

    cluster.terminate(0).await?;
    cluster.replica(0)?.set_clock(Skew::step(YEAR_MS))?;
    cluster.up(0).await?;
    check_ahead("the replicated time", cluster.replicated_ahead_ms(0).await?, YEAR_MS)?;
    key.wait_refused(&cluster, 0).await?;
    let log = cluster.replica(0)?.log()?.clone();
    let revoked = Revoked::create(&cluster).await?;

    context.step("the clock is corrected");
    cluster.terminate(0).await?;
    cluster.replica(0)?.set_clock(Skew::NONE)?;
    cluster.up(0).await?;
    wait_warning(&cluster, 0, RESET).await?;
    let warns = |line: &str| line.contains("WARN") && line.contains("clock");
    log.wait_for("the start with the wrong clock warns", Mark::START, EFFECT_LIMIT, warns).await?;

    let listed = run(&cluster, 0, "cluster reset-time --dry-run").await?;
    let unexpired = &listed["unexpired"];
    ensure!(lists(unexpired, "API key", &key.id), "{listed}");
    // The others are the node and the pre-auth key from before the wrong start.
    ensure!(items(unexpired).len() == 3, "{listed}");
    key.wait_refused(&cluster, 0).await?;

    run(&cluster, 0, "cluster reset-time --yes").await?;
    check_time(&cluster, 0).await?;
    key.wait_accepted(&cluster, 0).await?;
    revoked.check(&cluster, &auth_key).await?;
    wait_no_warning(&cluster, 0, RESET).await?;

    context.step("the reset outlasts a restart");
    cluster.kill(0).await?;
    cluster.up(0).await?;
    check_time(&cluster, 0).await?;
    revoked.api_key.wait_refused(&cluster, 0).await
}

/// Credentials with a lifetime of years that were revoked or used. The node `stolen` is expired too.
struct Revoked {
    api_key: ApiKey,
    expired_auth_key: Value,
    used_auth_key: Value,
}

impl Revoked {
    async fn create(cluster: &Cluster) -> Result<Self> {
        let revoked = Self {
            api_key: ApiKey::create(cluster, 0, "10y").await?,
            expired_auth_key: create_auth_key(cluster, "10y").await?,
            used_auth_key: create_auth_key(cluster, "10y").await?,
        };
        let used = text(&revoked.used_auth_key, "key")?;
        drop(Observer::start("stolen", &cluster.client_addresses(), used).await?);
        let expired = text(&revoked.expired_auth_key, "id")?;
        run(cluster, 0, &format!("preauthkeys expire -i {expired}")).await?;
        run(cluster, 0, &format!("apikeys expire -i {}", revoked.api_key.id)).await?;
        let node = node_named(cluster, 0, "stolen").await?;
        run(cluster, 0, &format!("nodes expire -i {}", text(&node, "id")?)).await?;
        Ok(revoked)
    }

    /// Checks that none of them is valid, while a node can register with `valid_auth_key`.
    async fn check(&self, cluster: &Cluster, valid_auth_key: &str) -> Result<()> {
        self.api_key.wait_refused(cluster, 0).await?;
        let servers = cluster.client_addresses();
        for key in [&self.expired_auth_key, &self.used_auth_key] {
            let registered = Observer::start("thief", &servers, text(key, "key")?).await;
            let is_refused = registered.is_err_and(|error| error.to_string().contains("refused"));
            ensure!(is_refused, "pre-auth key {} is not refused", key["id"]);
        }
        Observer::start("phone", &servers, valid_auth_key).await?;
        let expiry = time_of(&node_named(cluster, 0, "stolen").await?["expiry"])?;
        let now = time_of(&cluster.status(0).await?["time"])?;
        ensure!(expiry <= now, "the expired node is valid until {expiry}");
        Ok(())
    }
}

/// Creates a single-use pre-auth key.
async fn create_auth_key(cluster: &Cluster, lifetime: &str) -> Result<Value> {
    run(cluster, 0, &format!("preauthkeys create -u alice -e {lifetime}")).await
}

/// Returns true if a list in the output of `cluster reset-time` contains this key or node.
fn lists(list: &Value, kind: &str, id: &str) -> bool {
    let has_id = |one: &Value| one["id"].to_string().trim_matches('"') == id;
    items(list).iter().any(|one| one["kind"] == kind && has_id(one))
}

/// Checks the replicated time of a single replica, and the time in its status.
async fn check_time(cluster: &Cluster, expected_ms: i64) -> Result<()> {
    wait_status_time(cluster, 0, expected_ms).await?;
    check_ahead("the replicated time", cluster.replicated_ahead_ms(0).await?, expected_ms)
}
