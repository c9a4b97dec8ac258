//! State machine with its stored rows, under the checks of the invariants.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use hydrascale_invariants::{Monitor, Step, Violation, check_rows};
use hydrascale_machine::{Row, RowWrite};
use hydrascale_proto::state::v1::Command;
use hydrascale_state::{Applied, ApplyContext, State};
use hydrascale_types::Timestamp;

use super::Entry;

/// The rows are loaded after each entry whose index is a multiple of this number. The points thus
/// stay the same when a log shrinks.
const RELOAD_INTERVAL: u64 = 32;

/// Broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Name of the invariant. A shorter log must fail with the same one.
    pub(crate) kind: String,
    detail: String,
}

/// State machine that applies the entries of one log.
#[derive(Default)]
pub(crate) struct Run {
    state: State,
    /// State that was loaded from the rows, and has applied the same commands since.
    reloaded: State,
    rows: BTreeMap<Bytes, Bytes>,
    monitor: Monitor,
    now: Timestamp,
}

impl Run {
    /// Applies an entry and checks the invariants. As in Raft, only a command lowers the time.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<Applied, Failure> {
        let ctx = ApplyContext { now: entry.ctx.now.max(self.now), ..entry.ctx };
        let command = Command { op: Some(entry.op.clone()) };
        let before = self.state.clone();
        let applied = apply(&mut self.state, &ctx, &command)?;
        self.now = applied.set_time.unwrap_or(ctx.now);
        self.store(&applied.writes);
        first_of(self.monitor.observe(&Step {
            ctx: &ctx,
            command: &command,
            before: &before,
            after: &self.state,
            applied: &applied,
        }))?;
        let again = apply(&mut self.reloaded, &ctx, &command)?;
        if again != applied {
            let detail = format!("after a reload, {applied:?} became {again:?}");
            return Err(Failure::new("Reload", detail));
        }
        if ctx.index.is_multiple_of(RELOAD_INTERVAL) {
            self.reload()?;
        }
        Ok(applied)
    }

    /// Converts the state to a new feature level, and checks that a second run changes nothing.
    pub(crate) fn migrate(&mut self, now: Timestamp) -> Result<Vec<RowWrite>, Failure> {
        let writes = self.state.migrate(now).writes;
        self.store(&writes);
        let again = self.state.clone().migrate(now).writes;
        if !again.is_empty() {
            return Err(Failure::new("Migration", format!("a second run wrote {again:?}")));
        }
        self.reload().map(|()| writes)
    }

    fn store(&mut self, writes: &[RowWrite]) {
        for write in writes {
            match write {
                RowWrite::Put(row) => self.rows.insert(row.key.clone(), row.value.clone()),
                RowWrite::Delete(key) => self.rows.remove(key),
            };
        }
    }

    /// Checks the rows, and loads the state with which later results are compared.
    pub(crate) fn reload(&mut self) -> Result<(), Failure> {
        first_of(check_rows(&self.state, self.rows()))?;
        let loaded = State::load(self.rows());
        self.reloaded = loaded.map_err(|error| Failure::new("Reload", error))?;
        Ok(())
    }

    pub(crate) const fn state(&self) -> &State {
        &self.state
    }

    /// Returns the rows that result from the writes of all commands.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.rows.iter().map(|(key, value)| Row { key: key.clone(), value: value.clone() })
    }
}

/// Applies a log to an empty state, and returns the first invariant that it breaks.
pub(crate) fn replay(log: &[Entry]) -> Result<(), Failure> {
    let mut run = Run::default();
    log.iter().try_for_each(|entry| run.apply(entry).map(drop))?;
    run.reload()
}

/// Applies a command; a panic is a failure.
pub(super) fn apply(
    state: &mut State,
    ctx: &ApplyContext,
    command: &Command,
) -> Result<Applied, Failure> {
    catch_unwind(AssertUnwindSafe(|| state.apply(ctx, command)))
        .map_err(|panic| Failure::new("Panic", message(&*panic)))?
        .map_err(|error| Failure::new("Halt", error))
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

fn first_of(violations: Vec<Violation>) -> Result<(), Failure> {
    violations.into_iter().next().map_or(Ok(()), |violation| {
        Err(Failure::new(&format!("{:?}", violation.invariant), violation.detail))
    })
}

impl Failure {
    fn new(kind: &str, detail: impl ToString) -> Self {
        Self { kind: kind.to_owned(), detail: detail.to_string() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:.2000}", self.kind, self.detail)
    }
}
