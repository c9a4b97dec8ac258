//! Task that turns applied changes into deltas that the streams of this replica share.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{Applied, AppliedChange, Cluster};
use hydrascale_net::reloadable::Reloadable;
use hydrascale_netmap::{Delta, NetmapConfig, NetmapInput};
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_runtime::tasks::joined;
use hydrascale_runtime::timers::{coarse_deadline, next_tick};
use hydrascale_state::{Change, LocalHealth, PathReport, State};
use hydrascale_types::{NodeId, Timestamp};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::batch::{Batch, Window};
use super::headscale_metrics::HeadscaleMetrics;
use super::joins::Joins;
use super::metrics::MapMetrics;
use super::service_state::ServiceState;
use super::shared_delta::SharedDelta;
use super::subscribers::{Item, Subscribers, Subscription};
use super::{Clock, duplicates};

/// Interval at which the service state of this replica is evaluated.
const SERVICE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Step back of the cluster time from which clients need the new time. They ignore a smaller
/// difference to their own clock.
const TIME_STEP_MIN: Duration = Duration::from_secs(60);
/// Interval at which the cluster time is checked for such a step.
const TIME_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum wait for the end of access on request: the cluster time can stand still.
const ACCESS_CHECK_MIN: Duration = Duration::from_millis(10);

/// Source of the items, the input and the service state for streams.
pub(super) struct Feed {
    /// Health of routers that replaces the committed one, while this replica has no quorum.
    pub(super) router_health: watch::Sender<Arc<LocalHealth>>,
    subscribers: Arc<Subscribers>,
    input: watch::Receiver<Arc<NetmapInput>>,
    /// Log index up to which all items are in the queues of their streams.
    queued_index: watch::Receiver<u64>,
    service: watch::Receiver<ServiceState>,
}

impl Feed {
    pub(super) fn spawn(
        cluster: &Cluster,
        config: &Reloadable<NetmapConfig>,
        clock: Clock,
        metrics: &MapMetrics,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let subscribers = Arc::new(Subscribers::new(metrics.clone()));
        // Subscribes before the state is read, so that no later change is missed.
        let changes = cluster.subscribe();
        let (index, state) = cluster.changed();
        let (router_health, health_changes) = watch::channel(Arc::default());
        let first = Arc::new(NetmapInput::of(index, Arc::clone(&state)));
        log_policy_error(&first);
        let (published, input) = watch::channel(Arc::clone(&first));
        let (queued, queued_index) = watch::channel(index);
        let mut path_changes = cluster.paths().subscribe();
        let report_count = *path_changes.borrow();
        path_changes.mark_changed();
        let batcher = Batcher {
            cpu: cluster.cpu().clone(),
            batch: Batch::default(),
            committed: (index, state),
            reports: Reports::default(),
            path_changes,
            report_count,
            cluster: cluster.clone(),
            joins: None,
            input: first,
            health: Arc::default(),
            health_changes,
            published,
            queued,
            subscribers: Arc::clone(&subscribers),
            checked_time: clock.now(),
            stepped_back: false,
            clock,
            metrics: metrics.headscale.clone(),
        };
        tasks.spawn(cluster.cpu().run(batcher.run(changes, config.subscribe())));
        let (sender, service) = watch::channel(ServiceState::Normal);
        tasks.spawn(watch_cluster(cluster.clone(), sender));
        tasks.spawn(wake_on_change(service.clone(), Arc::clone(&subscribers)));
        Self { router_health, subscribers, input, queued_index, service }
    }

    /// Subscribes to the items for a node that are sent from now on.
    pub(super) fn subscribe(&self, node: NodeId) -> Subscription<'_> {
        self.subscribers.subscribe(node)
    }

    /// Returns the newest input.
    pub(super) fn netmap_input(&self) -> Arc<NetmapInput> {
        Arc::clone(&self.input.borrow())
    }

    /// Waits for an input of this log index or a later one; `None` if no more will follow.
    pub(super) async fn netmap_input_at(&self, index: u64) -> Option<Arc<NetmapInput>> {
        let mut receiver = self.input.clone();
        let input = receiver.wait_for(|input| input.index >= index).await;
        input.ok().map(|input| Arc::clone(&input))
    }

    /// Resolves when the items of all changes up to this log index of a change are in their queues.
    /// Only new nodes may be announced later.
    pub(super) async fn wait_queued(&self, index: u64) {
        if self.queued_index.clone().wait_for(|queued| *queued >= index).await.is_err() {
            // The sender is gone: this replica is stopping.
            std::future::pending::<()>().await;
        }
    }

    /// Subscribes to the service state of this replica.
    pub(super) fn service(&self) -> watch::Receiver<ServiceState> {
        self.service.clone()
    }
}

