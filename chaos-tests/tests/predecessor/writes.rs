//! Writes through the public interfaces during the whole upgrade, and the check that none is lost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Node, Replica, check_addresses, nodes_of};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::traffic::joins::{Load, check_kept};
use hydrascale_kit::{Context, http, wait};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::SETTLE_LIMIT;

/// Time after which the outcome of an administrator's request is unknown.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two requests of each kind.
const PAUSE: Duration = Duration::from_millis(200);
/// Minimum number of writes of each kind; a run with fewer proves nothing.
const WRITES_MIN: usize = 50;
/// Commands that list records, except nodes.
const LISTS: [[&str; 2]; 4] =
    [["users", "list"], ["preauthkeys", "list"], ["apikeys", "list"], ["policy", "history"]];

/// Registrations of nodes and creations of users, through all replicas in turn.
pub(super) struct Writes {
    before: Records,
    load: Load,
    administrator: Administrator,
}

impl Writes {
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        cluster.create_api_key().await?;
        let before = Records::read(cluster.replica(0)?).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        Ok(Self {
            before,
            load: Load::start_paced(cluster.client_addresses(), auth_key, PAUSE),
            administrator: Administrator::start(cluster),
        })
    }

    /// Waits until enough users were created for the final check. Registrations are as frequent.
    pub(super) async fn wait_for_enough(&self) -> Result<()> {
        let created = &self.administrator.created;
        let is_enough = async || (created.load(Ordering::Relaxed) >= 2 * WRITES_MIN).then_some(());
        wait::until("enough writes are acknowledged", SETTLE_LIMIT, is_enough).await.map(drop)
    }

    /// Stops writing, and checks that every replica has all acknowledged writes.
    pub(super) async fn finish(self, context: &Context, cluster: &Cluster) -> Result<()> {
        let registered = self.load.finish().await?;
        let created = self.administrator.finish().await?;
        check_records(cluster, &self.before, &registered, &created).await?;
        context.measured(
            "writes acknowledged and kept during the upgrade from the previous version",
            format!("{} registrations, {} users", registered.len(), created.len()),
        );
        Ok(())
    }
}

/// Checks that all replicas have the same state, with the records of `before` and all acknowledged
/// writes: node keys and names of users.
async fn check_records(
    cluster: &Cluster,
    before: &Records,
    registered: &[String],
    created: &[String],
) -> Result<()> {
    let nodes = cluster.wait_equal(SETTLE_LIMIT).await?;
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
    created: Arc<AtomicUsize>,
    task: JoinHandle<Result<Vec<String>>>,
}

impl Administrator {
    fn start(cluster: &Cluster) -> Self {
        let replicas = cluster.replicas().iter();
        let endpoints = replicas.map(|replica| Endpoint::Local(replica.socket()));
        let stop = Arc::new(AtomicBool::new(false));
        let created = Arc::default();
        let task = tokio::spawn(create_users(
            endpoints.collect(),
            Arc::clone(&stop),
            Arc::clone(&created),
        ));
        Self { stop, created, task }
    }

    /// Stops and returns the names of the acknowledged users.
    async fn finish(self) -> Result<Vec<String>> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

async fn create_users(
    endpoints: Vec<Endpoint>,
    stop: Arc<AtomicBool>,
    created: Arc<AtomicUsize>,
) -> Result<Vec<String>> {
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
            created.fetch_add(1, Ordering::Relaxed);
        }
        sleep(PAUSE).await;
    }
    Ok(acknowledged)
}
