//! Replicated state machine on the storage engine: implements openraft's state machine with
//! [`crate::StateMachine`], the cluster's records and the deduplication table.
//!
//! Entries are applied in chunks. Each chunk's effects, its outcomes and its position in the log
//! are written in one batch, so that a crash leaves all of it or nothing, and lost entries are
//! replayed from the log. Readers and proposers see a chunk only after its batch was written.

mod chunk;
pub(crate) mod install;
#[cfg(test)]
mod tests;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use hydrascale_machine::{ApplyContext, LevelError, Levels, MachineError};
use hydrascale_peer_proto::raft::v1::{Admin, Proposal, admin, proposal};
use hydrascale_runtime::chain;
use openraft::EntryPayload;
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use prost::Message;
use tokio::sync::watch;
use tracing::Span;

use self::chunk::Chunk;
use crate::cluster_time::ClusterTime;
use crate::counters::Counters;
use crate::fatal::{IoErrorHandler, stopped};
use crate::log::apply_monitor::ApplyMonitor;
use crate::log::codec::{Entry, LogId, SnapshotMeta, StoredMembership};
use crate::log::dedup::{DedupDecision, LEAP_MS, client_id};
use crate::log::digest::Digests;
use crate::log::engine::{Engine, Read, Table};
use crate::log::load::{self, Loaded, Position};
use crate::log::log_store::log_behind;
use crate::log::meta;
use crate::log::proposer_spans::ProposerSpans;
use crate::log::records::ClusterRecords;
use crate::log::snapshot::{SnapshotBuilder, SnapshotFile, SnapshotStore};
use crate::log::starts::Starts;
use crate::log::type_config::{Command, Response, TypeConfig};
use crate::log::unfinished_entry::UnfinishedEntry;
use crate::timing::now;
use crate::{CLOCK_TOLERANCE, RowWrite, StateMachine, WallClock, blocking};

/// Time after which a backlog of entries lets the other tasks of the thread run, such as heartbeats.
const TURN_MAX: Duration = Duration::from_millis(20);

/// Implementation of openraft's state machine. One task owns it and applies the log through it.
pub(crate) struct MachineStore {
    engine: Arc<dyn Engine>,
    machine: Arc<dyn StateMachine>,
    snapshots: Arc<SnapshotStore>,
    loaded: Loaded,
    levels: Levels,
    published: Published,
    fatal: IoErrorHandler,
    counters: Arc<Counters>,
}

/// Applied state that other tasks read. It changes only after the batch was written.
#[derive(Clone)]
pub(crate) struct Published {
    /// Index of the last applied entry, 0 before the first.
    pub(crate) applied: Arc<watch::Sender<u64>>,
    /// Records about the cluster itself.
    pub(crate) records: Arc<ArcSwap<ClusterRecords>>,
    /// Cluster time, which follows the replicated time.
    pub(crate) time: Arc<ClusterTime>,
    /// Digests of the state after the newest entries.
    pub(crate) digests: Arc<Digests>,
    /// Tracks the entry that is being applied.
    pub(crate) apply_monitor: Arc<ApplyMonitor>,
    /// Spans in which the leader applies proposals.
    pub(crate) proposer_spans: Arc<ProposerSpans>,
    /// Starts of this directory and of other replicas; they are stored with the applied entries.
    pub(crate) starts: Arc<Starts>,
}

impl Published {
    /// Creates the values of a replica that has loaded nothing yet.
    pub(crate) fn new(clock: WallClock, starts: Starts) -> Self {
        Self {
            applied: Arc::new(watch::Sender::new(0)),
            records: Arc::default(),
            time: Arc::new(ClusterTime::new(clock)),
            digests: Arc::default(),
            apply_monitor: Arc::default(),
            proposer_spans: Arc::default(),
            starts: Arc::new(starts),
        }
    }

    /// Loads the complete state into `machine` and publishes it, at start or after a snapshot
    /// install.
    pub(crate) fn load(
        &self,
        engine: &dyn Read,
        machine: &dyn StateMachine,
    ) -> Result<Loaded, load::LoadError> {
        self.time.note_replicated(Position::read(engine)?.time());
        let loaded = load::load(engine, machine)?;
        self.records.store(Arc::new(loaded.records.clone()));
        self.digests.push(loaded.digest());
        Ok(loaded)
    }
}

