use proptest::prelude::*;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

use super::super::testing::{brute_force, done, failed, history, unknown};
use super::*;

fn key(number: u8) -> String {
    format!("k{number}")
}

/// Outcome of an operation on the simulated store.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Answered,
    Refused,
    LostAndDone,
    LostAndNotDone,
}

/// Next operation of a client: register, kind, durations of its parts, and outcome.
#[derive(Clone, Copy, Debug)]
struct Plan {
    key: u8,
    kind: u8,
    pause: u64,
    before: u64,
    after: u64,
    fate: Fate,
}

fn any_plan() -> impl Strategy<Value = Plan> {
    let fate = prop_oneof![
        8 => Just(Fate::Answered),
        1 => Just(Fate::Refused),
        1 => Just(Fate::LostAndDone),
        1 => Just(Fate::LostAndNotDone),
    ];
    (0u8..3, 0u8..3, 0u64..9, 0u64..30, 0u64..30, fate).prop_map(
        |(key, kind, pause, before, after, fate)| Plan { key, kind, pause, before, after, fate },
    )
}

fn any_plans() -> impl Strategy<Value = Vec<Vec<Plan>>> {
    prop::collection::vec(prop::collection::vec(any_plan(), 1..40), 1..6)
}

/// Executes the plans of several clients on linearizable registers.
fn simulate(clients: &[Vec<Plan>]) -> Vec<Operation> {
    // Time at which an operation takes effect, and the operation.
    let mut moments = Vec::new();
    for (client, plans) in clients.iter().enumerate() {
        let mut now = 0;
        for plan in plans {
            let call = now + plan.pause;
            let moment = call + plan.before;
            now = moment + plan.after;
            moments.push((moment, client, call, now, *plan));
        }
    }
    moments.sort_by_key(|(moment, client, call, _, _)| (*moment, *client, *call));
    let mut registers = [0u64; 3];
    let mut operations = Vec::new();
    for (number, (_, client, call, end, plan)) in moments.into_iter().enumerate() {
        let value = u64::try_from(number).unwrap() + 1;
        let operation = happen(&mut registers, plan, value, (call, end));
        operations.push(Operation { process: u32::try_from(client).unwrap(), ..operation });
    }
    operations.sort_by_key(|one| one.call);
    operations
}

