//! Handle to the cluster: the methods that the rest of the server calls.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hydrascale_api_types::cluster::LayoutStatus;
use hydrascale_config::Undecided;
use hydrascale_findings::Finding;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_netmap::Alternatives;
use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{Outage, Scope, Status};
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_runtime::tasks::Tasks;
use hydrascale_state::{MapStreamNo, State};
use hydrascale_types::{NodeId, ReplicaId, Timestamp};
use tokio::sync::{Semaphore, broadcast, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::additional::Additional;
use super::conflicts::Conflicts;
use super::consensus::Consensus;
use super::error::{ProposeError, ReadError};
use super::freshness::Freshness;
use super::machine::Machine;
use super::metrics::{ClusterMetrics, Limit};
use super::paths::{PathLinks, PathReports};
use super::policy::PolicyReader;
use super::proposals::{Proposals, inner_op};
use super::soft::SoftState;
use super::stale_service::StaleService;
use super::view::{Applied, View};
use crate::audit::queue::AuditQueues;
use crate::lifecycle::catch_up::CaughtUp;
use crate::proposals::change_rate::{ChangeRate, Proposer};
use crate::report::busiest::Busiest;
use crate::report::history::History;
use crate::report::join_settings::JoinSettings;
use crate::secrets::hash_queue::HashQueue;
use crate::secrets::key_uses::KeyUses;
use crate::secrets::sealing::KeyReloadReply;

/// Maximum number of an additional tailnet's reads in the queue that all tailnets share: an eighth of
/// that queue. Further ones wait.
const READS_MAX: usize = 512;
/// The same for the first tailnet, which also reads for every request whose tailnet is unknown.
const FIRST_READS_MAX: usize = 3072;

/// Handle to one tailnet of the cluster, from this replica. Cloning is cheap. Only the handle of the
/// first tailnet can administer the cluster, and open the handles of additional tailnets.
#[derive(Clone)]
pub struct Cluster {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) consensus: Arc<dyn Consensus>,
    pub(super) view: Arc<View>,
    /// `None` in the handle of an additional tailnet.
    pub(super) additional: Option<Additional>,
    pub(super) replica: Arc<ThisReplica>,
    pub(super) proposals: Proposals,
    pub(super) audit_queues: AuditQueues,
    pub(super) key_uses: Arc<KeyUses>,
    pub(super) hash_queue: HashQueue,
    change_rate: ChangeRate,
    reads: Semaphore,
    soft: Arc<SoftState>,
    paths: Arc<PathReports>,
    policy: PolicyReader,
    /// Background tasks; they end with the last handle.
    tasks: Tasks,
}

/// Parts that the handles of all tailnets share.
pub(super) struct ThisReplica {
    id: ReplicaId,
    incarnation: u64,
    metrics: ClusterMetrics,
    /// View of the first tailnet, which stores the running time.
    pub(super) first_view: Arc<View>,
    /// States of all tailnets, which a sandbox copies.
    pub(super) machine: Arc<Machine>,
    pub(super) freshness: Freshness,
    caught_up: CaughtUp,
    pub(super) stale_service: Arc<StaleService>,
    pub(super) history: Arc<History>,
    path_links: Arc<PathLinks>,
    pub(super) has_acme_settings: AtomicBool,
    pub(super) join_settings: OnceLock<JoinSettings>,
    /// Directory for the audit records that the log does not accept.
    pub(super) audit_spool: OnceLock<PathBuf>,
    pub(super) key_reloads: OnceLock<mpsc::Sender<KeyReloadReply>>,
    own_config: Reloadable<pb::ConfigSummary>,
    undecided: Reloadable<Undecided>,
    relay_warnings: Reloadable<Vec<Finding>>,
    tls_certificate_expiry: Reloadable<Option<Timestamp>>,
    layout: Reloadable<Option<LayoutStatus>>,
    pub(super) busiest_at_listeners: Reloadable<Vec<Busiest>>,
    alternatives: Reloadable<Option<Alternatives>>,
    pub(super) conflicts: Conflicts,
    /// Term in which this replica leads.
    pub(super) leadership: Reloadable<Option<u64>>,
}

impl ThisReplica {
    pub(super) fn outage(&self, consensus: &dyn Consensus) -> Option<Outage> {
        let yields = self.conflicts.yields().map(|reason| Outage {
            reason,
            duration: Duration::ZERO,
            scope: Scope::Own,
            refuses_requests: false,
        });
        let mut outage = yields.or_else(|| consensus.outage())?;
        if outage.refuses_requests {
            outage.duration = self.stale_service.resumed_age().unwrap_or(outage.duration);
        }
        Some(outage)
    }
}

/// Guard of a map stream that runs on this replica.
pub struct StreamGuard {
    soft: Arc<SoftState>,
    node: NodeId,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.soft.end_stream(self.node);
    }
}