/// Collects changes and publishes the resulting input and delta.
struct Batcher {
    cpu: CpuShare,
    batch: Batch,
    /// Log index and state of the newest change.
    committed: (u64, Arc<State>),
    /// Uncommitted reports whose paths `input` contains.
    reports: Reports,
    path_changes: watch::Receiver<usize>,
    /// Last value of `path_changes`.
    report_count: usize,
    cluster: Cluster,
    joins: Option<Joins>,
    input: Arc<NetmapInput>,
    /// Health of routers that `input` contains.
    health: Arc<LocalHealth>,
    health_changes: watch::Receiver<Arc<LocalHealth>>,
    published: watch::Sender<Arc<NetmapInput>>,
    queued: watch::Sender<u64>,
    subscribers: Arc<Subscribers>,
    /// Cluster time at its last check.
    checked_time: Timestamp,
    /// True if the last check found that the cluster time was set back.
    stepped_back: bool,
    clock: Clock,
    metrics: HeadscaleMetrics,
}

/// Path reports that are not committed yet.
type Reports = Vec<Arc<PathReport>>;

impl Batcher {
    async fn run(
        mut self,
        mut changes: broadcast::Receiver<Arc<Applied>>,
        mut config: watch::Receiver<Arc<NetmapConfig>>,
    ) {
        let mut window = Window { end: Instant::now(), end_for_paths: Instant::now() };
        let mut check_at = coarse_deadline(TIME_CHECK_INTERVAL);
        loop {
            let announce_at = self.joins.as_ref().map(|joins| joins.deadline);
            let access_ends_in = self
                .input
                .state
                .next_access_change()
                .map(|at| at.saturating_since(self.clock.now()));
            tokio::select! {
                biased;
                () = sleep_until(announce_at.unwrap_or(check_at)), if announce_at.is_some() => {
                    self.announce_joins().await;
                }
                () = sleep_until(check_at) => {
                    check_at = coarse_deadline(TIME_CHECK_INTERVAL);
                    self.check_time();
                }
                () = sleep(access_ends_in.unwrap_or_default().max(ACCESS_CHECK_MIN)),
                    if access_ends_in.is_some() => {}
                Ok(()) = self.health_changes.changed() => self.batch.is_urgent = true,
                Ok(()) = config.changed() => self.batch.reset = true,
                received = changes.recv() => if !self.take(received) {
                    return;
                },
                Ok(()) = self.path_changes.changed() => self.count_reports(),
                () = std::future::ready(()), if self.batch.change.derp_map => {}
            }
            if !self.collect(&mut changes, window).await {
                return;
            }
            let Some(reports) = self.pending_reports(&mut changes).await else {
                return;
            };
            let nodes = self.batch.size();
            let Some(published) = self.publish(reports).await else {
                return;
            };
            // The steps of a single join cost its peers nothing, so they need no window.
            let is_one_join = self.joins.as_ref().is_some_and(Joins::is_single);
            if published && !is_one_join {
                window = Window::after_delta(self.subscribers.count(), nodes);
            }
        }
    }

    /// Adds the changes during `window`, and in a storm for longer. Returns false if no more will
    /// follow.
    async fn collect(
        &mut self,
        changes: &mut broadcast::Receiver<Arc<Applied>>,
        window: Window,
    ) -> bool {
        let start = Instant::now();
        loop {
            let storm_end = self.batch.storm_end(start, self.subscribers.count());
            let quiet_until =
                if self.batch.reports > 0 { window.end_for_paths } else { window.end };
            let end = storm_end.map_or(quiet_until, |end| end.max(quiet_until));
            tokio::select! {
                biased;
                next = changes.recv() => if !self.take(next) {
                    return false;
                },
                () = sleep_until(end) => return true,
                Ok(()) = self.path_changes.changed() => self.count_reports(),
            }
        }
    }

