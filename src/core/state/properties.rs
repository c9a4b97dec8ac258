//! Property tests of the invariants that hold after any sequence of commands.

mod access;
mod acme;
mod admin;
mod dns;
mod import;
mod lock;
mod operations;
mod overrides;
mod reset_time;
mod scim;
mod sign_ins;
mod users;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hydrascale_machine::{FEATURE_LEVELS, Row, RowWrite};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Command, Outcome, outcome};
use hydrascale_types::{NodeId, Timestamp};
use proptest::prelude::*;

use self::operations::{any_op, history};
use super::testing::{PEPPER, init, settings};
use super::{Applied, ApplyContext, MapStreamNo, NodeChange, State, assert_unique};

/// State with the rows that its commands wrote.
#[derive(Clone, Default)]
struct Machine {
    state: State,
    rows: BTreeMap<Bytes, Bytes>,
    now: i64,
    index: u64,
}

impl Machine {
    fn with_tailnet() -> Self {
        let mut machine = Self {
            now: 1_700_000_000_000,
            ..Self::default()
        };
        let mut small = settings();
        small.ipv4_prefix = "10.0.0.0/28".into();
        machine.apply(Op::InitTailnet(v1::InitTailnet {
            settings: Some(small),
            ..init()
        }));
        machine
    }

    fn apply(&mut self, op: Op) -> Applied {
        self.index += 1;
        let now = Timestamp::from_unix_ms(self.now);
        let ctx = ApplyContext {
            index: self.index,
            now,
            level: FEATURE_LEVELS.max,
        };
        let applied = self.state.apply(&ctx, &Command { op: Some(op) }).unwrap();
        for write in &applied.writes {
            match write {
                RowWrite::Put(row) => self.rows.insert(row.key.clone(), row.value.clone()),
                RowWrite::Delete(key) => self.rows.remove(key),
            };
        }
        applied
    }

    fn stored(&self) -> Vec<Row> {
        let row = |(key, value): (&Bytes, &Bytes)| Row {
            key: key.clone(),
            value: value.clone(),
        };
        self.rows.iter().map(row).collect()
    }
}

fn is_refused(applied: &Applied) -> bool {
    matches!(applied.outcome.result, Some(outcome::Result::Refusal(_)))
}

/// Checks that the index returns the lowest free numbers, computed from the rows alone.
fn assert_free_numbers(state: &State) {
    let labels: BTreeSet<String> = state.nodes().map(|node| node.given_name.clone()).collect();
    for base in ["web", "web-1", "db", "node", "mine"] {
        let free = (1..).find(|number| !labels.contains(&format!("{base}-{number}")));
        assert_eq!(Some(state.index.free_number(base)), free, "{base}");
    }
    assert!(!labels.contains("localhost"), "a reserved label");
}

