//! Tests of the generator.

use std::collections::BTreeSet;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{ApplyContext, State};
use hydrascale_types::Timestamp;

use super::{ALL, Coverage, Generator, name};

const NOW: Timestamp = Timestamp::from_unix_ms(1_800_000_000_000);

/// Applies the commands that `next` returns, and calls `check` with each resulting state.
fn apply(
    count: u64,
    mut next: impl FnMut(&State) -> Op,
    mut check: impl FnMut(&State),
) -> Coverage {
    let mut state = State::default();
    let mut coverage = Coverage::default();
    for index in 1..=count {
        let ctx = ApplyContext { index, now: NOW, level: FEATURE_LEVELS.max };
        let op = next(&state);
        assert_eq!(name(&op), op.name());
        let command = Command { op: Some(op.clone()) };
        coverage.record(&op, &state.apply(&ctx, &command).unwrap().outcome);
        check(&state);
    }
    coverage
}

#[test]
fn each_command_succeeds_if_only_it_is_requested() {
    let fails = |wanted: &str, seed| {
        let mut generator = Generator::steady(seed);
        let next = |state: &State| match state.tailnet() {
            Some(_) => generator.next_of(wanted, state, NOW),
            None => generator.next(state, NOW),
        };
        apply(200, next, |_| ()).never_applied().contains(&wanted)
    };
    // A seed may begin with a state that a command cannot change.
    let always_fails = |wanted: &&&str| (0..8).all(|seed| fails(wanted, seed));
    let failed: Vec<_> = ALL.iter().filter(always_fails).collect();
    assert!(failed.is_empty(), "{failed:?} never succeeded");
}

#[test]
fn generated_policies_are_valid() {
    let mut generator = Generator::for_cluster(0);
    let mut texts = BTreeSet::new();
    let mut errors = BTreeSet::new();
    for _ in 0..300 {
        let Op::SetPolicy(op) = generator.next_of("SetPolicy", &State::default(), NOW) else {
            panic!("a policy needs no other command");
        };
        let error = hydrascale_policy::check(&op.text, &State::default()).err();
        errors.extend(error.map(|error| error.to_string()));
        texts.insert(op.text);
    }
    assert!(errors.is_empty(), "{errors:#?}");
    assert!(texts.len() > 200, "{} different policies", texts.len());
}

#[test]
fn commands_for_a_cluster_keep_its_noise_key_and_name_no_real_replica() {
    let mut generator = Generator::steady(0);
    let mut noise_keys = BTreeSet::new();
    apply(
        1000,
        |state| generator.next(state, NOW),
        |state| {
            noise_keys.insert(state.noise_private_key().unwrap().to_vec());
            assert!(state.replicas().all(|replica| replica.id.0 >= 1000));
        },
    );
    assert_eq!(noise_keys.len(), 1);
}
