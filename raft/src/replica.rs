//! Handle of a running replica: proposals, reads, status, administration and shutdown.

mod acknowledgements;
mod admin;
pub(crate) mod connection;
mod listener;
mod observe;
mod open;
pub(crate) mod preflight;
mod service;
mod silence;
mod start;
mod stop;
mod verify;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_machine::Timestamp;
use hydrascale_peer_proto::raft::v1::proposal::Body;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub use self::acknowledgements::Acknowledgements;
use self::stop::Inner;
use crate::counters::ReplicaMetrics;
use crate::membership::bootstrap::{bootstrap, formed};
use crate::membership::init::init_cluster;
use crate::membership::join::join;
use crate::membership::rejoin::rejoin;
use crate::replication::messages::{MessageHandler, SendMessagesError, send_messages};
use crate::socket::Accept;
use crate::{
    BootstrapError, BootstrapOutcome, Fatal, InitError, Introducer, JoinError, JoinToken, Lineage,
    ProposeError, Proposed, ReadError, Repair, ReplicaConfig, ReplicaId, StartError, StateMachine,
    Status,
};

/// Handle of a running replica. Clones are cheap and share the replica; dropping the last one stops
/// it without a clean shutdown.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<Inner>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("id", &self.id()).finish_non_exhaustive()
    }
}

impl Replica {
    /// Initialises a new cluster in an empty data directory, with this replica as its only voter,
    /// id
    /// 1. Opens no listener and starts no task. Returns the cluster's id.
    ///
    /// # Errors
    /// The directory is in use or cannot be written. A directory that is in use is not changed. The
    /// next `init` or join continues or removes an interrupted attempt.
    pub fn init_cluster(config: &ReplicaConfig) -> Result<String, InitError> {
        init_cluster(config, 0)
    }

    /// Returns true if the data directory belongs to a replica, created by [`Self::init_cluster`]
    /// or [`Self::join_cluster`].
    ///
    /// # Errors
    /// The directory contains an identity that cannot be read.
    pub fn is_initialised(data_dir: &Path) -> Result<bool, StartError> {
        Ok(Self::cluster_of(data_dir)?.is_some())
    }

    /// Returns the id of the cluster that the data directory belongs to, if any.
    ///
    /// # Errors
    /// The directory contains an identity that cannot be read.
    pub fn cluster_of(data_dir: &Path) -> Result<Option<String>, StartError> {
        open::cluster_of(data_dir)
    }

    /// Joins a cluster with a join token: requests an id and a certificate from the cluster and
    /// stores both in the empty data directory. The private key never leaves the directory. After a
    /// failure, another call with the same token continues the join. Returns the replica's id.
    ///
    /// # Errors
    /// The directory is in use, the cluster rejects the token, or no replica responds.
    pub async fn join_cluster(
        config: &ReplicaConfig,
        token: &JoinToken,
    ) -> Result<ReplicaId, JoinError> {
        join(config, token, 0).await
    }

    /// Gets a new id for a replica whose data is damaged or lost, in place of its old one. The next
    /// [`Self::start`] sets the old data aside. Waits without a time limit while the other replicas
    /// have no quorum; `listener` is the replica's peer listener.
    ///
    /// # Errors
    /// Repairs are off, the replica cannot prove its old id, or the cluster refuses it.
    ///
    /// # Cancel safety
    /// Another call continues where this one stopped.
    pub async fn rejoin_cluster(
        config: &ReplicaConfig,
        listener: &TcpListener,
    ) -> Result<ReplicaId, JoinError> {
        rejoin(config, listener).await
    }

    /// Returns the damage that this replica has found in its store.
    pub fn damage(&self) -> Option<&str> {
        self.inner.core.damage.get().map(String::as_str)
    }

    /// Returns the newest repairs, the oldest first.
    pub fn repairs(&self) -> Vec<Repair> {
        self.inner.core.records.load().repairs().map(Repair::of).collect()
    }

    /// Forms a cluster with other replicas that have empty data directories, as configured in
    /// [`ReplicaConfig::bootstrap`], or joins the cluster that they have formed. `listener` is the
    /// one to pass to [`Self::start`] afterwards. Waits for the other replicas without a time
    /// limit.
    ///
    /// # Errors
    /// The directory is in use, or the existing cluster rejects this replica.
    ///
    /// # Cancel safety
    /// Another call continues where this one stopped.
    pub async fn bootstrap_cluster(
        config: &ReplicaConfig,
        listener: &TcpListener,
    ) -> Result<BootstrapOutcome, BootstrapError> {
        bootstrap(config, listener).await
    }

