//! A small tailnet under a monitor, and ways to show the monitor what a correct apply never does.

use hydrascale_machine::{Bug, FEATURE_LEVELS, Row, plant};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Command};
use hydrascale_state::{Applied, ApplyContext, State, table_name};
use hydrascale_types::Timestamp;
use prost::Message;

use crate::{Invariant, Monitor, Step, Violation};

pub(crate) const AUTH_ID: &str = "hskey-authreq-0123456789abcdef01234567";
pub(crate) const PREFIX: &str = "0123456789ab";

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) state: State,
    ctx: ApplyContext,
    monitor: Monitor,
}

impl World {
    /// Creates a tailnet with the user `ann`, her reusable key and her node, each with the ID 1.
    pub(crate) fn new() -> Self {
        let world = Self {
            state: State::default(),
            ctx: ApplyContext {
                index: 0,
                now: Timestamp::from_unix_ms(1_700_000_000_000),
                level: FEATURE_LEVELS.max,
            },
            monitor: Monitor::default(),
        };
        let init = v1::InitTailnet {
            settings: Some(v1::Settings {
                ipv4_prefix: "100.64.0.0/10".into(),
                ephemeral_inactivity_ms: 120_000,
                login_ttl_ms: 900_000,
                stream_grace_ms: 10_000,
                replica_grace_ms: 25_000,
                ..Default::default()
            }),
            noise_private_key: vec![1; 32].into(),
            secret_pepper: vec![2; 32].into(),
        };
        let key = v1::CreatePreAuthKey {
            prefix: PREFIX.into(),
            secret_hash: vec![3; 32].into(),
            user_id: Some(1),
            reusable: true,
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        };
        let ops = [
            Op::InitTailnet(init),
            create_user("ann"),
            Op::CreatePreAuthKey(key),
            registration(1),
        ];
        ops.into_iter().fold(world, Self::with)
    }

    /// Applies a command that must be accepted.
    pub(crate) fn with(mut self, op: Op) -> Self {
        let result = self.apply(op).outcome.result;
        assert!(
            matches!(result, Some(v1::outcome::Result::Done(_))),
            "{result:?}"
        );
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
        let mut applied = self
            .state
            .apply(&self.ctx, &Command { op: Some(actual) })
            .unwrap();
        falsify(&mut self.state, &mut applied);
        let found = self.monitor.observe(&Step {
            ctx: &self.ctx,
            command: &Command { op: Some(claimed) },
            before: &before,
            after: &self.state,
            applied: &applied,
        });
        (applied, found)
    }
}

pub(crate) fn invariants(found: Vec<Violation>) -> Vec<Invariant> {
    let mut invariants: Vec<_> = found.into_iter().map(|it| it.invariant).collect();
    invariants.sort();
    invariants.dedup();
    invariants
}

pub(crate) fn planted<T>(bug: Bug, run: impl FnOnce() -> T) -> T {
    plant(Some(bug));
    let result = run();
    plant(None);
    result
}

/// Returns the state with an edit of the last row of a table.
pub(crate) fn edited<M: Message + Default>(
    state: &State,
    table: &str,
    edit: impl FnOnce(&mut M),
) -> State {
    let mut rows: Vec<Row> = state.rows().collect();
    let row = rows
        .iter_mut()
        .rfind(|row| table_name(&row.key) == Some(table))
        .unwrap();
    let mut message = M::decode(row.value.clone()).unwrap();
    edit(&mut message);
    row.value = message.encode_to_vec().into();
    State::load(rows).unwrap()
}

pub(crate) fn create_user(name: &str) -> Op {
    Op::CreateUser(v1::CreateUser {
        name: name.into(),
        ..Default::default()
    })
}

pub(crate) fn create_api_key() -> Op {
    Op::CreateApiKey(v1::CreateApiKey {
        prefix: PREFIX.into(),
        secret_hash: vec![4; 32].into(),
        ..Default::default()
    })
}

pub(crate) fn registration(device: u8) -> Op {
    registration_with(device, PREFIX)
}

pub(crate) fn registration_with(device: u8, prefix: &str) -> Op {
    Op::RegisterNode(v1::RegisterNode {
        machine_key: vec![device; 32].into(),
        node_key: vec![device; 32].into(),
        hostinfo_json: "{}".into(),
        auth_key: Some(v1::PreAuthKeyProof {
            prefix: prefix.into(),
            secret_hash: vec![3; 32].into(),
        }),
        ..Default::default()
    })
}

pub(crate) fn start_login() -> Op {
    Op::StartLogin(v1::StartLogin {
        auth_id: AUTH_ID.into(),
        machine_key: vec![9; 32].into(),
        node_key: vec![9; 32].into(),
        hostinfo_json: "{}".into(),
        ..Default::default()
    })
}

pub(crate) fn reject_login() -> Op {
    Op::RejectLogin(v1::RejectLogin {
        auth_id: AUTH_ID.into(),
    })
}
