//! Connects [`hydrascale_tailnets`] to the log: decodes commands, collects changes, publishes
//! states.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{
    ApplyContext, Effects, FEATURE_LEVELS, MachineError, Row, RowWrite, StateMachine,
};
use hydrascale_runtime::blocking::in_place;
use hydrascale_state::{Queue, State};
use hydrascale_tailnets::{Changes, DecodedRow, Loader, Tailnets};
use hydrascale_types::{TailnetId, Timestamp};
use parking_lot::Mutex;
use prost::{DecodeError, Message};
use tokio::sync::{broadcast, watch};
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span};

use super::backup::CarryOver;
use super::backup::abandoned::describe_refusals;
use super::backup::trigger::needs_backup;
use super::metrics::JOURNAL_EVICTIONS;
use super::proposals::transfer::TransferMeter;
use super::secrets::new_keys::NewKeys;
use super::view::{Applied, AppliedChange, CHANGES_KEPT, View};

/// Number of rows that are passed between the two threads of a load at once.
const LOAD_CHUNK_ROWS: usize = 512;
/// Number of such chunks that can wait: limits the memory of rows that are read ahead.
const LOAD_CHUNKS_QUEUED: usize = 8;
/// Number of operation names in the description of an entry, which must fit into a status line.
const DESCRIBED_NAMES_MAX: usize = 6;

/// States of all tailnets, driven by the replicated state machine.
pub struct Machine {
    working: Mutex<WorkingState>,
    published: ArcSwap<Tailnets>,
    pub(super) first: Arc<View>,
    /// Views of the additional tailnets that have a handle. It is locked while states are
    /// published.
    additional: Mutex<BTreeMap<TailnetId, Weak<View>>>,
    additional_changes: broadcast::Sender<Arc<Applied>>,
    /// Index of the published states; entries that change nothing advance it, too.
    applied: watch::Sender<u64>,
    index_to_back_up: AtomicU64,
    pub(super) transfers: Mutex<Option<TransferMeter>>,
    new_keys: Option<NewKeys>,
    carry_over: Option<Arc<CarryOver>>,
    refused_by_conversion: Mutex<Vec<String>>,
}

#[derive(Default)]
struct WorkingState {
    tailnets: Tailnets,
    changes: Changes,
    reset: bool,
}

impl Default for Machine {
    fn default() -> Self {
        Self::new()
    }
}

impl Machine {
    /// Creates an empty machine; the log or a snapshot fills it.
    pub fn new() -> Self {
        let applied = watch::Sender::new(0);
        Self {
            working: Mutex::default(),
            published: ArcSwap::default(),
            first: Arc::new(View::new(Arc::default(), applied.subscribe())),
            additional: Mutex::default(),
            additional_changes: broadcast::channel(CHANGES_KEPT).0,
            applied,
            index_to_back_up: AtomicU64::new(0),
            transfers: Mutex::default(),
            new_keys: None,
            carry_over: None,
            refused_by_conversion: Mutex::default(),
        }
    }

    /// Sets the keys that a restore or a recovery uses if it cannot unseal the stored ones.
    #[must_use]
    pub fn with_new_keys(self, new_keys: Option<NewKeys>) -> Self {
        Self { new_keys, ..self }
    }

    /// Sets the later revocations that a restore or a recovery keeps.
    #[must_use]
    pub fn with_carry_over(self, carry_over: Option<Arc<CarryOver>>) -> Self {
        Self { carry_over, ..self }
    }

    /// Describes the changes in the log of an unsupported feature level that today's rules have
    /// refused. Only the conversion of a data directory applies such a log.
    pub fn refused_by_conversion(&self) -> Vec<String> {
        self.refused_by_conversion.lock().clone()
    }

    /// Returns the newest published state of the first tailnet.
    pub fn state(&self) -> Arc<State> {
        self.first.state()
    }

    /// Returns the newest published states of all tailnets.
    pub fn tailnets(&self) -> Arc<Tailnets> {
        self.published.load_full()
    }

    /// Returns the log index of the newest published states.
    pub fn applied_index(&self) -> u64 {
        self.first.applied_index()
    }

    pub(super) fn index_to_back_up(&self) -> u64 {
        self.index_to_back_up.load(Ordering::Relaxed)
    }

