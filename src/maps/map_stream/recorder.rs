//! Keeps the cluster's records of the map streams of this replica correct: one task compares the
//! open streams with the replicated state and proposes the differences.
//!
//! It compares states and not events: a lost answer, a replica that was declared dead for a while,
//! and a proposal applied after its stream has ended all show as a difference.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{Cluster, ProposeError};
use hydrascale_runtime::tasks::joined;
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{MapStream, MapStreamNo, State};
use hydrascale_types::{NodeId, ReplicaId};
use tokio::task::JoinSet;

use super::duplicates::is_client_running;
use super::metrics::{Bound, MapMetrics};
use super::registry::{OpenStream, Registry};
use crate::c2n::C2n;

/// Interval of comparisons. Started and ended streams are checked at once.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of records being proposed: part of the proposal queue, so that a burst of clients
/// leaves room for its registrations. The rest follows as these complete.
const PENDING_RECORDS_MAX: usize = 1024;
/// Maximum number of clients that are checked at once. The rest follows at the next comparison.
const CHECKS_MAX: usize = 256;

/// Action required for the stream record of one node.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// None: the record is correct, or cannot be corrected now.
    Nothing,
    /// Record the stream; the argument is the newest recorded stream known.
    Open(MapStreamNo),
    /// Another client process has a later stream elsewhere: record this one if its client runs.
    Check,
    /// Record that this stream has ended.
    Close(MapStreamNo),
}

/// Identity of this replica.
#[derive(Clone, Copy)]
struct ThisReplica {
    replica: ReplicaId,
    incarnation: u64,
}

impl ThisReplica {
    fn owns(self, stream: &MapStream) -> bool {
        stream.replica == self.replica && stream.incarnation == self.incarnation
    }

    /// Returns true if the cluster accepts stream records of this replica: after its announcement,
    /// and unless it is declared dead.
    fn is_up(self, state: &State) -> bool {
        state.replica(self.replica).is_some_and(|replica| {
            replica.incarnation == self.incarnation && replica.down_since.is_none()
        })
    }

    /// Returns the action for a node, given its stream on this replica, if any, and the state.
    fn decide(self, state: &State, node: NodeId, stream: Option<&OpenStream>) -> Step {
        let recorded = state.map_stream(node);
        let Some(stream) = stream else {
            let left = recorded.filter(|left| self.owns(left) && left.closed_at.is_none());
            return left.map_or(Step::Nothing, |left| Step::Close(left.no));
        };
        if stream.opening || !self.is_up(state) || state.node(node).is_none() {
            return Step::Nothing;
        }
        match recorded {
            // The record of this stream, or of a later one on another replica.
            Some(newer) if newer.no > stream.known && state.is_stream_open(newer) => {
                match !self.owns(newer) && newer.processes.is_other(stream.process) {
                    true => Step::Check,
                    false => Step::Nothing,
                }
            }
            Some(older) => Step::Open(stream.known.max(older.no)),
            None => Step::Open(stream.known),
        }
    }
}

/// Result of an attempt to record a stream.
struct OpenResult {
    node: NodeId,
    stream: u64,
    result: Result<MapStreamNo, ProposeError>,
}

/// Result of [`Step::Check`].
struct CheckResult {
    node: NodeId,
    stream: u64,
    is_running: bool,
}

pub(super) struct Recorder {
    cluster: Cluster,
    registry: Arc<Registry>,
    c2n: Arc<C2n>,
    metrics: MapMetrics,
    this_replica: ThisReplica,
    /// Nodes to check.
    due: BTreeSet<NodeId>,
    openings: JoinSet<OpenResult>,
    checks: JoinSet<CheckResult>,
    /// Nodes in `checks`.
    checked: BTreeSet<NodeId>,
    /// State of the last comparison; `None` if the next one must include all records.
    compared: Option<Arc<State>>,
}

