//! A pruned node was named by its command, and has been absent while the cluster could see it. A
//! name passes only from an absent ephemeral node to a connected one of the same owner.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1::PruneNodes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Name, Node};
use hydrascale_types::NodeId;

use crate::Invariant::Absence;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

const ABSENCE_MIN: Duration = Duration::from_hours(24);
/// Longest time without a command that is not an outage.
const PAUSE_MAX: Duration = Duration::from_hours(2);

/// Upper limit of the time that can count as the absence of each node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Absences(BTreeMap<NodeId, Duration>);

impl Absences {
    /// Checks an accepted operation.
    pub(crate) fn observe(&mut self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        if let Op::PruneNodes(op) = operation.op {
            let is_deleted = |id| operation.after.node(id).is_none();
            for node in operation.before.nodes().filter(|node| is_deleted(node.id)) {
                require!(
                    found,
                    Absence,
                    self.may_prune(operation, op, node),
                    "node {} was pruned by {op:?}",
                    node.id
                );
            }
        }
        if matches!(operation.op, Op::ReuseNames(_)) {
            for node in operation.after.nodes() {
                require!(
                    found,
                    Absence,
                    may_have_label(operation, node),
                    "node {} has got the label {}",
                    node.id,
                    node.given_name
                );
            }
        }
        let pause = Some(operation.now.saturating_since(operation.earlier))
            .filter(|pause| *pause <= PAUSE_MAX);
        self.0.retain(|id, _| operation.after.node(*id).is_some());
        for node in operation.after.nodes() {
            let absence = self.0.entry(node.id).or_default();
            let stream = operation.before.map_stream(node.id);
            *absence = match stream.is_some_and(|stream| operation.before.is_stream_open(stream)) {
                // The end of a stream can be dated back by the silence of its replica.
                true => PAUSE_MAX,
                false => absence.saturating_add(pause.unwrap_or_default()),
            };
        }
    }

    fn may_prune(&self, operation: &Operation<'_>, op: &PruneNodes, node: &Node) -> bool {
        let setting = operation.before.settings().and_then(|settings| settings.prune_after);
        let Some(not_seen) = op.not_seen_ms.map(Duration::from_millis).or(setting) else {
            return false;
        };
        let not_seen = not_seen.max(ABSENCE_MIN);
        let is_trusted = op.trusts_last_seen && op.not_seen_ms.is_some();
        let seen = node.last_seen.unwrap_or(node.created_at);
        op.node_ids.contains(&node.id.0)
            && !operation.before.is_online(node.id)
            && operation.now.saturating_since(seen) >= not_seen
            && (is_trusted || self.0.get(&node.id).is_some_and(|absence| *absence >= not_seen))
            && !(node.approval_revoked && (operation.is_limited || op.not_seen_ms.is_none()))
    }
}

/// Returns true if a node has kept its label, or has changed it as a predecessor or a successor.
fn may_have_label(operation: &Operation<'_>, new: &Node) -> bool {
    let state = &operation.before;
    let label = &new.given_name;
    let Some(old) = state.node(new.id).filter(|old| old.given_name != *label) else {
        return true;
    };
    let may_change = |node: &Node| node.ephemeral && !node.name_is_chosen;
    let is_replaced = |holder: &Node| {
        let has_owner = (holder.user_id, &holder.tags) == (old.user_id, &old.tags);
        may_change(holder) && has_owner && !state.is_online(holder.id)
    };
    let is_taken = |label| operation.after.node_by_given_name(label).is_some();
    let has_right = match state.node_by_given_name(label) {
        _ if !state.is_online(old.id) => is_taken(&old.given_name),
        Some(holder) => old.has_access(operation.now) && is_replaced(holder),
        None => old.has_access(operation.now) && old.has_predecessor,
    };
    let name = Name::Host(label.clone());
    let is_free = !state.references_to(&name).any() || state.reservation(&name).is_some();
    state.settings().is_some_and(|settings| settings.reuses_names)
        && may_change(old)
        && has_right
        && is_free
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{ResetTime, ReuseNames};
    use hydrascale_state::testing::{START, op};

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_name_that_changes_without_a_replacement_is_reported() {
        let reuse = ReuseNames::default().into();
        let found = Monitored::new().pretend(reuse, op::rename_node(1, "pod"));
        assert!(found.contains(&Absence), "{found:?}");
    }

    #[test]
    fn a_node_that_is_pruned_because_of_a_leap_of_the_clock_is_reported() {
        let prune = |trusts_last_seen| PruneNodes {
            node_ids: vec![1],
            not_seen_ms: Some(86_400_000),
            trusts_last_seen,
            replica_id: 0,
        };
        let time_ms = START.saturating_add(2 * ABSENCE_MIN).unix_ms();
        let mut net = Monitored::new().with(ResetTime { time_ms }.into());
        net.clone().apply(prune(true).into());
        let found = net.pretend(prune(false).into(), prune(true).into());
        assert!(found.contains(&Absence), "{found:?}");
    }
}