/// Checks that the change lists every difference between two states.
fn assert_change_is_complete(before: &State, after: &State, applied: &Applied, times: [i64; 2]) {
    let [earlier, now] = times.map(Timestamp::from_unix_ms);
    let change = &applied.change;
    let ids = before.nodes().chain(after.nodes()).map(|node| node.id);
    for id in ids.collect::<BTreeSet<NodeId>>() {
        let told = change.nodes.get(&id).copied().unwrap_or_default();
        match (before.node(id), after.node(id)) {
            (Some(old), Some(new)) => {
                let mut all = told;
                all.merge(NodeChange::between(old, new));
                assert_eq!(all, told, "node {id}");
                assert!(told.online || before.is_online(id) == after.is_online(id));
                assert!(told.expiry || old.is_expired(earlier) || !new.is_expired(now));
                assert!(new.last_seen >= old.last_seen, "last seen goes back");
                assert_eq!(
                    (new.machine_key, new.created_at),
                    (old.machine_key, old.created_at)
                );
            }
            (None, Some(_)) => assert!(told.added),
            (Some(_), None) => assert_eq!(told, NodeChange::REMOVED),
            (None, None) => {}
        }
    }
    assert!(change.derp_map || before.derp_map() == after.derp_map());
    lock::assert_change_is_complete(before, after, change);
    let users = |state: &State| state.users().cloned().collect::<Vec<_>>();
    assert!(!change.users.is_empty() || users(before) == users(after));
    let logins = |state: &State| state.pending_logins().cloned().collect::<Vec<_>>();
    assert!(!change.pending_logins.is_empty() || logins(before) == logins(after));
    assert!(!change.ssh_checks.is_empty() || before.ssh_checks == after.ssh_checks);
    assert!(change.dns_overrides || before.dns_overrides() == after.dns_overrides());
    assert!(change.scim || before.scim == after.scim);
    assert!(change.ssh_approvals || before.ssh_approvals == after.ssh_approvals);
    assert!(change.dns_challenges || before.dns_challenges == after.dns_challenges);
    assert!(change.extra_records || before.extra_records == after.extra_records);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn a_batch_has_the_effects_of_its_operations_in_sequence(history in history()) {
        let mut machine = Machine::with_tailnet();
        for (done, (pause, op)) in history.iter().enumerate() {
            machine.now += pause;
            let ctx = ApplyContext {
                index: machine.index + 1,
                now: Timestamp::from_unix_ms(machine.now),
                level: FEATURE_LEVELS.max,
            };
            // Most generated operations are refused, which would end every batch.
            let mut ahead = machine.clone();
            let coming = history.iter().skip(done).map(|(_, op)| op.clone());
            let accepted = coming.filter(|op| !is_refused(&ahead.apply(op.clone())));
            let commands: Vec<_> = accepted.take(3).map(|op| Command { op: Some(op) }).collect();
            for len in 1..=commands.len() {
                machine.state.assert_batch_is_sequence(&ctx, &commands[..len]);
            }
            machine.apply(op.clone());
        }
    }

    #[test]
    fn any_history_keeps_the_invariants(history in history()) {
        let mut machine = Machine::with_tailnet();
        let mut greatest_id = 0;
        for (pause, op) in history {
            let earlier = machine.now;
            machine.now += pause;
            let before = machine.state.clone();
            let mut ticked = machine.clone();
            ticked.apply(Op::Tick(v1::Tick {}));
            let applied = machine.apply(op);
            if is_refused(&applied) {
                prop_assert_eq!(&machine.state, &ticked.state);
                prop_assert_eq!(&machine.rows, &ticked.rows);
            }
            assert_unique(&machine.state);
            assert_free_numbers(&machine.state);
            assert_change_is_complete(&before, &machine.state, &applied, [earlier, machine.now]);
            for node in machine.state.nodes().filter(|node| before.node(node.id).is_none()) {
                prop_assert!(node.id.0 > greatest_id, "node ids are not reused");
                greatest_id = node.id.0;
            }
            let now = Timestamp::from_unix_ms(machine.now);
            prop_assert!(machine.state.next_deadline().is_none_or(|at| at > now));
            prop_assert_eq!(machine.state.rows().collect::<Vec<_>>(), machine.stored());
        }
        let reloaded = State::load(machine.stored()).unwrap();
        prop_assert_eq!(&reloaded, &machine.state);
        prop_assert_eq!(reloaded.digest(), machine.state.digest());
    }

    #[test]
    fn reloading_at_any_point_changes_nothing_later(history in history(), at in 0..60_usize) {
        let mut machine = Machine::with_tailnet();
        let mut reloaded = machine.clone();
        for (step, (pause, op)) in history.into_iter().enumerate() {
            machine.now += pause;
            reloaded.now += pause;
            if step == at {
                reloaded.state = State::load(reloaded.stored()).unwrap();
            }
            let (one, two) = (machine.apply(op.clone()), reloaded.apply(op));
            prop_assert_eq!(one, two);
        }
    }

    #[test]
    fn a_batch_does_what_its_commands_do_one_by_one(
        history in history(),
        ops in prop::collection::vec(any_op(), 1..20),
    ) {
        let mut single = Machine::with_tailnet();
        for (pause, op) in history {
            single.now += pause;
            single.apply(op);
        }
        let ops: Vec<Op> =
            ops.into_iter().filter(|op| !matches!(op, Op::CloseMapStream(_))).collect();
        let mut batched = single.clone();
        let commands = ops.iter().map(|op| Command { op: Some(op.clone()) }).collect();
        let batch = batched.apply(Op::Batch(v1::Batch { commands }));
        let outcomes: Vec<Outcome> = ops.into_iter().map(|op| single.apply(op).outcome).collect();
        let Some(outcome::Result::Batch(answer)) = batch.outcome.result else {
            return Err(TestCaseError::fail("no batch outcome"));
        };
        prop_assert_eq!(without_numbers(answer.outcomes), without_numbers(outcomes));
        prop_assert_eq!(same_numbers(&batched.state), same_numbers(&single.state));
    }
}

/// Removes the numbers of map streams, which differ between a batch and single commands.
fn without_numbers(outcomes: Vec<Outcome>) -> Vec<Outcome> {
    let strip = |mut outcome: Outcome| {
        if let Some(outcome::Result::Done(done)) = &mut outcome.result {
            done.stream_no = None;
        }
        outcome
    };
    outcomes.into_iter().map(strip).collect()
}

fn same_numbers(state: &State) -> State {
    let mut state = state.clone();
    let nodes: Vec<NodeId> = state.map_streams.keys().copied().collect();
    for node in nodes {
        let stream = state.map_streams.get_mut(&node).unwrap();
        stream.no = MapStreamNo::default();
    }
    state
}

#[test]
fn an_unknown_operation_stops_the_replica_and_changes_nothing() {
    let mut machine = Machine::with_tailnet();
    let before = machine.state.clone();
    let ctx = ApplyContext {
        index: 7,
        now: Timestamp::from_unix_ms(machine.now),
        level: FEATURE_LEVELS.max,
    };
    let user = v1::CreateUser {
        name: "alice".into(),
        ..Default::default()
    };
    let known = Command {
        op: Some(Op::CreateUser(user)),
    };
    let batch = v1::Batch {
        commands: vec![known, Command { op: None }],
    };
    for command in [
        Command { op: None },
        Command {
            op: Some(Op::Batch(batch)),
        },
    ] {
        let error = machine.state.apply(&ctx, &command).unwrap_err();
        assert!(error.to_string().contains("log index 7"), "{error}");
        assert_eq!(machine.state, before);
    }
}

#[test]
fn a_batch_inside_a_batch_is_refused() {
    let mut machine = Machine::with_tailnet();
    let inner = Command {
        op: Some(Op::Batch(v1::Batch::default())),
    };
    let applied = machine.apply(Op::Batch(v1::Batch {
        commands: vec![inner],
    }));
    let Some(outcome::Result::Batch(batch)) = applied.outcome.result else {
        panic!("no batch")
    };
    let (_, message) = super::testing::refusal_of(&batch.outcomes[0]);
    assert_eq!(message, "a batch must not hold a batch");
}
