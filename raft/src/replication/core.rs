//! State and functions shared by all parts of a running replica.

mod activity;
mod backpressure;
mod checks;
mod clock;
mod disk;
mod divergence;
pub(crate) mod elections;
mod exclusion;
mod failover;
pub(crate) mod health;
mod heartbeats;
mod outages;
pub(crate) mod probe;
pub(crate) mod propose;
pub(crate) mod read;
mod roles;
mod search;
mod snapshots;
mod transfers;
mod window;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use hydrascale_machine::{ReplicaId, ReplicaNames, StateMachine};
use openraft::alias::StoredMembershipOf;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::{Raft, ServerState, TokioInstant};
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::activity::Activity;
pub(crate) use self::checks::check_health;
pub(crate) use self::disk::{Disk, watch_disk};
pub(crate) use self::divergence::{Divergence, VERSION};
pub(crate) use self::failover::watch_leader;
pub(crate) use self::heartbeats::keep_heartbeats;
pub(crate) use self::probe::{Probes, probe};
pub(crate) use self::propose::{AdminDenied, Appended};
pub(crate) use self::read::{QUEUE as READ_QUEUE, ReadIndexResult, ReadRequest, serve_reads};
pub(crate) use self::search::search_members;
pub(crate) use self::snapshots::{take_snapshots, verify_snapshots};
pub(crate) use self::window::{IN_FLIGHT_MAX, Window};
use crate::cluster_time::ClusterTime;
use crate::counters::Counters;
use crate::fatal_slot::FatalSlot;
use crate::log::apply_monitor::ApplyMonitor;
use crate::log::digest::Digests;
use crate::log::machine_store::MachineStore;
use crate::log::proposer_spans::ProposerSpans;
use crate::log::records::ClusterRecords;
use crate::log::snapshot::SnapshotStore;
use crate::log::starts::Starts;
use crate::log::type_config::{Member, TypeConfig};
use crate::membership::leadership::LeaderPreferences;
use crate::replication::network::{ConnectionPool, Guard, Inbound, LeaderContact, RemovedReplicas};
use crate::timing::{Timing, now};
use crate::trust::identity::{DataDir, Identity};
use crate::trust::tls::{Credentials, Tls};
use crate::{Introducer, MessageHandler, ReadError, ReplicaConfig, SetupSource, Status};

/// The consensus core on this crate's storage.
pub(crate) type Consensus = Raft<TypeConfig, MachineStore>;

/// Role, leader and membership, as openraft reports them.
pub(crate) type ServerMetrics = RaftServerMetrics<TypeConfig>;

/// Parts of a running replica.
pub(crate) struct Core {
    pub(crate) identity: Identity,
    pub(crate) incarnation: u64,
    pub(crate) config: ReplicaConfig,
    pub(crate) timing: Timing,
    pub(crate) dir: DataDir,
    pub(crate) raft: Consensus,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) records: Arc<ArcSwap<ClusterRecords>>,
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) digests: Arc<Digests>,
    /// Tracks the entry that is being applied.
    pub(crate) apply_monitor: Arc<ApplyMonitor>,
    /// Spans in which the leader applies proposals.
    pub(crate) proposer_spans: Arc<ProposerSpans>,
    pub(crate) divergence: Divergence,
    pub(crate) starts: Arc<Starts>,
    /// Emptied when the replica stops, so that the database can be closed.
    pub(crate) snapshots: ArcSwapOption<SnapshotStore>,
    /// Notified when another replica has not accepted the current snapshot.
    pub(crate) snapshot_failed: Arc<Notify>,
    /// TLS configuration of new connections, in both directions.
    pub(crate) tls: Tls,
    pub(crate) credentials: ArcSwap<Credentials>,
    pub(crate) pool: ConnectionPool,
    pub(crate) guard: Guard,
    pub(crate) removed_replicas: RemovedReplicas,
    pub(crate) contact: LeaderContact,
    /// True while this leader lacks a quorum and sends no heartbeats.
    pub(crate) is_quiet: AtomicBool,
    pub(crate) election_pauses: elections::ElectionPauses,
    /// Absent leader that has refused a connection or has not answered a probe.
    pub(crate) unresponsive: watch::Sender<Option<u64>>,
    pub(crate) inbound: Inbound,
    pub(crate) arrivals: transfers::Arrivals,
    pub(crate) activity: Activity,
    pub(crate) probes: Probes,
    pub(crate) health: parking_lot::Mutex<health::Health>,
    pub(crate) leader_preferences: parking_lot::Mutex<LeaderPreferences>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) fatal: FatalSlot,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) disk: Disk,
    /// Damage that was found in the store while the replica ran.
    pub(crate) damage: OnceLock<String>,
    pub(crate) window: Window,
    pub(crate) backpressure: backpressure::Backpressure,
    pub(crate) reads: mpsc::Sender<ReadRequest>,
    /// Lock of the leader that makes membership decisions and changes one at a time.
    pub(crate) membership: tokio::sync::Mutex<()>,
    pub(crate) stopping: CancellationToken,
    /// Reason why the last request for admission failed, until the replica is a member.
    pub(crate) not_admitted: ArcSwapOption<String>,
    /// Receiver of application messages, once the application has set it.
    pub(crate) message_handler: OnceLock<Arc<dyn MessageHandler>>,
    /// Receiver of the requests for a preflight check.
    pub(crate) preflight_queue: OnceLock<super::preflight::PreflightQueue>,
    pub(crate) introducer: OnceLock<Introducer>,
    pub(crate) setup_source: OnceLock<SetupSource>,
}