    fn count_reports(&mut self) {
        let count = *self.path_changes.borrow_and_update();
        self.batch.reports += count.wrapping_sub(std::mem::replace(&mut self.report_count, count));
        self.batch.changed_at = Some(Instant::now());
    }

    /// Returns the pending reports, and adds the commits of the reports that are no longer pending.
    /// Without these, netmaps would return to older paths. Returns `None` when the replica stops.
    async fn pending_reports(
        &mut self,
        changes: &mut broadcast::Receiver<Arc<Applied>>,
    ) -> Option<Reports> {
        self.count_reports();
        let reports = self.cluster.paths().pending();
        let (needed, _) = self.cluster.changed();
        while self.committed.0 < needed {
            self.take(changes.recv().await).then_some(())?;
        }
        Some(reports)
    }

    /// Adds a received change; returns false if no more will follow.
    fn take(&mut self, received: Result<Arc<Applied>, RecvError>) -> bool {
        match received {
            // Already included in the first input.
            Ok(applied) if applied.index <= self.input.index => true,
            Ok(applied) => {
                match &applied.change {
                    AppliedChange::Change(change) => {
                        self.batch.is_urgent |= !change.is_routine();
                        self.batch.changed_at = Some(Instant::now());
                        self.batch.change.merge(change.clone());
                    }
                    AppliedChange::Reset => self.batch.reset = true,
                }
                self.committed = (applied.index, Arc::clone(&applied.state));
                // The commit of paths that clients already have must not count as a storm.
                for report in &self.reports {
                    self.batch.change.remove_paths(report.node_id);
                }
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

    /// Requests full maps if the cluster time was set back, because only they contain the time, and
    /// again at the next check. The official client (1.102) judges the expiry of peers by
    /// `tailcfg.MapResponse.ControlTime`, and may use a new value only after the peers of its message.
    fn check_time(&mut self) {
        let now = self.clock.now();
        let step = std::mem::replace(&mut self.checked_time, now).saturating_since(now);
        let repeat = std::mem::replace(&mut self.stepped_back, step >= TIME_STEP_MIN);
        self.batch.reset |= self.stepped_back || repeat;
    }

    /// Publishes the input that results from the collected changes, and sends streams an item if it
    /// concerns any. Returns true if an item was sent; `None` when the replica stops.
    async fn publish(&mut self, reports: Reports) -> Option<bool> {
        let (index, state) = self.committed.clone();
        let health = Arc::clone(&self.health_changes.borrow_and_update());
        let old_health = std::mem::replace(&mut self.health, Arc::clone(&health));
        let now = self.clock.now();
        let is_same = index == self.input.index && health == old_health && reports == self.reports;
        if is_same
            && !self.batch.reset
            && !self.batch.change.derp_map
            && !has_expired_access(&self.input, now)
        {
            self.batch.reports = 0;
            return Some(false);
        }
        let reports = [std::mem::replace(&mut self.reports, reports.clone()), reports];
        let nodes = self.batch.size();
        let Batch { mut change, reset, .. } = std::mem::take(&mut self.batch);
        // Settings affect every message and change very rarely.
        let reset = reset || change.settings;
        let before = Arc::clone(&self.input);
        let start = Instant::now();
        // On a blocking thread: a policy with many rules takes long, and heartbeats must not wait.
        let compute = move || {
            let state = match health.routers.is_empty() {
                true => state,
                false => Arc::new(state.with_local_health(&health)),
            };
            for health in [old_health, health] {
                state.add_health_changes(&before.state, &health, &mut change);
            }
            compute_delta(before, index, state, &reports, change, reset, now)
        };
        let delta = joined(self.cpu.spawn(compute).await)?;
        self.metrics.batch(nodes, start.elapsed());
        if reset || delta.changes_duplicates() {
            duplicates::log_changes(&self.input.state, &delta.netmap_input().state);
        }
        let before = std::mem::replace(&mut self.input, Arc::clone(delta.netmap_input()));
        log_policy_error(&self.input);
        self.published.send_replace(Arc::clone(&self.input));
        self.batch.change.derp_map = self.needs_rebuild_after(delta.delta());
        let concerns = reset || delta.delta().concerns_clients();
        if reset {
            self.joins = None;
            self.subscribers.send(&Item::Reset(before, self.input.version()));
        } else if concerns {
            self.send_delta(Arc::new(delta)).await;
        }
        self.queued.send_replace(index);
        Some(concerns)
    }

    /// Returns true if the DERP map must follow a delta, so that clients rebuild their netmaps. A
    /// client compares a full map with its last rebuild, without later patches. After the restart of
    /// this replica, it would not notice that a peer has returned to its earlier home.
    fn needs_rebuild_after(&self, delta: &Delta) -> bool {
        delta.change().nodes.values().any(|node| node.home_derp)
            && self.cluster.is_stopping()
            && !self.input.state.replicas_with_own_relay().is_empty()
    }

    /// Sends a delta, or adds it to the joins that are announced later.
    async fn send_delta(&mut self, delta: Arc<SharedDelta>) {
        if let Some(joins) = &mut self.joins
            && joins.try_add(delta.delta())
        {
            let item = Item::Joining(delta, joins.version_before());
            self.subscribers.send(&item);
            if joins.has_reachable_node() {
                self.announce_joins().await;
            }
            return;
        }
        self.announce_joins().await;
        self.joins = Joins::start(delta.delta(), Instant::now());
        if self.joins.is_none() {
            self.subscribers.send(&Item::Delta(delta));
        }
    }

    async fn announce_joins(&mut self) {
        let Some(joins) = self.joins.take() else {
            return;
        };
        let now = self.clock.now();
        let compute = move || SharedDelta::new(joins.into_delta(now));
        if let Some(delta) = joined(self.cpu.spawn(compute).await) {
            self.subscribers.send(&Item::Delta(Arc::new(delta)));
        }
    }
}

/// Wakes all streams after each change of the service state. They check it whenever they wake, which
/// costs less than waiting for it.
async fn wake_on_change(mut service: watch::Receiver<ServiceState>, subscribers: Arc<Subscribers>) {
    while service.changed().await.is_ok() {
        subscribers.wake_all();
    }
}

/// Computes the next input and the delta that leads to it. `before` contains the paths of the first
/// reports, and the next input contains the paths of the second.
fn compute_delta(
    before: Arc<NetmapInput>,
    index: u64,
    mut state: Arc<State>,
    [old_reports, reports]: &[Reports; 2],
    mut change: Change,
    reset: bool,
    now: Timestamp,
) -> SharedDelta {
    let reported: Vec<NodeId> =
        old_reports.iter().chain(reports).map(|report| report.node_id).collect();
    if !reported.is_empty() {
        state = Arc::new(state.with_paths(reports, now));
        state.compare_paths(&before.state, &reported, &mut change);
    }
    // Access ends by this replica's clock, also while the cluster cannot commit that.
    state = state.without_expired_access(now).map_or(state, Arc::new);
    let users = state.indexed_users().changed_since(before.state.indexed_users());
    change.users.extend(users);
    state.compare_suspensions(&before.state, &mut change);
    let is_local = reset || index == before.index || has_expired_access(&before, now);
    let (mut after, change) = match reset {
        true => (NetmapInput::of(index, state), change),
        false => before.follow(index, state, change),
    };
    after.revision = before.revision + u64::from(is_local);
    let delta = Delta::new(before, Arc::new(after), change, now);
    SharedDelta::new(delta)
}

/// Returns true if an input has a request for access or an end date whose time has passed.
fn has_expired_access(input: &NetmapInput, now: Timestamp) -> bool {
    input.state.next_access_change().is_some_and(|at| at <= now)
}

/// Logs a policy in force that this version cannot apply: it may be from a later version, or older
/// than a check that was added since.
fn log_policy_error(input: &NetmapInput) {
    if let Some(errors) = input.engine.parse_errors() {
        tracing::error!(%errors, "cannot apply the current policy; all access is denied");
    }
}

/// Evaluates the service state of this replica regularly and publishes its changes.
async fn watch_cluster(cluster: Cluster, service: watch::Sender<ServiceState>) {
    loop {
        let outage = cluster.outage();
        let state = ServiceState::of(outage.as_ref(), cluster.is_drained());
        let before = *service.borrow();
        if before != state {
            service.send_replace(state);
            state.log();
        }
        next_tick(SERVICE_CHECK_INTERVAL).await;
    }
}
