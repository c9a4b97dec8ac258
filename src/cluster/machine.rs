//! Connects [`hydrascale_state`] to the log: decodes commands, collects changes, publishes
//! states.

use std::panic::resume_unwind;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use hydrascale_proto::state::v1 as pb;
use hydrascale_raft::{ApplyContext, Effects, MachineError, Row, RowWrite, StateMachine};
use hydrascale_state::{Change, DecodedRow, Loader, State};
use hydrascale_types::Timestamp;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{broadcast, watch};

/// Number of applied batches that a slow subscriber may lag before it must start again from the
/// full state: a few seconds of a registration storm.
const CHANGES_KEPT: usize = 1024;
/// Number of rows that are passed between the two threads of a load at once.
const LOAD_CHUNK_ROWS: usize = 512;
/// Number of such chunks that can wait: limits the memory of rows that are read ahead.
const LOAD_CHUNKS_QUEUED: usize = 8;

/// Newly published state and its difference from the previous one.
#[derive(Debug)]
pub struct Applied {
    /// Log index up to which [`Self::state`] is applied.
    pub index: u64,
    /// Difference from the previously published state.
    pub change: AppliedChange,
    /// The state as of `index`.
    pub state: Arc<State>,
}

/// Difference between two published states.
#[derive(Debug)]
pub enum AppliedChange {
    /// These parts changed.
    Change(Change),
    /// Anything may have changed, because a snapshot was installed.
    Reset,
}

/// State of the tailnet, driven by the replicated state machine.
pub struct Machine {
    working: Mutex<WorkingState>,
    published: ArcSwap<Published>,
    changes: broadcast::Sender<Arc<Applied>>,
    /// Index of the published state; entries that change nothing advance it, too.
    applied: watch::Sender<u64>,
}

struct Published {
    index: u64,
    /// Index of the last entry that changed the state.
    changed: u64,
    state: Arc<State>,
}

struct WorkingState {
    state: State,
    change: Change,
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
        let state = State::default();
        Self {
            published: ArcSwap::from_pointee(Published {
                index: 0,
                changed: 0,
                state: Arc::new(state.clone()),
            }),
            working: Mutex::new(WorkingState {
                state,
                change: Change::default(),
                reset: false,
            }),
            changes: broadcast::channel(CHANGES_KEPT).0,
            applied: watch::Sender::new(0),
        }
    }

    /// Returns the newest published state.
    pub fn state(&self) -> Arc<State> {
        Arc::clone(&self.published.load().state)
    }

    /// Returns the log index of the newest published state.
    pub fn applied_index(&self) -> u64 {
        self.published.load().index
    }

    /// Returns the index of the last change of the published state, and that state. Subscribers
    /// receive the same index.
    pub fn changed(&self) -> (u64, Arc<State>) {
        let published = self.published.load();
        (published.changed, Arc::clone(&published.state))
    }

    /// Subscribes to [`Self::applied_index`].
    pub(super) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Subscribes to states published from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.changes.subscribe()
    }
}

impl StateMachine for Machine {
    fn load(
        &self,
        applied: u64,
        rows: &mut dyn Iterator<Item = Result<Row, MachineError>>,
    ) -> Result<(), MachineError> {
        let state = load(rows)?;
        let mut working = self.working.lock();
        *working = WorkingState {
            state,
            change: Change::default(),
            reset: true,
        };
        drop(working);
        self.publish(applied);
        Ok(())
    }

