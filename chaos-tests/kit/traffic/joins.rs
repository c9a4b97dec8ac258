//! Continuous registrations through any replica that answers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use anyhow::{Context as _, Result, ensure};
use tokio::task::JoinHandle;

use crate::cluster::Node;

/// Time after which the outcome of a registration is unknown; it is then repeated on another
/// replica.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(25);

/// Registers nodes one after another through any available replica.
pub struct Load {
    servers: Arc<Mutex<Vec<SocketAddr>>>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<String>>>,
}

impl Load {
    /// Starts with one replica; [`Self::add_server`] adds more.
    pub fn start(server: SocketAddr, auth_key: String) -> Self {
        Self::start_paced(vec![server], auth_key, PAUSE)
    }

    /// Starts with these replicas, and waits for `pause` after each registration.
    pub fn start_paced(servers: Vec<SocketAddr>, auth_key: String, pause: Duration) -> Self {
        let servers = Arc::new(Mutex::new(servers));
        let stop = Arc::new(AtomicBool::new(false));
        let task =
            tokio::spawn(register_all(Arc::clone(&servers), auth_key, pause, Arc::clone(&stop)));
        Self { servers, stop, task }
    }

    /// Adds a replica.
    pub fn add_server(&self, server: SocketAddr) {
        let mut servers = self.servers.lock().unwrap_or_else(PoisonError::into_inner);
        servers.push(server);
    }

    /// Stops and returns the node keys of the acknowledged registrations.
    pub async fn finish(self) -> Result<Vec<String>> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await?
    }
}

async fn register_all(
    servers: Arc<Mutex<Vec<SocketAddr>>>,
    auth_key: String,
    pause: Duration,
    stop: Arc<AtomicBool>,
) -> Result<Vec<String>> {
    let nth = |turn: usize| {
        let servers = servers.lock().unwrap_or_else(PoisonError::into_inner);
        servers.get(turn % servers.len().max(1)).copied()
    };
    let key = fetch_server_key(nth(0).context("the load has no replica to register with")?).await?;
    let mut acknowledged = Vec::new();
    let mut turn = 0;
    while !stop.load(Ordering::Relaxed) {
        let identity = Identity::generate(&mut rand::rng());
        let registration = Registration {
            auth_key: auth_key.clone(),
            hostname: format!("n{turn}"),
            ..Registration::default()
        };
        // Repeats the same registration on other replicas until it is answered, as clients do.
        while !stop.load(Ordering::Relaxed) {
            turn += 1;
            let server = nth(turn).context("the load has no replica to register with")?;
            let attempt = tokio::time::timeout(ANSWER_LIMIT, async {
                let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
                connection.register(&registration).await
            });
            if let Ok(Ok(answer)) = attempt.await {
                ensure!(answer.authorized, "a valid pre-auth key was refused: {}", answer.error);
                acknowledged.push(identity.node_key());
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        tokio::time::sleep(pause).await;
    }
    Ok(acknowledged)
}

/// Checks that each acknowledged node key is among the nodes.
pub fn check_kept(acknowledged: &[String], nodes: &[Node]) -> Result<()> {
    let listed: BTreeSet<&str> = nodes.iter().map(|node| node.node_key.as_str()).collect();
    for key in acknowledged {
        ensure!(listed.contains(key.as_str()), "{key} was acknowledged but is missing");
    }
    Ok(())
}
