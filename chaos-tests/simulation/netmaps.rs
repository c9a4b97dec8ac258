//! Simulated clients of the client port and the API, and the checks of what they receive. See
//! `netmaps/DESIGN.md`.

mod administrator;
pub(crate) mod changes;
mod client;
mod committed;
mod credentials;
pub(crate) mod local;
mod netmap;
mod probes;
mod services;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hydrascale_types::{NodeId, RegionId};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::committed::Committed;
use self::credentials::Uses;
pub(crate) use self::netmap::includes;
use self::netmap::{Netmap, Paths, Viewer};
pub(crate) use self::services::{Services, config};
pub(crate) use self::session::{Session, WIDE_WINDOW};
use crate::cluster::{Replicas, world};

/// Number of clients that hold a map stream.
const CLIENTS: usize = 4;
/// Time in which each client must have the newest netmap, once there is no fault.
const QUIET_MAX: Duration = Duration::from_secs(10);
/// Interval at which a condition is checked again.
const POLL: Duration = Duration::from_millis(100);

/// Figures without which a series of seeds proves nothing about netmaps and credentials.
pub(crate) const REQUIRED_COUNTS: [&str; 7] = [
    "netmaps compared at quiet moments",
    "netmaps compared during the run",
    "revoked credentials tried where they are still stored",
    "accepted credentials: ApiKey",
    "accepted credentials: OauthClient",
    "accepted credentials: OauthToken",
    "accepted credentials: PreAuthKey",
];

/// All clients of one simulation.
pub(crate) struct Clients {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

/// Data that the tasks of the clients share.
struct Shared {
    replicas: Arc<Replicas>,
    committed: Committed,
    uses: Mutex<Uses>,
    /// Node of each client.
    nodes: Mutex<[Option<NodeId>; CLIENTS]>,
    /// Netmap of each client while its map stream is open.
    netmaps: Mutex<[Option<Netmap>; CLIENTS]>,
    /// Home relays that the clients have reported.
    homes: Mutex<Vec<(Viewer, RegionId)>>,
    /// True while clients only read their map streams.
    is_quiet: AtomicBool,
}

impl Shared {
    fn is_quiet(&self) -> bool {
        self.is_quiet.load(Ordering::Relaxed)
    }

    fn any_replica(&self) -> u64 {
        world::choose(&self.replicas.ids()).unwrap_or_default()
    }
}

impl Clients {
    /// Starts the clients on the current host.
    pub(crate) fn spawn(replicas: Arc<Replicas>) -> Self {
        let shared = Arc::new(Shared {
            committed: Committed::new(Arc::clone(&replicas)),
            replicas,
            uses: Mutex::default(),
            nodes: Mutex::default(),
            netmaps: Mutex::default(),
            homes: Mutex::default(),
            is_quiet: AtomicBool::new(false),
        });
        let mut tasks = JoinSet::new();
        for number in 0..CLIENTS {
            tasks.spawn(client::run(Arc::clone(&shared), number));
        }
        tasks.spawn(administrator::run(Arc::clone(&shared)));
        tasks.spawn(probes::run(Arc::clone(&shared)));
        Self { shared, tasks }
    }

    /// Checks that each client gets the full map of the newest state. No fault may be active.
    pub(crate) async fn check_quiet(&self) {
        self.shared.is_quiet.store(true, Ordering::Relaxed);
        let deadline = world::passed() + QUIET_MAX;
        for number in 0..CLIENTS {
            while let Err(difference) = self.compare_with_newest(number) {
                if world::passed() > deadline {
                    world::violation(format!("quiet netmap: {difference}"));
                    break;
                }
                sleep(POLL).await;
            }
        }
        self.shared.is_quiet.store(false, Ordering::Relaxed);
    }

    fn compare_with_newest(&self, number: usize) -> Result<(), String> {
        let shared = &self.shared;
        let (index, state) = shared.committed.newest();
        let netmaps = shared.netmaps.lock();
        let Some(netmap) = &netmaps[number] else {
            let lacks_node = state.node_count() < CLIENTS;
            let error = || format!("client {number} gets no map stream");
            return lacks_node.then_some(()).ok_or_else(error);
        };
        let expected = shared.committed.netmap(index, &state, netmap.viewer);
        netmap.compare(expected.as_ref(), Paths::Compared)?;
        world::count("netmaps compared at quiet moments");
        Ok(())
    }

    /// Stops the clients, and checks the uses of credentials.
    pub(crate) fn finish(mut self) {
        while let Some(ended) = self.tasks.try_join_next() {
            world::violation(format!("a simulated client has ended: {ended:?}"));
        }
        for late in self.shared.uses.lock().late(&self.shared.committed) {
            world::violation(format!("revocation: {late}"));
        }
    }
}

/// Returns one of the items, by the seed.
fn pick<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let items: Vec<T> = items.into_iter().collect();
    let place = usize::try_from(world::random(0..items.len() as u64)).ok()?;
    items.into_iter().nth(place)
}
