//! Search for other clusters under this `server_url`: before a cluster is created, and while a
//! replica runs.

pub(super) mod old_backups;

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use hydrascale_cluster::{
    Cluster, ConflictIo, ConflictSearch, Route, Successor, URL_QUESTIONS, anonymous_question,
    read_introduction,
};
use hydrascale_config::{Config, ServerUrl};
use hydrascale_doctor::{ask_url, resolve_url};
use hydrascale_raft::{Replica, ask_introduction};
use hydrascale_runtime::blocking::spawn_blocking;
use parking_lot::Mutex;
use tokio::time::timeout;

/// Time limit of the questions before a cluster is created. It allows for two lost SYN packets.
const CREATION_TIMEOUT: Duration = Duration::from_secs(4);
/// Time limit of the questions during a health check.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// File in the data directory with the replica's record of conflicting clusters.
const RECORD_FILE: &str = "conflicts";

/// No cluster was created, because one is running.
#[derive(Debug, thiserror::Error)]
#[error(
    "no new cluster created, because a replica of cluster {cluster_id} answers at {place}{}. For a \
     drill, set another server_url and pass --drill to `backup restore`, `cluster init` or `cluster \
     recover`",
    if *has_quorum { JOIN_IT } else { STOP_IT }
)]
pub struct ClusterIsLive {
    cluster_id: String,
    place: String,
    has_quorum: bool,
}

const JOIN_IT: &str = ", and that cluster has a quorum. To add this host to it, run `cluster replace \
    REPLICA` there for a replica that has lost its data, or else `cluster join-token create`, and run \
    `cluster join` here. To abandon that cluster, stop all its replicas first";
const STOP_IT: &str = ", without a quorum. Start the other replicas if they still have their data. If \
    they are lost, stop that replica; then run `cluster recover` on it, which keeps its newer data, or \
    repeat this command";

/// Checks that no cluster answers at `server_url`, at `cluster.peers` or at `former_addrs`.
///
/// # Errors
/// A replica of Hydrascale answers. No answer, or the answer of another program, is no error.
pub async fn check_no_live_cluster(
    config: &Config,
    former_addrs: Vec<String>,
) -> Result<(), ClusterIsLive> {
    let url = &config.server_url;
    let found = Mutex::new(Vec::new());
    let note = |route: Route| {
        let found = &found;
        async move {
            let answer = ask(url, &route, anonymous_question()).await;
            if let Some(other) = answer.and_then(|answer| read_introduction(&answer)) {
                found.lock().push(ClusterIsLive {
                    cluster_id: other.cluster_id,
                    place: match route {
                        Route::Url(_) => url.to_string(),
                        Route::Peer(addr) => addr,
                    },
                    has_quorum: other.has_quorum,
                });
            }
        }
    };
    let at_peers =
        join_all(peers(config).into_iter().chain(former_addrs).map(Route::Peer).map(&note));
    let at_url = async {
        let ips = resolve_url(url).await.repeat(URL_QUESTIONS);
        join_all(ips.into_iter().map(Route::Url).map(&note)).await;
    };
    let asking = join(at_peers, at_url);
    // The answers up to the timeout count.
    let _ = timeout(CREATION_TIMEOUT, asking).await;
    let found = found.into_inner().into_iter();
    found.max_by_key(|other| other.has_quorum).map_or(Ok(()), Err)
}

/// Returns true if a replica with a quorum answers at `url`. It asks several times, because a load
/// balancer may send a question back to this replica.
pub(super) async fn has_quorum_at(url: ServerUrl) -> bool {
    let asking = async {
        let mut answers = FuturesUnordered::new();
        for ip in resolve_url(&url).await.repeat(URL_QUESTIONS) {
            answers.push(ask_url(&url, ip, anonymous_question()));
        }
        while let Some(answer) = answers.next().await {
            if answer.as_deref().and_then(read_introduction).is_some_and(|other| other.has_quorum) {
                return true;
            }
        }
        false
    };
    timeout(PROBE_TIMEOUT, asking).await.unwrap_or(false)
}

/// Returns the cluster to which the stopped replica of `cluster_id` in `data_dir` has yielded.
pub fn read_successor(data_dir: &Path, cluster_id: &str) -> Option<Successor> {
    Successor::from_record(&read_record(data_dir)?, cluster_id)
}

