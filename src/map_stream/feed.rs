//! Task that turns applied changes into deltas that all streams of this replica share.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_core::netmap::{Basis, Delta};
use hydrascale_core::state::Change;
use hydrascale_core::types::Timestamp;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::headscale_metrics::HeadscaleMetrics;
use super::service_state::ServiceState;
use super::shared_delta::SharedDelta;
use crate::cluster::{Applied, AppliedChange, Cluster};
use crate::tasks::joined;

/// Time after a sent delta in which changes are batched into the next one, so that a burst costs
/// one frame per window; a single change is sent at once.
pub(super) const BATCH_WINDOW: Duration = Duration::from_millis(50);
/// Number of deltas that a slow stream may lag before it gets a new full map; at most one is
/// published per [`BATCH_WINDOW`].
pub(super) const DELTAS_KEPT: usize = 256;
/// Interval at which the service state of this replica is evaluated.
const SERVICE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Item sent to all streams.
#[derive(Clone, Debug)]
pub(super) enum Item {
    /// Changes since this log index, at which the previous item ended.
    Delta(u64, Arc<SharedDelta>),
    /// Anything may have changed up to this log index: streams send a new full map.
    Reset(u64),
}

/// Source of the items, the basis and the service state for streams.
pub(super) struct Feed {
    items: broadcast::Sender<Item>,
    basis: watch::Receiver<Arc<Basis>>,
    service: watch::Receiver<ServiceState>,
}

impl Feed {
    pub(super) fn spawn(
        cluster: &Cluster,
        clock: fn() -> Timestamp,
        metrics: HeadscaleMetrics,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let items = broadcast::channel(DELTAS_KEPT).0;
        // Subscribes before the state is read, so that no later change is missed.
        let changes = cluster.subscribe();
        let (index, state) = cluster.changed();
        let first = Arc::new(Basis::of(index, state));
        log_policy_error(&first);
        let (published, basis) = watch::channel(Arc::clone(&first));
        let batcher = Batcher {
            batch: Batch::default(),
            sent_index: index,
            basis: first,
            published,
            items: items.clone(),
            clock,
            metrics,
        };
        tasks.spawn(batcher.run(changes));
        let (sender, service) = watch::channel(ServiceState::Normal);
        tasks.spawn(watch_service_state(cluster.clone(), sender));
        Self {
            items,
            basis,
            service,
        }
    }

    /// Subscribes to items sent from now on.
    pub(super) fn subscribe(&self) -> broadcast::Receiver<Item> {
        self.items.subscribe()
    }

    /// Returns the newest basis.
    pub(super) fn basis(&self) -> Arc<Basis> {
        Arc::clone(&self.basis.borrow())
    }

    /// Waits for a basis of this log index or a later one; `None` if no more will follow.
    pub(super) async fn basis_at(&self, index: u64) -> Option<Arc<Basis>> {
        let mut basis = self.basis.clone();
        let basis = basis.wait_for(|basis| basis.index >= index).await;
        basis.ok().map(|basis| Arc::clone(&basis))
    }

    /// Subscribes to the service state of this replica.
    pub(super) fn service(&self) -> watch::Receiver<ServiceState> {
        self.service.clone()
    }
}

/// Collects changes and publishes the resulting basis and delta.
struct Batcher {
    batch: Batch,
    /// Log index at which the previous item ended.
    sent_index: u64,
    basis: Arc<Basis>,
    published: watch::Sender<Arc<Basis>>,
    items: broadcast::Sender<Item>,
    clock: fn() -> Timestamp,
    metrics: HeadscaleMetrics,
}

/// Changes that the next item contains.
#[derive(Default)]
struct Batch {
    change: Change,
    newest: Option<Arc<Applied>>,
    /// True if anything may have changed.
    reset: bool,
}

