//! What has happened to a node or a key stays as it was, and does not lie in the future.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Node;

use crate::Invariant::{History, Unique};
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    for new in operation.after.nodes() {
        let id = new.id;
        let old = operation.before.node(new.id);
        let keeps_label = old.is_some_and(|old| old.given_name == new.given_name);
        require!(
            found,
            Unique,
            new.given_name != "localhost"
                || keeps_label
                || matches!(operation.op, Op::ImportRows(_) | Op::Undo(_)),
            "node {id} got the reserved label localhost"
        );
        require!(
            found,
            History,
            old.is_none_or(|old| keeps_past(operation, old, new)),
            "node {id} has another machine key, or a wrong time of its creation or last contact"
        );
    }
    if matches!(operation.op, Op::ResetTime(_)) {
        let [old, new] = [&operation.before, &operation.after]
            .map(|state| state.pre_auth_keys().map(|key| (key.id, key.used, key.revoked)));
        require!(
            found,
            History,
            old.eq(new),
            "setting the time has changed which pre-auth keys are used or revoked"
        );
    }
}

fn keeps_past(operation: &Operation<'_>, old: &Node, new: &Node) -> bool {
    let has_right_times = if matches!(operation.op, Op::ResetTime(_)) {
        // An import can bring times that lay in the future already.
        let stays_past = |old, new| old > Some(operation.earlier) || new <= Some(operation.now);
        stays_past(Some(old.created_at), Some(new.created_at))
            && stays_past(old.last_seen, new.last_seen)
    } else {
        old.created_at == new.created_at && old.last_seen <= new.last_seen
    };
    has_right_times && old.machine_key == new.machine_key
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{NodeRow, ResetTime, Tick};

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn another_machine_key_an_earlier_creation_and_a_reserved_label_are_reported() {
        let after = |edit: fn(&mut NodeRow)| {
            let falsify = |state: &mut _, _: &mut _| *state = edited(state, "nodes", edit);
            Monitored::new().forge(Op::Tick(Tick {}), falsify)
        };
        assert!(after(|row| row.machine_key = vec![7; 32].into()).contains(&History));
        assert!(after(|row| row.created_at_ms -= 1).contains(&History));
        assert!(after(|row| row.given_name = "localhost".into()).contains(&Unique));
    }

    #[test]
    fn a_node_that_was_created_after_the_new_time_is_reported() {
        let reset = Op::ResetTime(ResetTime { time_ms: 1000 });
        Monitored::new().apply(reset.clone());
        let found = Monitored::new().forge(reset, |after, _| *after = Monitored::new().state);
        assert!(found.contains(&History), "{found:?}");
    }
}
