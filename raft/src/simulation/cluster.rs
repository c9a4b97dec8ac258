//! Simulated replicas, each on its own host and with a disk that loses unsynced data in a crash.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use turmoil::Sim;

use super::machine::Ledger;
use super::network::{Hub, PORT, host_name};
use super::replica::{CLUSTER, Running, SimulatedReplica, member};
use super::secrets::Secrets;
use crate::world::{chance, millis, note, random, violation};

/// Replicas of one simulation.
pub(super) struct Cluster {
    pub(super) hub: Hub,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    replicas: Mutex<BTreeMap<u64, SimulatedReplica>>,
    /// Operations on hosts to execute between two steps.
    orders: Mutex<Vec<Order>>,
    /// Number of snapshots installed by processes that have ended.
    installs: AtomicU64,
    pub(super) secrets: Secrets,
    folder: TempDir,
}

/// Operations on a host that only the simulation itself can execute.
enum Order {
    /// Ends the process; the disk keeps part of the unsynced data.
    Stop { id: u64, keep: Keep },
    /// Starts the replica.
    Start(u64),
}

impl Cluster {
    /// Creates `size` voting replicas; none has a host yet.
    pub(super) fn create(size: u64) -> Arc<Self> {
        let mut folder = tempfile::Builder::new();
        // Random names would be equal in all simulation processes.
        let prefix = format!("simulation-{}-", std::process::id());
        folder.prefix(&prefix);
        let memory = Path::new("/dev/shm");
        let folder = if memory.is_dir() {
            folder.tempdir_in(memory)
        } else {
            folder.tempdir()
        };
        let folder = folder.expect("temporary folder can be created");
        let cluster = Arc::new(Self {
            secrets: Secrets::create(CLUSTER, folder.path()),
            hub: Hub::default(),
            ledger: Arc::default(),
            replicas: Mutex::default(),
            orders: Mutex::default(),
            installs: AtomicU64::new(0),
            folder,
        });
        for id in 1..=size {
            cluster.create_replica(id, size);
        }
        cluster
    }

    /// Starts all replicas and forms a cluster.
    pub(super) async fn form(&self) {
        let ids = self.ids();
        for id in &ids {
            self.boot(*id).await;
        }
        let members: BTreeMap<_, _> = ids.into_iter().map(|id| (id, member(id))).collect();
        let initializing = self.ask(1, |first| async move {
            let raft = &first.replica.core().raft;
            let initialized = raft.initialize::<BTreeMap<_, _>>(members).await;
            initialized.expect("a new cluster can be initialized");
        });
        initializing.await.expect("replica 1 has just started");
        let init = self.secrets.init();
        let recording = self.ask(1, |first| async move {
            let recorded = first.replica.core().propose_admin(init).await;
            recorded.expect("a new cluster can be recorded");
        });
        recording.await.expect("no replica has crashed yet");
    }

