//! Requests and checks that several scenarios share.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options, TIME_TOLERANCE, ms_ahead, time_of};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::network::links::Links;
use hydrascale_kit::traffic::writes::{Api, Writer};
use hydrascale_kit::{Context, wait};
use serde_json::Value;
use time::OffsetDateTime;

/// Time limit for an effect that takes a few seconds at most on an idle machine.
pub(crate) const EFFECT_LIMIT: Duration = Duration::from_secs(40);
pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

/// Options of replicas with their own clocks and with nodes that expire.
pub(crate) const OWN_CLOCKS: Options = Options {
    proxied: true,
    own_clock: true,
    blocks: "node:\n  expiry: 180d\n",
    ..Options::PRODUCTION
};

/// Creates a user, which is one command in the Raft log.
const USER: Api =
    Api { path: "/api/v1/user", body: |number| format!(r#"{{"name":"user-{number}"}}"#) };

/// Starts replicas with [`OWN_CLOCKS`]. They reach each other until the links are dropped.
pub(crate) async fn start_with_clocks(context: &Context, size: usize) -> Result<(Cluster, Links)> {
    let links = Links::start(size).await?;
    Ok((Cluster::start_with(context, size, OWN_CLOCKS).await?, links))
}

/// Returns the index of a replica that does not lead.
pub(crate) async fn follower(cluster: &Cluster) -> Result<usize> {
    Ok((cluster.leader().await? + 1) % cluster.size())
}

/// Starts ten writes per second through a replica. Each call for a replica needs its own `round`.
pub(crate) fn start_writes(cluster: &Cluster, index: usize, round: usize) -> Result<Writer> {
    start_writes_every(cluster, index, round, Duration::from_millis(100))
}

/// Like [`start_writes`], with the given interval.
pub(crate) fn start_writes_every(
    cluster: &Cluster,
    index: usize,
    round: usize,
    every: Duration,
) -> Result<Writer> {
    let to = Endpoint::Local(cluster.replica(index)?.socket());
    let first = (round * cluster.size() + index) * 1_000_000;
    Ok(Writer::start(to, USER, first, every))
}

/// Runs a command line once.
pub(crate) async fn run(cluster: &Cluster, index: usize, line: &str) -> Result<Value> {
    let words: Vec<_> = line.split(' ').collect();
    cluster.replica(index)?.command(&words).await
}

/// Returns a string field of an object.
pub(crate) fn text<'a>(object: &'a Value, field: &str) -> Result<&'a str> {
    let text = object[field].as_str();
    text.with_context(|| format!("no {field} in {object}"))
}

/// Returns the elements of an array, and none for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// API key with its id.
pub(crate) struct ApiKey {
    pub(crate) id: String,
    secret: String,
}

impl ApiKey {
    /// Creates a key that expires after `lifetime`, such as `90d`, by the system clock.
    pub(crate) async fn create(cluster: &Cluster, index: usize, lifetime: &str) -> Result<Self> {
        let made = run(cluster, index, &format!("apikeys create -e {lifetime}")).await?;
        let keys = run(cluster, index, "apikeys list").await?;
        let newest = items(&keys).last().context("no API key is listed")?;
        Ok(Self {
            id: text(newest, "id")?.to_owned(),
            secret: made.as_str().context("no key in the output")?.to_owned(),
        })
    }

    /// Returns the HTTP status of a read with this key on the client port of a replica.
    pub(crate) async fn status(&self, cluster: &Cluster, index: usize) -> Result<u16> {
        let address = cluster.replica(index)?.client_address();
        let client = reqwest::Client::builder().no_proxy().timeout(EFFECT_LIMIT);
        let request = client.build()?.get(format!("http://{address}/api/v1/apikey"));
        let response = request.bearer_auth(&self.secret).send().await?;
        Ok(response.status().as_u16())
    }

    /// Waits until a replica accepts the key.
    pub(crate) async fn wait_accepted(&self, cluster: &Cluster, index: usize) -> Result<()> {
        self.wait_status(cluster, index, 200).await
    }

    /// Waits until a replica refuses the key as invalid.
    pub(crate) async fn wait_refused(&self, cluster: &Cluster, index: usize) -> Result<()> {
        self.wait_status(cluster, index, 401).await
    }

    async fn wait_status(&self, cluster: &Cluster, index: usize, expected: u16) -> Result<()> {
        let name = cluster.replica(index)?.name();
        eventually(async || {
            let id = &self.id;
            let status = self.status(cluster, index).await?;
            ensure!(
                status == expected,
                "replica {name} answers API key {id} with {status}, expected {expected}"
            );
            Ok(())
        })
        .await
    }
}

