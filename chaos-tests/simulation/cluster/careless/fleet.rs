//! Simulated hosts with their directories, their processes and the network between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::FutureExt;
use futures::future::BoxFuture;
use hydrascale_raft::simulation::host::{address, copy_dir, select_host};
use hydrascale_raft::simulation::{self, Wire};
use hydrascale_raft::{DiskFailure, FEATURE_LEVELS, ReplicaConfig, SealingKeys, WallClock};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::balancer::Balancer;
use super::history::log;
use super::process::{Exit, Running, Server, Task};
use super::view::View;
use crate::cluster::entropy::SYSTEM_TIME;
use crate::cluster::hosts::runtime;
use crate::cluster::network::{Interface, Link, Network};
use crate::cluster::world::{self, chance, passed, random};

/// Time for which each process runs in its turn. Packets arrive between turns.
const STEP: Duration = Duration::from_millis(10);
/// Number of hosts that a zone can have.
const ZONE_SIZE: u64 = 10;
const SECRET_FILE: &str = "rejoin-secret";

/// Part of the network. The hosts 1, 11 and 21 are the same virtual machine in the three zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Zone {
    Production,
    /// Reaches production, but gets no clients.
    Office,
    /// Has the addresses of production, and reaches nothing else.
    Fenced,
}

impl Zone {
    pub(super) const fn of(host: u64) -> Self {
        match host / ZONE_SIZE {
            0 => Self::Production,
            1 => Self::Office,
            _ => Self::Fenced,
        }
    }

    /// Returns the counterpart of a host in this zone.
    pub(super) const fn host(self, host: u64) -> u64 {
        self as u64 * ZONE_SIZE + host % ZONE_SIZE
    }
}

/// A data directory.
#[derive(Clone)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// Time at which it was separated from the directory that its replica went on with.
    pub(super) copied_at: Option<Duration>,
}

struct Process {
    runtime: Runtime,
    network: Arc<dyn simulation::Network>,
    exit: JoinHandle<Exit>,
    started_at: Duration,
    was_ready: bool,
}

/// All hosts of a simulation.
pub(super) struct Fleet {
    /// Number of replicas of the first cluster. Their hosts are in `cluster.peers`.
    pub(super) size: u64,
    pub(super) directories: BTreeMap<u64, Directory>,
    processes: BTreeMap<u64, Process>,
    network: Network,
    balancer: Arc<Mutex<Balancer>>,
    /// True if copies in the office are configured with their own addresses, not production's.
    has_office_addresses: bool,
    /// Highest feature level of the replicas.
    level: u32,
    root: PathBuf,
}

impl Fleet {
    pub(super) fn new(root: &Path, size: u64) -> Self {
        SealingKeys::add_to_file(&root.join(SECRET_FILE)).expect("the secret can be written");
        let checks_readiness = chance(60);
        let has_office_addresses = chance(50);
        let level = FEATURE_LEVELS.max - u32::from(chance(15));
        log(format!(
            "{size} replicas at level {level}; the balancer checks readiness: {checks_readiness}; \
             copies in the office have their own addresses: {has_office_addresses}"
        ));
        Self {
            size,
            directories: BTreeMap::new(),
            processes: BTreeMap::new(),
            network: Network::new(0, None),
            balancer: Arc::new(Mutex::new(Balancer { checks_readiness, ..Balancer::default() })),
            has_office_addresses,
            level,
            root: root.to_owned(),
        }
    }

    /// Returns a directory that does not exist yet.
    pub(super) fn empty_directory(&self) -> Directory {
        Directory { path: self.root.join(random(0..u64::MAX).to_string()), copied_at: None }
    }

    /// Returns a copy of a directory as a power loss would leave it.
    pub(super) fn copy(&self, from: &Directory) -> Directory {
        let copy = Directory { copied_at: from.copied_at, ..self.empty_directory() };
        if from.path.exists() {
            copy_dir(&from.path, &copy.path).expect("the directory can be copied");
        }
        copy
    }

    pub(super) fn is_up(&self, host: u64) -> bool {
        self.processes.contains_key(&host)
    }

    pub(super) fn is_isolated(&self, host: u64) -> bool {
        self.balancer.lock().isolated.contains(&host)
    }

    pub(super) fn running(&self, host: u64) -> Option<Running> {
        self.balancer.lock().running.get(&host).cloned()
    }

    /// Starts a process on a stopped host that has a directory.
    pub(super) fn start(&mut self, host: u64, task: Task) {
        let network = self.attach(host);
        let server = Server {
            host,
            config: self.config(host),
            network: Arc::clone(&network),
            balancer: Arc::clone(&self.balancer),
        };
        let runtime = runtime();
        let exit = runtime.spawn(server.run(task));
        let process = Process { runtime, network, exit, started_at: passed(), was_ready: false };
        self.processes.insert(host, process);
    }

