//! Three archives on disks, with one cluster in memory.

mod connections;
mod recordings;
mod scale;
mod storage;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use hydrascale_api_types::archive::Connections;
use hydrascale_cluster::testing::{Start as _, Tailnet, op};
use hydrascale_cluster::{Cluster, LocalControl, raw_noise_key};
use hydrascale_raft::{MemberStatus, Status};
use hydrascale_types::{ReplicaId, Timestamp};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::key::DAY;
use crate::maintenance::Round;
use crate::testing::Senders;
use crate::{Archive, ConnectionFilter, Peers, Responder, Store, TailnetArchive};

const MINUTE: Duration = Duration::from_mins(1);
/// Nodes: the laptops of ann and bob, a server, a router that is also an exit node, and a recorder.
const ANN: u64 = 1;
const BOB: u64 = 2;
const DB: u64 = 3;
const ROUTER: u64 = 4;
const RECORDER: u64 = 5;
const POLICY: &str = r#"{
"tagOwners": {"tag:db": [], "tag:router": [], "tag:rec": []},
"ssh": [{"action": "accept", "src": ["ann@"], "dst": ["tag:db"], "users": ["root"], "recorder": ["tag:rec"]}]}"#;

#[derive(Default)]
struct Links {
    responders: Vec<Responder>,
    down: BTreeSet<usize>,
}

struct Link(usize, Arc<Mutex<Links>>);

impl Peers for Link {
    fn status(&self) -> Status {
        let links = self.1.lock();
        let member = |index: usize| MemberStatus {
            id: ReplicaId(index as u64),
            voter: true,
            reachable: !links.down.contains(&index),
            ..MemberStatus::default()
        };
        Status {
            replica_id: ReplicaId(self.0 as u64),
            members: (0..3).map(member).collect(),
            ..Status::default()
        }
    }

    fn ask(&self, to: ReplicaId, question: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        let answer = self.1.lock().responders[usize::try_from(to.0).unwrap()].answer(question);
        Box::pin(async { Ok(answer.unwrap().await) })
    }
}

struct World {
    cluster: Cluster,
    control: LocalControl,
    archives: Vec<Archive>,
    links: Arc<Mutex<Links>>,
    /// Senders to the first replica.
    senders: Senders,
    dir: TempDir,
}

impl World {
    async fn start() -> Self {
        Self::with_size(1 << 34).await
    }

    async fn with_size(bytes_max: u64) -> Self {
        let routes = ["10.0.0.0/24", "0.0.0.0/0", "::/0"];
        let (cluster, control) = (Tailnet::builder().user("ann").nodes(1).user("bob").nodes(4))
            .with(op::set_tags(DB, &["tag:db"]))
            .with(op::set_tags(ROUTER, &["tag:router"]))
            .with(op::set_tags(RECORDER, &["tag:rec"]))
            .with(op::report_hostinfo(
                ROUTER,
                &serde_json::json!({"RoutableIPs": routes}).to_string(),
            ))
            .with(op::set_routes(ROUTER, &routes))
            .with(op::rename_node(DB, "db"))
            .with(op::rename_node(ROUTER, "router"))
            .with(op::set_policy(POLICY))
            .with(op::change_setting("connection_logs.enabled", Some(1)))
            .start()
            .await;
        cluster.linearizable().await.unwrap();
        let (dir, links) = (TempDir::new().unwrap(), Arc::<Mutex<Links>>::default());
        let archives = Vec::from_iter((0..3).map(|index| {
            let link = Arc::new(Link(index, Arc::clone(&links)));
            let store = Store::on_disks(dir.path().join(index.to_string()), link, bytes_max);
            Archive::new(store, cluster.clone(), Arc::new(raw_noise_key))
        }));
        links.lock().responders = archives.iter().map(Archive::responder).collect();
        Self {
            senders: Senders::new(&archives[0], &cluster),
            cluster,
            control,
            archives,
            links,
            dir,
        }
    }

    fn set_down(&self, replicas: &[usize]) {
        self.links.lock().down = replicas.iter().copied().collect();
    }

    fn at(&self, replica: usize) -> TailnetArchive {
        self.archives[replica]
            .open(self.cluster.state(), &self.cluster.running_time(), self.cluster.now())
            .unwrap()
    }

    fn round(&self, replica: usize) -> Round<'_> {
        Round::new(&self.archives[replica], &self.cluster).unwrap()
    }

    async fn compact(&self, replica: usize) {
        self.round(replica).compact(Duration::ZERO).await.unwrap();
    }

    fn filter(&self, to: &str) -> ConnectionFilter {
        let period = [Timestamp::from_unix_ms(0), self.cluster.now()];
        ConnectionFilter::new(&self.cluster.state(), Some(to), None, period).unwrap()
    }

    /// Returns who has connected where and how often, according to a replica.
    async fn lines(&self, replica: usize, to: &str) -> Vec<String> {
        lines(&self.at(replica).connections(self.filter(to)).await.unwrap())
    }

    /// Returns the files of a replica whose paths contain a text.
    fn files(&self, replica: usize, text: &str) -> Vec<PathBuf> {
        let (mut dirs, mut files) = (vec![self.dir.path().join(replica.to_string())], Vec::new());
        while let Some(dir) = dirs.pop() {
            for path in dir.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()) {
                if path.is_dir() { dirs.push(path) } else { files.push(path) }
            }
        }
        files.retain(|path| path.to_str().unwrap().contains(text));
        files
    }
}

fn lines(found: &Connections) -> Vec<String> {
    let all = found.rows.iter().map(|row| {
        let who = if row.source.user.is_empty() { &row.source.node } else { &row.source.user };
        format!("{who} {}:{} {}", row.destination, row.port.unwrap_or(0), row.connections)
    });
    BTreeSet::from_iter(all).into_iter().collect()
}