/// Repeats a check until it succeeds. Returns its last error after [`EFFECT_LIMIT`].
pub(crate) async fn eventually<T>(check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    wait::until_ok("a check passes", EFFECT_LIMIT, check).await
}

/// Waits until the status of a replica has a warning that contains `text`.
pub(crate) async fn wait_warning(cluster: &Cluster, index: usize, text: &str) -> Result<()> {
    wait_warned(cluster, index, text, true).await
}

/// Waits until the status of a replica has no warning that contains `text`.
pub(crate) async fn wait_no_warning(cluster: &Cluster, index: usize, text: &str) -> Result<()> {
    wait_warned(cluster, index, text, false).await
}

async fn wait_warned(cluster: &Cluster, index: usize, text: &str, expected: bool) -> Result<()> {
    let name = cluster.replica(index)?.name();
    eventually(async || {
        let warnings = cluster.status(index).await?["warnings"].to_string();
        let amount = if expected { "no" } else { "a" };
        ensure!(
            warnings.contains(text) == expected,
            "replica {name} has {amount} warning with {text:?}: {warnings}"
        );
        Ok(())
    })
    .await
}

/// Waits until a replica is not ready, for a reason that contains `text`.
pub(crate) async fn wait_not_ready(cluster: &Cluster, index: usize, text: &str) -> Result<()> {
    let replica = cluster.replica(index)?;
    eventually(async || {
        let answer = replica.readiness().await?;
        ensure!(
            answer.status == 503 && answer.body.contains(text),
            "the readiness of replica {} is {answer:?}, expected 503 with {text:?}",
            replica.name()
        );
        Ok(())
    })
    .await
}

/// Waits until a metric of a replica has a value for which `holds` returns true.
pub(crate) async fn wait_metric(
    cluster: &Cluster,
    index: usize,
    name: &str,
    holds: impl Fn(f64) -> bool,
) -> Result<()> {
    let replica = cluster.replica(index)?;
    eventually(async || {
        let value = replica.metric(name).await?;
        ensure!(holds(value), "{name} of replica {} is {value}", replica.name());
        Ok(())
    })
    .await
}

/// Returns what the status of replica `asked` says about replica `index`.
pub(crate) async fn member(cluster: &Cluster, asked: usize, index: usize) -> Result<Value> {
    let status = cluster.status(asked).await?;
    let name = cluster.replica(index)?.name();
    let member = items(&status["members"]).iter().find(|one| one["name"] == name);
    Ok(member.with_context(|| format!("no member {name} in {status}"))?.clone())
}

/// Checks that a time which is `ahead_ms` ahead of the system clock is `expected_ms` ahead, within
/// the tolerance.
pub(crate) fn check_ahead(what: &str, ahead_ms: i64, expected_ms: i64) -> Result<()> {
    ensure!(
        Duration::from_millis(ahead_ms.abs_diff(expected_ms)) <= TIME_TOLERANCE,
        "{what} is {} s ahead of the system clock, expected {} s",
        ahead_ms / 1000,
        expected_ms / 1000
    );
    Ok(())
}

/// Replaces the stopped replica with this id as the guide describes, through replica `asked`.
pub(crate) async fn replace(
    cluster: &mut Cluster,
    asked: usize,
    index: usize,
    id: &str,
) -> Result<()> {
    let made = cluster.retry_command(asked, &["cluster", "replace", id]).await?;
    cluster.start_new(index, text(&made, "joinToken")?).await?;
    cluster.wait_voters(asked, cluster.size(), 3 * EFFECT_LIMIT).await?;
    cluster.wait_equal(EFFECT_LIMIT).await.map(drop)
}

/// Returns the node with this host name, as a replica lists it.
pub(crate) async fn node_named(cluster: &Cluster, index: usize, name: &str) -> Result<Value> {
    let nodes = run(cluster, index, "nodes list").await?;
    let node = items(&nodes).iter().find(|node| node["name"] == name);
    node.cloned().with_context(|| format!("no node {name} in {nodes}"))
}

/// Waits until the time in the status of a replica is `expected_ms` ahead of the system clock.
pub(crate) async fn wait_status_time(
    cluster: &Cluster,
    index: usize,
    expected_ms: i64,
) -> Result<()> {
    eventually(async || {
        let asked = OffsetDateTime::now_utc();
        let time = time_of(&cluster.status(index).await?["time"])?;
        check_ahead("the time in the status", ms_ahead(time, asked), expected_ms)
    })
    .await
}