    /// Waits until most of the expected replicas of a cluster formed by [`Self::bootstrap_cluster`]
    /// have joined. Returns at once for any other cluster.
    pub async fn formed(&self) {
        formed(&self.inner.core).await;
    }

    /// Opens the store, loads the state machine, serves other replicas on `listener`, and then
    /// starts consensus.
    ///
    /// # Errors
    /// The directory belongs to no cluster or to another one, or the store cannot be opened.
    pub async fn start(
        config: ReplicaConfig,
        listener: TcpListener,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        Self::start_on(config, Box::new(listener), machine).await
    }

    pub(crate) async fn start_on(
        config: ReplicaConfig,
        listener: Box<dyn Accept>,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        let inner = start::start(config, listener, machine).await?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Starts a replica like [`Self::start`], on a simulated disk and network.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn start_simulated(
        config: ReplicaConfig,
        disk: Arc<dyn crate::log::engine::Engine>,
        transport: Arc<dyn crate::replication::network::Transport>,
        serve: impl FnOnce(connection::Connections),
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        let inner = start::start_simulated(config, disk, transport, serve, machine).await?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Proposes a command, through the leader if this replica does not lead, and waits until this
    /// replica has applied it. Retries across leader changes until the configured timeout; the
    /// command is applied at most once, however often it is sent.
    ///
    /// # Errors
    /// [`ProposeError::is_outcome_unknown`] returns true if the command may still be applied.
    ///
    /// # Cancel safety
    /// A dropped call may or may not have proposed the command.
    pub async fn propose(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        self.propose_traced(command, FEATURE_LEVELS.min, "").await
    }

    /// Proposes a command like [`Self::propose`]. Rejects it while the cluster's feature level is
    /// below `level`. Passes a W3C `traceparent` to the leader's span.
    ///
    /// # Errors
    /// See [`Self::propose`].
    pub async fn propose_traced(
        &self,
        command: Bytes,
        level: u32,
        traceparent: &str,
    ) -> Result<Proposed, ProposeError> {
        self.inner.core.propose(Body::Command(command), level, traceparent).await
    }

    /// Returns a log index that covers everything acknowledged by any replica before this call.
    /// This replica has applied that index on return, so that a local read is linearizable.
    /// Concurrent calls share one request to the leader.
    ///
    /// # Errors
    /// No leader confirmed the read in time, or this replica is too far behind.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        self.inner.core.read_index().await
    }

    /// Returns the time since the last proof of a working leader; near zero in a healthy cluster.
    pub fn time_without_leader(&self) -> Duration {
        self.inner.core.time_without_leader()
    }

    /// Returns the outage if a write through this replica does not commit now. Readiness, the
    /// hand-off of clients and the status all follow from it.
    pub fn outage(&self) -> Option<crate::Outage> {
        self.inner.core.outage()
    }

    /// Returns the reason for which proposals and reads fail at once
    /// ([`crate::Outage::refuses_requests`]). It is cheap enough for each request.
    pub fn refusal(&self) -> Option<String> {
        self.inner.core.refusal()
    }

    /// Returns [`Status::is_short_of_space`] of the current status. Commands still commit then, so
    /// the caller should propose only essential ones.
    pub fn is_short_of_space(&self) -> bool {
        self.inner.core.disk.is_cluster_short()
    }

    /// Returns the cluster time: the time by which expiries must be judged. A step of one clock does
    /// not move it by more than [`crate::CLOCK_TOLERANCE`], and it is never before the time of an
    /// applied command.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_unix_ms(self.inner.core.time.now_ms())
    }

    /// Returns the time of the clocks of an agreeing majority, or else of this replica's clock. An
    /// operator may set the cluster time to it.
    pub fn clocks(&self) -> Timestamp {
        Timestamp::from_unix_ms(self.inner.core.clocks_ms())
    }

    /// Returns the reason and the remedy if this replica must not serve, because its state differs
    /// from the state of a majority, or while the other replicas have another history.
    pub fn halted(&self) -> Option<&str> {
        self.inner.core.halted()
    }

    /// Returns the reason if this replica has joined, but the cluster has not admitted it yet.
    pub fn not_admitted(&self) -> Option<Arc<String>> {
        self.inner.core.not_admitted.load_full()
    }

