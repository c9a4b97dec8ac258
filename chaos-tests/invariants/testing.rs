//! A small tailnet under a monitor, and ways to show the monitor what a correct apply never does.

use hydrascale_machine::{FEATURE_LEVELS, Row};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Command};
use hydrascale_state::testing::{Tailnet, login};
use hydrascale_state::{Applied, ApplyContext, State, table_name};
use prost::Message;

use crate::{Invariant, Monitor, Step, Violation};

pub(crate) const AUTH_ID: &str = "hskey-authreq-0123456789abcdef01234567";
pub(crate) const PREFIX: &str = "0123456789ab";

#[derive(Clone)]
pub(crate) struct Monitored {
    pub(crate) state: State,
    ctx: ApplyContext,
    monitor: Monitor,
}

impl Monitored {
    /// Creates a tailnet with the user `ann`, her reusable key and her node, each with the ID 1.
    pub(crate) fn new() -> Self {
        let tailnet = Tailnet::builder().user("ann").nodes(1);
        let empty = Self {
            state: State::default(),
            ctx: ApplyContext { index: 0, now: tailnet.now(), level: FEATURE_LEVELS.max },
            monitor: Monitor::default(),
        };
        tailnet.commands().fold(empty, Self::with)
    }

    /// Lets a millisecond pass.
    pub(crate) fn later(mut self) -> Self {
        self.ctx.now = self.ctx.now.saturating_add(std::time::Duration::from_millis(1));
        self
    }

    /// Applies a command that must be accepted.
    pub(crate) fn with(mut self, op: Op) -> Self {
        let result = self.apply(op).outcome.result;
        assert!(matches!(result, Some(v1::outcome::Result::Done(_))), "{result:?}");
        self
    }

    /// Applies a command, which must violate nothing.
    pub(crate) fn apply(&mut self, op: Op) -> Applied {
        let (applied, found) = self.run(op.clone(), op, |_, _| {});
        assert_eq!(found, []);
        applied
    }

    /// Applies a command, and returns what the monitor says about a falsified result.
    pub(crate) fn forge(
        &mut self,
        op: Op,
        falsify: impl FnOnce(&mut State, &mut Applied),
    ) -> Vec<Invariant> {
        invariants(self.run(op.clone(), op, falsify).1)
    }

    /// Returns what the monitor says if the one command has the effect of the other.
    pub(crate) fn pretend(&mut self, claimed: Op, actual: Op) -> Vec<Invariant> {
        invariants(self.run(claimed, actual, |_, _| {}).1)
    }

    fn run(
        &mut self,
        claimed: Op,
        actual: Op,
        falsify: impl FnOnce(&mut State, &mut Applied),
    ) -> (Applied, Vec<Violation>) {
        self.ctx.index += 1;
        let before = self.state.clone();
        let mut applied = self.state.apply(&self.ctx, &Command { op: Some(actual) }).unwrap();
        falsify(&mut self.state, &mut applied);
        let now = applied.set_time.unwrap_or(self.ctx.now);
        let found = self.monitor.observe(&Step {
            ctx: &self.ctx,
            command: &Command { op: Some(claimed) },
            before: &before,
            after: &self.state,
            applied: &applied,
        });
        self.ctx.now = now;
        (applied, found)
    }
}

pub(crate) fn invariants(found: Vec<Violation>) -> Vec<Invariant> {
    let mut invariants: Vec<_> = found.into_iter().map(|violation| violation.invariant).collect();
    invariants.sort();
    invariants.dedup();
    invariants
}

/// Returns the state with an edit of the last row of a table.
pub(crate) fn edited<M: Message + Default>(
    state: &State,
    table: &str,
    edit: impl FnOnce(&mut M),
) -> State {
    let mut rows: Vec<Row> = state.rows().collect();
    let row = rows.iter_mut().rfind(|row| table_name(&row.key) == Some(table)).unwrap();
    let mut message = M::decode(row.value.clone()).unwrap();
    edit(&mut message);
    row.value = message.encode_to_vec().into();
    State::load(rows).unwrap()
}

pub(crate) fn create_api_key() -> Op {
    Op::CreateApiKey(v1::CreateApiKey {
        prefix: PREFIX.into(),
        secret_hash: vec![4; 32].into(),
        ..Default::default()
    })
}

pub(crate) fn start_login() -> Op {
    login(AUTH_ID, 9, 9).into()
}

pub(crate) fn reject_login() -> Op {
    Op::RejectLogin(v1::RejectLogin { auth_id: AUTH_ID.into() })
}
