//! One entry changes a bounded number of large nodes. The others lose their access at once, and ticks
//! finish the change.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Entity, Node, State};
use hydrascale_types::NodeId;

use crate::Invariant::{Bounded, Revocation};
use crate::Violation;
use crate::bounds::has_backlog;
use crate::creators::must_end;
use crate::operation::Operation;
use crate::violation::require;

/// Maximum number of approved routes on the nodes that one operation suspends, restores or deletes.
const ROUTES_MAX: usize = 15 * 1024;
/// Number of approved routes below which no generated command uses up its entry.
const ROUTES_WITHOUT_BACKLOG: usize = 1024;

/// Nodes that were revoked and are not deleted yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct RevokedNodes(BTreeSet<NodeId>);

impl RevokedNodes {
    /// Checks an accepted operation.
    pub(crate) fn observe(&mut self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        let after = &operation.after;
        self.0.extend(pending(after).filter(|id| must_end(operation, &Entity::Node(*id))));
        self.0.retain(|id| after.node(*id).is_some());
        for node in self.0.iter().filter_map(|id| after.node(*id)) {
            require!(
                found,
                Revocation,
                node.is_pending && !node.is_authorized(),
                "the revoked node {} is no longer awaiting its deletion",
                node.id
            );
        }
    }
}

/// Checks the amount of work of an accepted operation, and that the rest will be done.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { before, after, op, .. } = operation;
    let left = pending(after).count();
    let continues = has_backlog(after, operation.now);
    require!(found, Bounded, left == 0 || continues, "no tick is due for {left} pending nodes");
    if matches!(
        op,
        Op::SetUserSuspended(_) | Op::RevokeStolen(_) | Op::OffboardUser(_) | Op::Tick(_)
    ) {
        let is_changed = |old: &Node| {
            after.node(old.id).is_none_or(|new| new.owner_suspended != old.owner_suspended)
        };
        let routes: usize =
            before.nodes().filter(|old| is_changed(old)).map(|old| old.approved_routes.len()).sum();
        require!(found, Bounded, routes <= ROUTES_MAX, "{} has changed {routes} routes", op.name());
    }
}

/// Checks that a `Tick` command gets on with the pending nodes.
pub(crate) fn check_progress(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let [before, after] = [&operation.before, &operation.after].map(|state| pending(state).count());
    let is_stuck = matches!(operation.op, Op::Tick(_)) && before > 0 && after == before;
    require!(found, Bounded, !is_stuck, "a tick has left all {before} pending nodes");
}

/// Returns true if a command on this state can reach the work limit.
pub(crate) fn is_expensive(state: &State) -> bool {
    state.nodes().map(|node| node.approved_routes.len()).sum::<usize>() >= ROUTES_WITHOUT_BACKLOG
}

fn pending(state: &State) -> impl Iterator<Item = NodeId> {
    state.nodes().filter(|node| node.is_pending).map(|node| node.id)
}
