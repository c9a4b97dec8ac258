//! Process of a replica on a simulated host, from its start until the host stops.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use turmoil::Sim;

use super::cluster::Cluster;
use super::disk::Disk;
use super::machine::Lists;
use super::network::{Host, host_name};
use super::replica::{CLUSTER, Running, SimulatedReplica, Work, member};
use crate::log::meta;
use crate::log::type_config::Member;
use crate::trust::tls::PeerName;
use crate::world::{chance, check_promise, note, passed, violation};
use crate::{DiskFailure, Replica, ReplicaConfig, WallClock};

/// Adds a host for each replica of `cluster` to the simulation.
pub(super) fn add_hosts(cluster: &Arc<Cluster>, sim: &mut Sim<'_>) {
    for id in cluster.ids() {
        let on_host = Arc::clone(cluster);
        sim.host(host_name(id), move || Arc::clone(&on_host).run_host(id));
        cluster.hub.list(id, sim.lookup(host_name(id)));
    }
}

impl Cluster {
    /// Main function of a host: starts its replica if it must run.
    async fn run_host(self: Arc<Self>, id: u64) -> turmoil::Result {
        let starting = self.with_replica(id, |replica| {
            let start = replica.start()?;
            check_promise(id, meta::vote(&*replica.disk).ok().flatten());
            let disk = Disk::open(id, Arc::clone(&replica.disk), &replica.folder);
            Some((start, config(id, replica), Arc::new(disk)))
        });
        if let Some((start, mut config, disk)) = starting.flatten() {
            config.keyring = self.secrets.keyring();
            self.run_replica((id, start), config, disk).await;
        }
        pending().await
    }

    async fn run_replica(&self, (id, start): (u64, u64), config: ReplicaConfig, disk: Arc<Disk>) {
        let host = Host {
            hub: self.hub.clone(),
            name: PeerName::new(CLUSTER, id),
        };
        let machine = Arc::new(Lists::new(Arc::clone(&self.ledger)));
        let shown: Arc<Lists> = Arc::clone(&machine);
        let engine: Arc<Disk> = Arc::clone(&disk);
        note(&[1, id]);
        let transport = Arc::new(host.clone());
        let serve = |connections| host.serve(connections);
        let replica = match Replica::start_simulated(config, engine, transport, serve, shown).await
        {
            Ok(replica) => replica,
            Err(error) => {
                violation(format!(
                    "restart: replica {id} cannot start: {}",
                    crate::chain(&error)
                ));
                self.with_replica(id, |replica| replica.is_up = false);
                return;
            }
        };
        disk.arm();
        let (work, mut asked) = mpsc::channel::<Work>(WORK_MAX);
        let running = Running {
            replica,
            machine,
            disk,
            work,
        };
        self.with_replica(id, |replica| {
            replica.running = (replica.start() == Some(start)).then(|| running.clone());
        });
        while let Some(work) = asked.recv().await {
            tokio::spawn(work(running.clone()));
        }
    }
}

fn config(id: u64, replica: &SimulatedReplica) -> ReplicaConfig {
    let Member { mut name, addr } = member(id);
    if replica.crashes >= CRASHES_PER_NAME {
        name = format!("{name}-{}", replica.crashes / CRASHES_PER_NAME);
    }
    let mut config = ReplicaConfig::new(&replica.folder, name, addr);
    config.snapshot_every = 15;
    config.log_kept = 5;
    config.request_timeout = Duration::from_secs(3);
    config.disk_failure = DiskFailure::Report;
    config.sync_append = chance(10);
    let ahead = replica.clock_ahead;
    config.clock = WallClock::new(move || SystemTime::UNIX_EPOCH + CLOCK + passed() + ahead);
    config
}

/// Number of crashes after which a replica starts with another name.
const CRASHES_PER_NAME: u64 = 3;
/// More than the number of concurrent callers.
const WORK_MAX: usize = 64;
/// Start time of every simulation since the Unix epoch.
const CLOCK: Duration = Duration::from_secs(1_700_000_000);
