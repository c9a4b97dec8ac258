//! Tailnet for tests: a state and a clock, and the commands that tests apply most often.
//!
//! ```text
//! let mut net = Tailnet::builder().user("alice").nodes(2).build();
//! net.ok(op::delete_node(1));
//! assert_eq!(net.state.node_count(), 1);
//! ```
//!
//! The same [`Builder`] starts a cluster in one process: see `hydrascale_cluster::testing`.

#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "fixtures of tests")]

mod builder;
mod company;
#[cfg(test)]
pub(super) mod oauth;
pub mod op;
#[cfg(test)]
mod own;
mod routers;
#[cfg(test)]
pub(super) mod scim;
mod steps;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod unique;
mod values;
#[cfg(test)]
pub(super) mod webhooks;

pub use hydrascale_company::{Company, PolicyEdit};
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, Outcome, RefusalCode, outcome};
use hydrascale_types::Timestamp;

pub use self::builder::Builder;
#[cfg(test)]
pub(super) use self::own::{Key, registration, replica};
pub use self::routers::large_router;
pub use self::values::{
    NOISE_KEY, PEPPER, START, auth_key, endpoints, hostinfo, init, key, login, node, proof_of,
    registration_with, settings,
};
use super::{Applied, ApplyContext, Change, State};

/// State of a tailnet under test, with the clock of its log.
pub struct Tailnet {
    /// State after the last command.
    pub state: State,
    /// Time of the next command.
    pub now: Timestamp,
    /// Log index of the last command.
    pub index: u64,
    change: Change,
    #[cfg(test)]
    history: own::History,
}

impl Tailnet {
    /// Changes the stored rows of a table, to get a state that only an earlier version wrote.
    pub fn edit_rows<M: prost::Message + Default>(&mut self, table: &str, edit: impl Fn(&mut M)) {
        let rows = self.state.rows().map(|mut row| {
            if crate::table_name(&row.key) == Some(table) {
                let mut message = M::decode(&*row.value).unwrap();
                edit(&mut message);
                row.value = message.encode_to_vec().into();
            }
            row
        });
        self.state = State::load(Vec::from_iter(rows)).unwrap();
    }

    /// Returns the description of a tailnet without users.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Creates a tailnet without users.
    pub fn new() -> Self {
        Self::builder().build()
    }

    /// Creates the state before the first command.
    pub fn empty() -> Self {
        Self {
            state: State::default(),
            now: START,
            index: 0,
            change: Change::default(),
            #[cfg(test)]
            history: own::History::default(),
        }
    }

    /// Applies a command. The tests of this package also check two invariants: a refusal changes
    /// nothing, and the rows rebuild the state.
    pub fn apply(&mut self, op: impl Into<Op>) -> Applied {
        self.apply_op(op.into())
    }

    fn apply_op(&mut self, op: Op) -> Applied {
        self.index += 1;
        let ctx = ApplyContext { index: self.index, now: self.now, level: FEATURE_LEVELS.max };
        let command = Command { op: Some(op) };
        #[cfg(test)]
        let before = self.state.clone();
        let applied = self.state.apply(&ctx, &command).unwrap();
        self.now = applied.set_time.unwrap_or(self.now);
        self.change.merge(applied.change.clone());
        #[cfg(test)]
        self.check(before, ctx, command, &applied);
        applied
    }

    /// Applies a command that must not be refused.
    #[track_caller]
    pub fn ok(&mut self, op: impl Into<Op>) -> Applied {
        let applied = self.apply(op);
        assert!(!is_refused(&applied), "refused: {:?}", applied.outcome);
        applied
    }

    /// Advances the clock.
    pub fn pass(&mut self, ms: i64) {
        self.now = Timestamp::from_unix_ms(self.now.unix_ms() + ms);
    }

    /// Advances the clock and applies everything that is due.
    pub fn tick_after(&mut self, ms: i64) -> Applied {
        self.pass(ms);
        self.ok(op::tick())
    }

    /// Returns the changes of all commands since the last call.
    pub fn take_change(&mut self) -> Change {
        std::mem::take(&mut self.change)
    }
}

/// Returns true if the command was refused.
pub fn is_refused(applied: &Applied) -> bool {
    matches!(applied.outcome.result, Some(outcome::Result::Refusal(_)))
}

/// Returns the ID in the outcome of an accepted command.
pub fn done_id(applied: &Applied) -> u64 {
    match &applied.outcome.result {
        Some(outcome::Result::Done(done)) => done.id,
        other => panic!("not done: {other:?}"),
    }
}

/// Returns the code and message of a refused command.
pub fn refusal(applied: &Applied) -> (RefusalCode, String) {
    refusal_of(&applied.outcome)
}

/// Returns the code and message of a refusal.
pub fn refusal_of(outcome: &Outcome) -> (RefusalCode, String) {
    match &outcome.result {
        Some(outcome::Result::Refusal(refusal)) => (refusal.code(), refusal.message.clone()),
        other => panic!("not refused: {other:?}"),
    }
}