    /// Returns the view of an additional tailnet; `None` if it does not exist.
    pub(super) fn view(&self, id: TailnetId) -> Option<Arc<View>> {
        let mut views = self.additional.lock();
        if let Some(view) = views.get(&id).and_then(Weak::upgrade) {
            return Some(view);
        }
        let state = self.published.load().get(id).filter(|tailnet| !tailnet.is_first()).cloned()?;
        let view = Arc::new(View::new(state, self.applied.subscribe()));
        views.retain(|_, view| view.strong_count() > 0);
        views.insert(id, Arc::downgrade(&view));
        Some(view)
    }

    /// Returns the view of an additional tailnet if that has a handle.
    pub(super) fn open_view(&self, id: TailnetId) -> Option<Arc<View>> {
        self.additional.lock().get(&id).and_then(Weak::upgrade)
    }

    pub(super) fn views(&self) -> Vec<(TailnetId, Arc<View>)> {
        let views = self.additional.lock();
        views.iter().filter_map(|(id, view)| Some((*id, view.upgrade()?))).collect()
    }

    /// Runs `apply`, and charges its time to an additional tailnet that can propose at this replica.
    fn measure<T>(
        &self,
        id: TailnetId,
        command: &pb::Command,
        bytes: usize,
        apply: impl FnOnce() -> T,
    ) -> T {
        // A simulation has no limits, because it must not depend on real time.
        match self.open_view(id).filter(|view| view.cpu.is_limited()) {
            Some(view) => view.log_share.measure(command, bytes, apply),
            None => apply(),
        }
    }

    /// Subscribes to the changes that additional tailnets have of their own.
    pub(super) fn subscribe_additional(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.additional_changes.subscribe()
    }

    /// Publishes the additional tailnets. The readers of a removed one get an empty state.
    fn publish_additional(
        &self,
        index: u64,
        working: &WorkingState,
        views: &BTreeMap<TailnetId, Weak<View>>,
    ) {
        let Changes { additional, of_cluster, .. } = &working.changes;
        let concerned: Vec<_> = match working.reset || of_cluster.is_some() {
            true => views.iter().collect(),
            false => additional.keys().filter_map(|id| views.get_key_value(id)).collect(),
        };
        for (id, view) in concerned {
            let Some(view) = view.upgrade() else { continue };
            let state = working.tailnets.get(*id);
            let mut change = additional.get(id).cloned().unwrap_or_default();
            change.merge(of_cluster.clone().unwrap_or_default());
            let is_reset = working.reset || state.is_none() || change.revived_nodes;
            let change = AppliedChange::of(change, is_reset);
            view.publish(index, state.cloned().unwrap_or_default(), change);
        }
        for (id, change) in additional {
            let state = working.tailnets.get(*id);
            if let Some(change) = AppliedChange::of(change.clone(), state.is_none()) {
                let state = state.cloned().unwrap_or_default();
                let _ = self.additional_changes.send(Arc::new(Applied { index, change, state }));
            }
        }
    }
}

impl StateMachine for Machine {
    fn load(
        &self,
        applied: u64,
        rows: &mut dyn Iterator<Item = Result<Row, MachineError>>,
    ) -> Result<(), MachineError> {
        let tailnets = load(rows)?;
        *self.working.lock() = WorkingState { tailnets, changes: Changes::default(), reset: true };
        // The rows do not tell which commands wrote them.
        self.index_to_back_up.store(applied, Ordering::Relaxed);
        self.publish(applied);
        Ok(())
    }

