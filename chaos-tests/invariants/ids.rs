//! IDs are never reused.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_types::{NodeId, ReplicaId, UserId};

use crate::Invariant::Unique;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Returns the IDs of one kind in ascending order.
type List = fn(&State) -> Vec<u64>;

const KINDS: [(&str, List); 6] = [
    ("user", |state| state.users().map(|row| row.id.0).collect()),
    ("node", |state| state.nodes().map(|row| row.id.0).collect()),
    ("pre-auth key", |state| state.pre_auth_keys().map(|row| row.id).collect()),
    ("API key", |state| state.api_keys().map(|row| row.id).collect()),
    ("webhook", |state| state.webhooks().iter().map(|row| row.id).collect()),
    ("policy version", |state| state.policy_versions().map(|row| row.version).collect()),
];

fn is_restored(operation: &Operation<'_>, kind: &str, id: u64) -> bool {
    matches!(operation.op, Op::Undo(_))
        && (kind == "node" && operation.before.deleted_node(NodeId(id)).is_some()
            || kind == "user" && operation.before.deleted_user(UserId(id)).is_some())
}

/// IDs that a log has assigned.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    greatest: [u64; KINDS.len()],
    /// Replicas get their IDs outside the state, in any order.
    replicas: BTreeSet<ReplicaId>,
}

impl Ids {
    pub(crate) fn observe(&mut self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        for ((kind, list), greatest) in KINDS.into_iter().zip(&mut self.greatest) {
            let (old, new) = (list(&operation.before), list(&operation.after));
            for id in new.iter().filter(|id| old.binary_search(id).is_err()) {
                require!(
                    found,
                    Unique,
                    id > greatest || is_restored(operation, kind, *id),
                    "a new {kind} has the ID {id}, but {greatest} was assigned before"
                );
            }
            *greatest = new.last().map_or(*greatest, |last| *last.max(greatest));
        }
        for id in operation.after.replicas().map(|replica| replica.id) {
            let is_reused = !self.replicas.insert(id) && operation.before.replica(id).is_none();
            require!(found, Unique, !is_reused, "removed replica {id} has returned");
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::DestroyUser;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_user_with_the_id_of_a_deleted_one_is_reported() {
        let mut net = Monitored::new().with(op::create_user("bob"));
        let with_bob = net.state.clone();
        net.apply(Op::DestroyUser(DestroyUser { user_id: 2 }));
        let found = net.forge(op::create_user("bob"), |after, _| *after = with_bob);
        assert!(found.contains(&Unique), "{found:?}");
    }
}