fn happen(registers: &mut [u64; 3], plan: Plan, value: u64, times: (u64, u64)) -> Operation {
    let register = &mut registers[usize::from(plan.key)];
    let before = *register;
    let happens = matches!(plan.fate, Fate::Answered | Fate::LostAndDone);
    // Every second swap expects a value that the register does not have.
    let from = if value.is_multiple_of(2) { before } else { value + 1_000_000 };
    let fits = from == before;
    let key = key(plan.key);
    let (op, answer) = match plan.kind {
        0 => (Op::Read { key }, Answer::Value { value: before }),
        1 => (Op::Write { key, value }, Answer::Nothing),
        _ => (Op::Swap { key, from, to: value }, Answer::Nothing),
    };
    if happens && (plan.kind == 1 || (plan.kind == 2 && fits)) {
        *register = value;
    }
    let operation = done(value, op, times, answer);
    match plan.fate {
        Fate::Answered if plan.kind == 2 && !fits => {
            Operation { answer: Answer::Mismatch, ..failed(operation) }
        }
        Fate::Answered => operation,
        Fate::Refused => Operation { answer: Answer::Nothing, ..failed(operation) },
        Fate::LostAndDone | Fate::LostAndNotDone => unknown(operation),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_linearizable_store_passes(plans in any_plans()) {
        let operations = simulate(&plans);
        let verdict = check(&history(operations));
        prop_assert!(matches!(verdict, Verdict::Holds(_) | Verdict::NothingSeen), "{}", verdict);
    }

    #[test]
    fn a_read_of_an_unwritten_value_is_found(plans in any_plans(), which in any::<prop::sample::Index>()) {
        let mut operations = simulate(&plans);
        let mut reads: Vec<&mut Operation> = operations
            .iter_mut()
            .filter(|one| matches!((&one.op, one.outcome), (Op::Read { .. }, Outcome::Ok)))
            .collect();
        prop_assume!(!reads.is_empty());
        let place = which.index(reads.len());
        reads[place].answer = Answer::Value { value: 7_000_000 };
        let verdict = check(&history(operations));
        prop_assert!(matches!(verdict, Verdict::Violated(_)), "{}", verdict);
    }

    /// With a single client, every read of another value than the last one is wrong.
    #[test]
    fn a_lost_update_is_found(plans in prop::collection::vec(any_plan(), 1..40)) {
        let plans: Vec<Plan> = plans.into_iter().map(|plan| Plan { fate: Fate::Answered, ..plan }).collect();
        let mut operations = simulate(&[plans]);
        let end = operations.last().unwrap().end.unwrap();
        let write = |value| Op::Write { key: key(0), value };
        operations.push(done(8_000_000, write(8_000_000), (end + 1, end + 2), Answer::Nothing));
        operations.push(done(8_000_001, write(8_000_001), (end + 3, end + 4), Answer::Nothing));
        let read = Answer::Value { value: 8_000_000 };
        operations.push(done(8_000_002, Op::Read { key: key(0) }, (end + 5, end + 6), read));
        let verdict = check(&history(operations));
        prop_assert!(matches!(verdict, Verdict::Violated(_)), "{}", verdict);
    }

    /// Settling operations before the search changes its duration, not its result.
    #[test]
    fn settling_changes_no_verdict(plans in any_plans(), which in any::<prop::sample::Index>(), value in 0u64..60) {
        let mut operations = simulate(&plans);
        let place = which.index(operations.len());
        if let Answer::Value { value: read } = &mut operations[place].answer {
            *read = value;
        }
        let of_key = operations.iter().filter_map(interval_of).filter(|(key, _)| *key == "k0");
        let plain: Vec<Interval<Step>> = of_key.map(|(_, interval)| interval).collect();
        let (settled, _) = order(plain.iter().cloned().enumerate().collect(), 20_000);
        let verdict = |found| match found {
            Search::Linearizable => Some(true),
            Search::Impossible { .. } => Some(false),
            Search::GaveUp { .. } => None,
        };
        let plain = verdict(linear::search(&Register, &plain, 20_000));
        let settled = verdict(settled);
        prop_assert!(settled.is_none() || plain.is_none() || plain == settled);
    }
}

/// Returns a random operation that writes `id` if it writes, and the interval that it stands for.
fn random_operation(random: &mut StdRng, id: u64) -> (Operation, Interval<Step>) {
    let key = key(0);
    let from = random.random_range(0..id);
    let value = id;
    let times = (2 * id, 2 * id + random.random_range(0..6));
    let (op, step) = match random.random_range(0..6) {
        0 => (Op::Read { key }, Step::Read(from)),
        1 | 2 => (Op::Write { key, value }, Step::Write(value)),
        3 => (Op::Swap { key, from, to: id }, Step::Swap(from, id)),
        _ => (Op::Swap { key, from, to: id }, Step::Mismatch(from)),
    };
    let operation = match step {
        Step::Read(value) => done(id, op, times, Answer::Value { value }),
        Step::Mismatch(_) => failed(done(id, op, times, Answer::Mismatch)),
        Step::Write(_) | Step::Swap(..) => match random.random_ratio(2, 3) {
            true => unknown(done(id, op, times, Answer::Nothing)),
            false => done(id, op, times, Answer::Nothing),
        },
    };
    let (call, end) = (operation.call, operation.end);
    (operation, Interval { step, call, end })
}

/// Most writes have an unknown outcome and many swaps are refused, so every shortcut is used.
#[test]
fn the_checker_agrees_with_trying_every_order() {
    let mut random = StdRng::seed_from_u64(1);
    let mut valid = 0;
    for _ in 0..20_000 {
        let pairs = (1..=8).map(|id| random_operation(&mut random, id));
        let (operations, intervals): (Vec<_>, Vec<_>) = pairs.unzip();
        let verdict = check(&history(operations));
        if brute_force(&intervals, &mut Vec::new(), 0) {
            assert_eq!(verdict, Verdict::Holds(8), "{intervals:?}");
            valid += 1;
        } else {
            assert!(matches!(verdict, Verdict::Violated(_)), "{intervals:?}");
        }
    }
    assert!((2000..18_000).contains(&valid), "{valid} valid histories");
}

#[test]
fn only_operations_without_effect_and_result_are_left_out() {
    let write = |value| done(value, Op::Write { key: key(0), value }, (0, 1), Answer::Nothing);
    let read = |value| done(9, Op::Read { key: key(0) }, (2, 3), Answer::Value { value });
    let with =
        |last| check(&history(vec![unknown(write(5)), failed(write(6)), unknown(read(7)), last]));
    assert_eq!(with(read(5)), Verdict::Holds(2));
    assert!(matches!(with(read(6)), Verdict::Violated(_)));
}

#[test]
fn the_operation_without_a_place_is_named() {
    let read = |value| Answer::Value { value };
    let operations = vec![
        done(1, Op::Write { key: key(0), value: 5 }, (0, 1), Answer::Nothing),
        done(2, Op::Read { key: key(0) }, (2, 3), read(0)),
        done(3, Op::Read { key: key(1) }, (2, 3), read(0)),
    ];
    let Verdict::Violated(what) = check(&history(operations)) else {
        panic!("the checker accepted a stale read");
    };
    assert!(what.contains("k0") && what.contains("operation 2"), "{what}");
}

#[test]
fn many_unknown_writes_take_no_long_search() {
    let mut operations = Vec::new();
    for number in 0..600u64 {
        let at = number * 10;
        let write = |value| Op::Write { key: key(0), value };
        let id = 3 * number + 1;
        operations.push(done(id, write(id), (at, at + 1), Answer::Nothing));
        operations.push(unknown(done(id + 1, write(id + 1), (at, at + 1), Answer::Nothing)));
        let read = Answer::Value { value: id };
        operations.push(done(id + 2, Op::Read { key: key(0) }, (at + 2, at + 3), read));
    }
    assert_eq!(check_within(&history(operations), 5_000), Verdict::Holds(1800));
}

#[test]
fn a_mismatch_that_only_an_unknown_write_explains_takes_no_long_search() {
    let write = |value| Op::Write { key: key(0), value };
    let written = |value, times| done(value, write(value), times, Answer::Nothing);
    let mut operations: Vec<_> =
        (101..140).map(|number| unknown(written(number, (0, 1)))).collect();
    let (from, to) = (1, 4);
    let swap = Op::Swap { key: key(0), from, to };
    let read = Answer::Value { value: 1 };
    operations.extend([
        // The search tries the wrong order of these two first.
        written(1, (2, 5)),
        written(2, (3, 5)),
        done(3, Op::Read { key: key(0) }, (6, 7), read),
        Operation { answer: Answer::Mismatch, ..failed(done(4, swap, (8, 9), Answer::Nothing)) },
    ]);
    let verdict = check_within(&history(operations), 5_000);
    assert_eq!(verdict, Verdict::Holds(43));
}