    /// Kills the process of a host. Without power, the host also stops refusing connections.
    pub(super) fn stop(&mut self, host: u64, loses_power: bool) {
        // The copy comes first, so that writes of the ending process have no effect.
        let copy = self.copy(&self.directories[&host]);
        self.directories.insert(host, copy);
        self.network.detach(host);
        if loses_power {
            self.network.power_off(host);
        }
        self.balancer.lock().running.remove(&host);
        self.processes.remove(&host);
    }

    /// Runs an offline command on a stopped host.
    pub(super) fn command<T>(&self, host: u64, run: impl FnOnce(ReplicaConfig) -> T) -> T {
        select_host(Some(self.attach(host)));
        self.network.detach(host);
        run(self.config(host))
    }

    /// Separates these hosts from all others, and ends the previous partition.
    pub(super) fn partition(&self, hosts: &[u64]) {
        let isolated = &mut self.balancer.lock().isolated;
        self.network.repair(&links_around(isolated), false);
        *isolated = hosts.iter().copied().collect();
        self.network.cut(&links_around(isolated));
    }

    /// Runs each process for one turn. Returns those that have ended, which the caller must stop.
    pub(super) fn step(&mut self) -> Vec<(u64, Exit)> {
        let mut exits = Vec::new();
        for (host, process) in &mut self.processes {
            let _span = tracing::info_span!("host", host = *host, at = ?passed()).entered();
            select_host(Some(Arc::clone(&process.network)));
            process.runtime.block_on(async { sleep(STEP).await });
            if let Some(ended) = (&mut process.exit).now_or_never() {
                exits.push((*host, ended.unwrap_or_else(|error| Exit::Failed(error.to_string()))));
            }
        }
        self.network.step();
        world::advance(STEP);
        self.network.step();
        exits
    }

    /// Observes all replicas that accept clients.
    pub(super) fn views(&mut self) -> Vec<View> {
        let balancer = self.balancer.lock();
        let mut views = Vec::new();
        for (host, process) in &mut self.processes {
            let Some(running) = balancer.running.get(host) else { continue };
            let Running { replica, cluster, runtime } = running;
            let _entered = runtime.enter();
            let unready = running.unready();
            process.was_ready |= unready.is_none();
            views.push(View {
                host: *host,
                started_at: process.started_at,
                copied_at: self.directories[host].copied_at,
                is_isolated: balancer.isolated.contains(host),
                cluster: replica.cluster_id().to_owned(),
                status: cluster.status(),
                state: cluster.state(),
                unready,
                was_ready: process.was_ready,
                yields: cluster.halted().filter(|_| replica.halted().is_none()),
                conflicts: cluster.conflict_count(),
                impersonated: Vec::new(),
            });
        }
        views
    }

    fn attach(&self, host: u64) -> Arc<dyn simulation::Network> {
        let interface = self.network.attach(host);
        match Zone::of(host) {
            Zone::Production | Zone::Office => Arc::new(interface),
            Zone::Fenced => Arc::new(Fence(interface)),
        }
    }

    fn config(&self, host: u64) -> ReplicaConfig {
        let zone = match Zone::of(host) {
            Zone::Office if self.has_office_addresses => Zone::Office,
            Zone::Production | Zone::Office | Zone::Fenced => Zone::Production,
        };
        let name = simulation::name(Zone::Production.host(host));
        let dir = &self.directories[&host].path;
        let mut config = ReplicaConfig::new(dir, name, address(zone.host(host)));
        config.peers = (1..=self.size).map(|peer| address(zone.host(peer))).collect();
        config.levels.max = self.level;
        config.disk_failure = DiskFailure::Report;
        config.repair.secret_file = Some(self.root.join(SECRET_FILE));
        config.clock = WallClock::new(|| SystemTime::UNIX_EPOCH + SYSTEM_TIME + passed());
        config
    }
}

fn links_around(hosts: &BTreeSet<u64>) -> Vec<Link> {
    (1..Zone::Fenced.host(0))
        .filter(|other| !hosts.contains(other))
        .flat_map(|other| hosts.iter().flat_map(move |host| [(*host, other), (other, *host)]))
        .collect()
}

/// Network interface on which each address belongs to a fenced host.
struct Fence(Interface);

impl simulation::Network for Fence {
    fn connect(&self, to: u64) -> BoxFuture<'_, io::Result<Wire>> {
        simulation::Network::connect(&self.0, Zone::Fenced.host(to))
    }

    fn accept(&self) -> BoxFuture<'_, Option<(u64, Wire)>> {
        simulation::Network::accept(&self.0)
    }
}