impl Core {
    /// Returns this replica's id.
    pub(crate) fn id(&self) -> u64 {
        self.identity.replica_id
    }

    /// Returns the leader, if this replica knows one.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        leader.filter(|_| self.divergence.halted().is_none())
    }

    /// Returns the membership in force, committed or not.
    pub(crate) fn effective_membership(&self) -> Arc<StoredMembershipOf<TypeConfig>> {
        Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Returns a member's name and address.
    pub(crate) fn member(&self, id: u64) -> Option<Member> {
        self.effective_membership().membership().get_node(&id).cloned()
    }

    /// Returns the names of the members.
    pub(crate) fn names(&self) -> ReplicaNames {
        let stored = self.effective_membership();
        let members = stored.membership().nodes();
        ReplicaNames::new(members.map(|(id, member)| (ReplicaId(*id), member.name.as_str())))
    }

    /// Waits until this replica has applied log index `index`.
    pub(crate) async fn wait_applied(
        &self,
        index: u64,
        timeout: Duration,
    ) -> Result<(), ReadError> {
        let mut applied = self.applied.clone();
        let reached = tokio::time::timeout(timeout, applied.wait_for(|at| *at >= index)).await;
        match reached {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ReadError::Stopped),
            Err(_) => Err(ReadError::Behind { applied: *self.applied.borrow(), needed: index }),
        }
    }

    /// Waits for another leader than `than`, but only briefly: the known leader may be outdated.
    pub(crate) async fn await_other_leader(&self, than: Option<u64>, timeout: Duration) {
        let timeout = timeout.min(self.timing.retry());
        let until = tokio::time::Instant::now() + timeout;
        let other =
            |now: &ServerMetrics| now.current_leader.is_some() && now.current_leader != than;
        if self.wait_server(other, timeout).await.is_none() || self.leader().is_none() {
            // When consensus has ended, `wait_server` returns at once, and the metrics of a halted
            // replica still name its last leader. A caller that retries in a loop must pause anyway.
            tokio::time::sleep_until(until).await;
        }
    }

    /// Waits until a replica other than `asked` becomes leader. Callers use it to abandon a request
    /// to a leader that stopped responding before the connection times out.
    pub(crate) async fn leader_replaced(&self, asked: u64) {
        let known = self.leader();
        let replaced = |now: &ServerMetrics| {
            now.current_leader.is_some()
                && now.current_leader != known
                && now.current_leader != Some(asked)
        };
        let mut server = self.raft.server_metrics();
        while !replaced(&server.borrow_and_update()) {
            // Consensus has ended, so this replica will not learn of a leader.
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns a copy of all metrics of consensus: the original is locked while borrowed.
    pub(crate) fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// Waits until role, leader and membership match `wanted`. Returns `None` after the timeout,
    /// and at once if consensus has ended.
    pub(crate) async fn wait_server(
        &self,
        wanted: impl Fn(&ServerMetrics) -> bool,
        timeout: Duration,
    ) -> Option<ServerMetrics> {
        let mut server = self.raft.server_metrics();
        let waiting = async {
            loop {
                let now = server.borrow_and_update().clone();
                if wanted(&now) {
                    return Some(now);
                }
                server.changed().await.ok()?;
            }
        };
        tokio::time::timeout(timeout, waiting).await.ok().flatten()
    }

    /// Returns the time since the last proof of a working leader.
    pub(crate) fn time_without_leader(&self) -> Duration {
        now().saturating_duration_since(self.leader_contact())
    }

    /// Returns the time since the last proof of a working leader if it exceeds the duration of an
    /// election.
    pub(crate) fn lacks_leader(&self) -> Option<Duration> {
        let without = self.time_without_leader();
        let is_halted = self.divergence.halted().is_some();
        let limit = self.timing.leaderless_after() + self.allowance();
        (without > limit || is_halted).then_some(without)
    }

    /// Returns the time of the last proof of a working leader.
    pub(crate) fn leader_contact(&self) -> Instant {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.state != ServerState::Leader {
            return self.contact.last();
        }
        // A leader that was just elected has the votes of a quorum, but no acknowledgements yet.
        let alone = metrics.membership_config.voter_ids().count() <= 1;
        let acked = metrics.last_quorum_acked.map(|at| std_instant(*at));
        if alone { now() } else { acked.unwrap_or_else(|| self.contact.last()) }
    }
}

fn std_instant(at: TokioInstant) -> Instant {
    let now = now();
    now.checked_sub(at.elapsed()).unwrap_or(now)
}