    fn apply(&self, ctx: &ApplyContext, command: &[u8]) -> Result<Effects, MachineError> {
        let span = tracing::debug_span!("apply", raft.index = ctx.index);
        let _entered = span.entered();
        let command = pb::Command::decode(command)
            .map_err(|error| halt("cannot decode the command", error))?;
        let ctx = hydrascale_state::ApplyContext {
            index: ctx.index,
            now: Timestamp::from_unix_ms(ctx.now_ms),
            level: ctx.level,
        };
        let mut working = self.working.lock();
        let applied = working
            .state
            .apply(&ctx, &command)
            .map_err(|error| halt("this version cannot apply the command", error))?;
        working.change.merge(applied.change);
        Ok(Effects {
            writes: applied.writes,
            outcome: hydrascale_state::encode_outcome(applied.outcome),
            set_time_ms: applied.set_time.map(Timestamp::unix_ms),
        })
    }

    fn prepare_new_cluster(&self, lost: Duration) -> Vec<RowWrite> {
        let state = self.state();
        [state.skip_ahead(lost), state.adopt_older_rows()].concat()
    }

    fn stops_join_token(&self, id: &str) -> bool {
        self.working.lock().state.is_join_token_stopped(id)
    }

    fn publish(&self, applied: u64) {
        let mut working = self.working.lock();
        let change = std::mem::take(&mut working.change);
        let applied_change = if std::mem::take(&mut working.reset) {
            AppliedChange::Reset
        } else {
            AppliedChange::Change(change)
        };
        let quiet = matches!(&applied_change, AppliedChange::Change(change) if change.is_empty());
        let before = self.published.load().changed;
        let state = Arc::new(working.state.clone());
        self.published.store(Arc::new(Published {
            index: applied,
            changed: if quiet { before } else { applied },
            state: Arc::clone(&state),
        }));
        self.applied.send_replace(applied);
        drop(working);
        if !quiet {
            // Without receivers the send fails, which is fine: no map stream is open yet.
            let _ = self.changes.send(Arc::new(Applied {
                index: applied,
                change: applied_change,
                state,
            }));
        }
    }
}

/// Reads and decodes rows on this thread, while another one builds the state and its indexes.
fn load(rows: &mut dyn Iterator<Item = Result<Row, MachineError>>) -> Result<State, MachineError> {
    let (chunks, queued) = mpsc::sync_channel::<Vec<DecodedRow>>(LOAD_CHUNKS_QUEUED);
    let build = move || {
        let mut loader = Loader::default();
        queued
            .into_iter()
            .flatten()
            .try_for_each(|row| loader.push(row))?;
        Ok(loader.finish())
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new().spawn_scoped(scope, build);
        let builder = builder.map_err(|error| halt("cannot start a thread", error))?;
        loop {
            let chunk = (&mut *rows)
                .take(LOAD_CHUNK_ROWS)
                .map(|row| row.map(DecodedRow::of));
            let chunk = chunk.collect::<Result<Vec<_>, _>>()?;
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
    MachineError {
        message: message.to_owned(),
        source: Some(Box::new(source)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};
    use hydrascale_config::telemetry::testing::Exports;

    const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

    #[test]
    fn applying_a_command_exports_a_span() {
        let exports = Exports::collect();
        let command = pb::Command {
            op: Some(op::tick()),
        };
        let context = ApplyContext {
            index: 1,
            now_ms: 1,
            level: 1,
        };
        Machine::new()
            .apply(&context, &command.encode_to_vec())
            .unwrap();
        assert_eq!(exports.names(), ["apply"]);
    }

    #[test]
    fn a_join_token_is_stopped_while_its_creator_is_suspended() {
        let token = pb::RecordJoinToken {
            id: "t".to_owned(),
            lifetime_ms: 60_000,
        };
        let mut tailnet = Tailnet::builder().user("ann").build();
        tailnet.ok(op::set_role(1, pb::UserRole::Owner));
        tailnet.ok(op::with_caller(pb::caller::Credential::UserId(1), token));
        let machine = Machine::new();
        for is_suspended in [true, false] {
            tailnet.ok(op::suspend(1, is_suspended));
            machine.working.lock().state = tailnet.state.clone();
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
        assert!(
            changes.try_recv().is_err(),
            "an entry that changes nothing is not published"
        );
    }
}