    fn apply(&self, ctx: &ApplyContext, command: &[u8]) -> Result<Effects, MachineError> {
        // Without the proposer's span, as on a follower, each entry would start a trace.
        let is_traced = LevelFilter::current() >= Level::DEBUG && !Span::current().is_disabled();
        let _span =
            is_traced.then(|| tracing::debug_span!("apply", raft.index = ctx.index).entered());
        let bytes = command.len();
        let (id, command) =
            decode(command).map_err(|error| halt("cannot decode the command", error))?;
        let ctx = hydrascale_state::ApplyContext {
            index: ctx.index,
            now: Timestamp::from_unix_ms(ctx.now_ms),
            level: ctx.level,
        };
        let transfer =
            self.transfers.lock().as_mut().and_then(|meter| meter.observe(ctx.now, bytes));
        if let Some(time) = transfer
            && let Some(view) = self.open_view(id)
        {
            view.log_share.charge_transfer(&command, time);
        }
        let mut working = self.working.lock();
        let mut apply =
            || self.measure(id, &command, bytes, || working.tailnets.apply(&ctx, id, &command));
        // Heartbeats share this thread, and must not wait for a large change.
        let applied = if is_from_clients(&command) { apply() } else { in_place(apply) }
            .map_err(|error| halt("this version cannot apply the command", error))?;
        if ctx.level < FEATURE_LEVELS.min {
            let refused = describe_refusals(ctx.index, id, &command, &applied.outcome);
            self.refused_by_conversion.lock().extend(refused);
        }
        let change = applied.changes.additional.get(&id).unwrap_or(&applied.changes.first);
        JOURNAL_EVICTIONS.fetch_add(change.journal_evictions, Ordering::Relaxed);
        working.changes.merge(applied.changes);
        if !applied.writes.is_empty() && needs_backup(&command) {
            self.index_to_back_up.store(ctx.index, Ordering::Relaxed);
        }
        Ok(Effects {
            writes: applied.writes,
            outcome: hydrascale_state::encode_outcome(applied.outcome),
            set_time_ms: applied.set_time.map(Timestamp::unix_ms),
        })
    }

    fn migrate(&self, ctx: &ApplyContext) -> Vec<RowWrite> {
        // The rules of the lowest level also read the rows of the levels before it.
        if ctx.level <= FEATURE_LEVELS.min {
            return Vec::new();
        }
        let mut working = self.working.lock();
        let applied = in_place(|| working.tailnets.migrate(Timestamp::from_unix_ms(ctx.now_ms)));
        working.changes.merge(applied.changes);
        applied.writes
    }

    fn holds_level(&self, now_ms: i64) -> bool {
        self.tailnets().secrets_stopped_by_upgrade(Timestamp::from_unix_ms(now_ms)).next().is_some()
    }

    fn describe(&self, command: &[u8]) -> String {
        let Ok((id, command)) = decode(command) else {
            return "invalid command".to_owned();
        };
        let mut names = Vec::from_iter(operation_names(&command));
        if names.len() > DESCRIBED_NAMES_MAX {
            names.truncate(DESCRIBED_NAMES_MAX);
            names.push("...");
        }
        let list = names.join(", ");
        if id == TailnetId::FIRST { list } else { format!("{list} in tailnet {}", id.0) }
    }

    fn prepare_new_cluster(&self, saved_at: Timestamp, lost: Duration) -> Vec<RowWrite> {
        let mut tailnets = Tailnets::clone(&self.tailnets());
        let mut writes = Vec::new();
        if let Some(carry_over) = &self.carry_over {
            writes.extend(carry_over.apply(&mut tailnets));
            // The command reports what the new cluster contains.
            self.published.store(Arc::new(tailnets.clone()));
        }
        if let Some(new_keys) = &self.new_keys {
            writes.extend(new_keys.install(&mut tailnets));
        }
        writes.extend(tailnets.prepare_new_cluster(saved_at, lost));
        writes
    }

    fn stops_join_token(&self, id: &str) -> bool {
        self.working.lock().tailnets.first().is_join_token_stopped(id)
    }

    fn publish(&self, applied: u64) {
        let mut working = self.working.lock();
        let views = self.additional.lock();
        self.published.store(Arc::new(working.tailnets.clone()));
        self.publish_additional(applied, &working, &views);
        let change = std::mem::take(&mut working.changes).first;
        let is_reset = std::mem::take(&mut working.reset) || change.revived_nodes;
        let change = AppliedChange::of(change, is_reset);
        self.first.publish(applied, Arc::clone(working.tailnets.first()), change);
        self.applied.send_replace(applied);
    }
}

/// Returns the command in an entry of the log, and its tailnet.
pub(crate) fn decode(entry: &[u8]) -> Result<(TailnetId, pb::Command), DecodeError> {
    let command = pb::Command::decode(entry)?;
    if command.op.is_some() {
        return Ok((TailnetId::FIRST, command));
    }
    let outer = pb::TailnetCommand::decode(entry)?;
    let id = TailnetId(outer.tailnet_id).max(TailnetId::FIRST);
    // Decoding a slice copies its fields. A stored field would otherwise keep the whole entry alive.
    Ok((id, pb::Command::decode(&outer.command[..])?))
}