impl Cluster {
    /// Creates the handle for a running consensus layer whose commands `machine` applies.
    pub fn new(
        consensus: Arc<dyn Consensus>,
        machine: Arc<Machine>,
        replica: ReplicaId,
        incarnation: u64,
    ) -> Self {
        let mut tasks = JoinSet::new();
        let metrics = ClusterMetrics::default();
        let replica = Arc::new(ThisReplica {
            id: replica,
            incarnation,
            path_links: Arc::new(PathLinks::new(metrics.clone())),
            metrics,
            first_view: Arc::clone(&machine.first),
            machine: Arc::clone(&machine),
            caught_up: CaughtUp::spawn(Arc::clone(&consensus), &mut tasks),
            freshness: Freshness::spawn(Arc::clone(&consensus), &mut tasks),
            stale_service: Arc::new(StaleService::new()),
            history: Arc::new(History::new()),
            has_acme_settings: AtomicBool::new(false),
            join_settings: OnceLock::new(),
            audit_spool: OnceLock::new(),
            key_reloads: OnceLock::new(),
            own_config: Reloadable::default(),
            undecided: Reloadable::default(),
            relay_warnings: Reloadable::default(),
            tls_certificate_expiry: Reloadable::default(),
            layout: Reloadable::default(),
            busiest_at_listeners: Reloadable::default(),
            alternatives: Reloadable::default(),
            conflicts: Conflicts::default(),
            leadership: Reloadable::default(),
        });
        tasks.spawn(Arc::clone(&replica).watch_leadership(Arc::clone(&consensus)));
        let view = Arc::clone(&machine.first);
        let additional = Some(Additional::new(machine));
        Self::of_tailnet(consensus, view, additional, replica, tasks)
    }

