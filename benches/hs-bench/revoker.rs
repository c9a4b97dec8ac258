//! Deletions of nodes and their arrival at connected clients, on a thread that does not wait for the
//! fleet's tasks.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet;
use hydrascale_kit::load::{Figure, quantile};
use hydrascale_kit::noise::{
    CAPVER, Connection, Identity, MapStream, Registration, Server, fetch_server_key,
};
use hydrascale_kit::rest::Rest;
use serde_json::Value;
use tokio::runtime;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

/// Usual number of nodes to delete, which lasts for 15 seconds.
pub(crate) const REVOCATIONS: usize = 30;
/// Pause before each revocation.
const PAUSE: Duration = Duration::from_millis(500);
/// Interval between two attempts of one call.
const RETRY_EVERY: Duration = Duration::from_millis(20);
/// Time limit for one revocation.
const LIMIT: Duration = Duration::from_secs(120);

/// Nodes of one user: a witness with a stream on each selected replica, and peers to delete.
pub(crate) struct Revoker {
    /// A value starts the revocations, and a drop stops them.
    running: watch::Sender<()>,
    thread: JoinHandle<Result<Vec<Duration>>>,
}

impl Revoker {
    /// Joins the nodes to the replicas other than `victim`.
    pub(crate) async fn prepare(cluster: &Cluster, victim: usize) -> Result<Self> {
        let mut rest = Rest::with_tls(cluster).await?;
        rest.servers.remove(victim);
        let key = cluster.create_auth_key("witness").await?;
        Self::with_client(cluster, rest, key, REVOCATIONS).await
    }

    /// Joins the nodes to the replicas of `rest`, with a reusable pre-auth key of its tailnet.
    pub(crate) async fn with_client(
        cluster: &Cluster,
        rest: Rest,
        key: String,
        revocations: usize,
    ) -> Result<Self> {
        let servers = fleet::servers(&cluster.certificate(), &rest.servers).await?;
        let (running, is_running) = watch::channel(());
        let (ready, is_ready) = oneshot::channel();
        let mut thread = spawn_blocking(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let mut ids = Vec::new();
                let mut witnesses = Vec::new();
                for _ in 0..revocations {
                    ids.push(join(&servers[0], &key).await?.0);
                }
                for server in &servers {
                    witnesses.push(join(server, &key).await?.1);
                }
                let _ = ready.send(());
                revoke_all(&rest, &ids, &mut witnesses, is_running).await
            })
        });
        if is_ready.await.is_err() {
            (&mut thread).await??;
        }
        Ok(Self { running, thread })
    }

    /// Starts to delete one node after another.
    pub(crate) fn begin(&self) {
        self.running.send_replace(());
    }

    /// Waits for the revocation that has started, and returns the latencies.
    pub(crate) async fn finish(self) -> Result<[Figure; 3]> {
        drop(self.running);
        let mut latencies = self.thread.await??;
        latencies.sort_unstable();
        Ok([
            Figure::new("revocations", latencies.len() as f64, "1"),
            Figure::millis("revocation p50", quantile(&latencies, 0.5)),
            Figure::millis("revocation max", quantile(&latencies, 1.0)),
        ])
    }
}

/// Returns the ID of a new node, and its stream after the full map.
async fn join(server: &Server, key: &str) -> Result<(u64, MapStream)> {
    let identity = Identity::generate(&mut rand::rng());
    let server_key = fetch_server_key(server).await?;
    let mut connection = Connection::open(server, &server_key, &identity, CAPVER).await?;
    let registration = Registration {
        auth_key: key.to_owned(),
        hostname: format!("w{:08x}", rand::random::<u32>()),
        ..Registration::default()
    };
    let answer = connection.register(&registration).await?;
    ensure!(answer.authorized, "registration refused: {}", answer.error);
    let mut stream = connection.stream(&registration.hostname).await?;
    let map = stream.until(|message| message["Node"].is_object()).await?;
    // A server may hide a node from its peers until it has endpoints.
    connection.update(&registration.hostname, 1, &["192.0.2.1:41641"]).await?;
    let id = map["Node"]["ID"].as_u64().context("the node has no ID")?;
    Ok((id, stream))
}

/// Returns for each revocation the time from its first request until the last witness has read it.
async fn revoke_all(
    rest: &Rest,
    ids: &[u64],
    witnesses: &mut [MapStream],
    mut running: watch::Receiver<()>,
) -> Result<Vec<Duration>> {
    running.changed().await?;
    let mut latencies = Vec::new();
    for &id in ids {
        sleep(PAUSE).await;
        if running.has_changed().is_err() && !latencies.is_empty() {
            break;
        }
        let begin = Instant::now();
        let arrivals =
            witnesses.iter_mut().map(|stream| stream.until(move |message| removes(message, id)));
        let arrived = async { try_join_all(arrivals).await.map(|_| begin.elapsed()) };
        let done = timeout(LIMIT, futures::future::join(delete(rest, id), arrived)).await;
        let ((), latency) = done.with_context(|| format!("revoke node {id}"))?;
        latencies.push(latency.context("a surviving replica lost a stream")?);
    }
    Ok(latencies)
}

/// Repeats the call until the node is gone. An attempt without a response may have deleted it.
async fn delete(rest: &Rest, id: u64) {
    let path = format!("/node/{id}");
    while !matches!(rest.call("DELETE", &path, None).await, Ok((200 | 404, _))) {
        sleep(RETRY_EVERY).await;
    }
}

/// Returns true if a message removes the peer, or replaces all peers with a list that lacks it.
fn removes(message: &Value, id: u64) -> bool {
    let list = |name: &str| message[name].as_array().map_or(&[][..], Vec::as_slice);
    let peers = list("Peers");
    list("PeersRemoved").contains(&id.into())
        || (!peers.is_empty() && peers.iter().all(|peer| peer["ID"] != id))
}