    /// Stores that the data directory went back in time, which the application's state has shown,
    /// and makes [`Self::fatal`] resolve. Blocks for one sync of the disk.
    pub fn refuse_dir(&self) {
        self.inner.core.pool.incarnations().refuse_own();
    }

    /// Waits until this replica has applied log index `index`.
    ///
    /// # Errors
    /// [`ReadError::Behind`] after `timeout`.
    pub async fn wait_applied(&self, index: u64, timeout: Duration) -> Result<(), ReadError> {
        self.inner.core.wait_applied(index, timeout).await
    }

    /// Returns the status of the replica and the cluster, updated at every change of role, leader
    /// or membership and several times per second; on an idle replica, once per second.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.inner.core.status.subscribe()
    }

    /// Returns this replica's id.
    pub fn id(&self) -> ReplicaId {
        ReplicaId(self.inner.core.id())
    }

    /// Returns the cluster's id (UUID).
    pub fn cluster_id(&self) -> &str {
        &self.inner.core.identity.cluster_id
    }

    /// Returns the number of starts of this replica; durable, grows by one at each start.
    pub fn incarnation(&self) -> u64 {
        self.inner.core.incarnation
    }

    /// Resolves when the replica cannot continue; the process must exit.
    pub async fn fatal(&self) -> Fatal {
        self.inner.core.fatal.wait().await
    }

    /// Transfers leadership if this replica leads (with a timeout), stops serving, and closes the
    /// store. Another call waits for the same shutdown.
    pub async fn shutdown(&self) {
        self.inner.shutdown().await;
    }

    /// Stops at once, without transferring leadership, like a crash.
    pub async fn abort(&self) {
        self.inner.abort().await;
    }

    /// Streams application messages to `to`, in order, until `messages` ends. Reads the first
    /// message once the connection is open, and never reads further ahead of the receiver than one
    /// flow-control window.
    ///
    /// # Errors
    /// The connection cannot be opened or fails, or the receiver does not accept application
    /// messages yet.
    ///
    /// # Cancel safety
    /// A dropped call ends the stream.
    pub async fn send_messages(
        &self,
        to: ReplicaId,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<(), SendMessagesError> {
        send_messages(&self.inner.core.pool, to, messages).await
    }

    /// Returns the [`MessageHandler::answer`] of `to`. Each message can have up to 7 MiB. The caller
    /// limits the time.
    ///
    /// # Errors
    /// The connection fails, or the receiver takes no questions.
    pub async fn ask(&self, to: ReplicaId, question: Bytes) -> Result<Bytes, SendMessagesError> {
        crate::replication::messages::ask(&self.inner.core.pool, to, question).await
    }

    /// Sets the receiver of the application messages that other replicas send with
    /// [`Self::send_messages`]. Returns false if a receiver is already set; the first one stays.
    pub fn set_message_handler(&self, handler: Arc<dyn MessageHandler>) -> bool {
        self.inner.core.message_handler.set(handler).is_ok()
    }

    /// Sets the function that answers [`crate::ask_introduction`], unless one is set. It must not own
    /// this replica.
    pub fn set_introducer(&self, introducer: Introducer) {
        self.inner.core.introducer.get_or_init(|| introducer);
    }

    /// Returns when and from what the cluster was created.
    pub fn lineage(&self) -> Lineage {
        let records = self.inner.core.records.load();
        Lineage {
            created_at_ms: records.cluster().map(|cluster| cluster.created_at_ms),
            origins: records.origin().cluster_ids.clone(),
            forks: records.origin().forks.clone(),
            former_addrs: records.origin().addrs.clone(),
            is_isolated: records.origin().is_isolated,
        }
    }

    /// Returns the [`MessageHandler::counter`] of this replica, or of another one at its last
    /// response to a probe.
    pub fn application_counter(&self, of: ReplicaId) -> Option<u64> {
        let core = &self.inner.core;
        match of == self.id() {
            true => core.message_handler.get().map(|handler| handler.counter()),
            false => core.probes.last(of.0).map(|answer| answer.application_counter),
        }
    }

    /// Returns the current values of the counters.
    pub fn metrics(&self) -> ReplicaMetrics {
        self.inner.core.counters.snapshot()
    }

    /// Returns the internal parts, for tests that make them fail.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn core(&self) -> &crate::replication::core::Core {
        &self.inner.core
    }
}
