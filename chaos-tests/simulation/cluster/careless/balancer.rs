//! The load balancer at `server_url`, and the other ways in which clusters find each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use futures::future::BoxFuture;
use hydrascale_cluster::{ConflictIo, Route};
use hydrascale_raft::ask_introduction;
use parking_lot::Mutex;

use super::fleet::Zone;
use super::process::Running;
use crate::cluster::world::choose;

const QUESTION_TIMEOUT: Duration = Duration::from_secs(4);

/// Load balancer in front of all production hosts. Each side of a partition reaches its own hosts.
#[derive(Default)]
pub(super) struct Balancer {
    /// Replicas that accept clients, by host.
    pub(super) running: BTreeMap<u64, Running>,
    /// Hosts on the far side of the partition.
    pub(super) isolated: BTreeSet<u64>,
    /// False if it also forwards to unready replicas, as a DNS name with several addresses does.
    pub(super) checks_readiness: bool,
}

impl Balancer {
    fn pick(&self, from: u64) -> Option<Running> {
        let targets: Vec<&Running> = self
            .running
            .iter()
            .filter(|(host, _)| Zone::of(**host) == Zone::Production)
            .filter(|(host, _)| self.isolated.contains(*host) == self.isolated.contains(&from))
            .map(|(_, running)| running)
            .filter(|running| !self.checks_readiness || running.unready().is_none())
            .collect();
        choose(&targets).filter(|_| Zone::of(from) != Zone::Fenced).cloned()
    }
}

/// Network and file of one replica's search for conflicting clusters.
pub(super) struct SearchIo {
    pub(super) host: u64,
    pub(super) balancer: Arc<Mutex<Balancer>>,
    pub(super) file: PathBuf,
}

impl ConflictIo for SearchIo {
    fn resolve_url(&self) -> BoxFuture<'_, Vec<IpAddr>> {
        Box::pin(async { vec![IpAddr::V4(Ipv4Addr::LOCALHOST)] })
    }

    fn ask(&self, route: Route, question: Vec<u8>) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            match route {
                Route::Peer(addr) => ask_introduction(&addr, question, QUESTION_TIMEOUT).await,
                Route::Url(_) => {
                    let Running { cluster, runtime, .. } = self.balancer.lock().pick(self.host)?;
                    let answer = runtime.spawn(async move { cluster.introduce(&question) });
                    answer.await.ok()?.map(Bytes::from)
                }
            }
        })
    }

    fn load(&self) -> Option<Vec<u8>> {
        fs::read(&self.file).ok()
    }

    fn store(&self, record: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move { fs::write(&self.file, record) })
    }
}