    /// Creates the handle that proposes to `consensus` and reads `view`, with queues of its own.
    pub(super) fn of_tailnet(
        consensus: Arc<dyn Consensus>,
        view: Arc<View>,
        additional: Option<Additional>,
        replica: Arc<ThisReplica>,
        mut tasks: JoinSet<()>,
    ) -> Self {
        let proposals = Proposals::spawn(
            Arc::clone(&consensus),
            &view.log_share,
            replica.metrics.clone(),
            &mut tasks,
        );
        let paths = PathReports::new(
            &consensus,
            &view,
            &replica.path_links,
            replica.id,
            replica.incarnation,
        );
        paths.spawn(proposals.clone(), &mut tasks);
        let inner = Inner {
            paths,
            soft: SoftState::spawn(proposals.clone(), Arc::clone(&view), replica.id, &mut tasks),
            audit_queues: AuditQueues::spawn(&proposals, &mut tasks),
            key_uses: KeyUses::spawn(proposals.clone(), &mut tasks),
            reads: Semaphore::new(if additional.is_some() { FIRST_READS_MAX } else { READS_MAX }),
            consensus,
            view,
            additional,
            replica,
            proposals,
            hash_queue: HashQueue::default(),
            change_rate: ChangeRate::default(),
            policy: PolicyReader::default(),
            tasks: Tasks::new("the cluster", tasks),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Resolves when a background task of this handle ends, which only a fault causes; returns the
    /// fault.
    pub async fn ended(&self) -> String {
        self.inner.tasks.ended().await
    }

    /// Returns the newest state that this replica has applied.
    pub fn state(&self) -> Arc<State> {
        self.inner.view.state()
    }

    /// Returns the log index of [`Self::state`].
    pub fn applied_index(&self) -> u64 {
        self.inner.view.applied_index()
    }

    /// Returns [`Self::state`] and the log index of its last change. [`Self::subscribe`] reports
    /// that index; entries that change nothing only advance [`Self::applied_index`].
    pub fn changed(&self) -> (u64, Arc<State>) {
        self.inner.view.changed()
    }

    /// Waits until [`Self::state`] includes this log index.
    ///
    /// # Cancel safety
    /// Nothing is lost when the caller stops waiting.
    pub async fn wait_applied(&self, index: u64) {
        let mut applied = self.inner.view.applied.clone();
        // The machine owns the sender, and lives as long as the log.
        let _ = applied.wait_for(|at| *at >= index).await;
    }

    /// Returns the outage if a write through this replica does not commit now, or commits in a
    /// cluster that must leave its URL to another one.
    pub fn outage(&self) -> Option<Outage> {
        self.inner.replica.outage(&*self.inner.consensus)
    }

    /// Returns true while proposals and linearizable reads fail at once: this replica has no
    /// leader, or has an outage that others do not have.
    pub fn refuses_requests(&self) -> bool {
        self.inner.consensus.refusal().is_some()
    }

    /// Returns the cluster time, by which every expiry is judged. A wrong clock of this host does
    /// not change it.
    pub fn now(&self) -> Timestamp {
        self.inner.replica.stale_service.correct(self.inner.consensus.now())
    }

    /// Returns a function that reads [`Self::now`].
    pub fn clock(&self) -> impl Fn() -> Timestamp + Send + Sync + use<> {
        let consensus = Arc::clone(&self.inner.consensus);
        let stale_service = Arc::clone(&self.inner.replica.stale_service);
        move || stale_service.correct(consensus.now())
    }

    /// Returns the time of the clocks of an agreeing majority, or else of this replica's clock.
    pub fn clocks(&self) -> Timestamp {
        self.inner.consensus.clocks()
    }

    /// Returns the reason and the remedy if this replica must not serve, because its state differs
    /// from the state of a majority, or because another cluster has the better claim to its URL.
    pub fn halted(&self) -> Option<String> {
        let diverged = self.inner.consensus.halted().map(str::to_owned);
        diverged.or_else(|| self.inner.replica.conflicts.yields())
    }

    /// Proposes a command as the system, and waits until this replica has applied it. Apply checks no
    /// authority and writes no audit record; [`Self::propose_for`] does both.
    ///
    /// # Errors
    /// See [`ProposeError`]; only `Unknown` leaves open whether the change was made.
    ///
    /// # Cancel safety
    /// If the future is dropped, a queued command is discarded; a command already sent to the log
    /// continues.
    pub async fn propose(&self, op: Op) -> Result<pb::Done, ProposeError> {
        let op = self.admit(op, Proposer::System("")).await?;
        self.inner.proposals.propose(op).await
    }

    /// Returns the operation once it may be queued: this replica serves, and the quota has room.
    pub(super) async fn admit(&self, op: Op, proposer: Proposer<'_>) -> Result<Op, ProposeError> {
        if let Some(reason) = self.inner.consensus.refusal() {
            return Err(ProposeError::Unavailable { reason });
        }
        let undecided = self.undecided().get();
        if undecided.has_doubts() {
            crate::undecided::check(&undecided, &self.state(), inner_op(&op))?;
        }
        if self.inner.additional.is_none() {
            let Inner { proposals, change_rate, view, .. } = &*self.inner;
            let rate_max = proposals.charge_reserve(&op, proposer)?;
            Box::pin(change_rate.admit(&op, proposer, rate_max, view, self.metrics())).await?;
        }
        Ok(op)
    }

    /// Returns false while the queue of registrations is full.
    pub fn has_room_for_registrations(&self) -> bool {
        self.inner.proposals.has_room_for_registrations()
    }

    /// Returns a state that includes every change acknowledged on any replica before this call.
    ///
    /// # Errors
    /// If no leader confirms the read in time.
    pub async fn linearizable(&self) -> Result<Arc<State>, ReadError> {
        if self.inner.reads.available_permits() == 0 {
            self.metrics().limit_hit(Limit::Reads);
        }
        let _turn = self.inner.reads.acquire().await;
        let start = Instant::now();
        self.inner.consensus.read_index().await?;
        self.inner.replica.caught_up.confirm(start);
        self.inner.replica.freshness.confirm(start);
        Ok(self.state())
    }

    /// Returns true if this replica has applied everything that was committed when it started, or
    /// when its process last resumed after a freeze.
    pub fn has_caught_up(&self) -> bool {
        self.inner.replica.caught_up.get()
    }

    /// Returns true if this replica had caught up, then stalled, and has not caught up again.
    pub fn has_stalled(&self) -> bool {
        self.inner.replica.caught_up.has_lapsed()
    }

    /// Returns the parsed policy in force in `state`. It is parsed only once, on a blocking thread,
    /// because a long policy takes a while.
    ///
    /// # Cancel safety
    /// Nothing is lost when the caller stops waiting.
    pub async fn policy(&self, state: &State) -> ParsedPolicy {
        self.inner.policy.read(state, self.cpu()).await
    }

    /// Subscribes to changes from now on. A receiver that lags must start again from
    /// [`Self::state`].
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.inner.view.subscribe()
    }

    /// Returns a task that delivers a series of routine changes to the subscribers in fewer, merged
    /// ones. It must run for as long as the subscribers do.
    pub fn merge_routine_changes(&self) -> impl Future<Output = ()> + use<> {
        Arc::clone(&self.inner.view).merge_routine_changes()
    }

    /// Stores a node's report about itself in the background: the newest value of a field wins,
    /// equal values are skipped. A report still queued when the node moves to another replica is
    /// dropped. A report refused because the node only seemed to have moved is stored later if the
    /// node still has a map stream here ([`Self::begin_stream`]).
    pub fn update_node(&self, update: pb::UpdateNode) {
        let known = self.newest_stream(NodeId(update.node_id));
        self.inner.soft.update(pb::UpdateNode {
            replica_id: self.inner.replica.id.0,
            known_stream: Some(known.into()),
            ..update
        });
    }

    /// Returns the reports of [`Self::update_node`] that are not committed yet, the oldest first.
    #[cfg(any(test, feature = "testing"))]
    pub fn pending_reports(&self) -> Vec<pb::UpdateNode> {
        self.inner.soft.pending_reports()
    }

    /// Returns true if a report of [`Self::update_node`] for this node is not committed yet.
    pub fn has_pending_report(&self, node: NodeId) -> bool {
        self.inner.soft.has_pending_report(node)
    }

    /// Returns true if this replica has a report or a map stream of the node that the log lacks.
    pub fn has_uncommitted(&self, node: NodeId) -> bool {
        self.has_pending_report(node) || self.paths().has_uncommitted(node)
    }

    /// Returns the reports of endpoints, home relays and disco keys in this tailnet.
    pub fn paths(&self) -> &Arc<PathReports> {
        &self.inner.paths
    }

    /// Returns the exchange of all tailnets' path reports with other replicas.
    pub fn path_links(&self) -> &Arc<PathLinks> {
        &self.inner.replica.path_links
    }

    /// Registers a map stream of the node on this replica until the guard is dropped.
    pub fn begin_stream(&self, node: NodeId) -> StreamGuard {
        self.inner.soft.begin_stream(node);
        StreamGuard { soft: Arc::clone(&self.inner.soft), node }
    }

    /// Returns the number of the node's newest map stream that this replica has applied; zero for
    /// none.
    pub fn newest_stream(&self, node: NodeId) -> MapStreamNo {
        let state = self.state();
        state.map_stream(node).map(|stream| stream.no).unwrap_or_default()
    }

    /// Records that the node's map stream runs on this replica. Refused if a map stream newer than
    /// `known` runs on another replica. `process` identifies the running client; 0 if unknown.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn record_stream(
        &self,
        node: NodeId,
        known: MapStreamNo,
        process: u64,
    ) -> Result<MapStreamNo, ProposeError> {
        let op = Op::OpenMapStream(pb::OpenMapStream {
            node_id: node.0,
            replica_id: self.inner.replica.id.0,
            incarnation: self.inner.replica.incarnation,
            known: Some(known.into()),
            process,
        });
        let done = self.propose(op).await?;
        Ok(done.stream_no.unwrap_or_default().into())
    }