/// Returns true for registrations and reports, which are frequent, and each concern one node.
fn is_from_clients(command: &pb::Command) -> bool {
    match &command.op {
        Some(Op::Batch(batch)) => batch.commands.iter().all(is_from_clients),
        Some(op) => matches!(Queue::of(op), Queue::Registration | Queue::Report),
        None => false,
    }
}

/// Returns the names of the operations in a command, without their wrappers.
pub(crate) fn operation_names(command: &pb::Command) -> BTreeSet<&'static str> {
    match &command.op {
        Some(Op::Batch(batch)) => batch.commands.iter().flat_map(operation_names).collect(),
        Some(Op::Audited(audited)) => {
            audited.command.as_deref().map(operation_names).unwrap_or_default()
        }
        other => BTreeSet::from([other.as_ref().map_or("unknown command", Op::name)]),
    }
}

/// Reads and decodes rows on this thread, while another one builds the state and its indexes.
fn load(
    rows: &mut dyn Iterator<Item = Result<Row, MachineError>>,
) -> Result<Tailnets, MachineError> {
    let (chunks, queued) = mpsc::sync_channel::<Vec<DecodedRow>>(LOAD_CHUNKS_QUEUED);
    let build = move || {
        let mut loader = Loader::default();
        queued.into_iter().flatten().try_for_each(|row| loader.push(row))?;
        Ok(loader.finish())
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new()
            .spawn_scoped(scope, build)
            .map_err(|error| halt("cannot start a thread", error))?;
        loop {
            let chunk = (&mut *rows)
                .take(LOAD_CHUNK_ROWS)
                .map(|row| row.map(DecodedRow::of))
                .collect::<Result<Vec<_>, _>>()?;
            // The builder ends at an invalid row.
            if chunk.is_empty() || chunks.send(chunk).is_err() {
                break;
            }
        }
        drop(chunks);
        builder.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn halt(message: &str, source: impl std::error::Error + Send + Sync + 'static) -> MachineError {
    MachineError { message: message.to_owned(), source: Some(Box::new(source)) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};
    use hydrascale_telemetry::testing::Exports;

    const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

    #[test]
    fn an_entry_is_described_by_its_operations_and_its_tailnet_without_its_data() {
        let ops = [op::with_key(1, op::create_user("ann")), op::tick(), op::tick()];
        let commands = ops.into_iter().map(|op| pb::Command { op: Some(op) }).collect();
        let batch = pb::Command { op: Some(Op::Batch(pb::Batch { commands })) };
        let entry = pb::TailnetCommand { tailnet_id: 7, command: batch.encode_to_vec().into() };
        assert_eq!(
            Machine::new().describe(&entry.encode_to_vec()),
            "CreateUser, Tick in tailnet 7"
        );
    }

    #[test]
    fn applying_a_command_exports_a_span_only_in_the_trace_of_its_proposer() {
        let exports = Exports::collect();
        let command = pb::Command { op: Some(op::tick()) };
        let context = ApplyContext { index: 1, now_ms: 1, level: 1 };
        let apply = || drop(Machine::new().apply(&context, &command.encode_to_vec()).unwrap());
        apply();
        tracing::debug_span!("propose").in_scope(apply);
        assert_eq!(exports.names(), ["apply", "propose"]);
    }

    #[test]
    fn a_join_token_is_stopped_while_its_creator_is_suspended() {
        let token = pb::RecordJoinToken { id: "t".to_owned(), lifetime_ms: 60_000 };
        let mut tailnet = Tailnet::builder().user("ann").build();
        tailnet.ok(op::set_role(1, pb::UserRole::Owner));
        tailnet.ok(op::with_caller(pb::caller::Credential::UserId(1), token));
        let machine = Machine::new();
        for is_suspended in [true, false] {
            tailnet.ok(op::suspend(1, is_suspended));
            machine.working.lock().tailnets = tailnet.state.clone().into();
            assert_eq!(machine.stops_join_token("t"), is_suspended);
        }
    }

    #[tokio::test]
    async fn an_index_is_reached_although_its_entry_changes_nothing() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let mut changes = cluster.subscribe();
        let index = cluster.applied_index() + 1;
        let reached = timeout(WAIT_TIMEOUT, cluster.wait_applied(index));
        let (reached, _) = tokio::join!(reached, cluster.propose(op::tick()));
        assert!(reached.is_ok(), "stopped at {}", cluster.applied_index());
        assert!(changes.try_recv().is_err(), "an entry that changes nothing is not published");
    }
}