impl MachineStore {
    /// Creates the store with the state in `engine`, which it loads into `machine`.
    ///
    /// # Errors
    /// The state cannot be loaded.
    pub(crate) fn load(
        engine: Arc<dyn Engine>,
        machine: Arc<dyn StateMachine>,
        snapshots: Arc<SnapshotStore>,
        published: Published,
        levels: Levels,
        fatal: IoErrorHandler,
        counters: Arc<Counters>,
    ) -> Result<Self, load::LoadError> {
        let loaded = published.load(&*engine, &*machine)?;
        published.applied.send_replace(loaded.position.index());
        Ok(Self { engine, machine, snapshots, loaded, levels, published, fatal, counters })
    }

    /// Starts reporting entries that hang or end the process.
    ///
    /// # Errors
    /// The watchdog thread cannot be started.
    pub(crate) fn start_monitor(&self, data_dir: &Path) -> io::Result<()> {
        // Consensus reports an entry that cannot be read.
        let unapplied =
            log_behind(&*self.engine, self.loaded.position.applied).map_while(Result::ok);
        self.published.apply_monitor.start(data_dir, &self.machine, unapplied)
    }

    /// Applies the entries of `log` after the current position, committed or not: all of them, or
    /// those with an index below `before`.
    ///
    /// # Errors
    /// An entry cannot be read or applied, or the engine failed.
    pub(crate) fn replay(&mut self, log: &dyn Read, before: Option<u64>) -> io::Result<()> {
        let mut chunk = Chunk::default();
        for entry in log_behind(log, self.loaded.position.applied) {
            let entry = entry?;
            if before.is_some_and(|before| entry.log_id.index() >= before) {
                break;
            }
            self.apply_entry(&mut chunk, entry).map_err(io::Error::other)?;
            if chunk.is_full() {
                self.commit(std::mem::take(&mut chunk))?;
            }
        }
        self.commit(chunk)
    }

    /// Writes a chunk, publishes its state and sends its responses.
    fn commit(&mut self, chunk: Chunk) -> io::Result<()> {
        if chunk.is_empty() {
            return Ok(());
        }
        if self.fatal.has_failed() {
            return Err(stopped());
        }
        let Chunk { mut batch, answers, records_changed, .. } = chunk;
        self.loaded.dedup.flush(&mut batch);
        self.published.starts.flush(&mut batch);
        let position = self.loaded.position.to_proto().encode_to_vec();
        batch.put(Table::StateMeta, meta::POSITION, position);
        self.engine.write(batch).inspect_err(|error| self.fatal.report("apply", error))?;
        let applied = self.loaded.position.index();
        let time = self.loaded.position.time();
        self.published.time.note_replicated(time);
        self.machine.publish(applied);
        if records_changed {
            self.published.records.store(Arc::new(self.loaded.records.clone()));
        }
        self.published.applied.send_replace(applied);
        for (responder, response) in answers {
            responder.send(response);
        }
        Ok(())
    }
}

impl MachineStore {
    /// Applies an entry in memory and adds its rows to `chunk`.
    fn apply_entry(&mut self, chunk: &mut Chunk, entry: Entry) -> Result<Response, ApplyError> {
        let log_id = entry.log_id;
        let response = match entry.payload {
            EntryPayload::Blank => Response::Empty,
            EntryPayload::Membership(membership) => {
                self.loaded.position.membership = StoredMembership::new(Some(log_id), membership);
                Response::Empty
            }
            EntryPayload::Normal(Command(proposal)) => {
                let _span = self.published.proposer_spans.take(&proposal).map(Span::entered);
                self.published.apply_monitor.begin(log_id.index(), &proposal);
                let applied = self.apply_proposal(chunk, log_id.index(), proposal);
                self.published.apply_monitor.end();
                applied?
            }
        };
        self.loaded.position.applied = Some(log_id);
        self.published.digests.push(self.loaded.digest());
        chunk.entries = chunk.entries.saturating_add(1);
        Ok(response)
    }

