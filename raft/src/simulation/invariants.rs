//! Checks invariants every few milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::ServerState;
use tokio::time::{Duration, sleep};

use super::cluster::{Cluster, Keep};
use super::replica::Running;
use crate::world::violation;

/// Checks until the task is aborted.
pub(super) async fn watch(cluster: Arc<Cluster>, seen: Arc<parking_lot::Mutex<Seen>>) {
    loop {
        for one in cluster.all_running() {
            seen.lock().look(&one);
        }
        cluster.check_fatal();
        for id in cluster.powerless() {
            cluster.crash(id, Keep::draw());
            cluster.boot(id).await;
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// State of the previous checks.
#[derive(Default)]
pub(super) struct Seen {
    /// Leaders by term. One term may have several, each with a greater id than the previous one:
    /// openraft orders votes by term and replica.
    leaders: BTreeSet<(u64, u64)>,
    /// Committed and applied index of each start of each replica.
    progress: BTreeMap<(u64, u64), (u64, u64)>,
}

impl Seen {
    /// Returns the number of leaders seen.
    pub(super) fn leaderships(&self) -> usize {
        self.leaders.len()
    }

    fn look(&mut self, one: &Running) {
        let metrics = one.replica.core().metrics();
        let id = metrics.id;
        if metrics.state == ServerState::Leader {
            self.leaders.insert((metrics.current_term, id));
        }
        let committed = metrics.local_committed.map_or(0, |log| log.index());
        let applied = metrics.last_applied.map_or(0, |log| log.index());
        let start = (id, one.replica.incarnation());
        let (before, applied_before) = self.progress.entry(start).or_default();
        if committed < *before || applied < *applied_before {
            violation(format!(
                "no way back: replica {id} went from committed {before}, applied {applied_before} \
                 to {committed}, {applied}"
            ));
        }
        (*before, *applied_before) = (committed, applied);
    }
}