impl Recorder {
    pub(super) fn new(
        cluster: Cluster,
        registry: Arc<Registry>,
        c2n: Arc<C2n>,
        metrics: MapMetrics,
    ) -> Self {
        let this_replica =
            ThisReplica { replica: cluster.replica_id(), incarnation: cluster.incarnation() };
        Self {
            cluster,
            registry,
            c2n,
            metrics,
            this_replica,
            due: BTreeSet::new(),
            openings: JoinSet::new(),
            checks: JoinSet::new(),
            checked: BTreeSet::new(),
            compared: None,
        }
    }

    pub(super) async fn run(mut self) {
        let mut ticks = ticks(COMPARE_INTERVAL);
        loop {
            tokio::select! {
                changed = self.registry.changed() => self.due.extend(changed),
                Some(opened) = self.openings.join_next() => {
                    if let Some(opened) = joined(opened) {
                        self.handle_result(opened);
                    }
                }
                Some(checked) = self.checks.join_next() => {
                    if let Some(checked) = joined(checked) {
                        self.handle_check(&checked);
                    }
                }
                _ = ticks.tick() => self.compare(),
            }
            self.process_due_nodes();
        }
    }

    /// Schedules a check of the nodes whose records have changed since the last comparison; if these
    /// are not known, of every node that has a stream here or is recorded to have one.
    fn compare(&mut self) {
        let state = self.cluster.state();
        let compared = self.compared.replace(Arc::clone(&state));
        if let Some(changed) =
            compared.and_then(|earlier| state.map_streams_changed_since(&earlier))
        {
            return self.due.extend(changed);
        }
        self.due.extend(self.registry.nodes());
        self.due.extend(state.nodes_on(self.this_replica.replica));
    }

    fn handle_result(&mut self, opened: OpenResult) {
        let OpenResult { node, stream, result } = opened;
        self.registry.set_opening(node, stream, false);
        match result {
            // The stream may have ended meanwhile.
            Ok(_) => {
                self.due.insert(node);
            }
            // The next comparison finds the remaining actions.
            Err(error) => {
                tracing::debug!(node.id = node.0, %error, "map stream not recorded; retrying");
                self.compared = None;
            }
        }
    }

    fn process_due_nodes(&mut self) {
        let state = self.cluster.state();
        while self.openings.len() < PENDING_RECORDS_MAX
            && let Some(node) = self.due.pop_first()
        {
            let stream = self.registry.stream(node);
            match self.this_replica.decide(&state, node, stream.as_ref()) {
                Step::Nothing => {}
                Step::Open(known) => {
                    if let Some(stream) = stream {
                        self.open(node, &stream, known);
                    }
                }
                Step::Check => {
                    if let Some(stream) = stream {
                        self.check(&state, node, stream.number);
                    }
                }
                Step::Close(no) => self.cluster.record_stream_end(node, no),
            }
        }
        if !self.due.is_empty() {
            self.metrics.bound_hit(Bound::Openings);
        }
    }

    fn check(&mut self, state: &State, node: NodeId, stream: u64) {
        let row = state.node(node).filter(|_| self.checks.len() < CHECKS_MAX);
        let Some(row) = row.cloned().filter(|_| self.checked.insert(node)) else {
            return;
        };
        let c2n = Arc::clone(&self.c2n);
        self.checks.spawn(async move {
            let is_running = is_client_running(&c2n, &row).await;
            CheckResult { node, stream, is_running }
        });
    }

    /// Takes the record back for a client that runs. If the other one runs too, its replica does the
    /// same, and the state shows two processes that take turns.
    fn handle_check(&mut self, result: &CheckResult) {
        self.checked.remove(&result.node);
        self.compared = None;
        let stream = self.registry.stream(result.node).filter(|stream| {
            result.is_running && stream.number == result.stream && !stream.opening
        });
        if let Some(stream) = stream {
            self.open(result.node, &stream, self.cluster.newest_stream(result.node));
        }
    }

    fn open(&mut self, node: NodeId, stream: &OpenStream, known: MapStreamNo) {
        let (stream, process) = (stream.number, stream.process);
        self.registry.set_opening(node, stream, true);
        let cluster = self.cluster.clone();
        self.openings.spawn(async move {
            let result = cluster.record_stream(node, known, process).await;
            OpenResult { node, stream, result }
        });
    }
}
