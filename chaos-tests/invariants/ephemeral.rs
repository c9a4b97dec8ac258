//! An offline ephemeral node is deleted on time, but not while its last replica is down or has only
//! just returned.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, ReplicaId, Timestamp};

use crate::Invariant::{Absence, Bounded};
use crate::Violation;
use crate::bounds::has_backlog;
use crate::operation::Operation;
use crate::violation::require;

const PAUSE_MAX: Duration = Duration::from_hours(24);
const REPORT_TIME: Duration = Duration::from_secs(60);

/// Offline ephemeral nodes whose timers can pause.
#[derive(Clone, Debug, Default)]
pub(crate) struct EphemeralNodes(BTreeMap<NodeId, Offline>);

#[derive(Clone, Debug)]
struct Offline {
    replica: ReplicaId,
    has_paused: bool,
    /// Time before which the node must not be deleted, unless its pauses have reached their limit.
    kept_until: Option<Timestamp>,
    /// End of the timer without pauses when `kept_until` was set. A new timeout moves both.
    end: Option<Timestamp>,
}

impl EphemeralNodes {
    /// Checks an accepted operation.
    pub(crate) fn observe(&mut self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        let Operation { before, after, now, .. } = operation;
        for node in before.nodes().filter(|node| node.ephemeral && !after.is_online(node.id)) {
            if let Some(stream) = before.map_stream(node.id) {
                let offline = Offline {
                    replica: stream.replica,
                    has_paused: stream.closed_at.is_none(),
                    kept_until: None,
                    end: None,
                };
                self.0.insert(node.id, offline);
            }
            if let Some(offline) = self.0.get_mut(&node.id) {
                offline.check_deletion(operation, node, found);
            }
        }
        // A stream that opens at a replica that has long been down ends in the same operation.
        if let Op::OpenMapStream(op) = operation.op
            && after.node(NodeId(op.node_id)).is_some_and(|node| node.ephemeral)
        {
            let replica = ReplicaId(op.replica_id);
            let offline = Offline { replica, has_paused: true, kept_until: None, end: None };
            self.0.insert(NodeId(op.node_id), offline);
        }
        self.0.retain(|id, _| after.node(*id).is_some() && !after.is_online(*id));
        for offline in self.0.values_mut() {
            offline.has_paused |= offline.is_down(before) || offline.is_down(after);
        }
        if !has_backlog(after, *now) {
            self.check_deadlines(after, found);
        }
    }

    fn check_deadlines(&self, state: &State, found: &mut Vec<Violation>) {
        let next = state.next_deadline();
        for node in state.nodes().filter(|node| node.ephemeral && !state.is_online(node.id)) {
            let has_paused = self.0.get(&node.id).is_some_and(|offline| offline.has_paused);
            let pause = if has_paused { PAUSE_MAX } else { Duration::ZERO };
            let end = end_without_pauses(state, node).saturating_add(pause);
            require!(
                found,
                Bounded,
                next.is_some_and(|next| next <= end),
                "ephemeral node {} must be deleted at {end}, but the next deadline is {next:?}",
                node.id
            );
        }
    }
}

impl Offline {
    fn is_down(&self, state: &State) -> bool {
        state.replica(self.replica).is_some_and(|replica| replica.down_since.is_some())
    }

    fn check_deletion(
        &mut self,
        operation: &Operation<'_>,
        node: &Node,
        found: &mut Vec<Violation>,
    ) {
        let end = end_without_pauses(&operation.before, node);
        if self.is_down(&operation.before) {
            self.kept_until = Some(operation.now.saturating_add(REPORT_TIME));
            self.end = Some(end);
        }
        let Some(kept_until) = self.kept_until.filter(|_| self.end == Some(end)) else { return };
        let has_timed_out = operation.after.node(node.id).is_none()
            && matches!(operation.op, Op::Tick(_) | Op::ReplicaUp(_) | Op::ReplicaDown(_));
        require!(
            found,
            Absence,
            !has_timed_out || operation.now >= kept_until.min(end.saturating_add(PAUSE_MAX)),
            "ephemeral node {} was deleted before replica {} could report it",
            node.id,
            self.replica
        );
    }
}

fn end_without_pauses(state: &State, node: &Node) -> Timestamp {
    let timeout = state.settings().map(|settings| settings.ephemeral_inactivity);
    node.last_contact().saturating_add(timeout.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{ApproveLogin, StartLogin};
    use hydrascale_state::testing::{login, op};

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_node_that_times_out_while_its_replica_is_down_is_reported() {
        let auth_id = format!("hskey-authreq-{:024}", 1);
        let found = Monitored::new()
            .with(op::replica_up(7, 1))
            .with(StartLogin { ephemeral: true, ..login(&auth_id, 9, 9) }.into())
            .with(ApproveLogin { auth_id, user_id: 1, ..Default::default() }.into())
            .with(op::open_stream(2, 7, 1))
            .with(op::replica_down(7, 1))
            .pretend(op::tick(), op::delete_node(2));
        assert!(found.contains(&Absence), "{found:?}");
    }
}
