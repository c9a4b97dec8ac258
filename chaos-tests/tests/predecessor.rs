//! Three replicas that run the executable of an earlier commit are stopped and started with this
//! one, while nodes register, map streams are open and an administrator creates users. No
//! acknowledged write is lost, the streams come back, and older records stay as they are. Then the
//! feature level is raised and another replica joins.
//!
//! The environment variable `HYDRASCALE_PREDECESSOR` contains the path of the previous executable.
//! Without it the scenario is reported as skipped, and CI passes.

use std::collections::BTreeSet;
use std::env;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::cluster::{Cluster, Node, Options, Replica, check_addresses, nodes_of};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::joins::{Load, check_kept};
use hydrascale_kit::observer::Observer;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, http, wait};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Environment variable for the path of the previous version's executable.
const PREDECESSOR: &str = "HYDRASCALE_PREDECESSOR";
const LIMIT: Duration = Duration::from_secs(300);
/// Time limit for map streams and for a membership change.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for a replica to catch up.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);
/// Time after which the outcome of an administrator's request is unknown.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two requests of the administrator.
const PAUSE: Duration = Duration::from_millis(100);
const REPLICAS: usize = 3;
/// Minimum number of writes of each kind; a run with fewer proves nothing.
const WRITES_MIN: usize = 50;
/// The feature level is raised by the test alone.
const NO_AUTO_UPGRADE: &str = "\n  auto_upgrade: false";
/// Host names of the nodes with map streams.
const OBSERVERS: [&str; REPLICAS] = ["watcher0", "watcher1", "watcher2"];
const POLICY: &str = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:*"]}]}"#;
/// Commands that list records, except nodes.
const LISTS: [[&str; 2]; 4] =
    [["users", "list"], ["preauthkeys", "list"], ["apikeys", "list"], ["policy", "history"]];

pub(crate) fn group() -> Group {
    let scenario = Scenario::new(
        "the data of the previous version is kept in an upgrade under load",
        LIMIT,
        &[Program::Server],
        |context| drill(context).boxed_local(),
    );
    Group::new("predecessor").release([scenario.with_input(PREDECESSOR)])
}

async fn drill(context: Context) -> Result<()> {
    let executable = PathBuf::from(env::var_os(PREDECESSOR).context(PREDECESSOR)?);
    let options = Options { cluster_lines: NO_AUTO_UPGRADE, ..Options::default() };
    let mut cluster = Cluster::start_executable(&context, &executable, REPLICAS, options).await?;
    let old_level = cluster.finalize_upgrade(0).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    cluster.create_api_key().await?;
    set_policy(&context, &cluster).await?;
    let observers = observe(&cluster, &auth_key).await?;
    let before = Records::read(cluster.replica(0)?).await?;

    let load = Load::start(cluster.replica(0)?.client_address(), auth_key);
    for replica in cluster.replicas().iter().skip(1) {
        load.add_server(replica.client_address());
    }
    let administrator = Administrator::start(&cluster);
    upgrade(&context, &mut cluster).await?;
    raise(&context, &cluster, old_level).await?;
    cluster.grow().await?;
    cluster.wait_voters(0, REPLICAS + 1, SETTLE_LIMIT).await?;
    context.step("another replica has joined the upgraded cluster");

    let registered = load.finish().await?;
    let created = administrator.finish().await?;
    wait_streams(&observers).await?;
    check_records(&cluster, &before, &registered, &created).await?;
    context.measured(
        "writes acknowledged and kept during the upgrade from the previous version",
        format!("{} registrations, {} users", registered.len(), created.len()),
    );
    cluster.check_alive()
}

/// Checks that all replicas have the same state, with the records of `before` and all acknowledged
/// writes: node keys and names of users.
async fn check_records(
    cluster: &Cluster,
    before: &Records,
    registered: &[String],
    created: &[String],
) -> Result<()> {
    let nodes = cluster.wait_equal(EQUAL_LIMIT).await?;
    check_addresses(&nodes)?;
    check_kept(registered, &nodes)?;
    for replica in cluster.replicas() {
        let after = Records::read(replica).await?;
        let checked = after.check(before, created);
        checked.with_context(|| format!("records of replica {}", replica.name()))?;
    }
    ensure!(
        registered.len().min(created.len()) >= WRITES_MIN,
        "too few writes to prove anything: {} registrations, {} users",
        registered.len(),
        created.len()
    );
    Ok(())
}

async fn set_policy(context: &Context, cluster: &Cluster) -> Result<()> {
    let file = context.scratch().join("policy.hujson");
    std::fs::write(&file, POLICY)?;
    let file = file.to_str().context("the path is not valid UTF-8")?;
    let set = ["policy", "set", "--file", file];
    cluster.replica(0)?.command(&set).await.map(drop)
}