    fn create_replica(&self, id: u64, size: u64) {
        let folder = self.folder.path().join(format!("{id}-0"));
        self.secrets.certify(id, &folder);
        let peers = (1..=size).filter(|peer| *peer != id);
        let peers = peers.map(|peer| format!(r#"{{"replica_id":{peer},"addr":"r{peer}:{PORT}"}}"#));
        let peers = peers.collect::<Vec<_>>().join(",");
        let identity =
            format!(r#"{{"cluster_id":"{CLUSTER}","replica_id":{id},"peers":[{peers}]}}"#);
        fs::write(folder.join("identity.json"), identity).expect("identity can be written");
        let replica = SimulatedReplica::new(folder);
        self.replicas.lock().insert(id, replica);
    }

    /// Runs a function on a replica, see [`Running::ask`]; returns `None` if the replica is not
    /// running.
    pub(super) async fn ask<T, F>(
        &self,
        id: u64,
        what: impl FnOnce(Running) -> F + Send + 'static,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.running(id)?.ask(what).await
    }

    /// Reads or changes the state of a replica.
    pub(super) fn with_replica<T>(
        &self,
        id: u64,
        use_it: impl FnOnce(&mut SimulatedReplica) -> T,
    ) -> Option<T> {
        self.replicas.lock().get_mut(&id).map(use_it)
    }

    /// Starts a replica from its disk unless it is running, and waits until it is running.
    pub(super) async fn boot(&self, id: u64) {
        self.start(id);
        // Does not wait for a replica that crashes meanwhile.
        let starting = |replica: &mut SimulatedReplica| replica.is_up && replica.running.is_none();
        let up = async {
            while self.with_replica(id, starting) == Some(true) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        if timeout(START_MAX, up).await.is_err() {
            violation(format!(
                "restart: replica {id} has not started within {START_MAX:?}"
            ));
        }
    }

    /// Requests the start of a replica unless it is running.
    pub(super) fn start(&self, id: u64) {
        let start = self.with_replica(id, |replica| {
            let starts = !replica.is_up;
            replica.is_up = true;
            replica.requested_starts += u64::from(starts);
            starts
        });
        if start == Some(true) {
            self.orders.lock().push(Order::Start(id));
        }
    }

    /// Crashes a replica, even while it starts. Its disk keeps a prefix of the unsynced data.
    pub(super) fn crash(&self, id: u64, keep: Keep) {
        let stopped = self.with_replica(id, |replica| {
            let was_up = std::mem::replace(&mut replica.is_up, false);
            (was_up, replica.running.take())
        });
        let Some((true, running)) = stopped else {
            return;
        };
        if let Some(running) = running {
            let installed = running.replica.metrics().snapshots_installed;
            self.installs.fetch_add(installed, Ordering::Relaxed);
        }
        self.orders.lock().push(Order::Stop { id, keep });
    }

    /// Executes the requested operations between two steps.
    pub(super) fn step(&self, sim: &mut Sim<'_>) {
        let orders = std::mem::take(&mut *self.orders.lock());
        for order in orders {
            match order {
                Order::Start(id) => {
                    self.with_replica(id, |replica| replica.last_start = replica.requested_starts);
                    sim.bounce(host_name(id));
                }
                Order::Stop { id, keep } => {
                    // First, so that writes of the ending process have no effect.
                    self.with_replica(id, |replica| self.forget_unsynced(id, replica, keep));
                    self.stop(sim, id);
                }
            }
        }
        self.hub.step(sim);
    }

    fn forget_unsynced(&self, id: u64, replica: &mut SimulatedReplica, keep: Keep) {
        let unsynced = replica.disk.unsynced();
        let kept = match keep {
            Keep::Nothing => 0,
            Keep::Some => usize::try_from(random(0..unsynced as u64 + 1)).unwrap_or(0),
            Keep::Everything => unsynced,
        };
        note(&[2, id, unsynced as u64, kept as u64]);
        replica.disk = Arc::new(replica.disk.crash(kept));
        replica.crashes += 1;
        let folder = self.folder.path().join(format!("{id}-{}", replica.crashes));
        copy(&replica.folder, &folder).expect("the folder can be copied");
        replica.folder = folder;
        replica.clock_ahead = millis(0..500);
    }

    fn stop(&self, sim: &mut Sim<'_>, id: u64) {
        if chance(50) {
            self.hub.power_off(sim, id);
        } else {
            sim.crash(host_name(id));
            // The host starts again and finds that its replica must not run.
            sim.bounce(host_name(id));
        }
    }

    /// Returns the process of a replica, if it is running.
    pub(super) fn running(&self, id: u64) -> Option<Running> {
        self.replicas.lock().get(&id)?.running.clone()
    }

    /// Returns all running processes.
    pub(super) fn all_running(&self) -> Vec<Running> {
        let replicas = self.replicas.lock();
        replicas
            .values()
            .filter_map(|replica| replica.running.clone())
            .collect()
    }

    /// Returns the number of installed snapshots.
    pub(super) fn installs(&self) -> u64 {
        let running = self.all_running();
        let installed = running
            .iter()
            .map(|one| one.replica.metrics().snapshots_installed);
        installed.sum::<u64>() + self.installs.load(Ordering::Relaxed)
    }

    /// Returns the number of crashes.
    pub(super) fn crashes(&self) -> u64 {
        self.replicas
            .lock()
            .values()
            .map(|replica| replica.crashes)
            .sum()
    }

    /// Returns the ids of all replicas, running or not.
    pub(super) fn ids(&self) -> Vec<u64> {
        self.replicas.lock().keys().copied().collect()
    }

    /// Returns the ids of the replicas that are not running.
    pub(super) fn down(&self) -> Vec<u64> {
        let replicas = self.replicas.lock();
        let down = replicas
            .iter()
            .filter(|(_, replica)| replica.running.is_none());
        down.map(|(id, _)| *id).collect()
    }

    /// Returns the leader, if any replica considers itself one.
    pub(super) fn leader(&self) -> Option<u64> {
        let running = self.all_running();
        let leads = |one: &&Running| one.replica.status().borrow().is_leader();
        running.iter().rfind(leads).map(|one| one.replica.id().0)
    }

    /// Returns the running replicas whose disk has lost power.
    pub(super) fn powerless(&self) -> Vec<u64> {
        let running = self.all_running();
        let powerless = running.iter().filter(|one| one.disk.has_lost_power());
        powerless.map(|one| one.replica.id().0).collect()
    }

    /// Reports replicas that stopped by themselves without an injected fault.
    pub(super) fn check_fatal(&self) {
        for one in self.all_running() {
            let Some(fatal) = one.replica.core().fatal.reported() else {
                continue;
            };
            if !one.disk.has_lost_power() {
                let id = one.replica.id();
                violation(format!("no fatal: replica {id} stopped: {fatal}"));
            }
        }
    }
}

/// Part of the unsynced data that a disk keeps in a crash.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keep {
    Nothing,
    Some,
    Everything,
}

impl Keep {
    pub(super) fn draw() -> Self {
        match random(0..4) {
            0 => Self::Everything,
            1 => Self::Some,
            _ => Self::Nothing,
        }
    }
}

fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Timeout of a start.
const START_MAX: Duration = Duration::from_secs(10);