    /// Records in the background that this map stream has ended; a newer map stream of the node is
    /// not affected.
    pub fn record_stream_end(&self, node: NodeId, no: MapStreamNo) {
        self.inner.soft.close(node, no);
    }

    /// Returns the cluster status as seen by this replica.
    pub fn status(&self) -> Status {
        self.inner.consensus.status()
    }

    /// Returns the summary of this replica's configuration. The report contains it also while the
    /// cluster cannot store it.
    pub fn own_config(&self) -> &Reloadable<pb::ConfigSummary> {
        &self.inner.replica.own_config
    }

    /// Returns the values that this replica's configuration does not decide.
    pub fn undecided(&self) -> &Reloadable<Undecided> {
        &self.inner.replica.undecided
    }

    /// Returns the earliest expiry of this replica's certificate files, for the report.
    pub fn tls_certificate_expiry(&self) -> &Reloadable<Option<Timestamp>> {
        &self.inner.replica.tls_certificate_expiry
    }

    /// Returns the way in which clients reach the cluster, for the report.
    pub fn layout(&self) -> &Reloadable<Option<LayoutStatus>> {
        &self.inner.replica.layout
    }

    /// Returns this replica's warnings about the announced relay and STUN addresses, for the report.
    pub fn relay_warnings(&self) -> &Reloadable<Vec<Finding>> {
        &self.inner.replica.relay_warnings
    }

    /// Returns the addresses to which clients can move. They are set only during an outage, and only
    /// if no load balancer moves the clients.
    pub fn alternatives(&self) -> &Reloadable<Option<Alternatives>> {
        &self.inner.replica.alternatives
    }

    /// Returns the share of this tailnet in the processors. The first tailnet has no limit.
    pub fn cpu(&self) -> &CpuShare {
        &self.inner.view.cpu
    }

    /// Returns the counters of this handle.
    pub fn metrics(&self) -> &ClusterMetrics {
        self.inner.proposals.metrics()
    }

    /// Returns the id of this replica.
    pub fn replica_id(&self) -> ReplicaId {
        self.inner.replica.id
    }

    /// Returns the boot counter of this replica.
    pub fn incarnation(&self) -> u64 {
        self.inner.replica.incarnation
    }
}
