//! Simulated replicas, each on its own host and with a disk that loses unsynced data in a crash.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hydrascale_generator::Generator;
use hydrascale_raft::simulation::{Disk, Secrets};
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tokio::time::sleep;

use super::ledger::Ledger;
use super::network::Network;
use super::observed::filler;
use super::plan::Plan;
use super::process::Running;
use super::world::{DISK, count, note, passed, random, violation};

/// Timeout of a start, without the time in which the process is frozen.
const START_MAX_MS: u64 = 20_000;

/// Size of a usual command.
const COMMAND_BYTES: usize = 200;

/// Replicas of one simulation.
pub(crate) struct Replicas {
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    pub(crate) generator: Mutex<Generator>,
    pub(super) plan: Plan,
    pub(super) network: Network,
    pub(super) secrets: Secrets,
    /// Receives the id of a replica for every vote that it writes.
    pub(super) voted: broadcast::Sender<u64>,
    hosts: Mutex<BTreeMap<u64, Host>>,
    /// Operations on hosts to execute between two steps.
    orders: Mutex<Vec<Order>>,
    dir: PathBuf,
}

/// Disk and clock of a replica, and its process if it is running.
#[derive(Default)]
pub(super) struct Host {
    pub(super) disk: Disk,
    pub(super) dir: PathBuf,
    /// Longest duration of half a sync.
    pub(super) sync_time: Duration,
    /// True if the process that started last syncs for each append.
    pub(super) sync_append: bool,
    /// Offset of its wall clock while it is right, in milliseconds.
    pub(super) skew_ms: i64,
    /// Additional offset while its wall clock is wrong.
    pub(super) error_ms: i64,
    /// Leap that its monotonic clock makes before the next step.
    pub(super) leap: Duration,
    /// Number of starts.
    pub(super) starts: u64,
    /// True if it runs a process, or is about to.
    pub(super) is_up: bool,
    /// Number of faults that freeze its process.
    pub(super) freezes: u32,
    pub(super) running: Option<Running>,
}

/// Operation on a host that only the loop of the simulation can execute.
pub(super) enum Order {
    /// Starts the process with this number.
    Start { id: u64, start: u64 },
    /// Stops the process; the disk keeps part of the unsynced data.
    Stop { id: u64, keep: Keep },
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

impl Replicas {
    /// Creates the replicas of a plan, with their files in `dir`; none is running.
    pub(super) fn create(plan: &Plan, dir: &Path) -> Arc<Self> {
        let secrets = Secrets::create(dir);
        let ids: Vec<u64> = (1..=plan.voters).collect();
        let disk = match plan.history {
            0 => Disk::default(),
            entries => Disk::with_history(&ids, entries, &filler(COMMAND_BYTES)),
        };
        let host = |id: &u64| {
            let host = Host {
                disk: disk.crash(0),
                dir: dir.join(format!("{id}-0")),
                sync_time: DISK,
                skew_ms: random(0..500).cast_signed(),
                ..Host::default()
            };
            secrets.certify(*id, &ids, &host.dir);
            (*id, host)
        };
        Arc::new(Self {
            ledger: Arc::default(),
            generator: Mutex::new(Generator::for_cluster(plan.seed)),
            plan: plan.clone(),
            network: Network::new(plan.latency_ms, plan.sites),
            hosts: Mutex::new(ids.iter().map(host).collect()),
            secrets,
            voted: broadcast::Sender::new(64),
            orders: Mutex::default(),
            dir: dir.to_owned(),
        })
    }

    /// Returns the ids of all replicas, running or not.
    pub(crate) fn ids(&self) -> Vec<u64> {
        (1..=self.plan.voters).collect()
    }

    /// Returns the process of a replica, if it is running.
    pub(crate) fn running(&self, id: u64) -> Option<Running> {
        self.hosts.lock().get(&id)?.running.clone()
    }

    /// Runs a function as a task of a replica's process. Returns `None` if the replica is not
    /// running or crashes before the end; waits while it is frozen.
    pub(crate) async fn ask<T, F>(
        &self,
        id: u64,
        what: impl FnOnce(Running) -> F + Send + 'static,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let running = self.running(id)?;
        let runtime = running.runtime.clone();
        runtime.spawn(async { what(running).await }).await.ok()
    }

    /// Reads or changes a host.
    pub(super) fn with<T>(&self, id: u64, use_it: impl FnOnce(&mut Host) -> T) -> T {
        use_it(self.hosts.lock().get_mut(&id).expect("the host exists"))
    }

    /// Returns all running processes.
    pub(super) fn all_running(&self) -> Vec<Running> {
        let hosts = self.hosts.lock();
        let running = hosts.values().filter_map(|host| host.running.clone());
        running.collect()
    }

    /// Returns the leader of the highest term, if any replica considers itself one.
    pub(super) fn leader(&self) -> Option<u64> {
        let leader = |one: Running| Some((one.inspect().leads_in?, one.replica.id().0));
        let leaders = self.all_running().into_iter().filter_map(leader);
        leaders.max().map(|(_, id)| id)
    }

    /// Requests the start of a replica unless it is running.
    pub(super) fn start(&self, id: u64) {
        self.with(id, |host| {
            if !std::mem::replace(&mut host.is_up, true) {
                host.starts += 1;
                let start = host.starts;
                self.orders.lock().push(Order::Start { id, start });
            }
        });
    }

    /// Starts a replica unless it is running, and waits until it runs or crashes again.
    pub(super) async fn boot(&self, id: u64) {
        self.start(id);
        let mut waited_ms = 0;
        while self.with(id, |host| host.is_up && host.running.is_none()) {
            sleep(Duration::from_millis(1)).await;
            waited_ms += u64::from(self.with(id, |host| host.freezes == 0));
            if waited_ms > START_MAX_MS {
                return violation(format!("restart: replica {id} does not start"));
            }
        }
    }

    /// Crashes a replica, even while it starts. Its disk keeps a prefix of the unsynced data.
    pub(super) fn crash(&self, id: u64, keep: Keep) {
        let (was_up, _running) =
            self.with(id, |host| (std::mem::take(&mut host.is_up), host.running.take()));
        if was_up {
            tracing::info!(id, at = ?passed(), "simulation crashes a replica");
            count("crashes");
            self.orders.lock().push(Order::Stop { id, keep });
        }
    }

    pub(super) fn take_orders(&self) -> Vec<Order> {
        std::mem::take(&mut *self.orders.lock())
    }

    /// Replaces the disk and the directory of a replica by copies, as a crash leaves them.
    pub(super) fn forget_unsynced(&self, id: u64, keep: Keep) {
        self.with(id, |host| {
            let unsynced = host.disk.unsynced();
            let kept = match keep {
                Keep::Nothing => 0,
                Keep::Some => usize::try_from(random(0..unsynced as u64 + 1)).unwrap_or(0),
                Keep::Everything => unsynced,
            };
            note(&[2, id, unsynced as u64, kept as u64]);
            host.disk = host.disk.crash(kept);
            let dir = self.dir.join(format!("{id}-{}", random(1..u64::MAX)));
            copy(&host.dir, &dir).expect("the directory can be copied");
            host.dir = dir;
        });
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