    fn apply_proposal(
        &mut self,
        chunk: &mut Chunk,
        index: u64,
        proposal: Proposal,
    ) -> Result<Response, ApplyError> {
        check_level(self.levels, &proposal)
            .map_err(|source| ApplyError::Level { index, source })?;
        let position = &mut self.loaded.position;
        let before_ms = position.now_ms;
        // A stamp from before the time was set would undo that.
        if proposal.time_epoch == position.time_epoch {
            position.now_ms = position.now_ms.max(proposal.stamped_ms);
        }
        let now_ms = position.now_ms;
        let dedup = &mut self.loaded.dedup;
        let leapt_ms = now_ms.saturating_sub(before_ms);
        if leapt_ms > LEAP_MS {
            dedup.leap(leapt_ms);
        }
        let client = client_id(&proposal.client_id);
        dedup.expire(now_ms, client, &mut chunk.batch);
        let Some(client) = client else {
            return Ok(Response::Outcome(self.execute(chunk, index, now_ms, proposal.body)?));
        };
        if dedup.make_room(client, &mut chunk.batch) {
            self.counters.proposers_evicted.add_one();
        }
        let (seq, lowest) = (proposal.seq, proposal.lowest_unacked);
        match dedup.admit(now_ms, client, seq, lowest, &mut chunk.batch) {
            DedupDecision::Stale => {
                self.counters.commands_stale.add_one();
                Ok(Response::Stale)
            }
            DedupDecision::Stored(outcome) => {
                self.counters.commands_repeated.add_one();
                Ok(Response::Outcome(outcome))
            }
            DedupDecision::Execute => {
                let outcome = self.execute(chunk, index, now_ms, proposal.body)?;
                self.loaded.dedup.record(client, seq, outcome.clone(), &mut chunk.batch);
                Ok(Response::Outcome(outcome))
            }
        }
    }

    fn execute(
        &mut self,
        chunk: &mut Chunk,
        index: u64,
        now_ms: i64,
        body: Option<proposal::Body>,
    ) -> Result<Bytes, ApplyError> {
        match body {
            Some(proposal::Body::Command(command)) => {
                let context = ApplyContext { index, now_ms, level: self.loaded.records.level() };
                let apply = AssertUnwindSafe(|| self.machine.apply(&context, &command));
                let effects = catch_unwind(apply)
                    .map_err(|_| self.record_panic(index, &command))?
                    .map_err(|source| ApplyError::Machine { index, source })?;
                if let Some(time_ms) = effects.set_time_ms {
                    self.set_time(chunk, index, time_ms);
                }
                self.loaded.rows.write(Table::State, &effects.writes);
                chunk.batch.write_rows(Table::State, effects.writes);
                Ok(effects.outcome)
            }
            Some(proposal::Body::Admin(admin @ Admin { op: Some(_) })) => {
                let is_stopped = |token: &str| self.machine.stops_join_token(token);
                let records = &mut self.loaded.records;
                let before = records.level();
                let (rows, outcome) = records.apply_unless(index, now_ms, &admin, is_stopped);
                let level = records.level();
                self.write_records(chunk, rows);
                if level > before {
                    let writes = self.machine.migrate(&ApplyContext { index, now_ms, level });
                    self.loaded.rows.write(Table::State, &writes);
                    chunk.batch.write_rows(Table::State, writes);
                }
                Ok(outcome.encode_to_vec().into())
            }
            Some(proposal::Body::Admin(Admin { op: None })) | None => {
                Err(ApplyError::Unknown { index })
            }
        }
    }

    fn record_panic(&self, index: u64, command: &[u8]) -> ApplyError {
        let entry = UnfinishedEntry { index, kind: self.machine.describe(command) };
        self.published.apply_monitor.record_panic(&entry);
        ApplyError::Panic { entry }
    }

    /// Sets the replicated time, which starts a new epoch.
    fn set_time(&mut self, chunk: &mut Chunk, index: u64, time_ms: i64) {
        let step_ms = time_ms.saturating_sub(self.loaded.position.now_ms);
        self.loaded.dedup.leap(step_ms);
        self.loaded.position.now_ms = time_ms;
        self.loaded.position.time_epoch = index;
        if step_ms < 0 && u128::from(step_ms.unsigned_abs()) > CLOCK_TOLERANCE.as_millis() {
            let rows = self.loaded.records.revoke_unused_tokens();
            self.write_records(chunk, rows);
        }
    }

    fn write_records(&mut self, chunk: &mut Chunk, rows: Vec<RowWrite>) {
        chunk.records_changed = chunk.records_changed || !rows.is_empty();
        self.loaded.rows.write(Table::Cluster, &rows);
        chunk.batch.write_rows(Table::Cluster, rows);
    }
}