impl Batcher {
    async fn run(mut self, mut changes: broadcast::Receiver<Arc<Applied>>) {
        let mut quiet_until = Instant::now();
        loop {
            if !self.take(changes.recv().await) {
                return;
            }
            while let Ok(next) = timeout_at(quiet_until, changes.recv()).await {
                if !self.take(next) {
                    return;
                }
            }
            let Some(published) = self.publish().await else {
                return;
            };
            if published {
                quiet_until = Instant::now() + BATCH_WINDOW;
            }
        }
    }

    /// Adds a received change; returns false if no more will follow.
    fn take(&mut self, received: Result<Arc<Applied>, RecvError>) -> bool {
        match received {
            // Already included in the first basis.
            Ok(applied) if applied.index <= self.basis.index => true,
            Ok(applied) => {
                match &applied.change {
                    AppliedChange::Change(change) => self.batch.change.merge(change.clone()),
                    AppliedChange::Reset => self.batch.reset = true,
                }
                self.batch.newest = Some(applied);
                true
            }
            // The channel keeps the newest changes, so the next one received contains a newer
            // state.
            Err(RecvError::Lagged(_)) => {
                self.batch.reset = true;
                true
            }
            Err(RecvError::Closed) => false,
        }
    }

    /// Publishes the basis that results from the collected changes, and sends streams an item if it
    /// concerns any. Returns true if an item was sent; `None` when the replica stops.
    async fn publish(&mut self) -> Option<bool> {
        let Some(newest) = self.batch.newest.take() else {
            return Some(false);
        };
        let change = std::mem::take(&mut self.batch.change);
        // Settings affect every message and change very rarely.
        let reset = std::mem::take(&mut self.batch.reset) || change.settings;
        let before = Arc::clone(&self.basis);
        let now = (self.clock)();
        let (nodes, start) = (change.nodes.len(), Instant::now());
        // On a blocking thread: a policy with many rules takes long, and heartbeats must not wait.
        let compute = move || compute_delta(before, &newest, change, reset, now);
        let delta = joined(spawn_blocking(compute).await)?;
        self.metrics.batch(nodes, start.elapsed());
        self.basis = Arc::clone(delta.basis());
        log_policy_error(&self.basis);
        self.published.send_replace(Arc::clone(&self.basis));
        let concerns = reset || delta.concerns_clients();
        if concerns {
            let since = std::mem::replace(&mut self.sent_index, self.basis.index);
            let item = match reset {
                true => Item::Reset(self.sent_index),
                false => Item::Delta(since, Arc::new(delta)),
            };
            // There is no receiver while no stream is open.
            let _ = self.items.send(item);
        }
        Some(concerns)
    }
}

/// Computes the next basis and the delta that leads to it.
fn compute_delta(
    before: Arc<Basis>,
    newest: &Applied,
    change: Change,
    reset: bool,
    now: Timestamp,
) -> SharedDelta {
    let state = Arc::clone(&newest.state);
    let (after, change) = match reset {
        true => (Basis::of(newest.index, state), change),
        false => before.follow(newest.index, state, change),
    };
    SharedDelta::new(Delta::new(before, Arc::new(after), change, now))
}

/// Logs a policy in force that this version cannot apply: it may be from a later version, or older
/// than a check that was added since.
fn log_policy_error(basis: &Basis) {
    if let Some(errors) = basis.engine.parse_errors() {
        tracing::error!(%errors, "cannot apply the policy in force; all access is denied");
    }
}

/// Evaluates the service state of this replica regularly and publishes its changes.
async fn watch_service_state(cluster: Cluster, service: watch::Sender<ServiceState>) {
    loop {
        let lacks_leader = cluster.lacks_leader();
        let state = ServiceState::of(&cluster.status(), lacks_leader, cluster.is_drained());
        service.send_if_modified(|current| {
            let changed = *current != state;
            if changed {
                tracing::warn!(
                    from = ?*current,
                    to = ?state,
                    "service to clients changed"
                );
                *current = state;
            }
            changed
        });
        sleep_until(Instant::now() + SERVICE_CHECK_INTERVAL).await;
    }
}
