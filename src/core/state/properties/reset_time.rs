//! Resets of the time, at any point of any history.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::Timestamp;
use proptest::prelude::*;

use super::operations::history;
use super::{Machine, assert_unique};
use crate::State;

/// Steps in milliseconds: within the pauses of a history, and of up to ten years.
fn step_ms() -> impl Strategy<Value = i64> {
    prop_oneof![-600_000..600_000_i64, -(1_i64 << 38)..1 << 38]
}

/// Checks that every key that a command has ended is still unusable at `now`.
fn assert_nothing_is_revived(before: &State, after: &State, now: Timestamp) {
    for node in after.nodes() {
        let old = before.node(node.id).unwrap();
        assert!(!old.expired_on_request || node.is_expired(now));
    }
    for (id, key) in &after.api_keys {
        assert!(!before.api_keys[id].expired_on_request || key.is_expired(now));
    }
    for (id, key) in &after.pre_auth_keys {
        let old = &before.pre_auth_keys[id];
        assert_eq!((key.used, key.revoked), (old.used, old.revoked));
        assert!(!old.expired_on_request || key.is_expired(now));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn a_reset_revives_nothing_and_leaves_no_event_in_the_future(
        history in history(),
        steps in prop::collection::btree_map(0..60_usize, step_ms(), 1..6),
    ) {
        let mut machine = Machine::with_tailnet();
        for (done, (pause, op)) in history.into_iter().enumerate() {
            machine.now += pause;
            machine.apply(op);
            let Some(step) = steps.get(&done) else { continue };
            let (before, time_ms) = (machine.state.clone(), machine.now + step);
            machine.apply(Op::ResetTime(v1::ResetTime { time_ms }));
            machine.now = time_ms;
            let (after, now) = (&machine.state, Timestamp::from_unix_ms(time_ms));
            assert_unique(after);
            assert_nothing_is_revived(&before, after, now);
            for node in after.nodes() {
                prop_assert!(node.created_at <= now && node.last_seen <= Some(now));
            }
            prop_assert_eq!(&State::load(machine.stored()).unwrap(), after);
        }
    }
}