impl RaftStateMachine<TypeConfig> for MachineStore {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let position = &self.loaded.position;
        Ok((position.applied, position.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut chunk = Chunk::default();
        let mut turn_began = now();
        loop {
            if now().saturating_duration_since(turn_began) >= TURN_MAX {
                self.commit(std::mem::take(&mut chunk))?;
                tokio::task::yield_now().await;
                turn_began = now();
            }
            // Only wait for more entries if the chunk is empty: entries in a chunk are not delayed
            // by a slow stream.
            let next = if chunk.is_empty() {
                entries.next().await
            } else if let Some(next) = entries.next().now_or_never() {
                next
            } else {
                self.commit(std::mem::take(&mut chunk))?;
                continue;
            };
            let Some(item) = next else { break };
            let (entry, responder) = item?;
            let index = entry.log_id.index();
            let response = self.apply_entry(&mut chunk, entry).map_err(|error| {
                tracing::error!(raft.index = index, error = %chain(&error), "cannot apply entry");
                io::Error::other(error)
            })?;
            if let Some(responder) = responder {
                chunk.answers.push((responder, response));
            }
            if chunk.is_full() {
                self.commit(std::mem::take(&mut chunk))?;
            }
        }
        self.commit(chunk)
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        self.snapshots.start_build(force).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let builder = self.snapshots.start_build(true).await;
        builder.expect("a forced build is never refused")
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let engine = Arc::clone(&self.engine);
        let machine = Arc::clone(&self.machine);
        let snapshots = Arc::clone(&self.snapshots);
        let fatal = self.fatal.clone();
        let published = self.published.clone();
        let install = move || {
            install::install(&*engine, &snapshots, &snapshot, &fatal)?;
            published.load(&*engine, &*machine).map_err(io::Error::other)
        };
        self.loaded = blocking::run(install).await.map_err(io::Error::other)??;
        // Count the install before the state is published.
        self.counters.snapshots_installed.add_one();
        let applied = self.loaded.position.index();
        self.published.applied.send_replace(applied);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        Ok(self.snapshots.current().map(SnapshotFile::into_raft))
    }
}

/// Error applying an entry. This replica must stop; other replicas may continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// The application's state machine returned an error.
    #[error("cannot apply entry {index}")]
    Machine {
        /// Log index of the entry.
        index: u64,
        /// Error of the state machine.
        #[source]
        source: MachineError,
    },
    /// The application's state machine panicked, as it will on every replica and at every start.
    #[error("applying log entry {} panicked in {}, which is a bug; {}", .entry.index, .entry.kind, .entry.remedy())]
    Panic {
        /// Entry that was being applied.
        entry: UnfinishedEntry,
    },
    /// This version does not know the command type. Skipping the command would make this replica's
    /// state differ from the others'.
    #[error("entry {index} contains a command of a newer version: upgrade this replica")]
    Unknown {
        /// Log index of the entry.
        index: u64,
    },
    /// The entry requires a feature level that this program does not support.
    #[error("cannot apply entry {index}: {source}")]
    Level {
        /// Log index of the entry.
        index: u64,
        /// Unsupported level and the remedy.
        source: LevelError,
    },
}

/// Returns the feature level with which a cluster starts, if this entry creates the cluster.
pub(crate) fn initial_level(entry: &Entry) -> Option<u32> {
    if let EntryPayload::Normal(Command(proposal)) = &entry.payload
        && let Some(proposal::Body::Admin(Admin { op: Some(admin::Op::Init(init)) })) =
            &proposal.body
    {
        return Some(init.level);
    }
    None
}

/// Checks the feature level of a proposal. A command of a higher level may decode to something else
/// here, so neither it nor any entry after the raise is applied. The log of a cluster that
/// started below the supported levels cannot be applied either.
fn check_level(levels: Levels, proposal: &Proposal) -> Result<(), LevelError> {
    if let Some(proposal::Body::Admin(Admin { op: Some(op) })) = &proposal.body {
        if let admin::Op::Init(init) = op {
            levels.check(init.level)?;
        }
        if let admin::Op::RaiseLevel(raise) = op {
            levels.check(raise.to.max(levels.min))?;
        }
    }
    levels.check(proposal.level.max(levels.min))
}