/// Loads the replica's record of conflicting clusters, and makes it answer questions.
pub(super) fn prepare(config: &Config, replica: &Replica, cluster: &Cluster) -> ConflictSearch {
    let introducer = cluster.introducer(&config.server_url);
    let host = Host {
        url: config.server_url.clone(),
        listener: config.listeners.client,
        data_dir: config.cluster.data_dir.clone(),
    };
    let search = ConflictSearch::new(cluster, peers(config), Arc::new(host));
    replica.set_introducer(introducer);
    search
}

fn peers(config: &Config) -> Vec<String> {
    config.cluster.peers.iter().map(ToString::to_string).collect()
}

async fn ask(url: &ServerUrl, route: &Route, question: Vec<u8>) -> Option<Bytes> {
    match route {
        Route::Url(ip) => Box::pin(ask_url(url, *ip, question)).await,
        Route::Peer(addr) => ask_introduction(addr, question, CREATION_TIMEOUT).await,
    }
}

/// Network and disk of this replica.
struct Host {
    url: ServerUrl,
    listener: SocketAddr,
    data_dir: PathBuf,
}

impl Host {
    /// Returns true if the URL's port at `ip` is this replica's own listener. That does not answer
    /// during the start, which would therefore wait for its whole time limit.
    fn is_own(&self, ip: IpAddr) -> bool {
        let bound = self.listener.ip();
        self.listener.port() == self.url.port()
            && (bound == ip || (bound.is_unspecified() && is_local(ip)))
    }
}

impl ConflictIo for Host {
    fn resolve_url(&self) -> BoxFuture<'_, Vec<IpAddr>> {
        Box::pin(async move {
            let mut ips = resolve_url(&self.url).await;
            ips.retain(|ip| !self.is_own(*ip));
            ips
        })
    }

    fn ask(&self, route: Route, question: Vec<u8>) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move { ask(&self.url, &route, question).await })
    }

    fn load(&self) -> Option<Vec<u8>> {
        read_record(&self.data_dir)
    }

    fn store(&self, record: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        let dir = self.data_dir.clone();
        Box::pin(async move {
            spawn_blocking(move || write_record(&dir, &record)).await.map_err(io::Error::other)?
        })
    }
}

/// Returns true if this host has the address: it is then the source of packets to itself.
fn is_local(ip: IpAddr) -> bool {
    let any = if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let source = UdpSocket::bind(any).and_then(|socket| {
        // This selects a route, and sends nothing.
        socket.connect((ip, 1))?;
        socket.local_addr()
    });
    ip.is_loopback() || source.is_ok_and(|source| source.ip() == ip)
}

fn read_record(dir: &Path) -> Option<Vec<u8>> {
    match fs::read(dir.join(RECORD_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "cannot read the record of conflicting clusters");
            None
        }
        read => read.ok(),
    }
}

fn write_record(dir: &Path, record: &[u8]) -> io::Result<()> {
    let path = dir.join(RECORD_FILE);
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(record)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::post;
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_config::Environment;
    use hydrascale_control::INTRODUCTION_PATH;
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;

    use super::*;

    /// Returns the result of the check while `router` answers at `server_url`.
    async fn check_with(router: Router) -> Result<(), ClusterIsLive> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let text = format!(
            "server_url: http://{}\nprefixes: {{v4: 100.64.0.0/10}}\n\
             dns: {{magic_dns: false, override_local_dns: false}}",
            listener.local_addr().unwrap()
        );
        let config = Config::from_text(&Environment::default(), "/c.yaml".as_ref(), &text).unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(crate::listeners::http::serve(listener, router));
        check_no_live_cluster(&config, Vec::new()).await
    }

    #[tokio::test]
    async fn a_cluster_at_the_url_prevents_a_new_one_and_another_program_does_not() {
        check_with(Router::new()).await.unwrap();
        let page = Router::new().fallback(async || "<html></html>");
        check_with(page).await.unwrap();

        let (cluster, _control) = Tailnet::builder().start().await;
        drop(cluster.introducer(&ServerUrl::parse("http://hs.test").unwrap()));
        let answer = async move |question: Bytes| cluster.introduce(&question).unwrap();
        let replica = Router::new().route(INTRODUCTION_PATH, post(answer));
        let refused = check_with(replica).await.unwrap_err().to_string();
        assert!(refused.contains("`cluster replace REPLICA`"), "{refused}");
    }
}