/// Starts one observer per replica and waits until all are online.
async fn observe(cluster: &Cluster, auth_key: &str) -> Result<Vec<Observer>> {
    let mut servers: Vec<SocketAddr> =
        cluster.replicas().iter().map(|replica| replica.client_address()).collect();
    let mut observers = Vec::new();
    for name in OBSERVERS {
        observers.push(Observer::start(name, &servers, auth_key).await?);
        servers.rotate_left(1);
    }
    wait_streams(&observers).await?;
    Ok(observers)
}

/// Waits until every observer sees that the others are online.
async fn wait_streams(observers: &[Observer]) -> Result<()> {
    for (observer, name) in observers.iter().zip(OBSERVERS) {
        let others: Vec<&str> = OBSERVERS.into_iter().filter(|other| *other != name).collect();
        observer.wait_online(&others, SETTLE_LIMIT).await?;
    }
    Ok(())
}

/// Stops all replicas and starts them with the executable under test.
async fn upgrade(context: &Context, cluster: &mut Cluster) -> Result<()> {
    for index in 0..REPLICAS {
        cluster.terminate(index).await?;
        cluster.upgrade_executable(index)?;
    }
    for index in 0..REPLICAS {
        cluster.start_replica(index)?;
    }
    for index in 0..REPLICAS {
        cluster.wait_ready(index).await?;
    }
    context.step("all replicas run the new version");
    Ok(())
}

/// Raises the cluster to the newest feature level.
async fn raise(context: &Context, cluster: &Cluster, old_level: u64) -> Result<()> {
    let level = cluster.finalize_upgrade(0).await?;
    ensure!(level >= old_level, "the feature level fell to {level}");
    // A follower learns the levels of a restarted replica with its next probe.
    let is_newest = async || {
        let status = cluster.status(0).await.ok()?;
        (status["upgrade"]["supportedLevel"] == level).then_some(())
    };
    wait::until("the feature level is the newest one", SETTLE_LIMIT, is_newest).await?;
    context.step(&format!("feature level {old_level} was raised to {level}"));
    Ok(())
}

/// Records of the tailnet, as one replica lists them.
struct Records {
    /// Rows of each of [`LISTS`].
    lists: Vec<Vec<Value>>,
    nodes: Vec<Node>,
}

impl Records {
    async fn read(replica: &Replica) -> Result<Self> {
        let mut lists = Vec::new();
        for words in LISTS {
            let listed = replica.command(&words).await?;
            let rows = listed.as_array().cloned();
            lists.push(rows.with_context(|| format!("`{}` prints no list", words.join(" ")))?);
        }
        let mut nodes = nodes_of(&replica.command(&["nodes", "list"]).await?)?;
        for node in &mut nodes {
            // The status may change at any time.
            node.online = false;
        }
        Ok(Self { lists, nodes })
    }

    /// Checks that all records of `before` are unchanged, and that these users exist.
    fn check(&self, before: &Self, users: &[String]) -> Result<()> {
        for ((words, now), before) in LISTS.iter().zip(&self.lists).zip(&before.lists) {
            ensure!(!before.is_empty(), "`{}` was empty", words.join(" "));
            for row in before {
                let command = words.join(" ");
                ensure!(now.contains(row), "`{command}` no longer contains {row}");
            }
        }
        for node in &before.nodes {
            ensure!(self.nodes.contains(node), "node {} has changed or is missing", node.hostname);
        }
        let rows = self.lists.iter().flatten();
        let names: BTreeSet<&str> = rows.filter_map(|row| row["name"].as_str()).collect();
        for name in users {
            ensure!(names.contains(name.as_str()), "user {name} was acknowledged but is missing");
        }
        Ok(())
    }
}

/// Creates users through the REST API of one replica after another.
struct Administrator {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<String>>>,
}

impl Administrator {
    fn start(cluster: &Cluster) -> Self {
        let replicas = cluster.replicas().iter();
        let endpoints = replicas.map(|replica| Endpoint::Local(replica.socket()));
        let stop = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(create_users(endpoints.collect(), Arc::clone(&stop)));
        Self { stop, task }
    }

    /// Stops and returns the names of the acknowledged users.
    async fn finish(self) -> Result<Vec<String>> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

async fn create_users(endpoints: Vec<Endpoint>, stop: Arc<AtomicBool>) -> Result<Vec<String>> {
    let mut acknowledged = Vec::new();
    for (number, endpoint) in endpoints.iter().cycle().enumerate() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("user{number}");
        let body = json!({ "name": name }).to_string();
        let answer = http::post(endpoint, "/api/v1/user", &body, ANSWER_LIMIT).await;
        // Without an answer, or with a server error, the outcome is unknown.
        if let Ok(answer) = answer
            && answer.status < 500
        {
            ensure!(answer.status == 200, "the valid user {name} was refused: {answer:?}");
            acknowledged.push(name);
        }
        sleep(PAUSE).await;
    }
    Ok(acknowledged)
}
