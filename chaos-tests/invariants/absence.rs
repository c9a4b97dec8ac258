//! A pruned node was named by its command, and has been absent while the cluster could see it.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1::PruneNodes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Node;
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
    pub(crate) fn observe(&mut self, it: &Operation<'_>, found: &mut Vec<Violation>) {
        if let Op::PruneNodes(op) = it.op {
            let is_deleted = |id| it.after.node(id).is_none();
            for node in it.before.nodes().filter(|node| is_deleted(node.id)) {
                require!(
                    found,
                    Absence,
                    self.may_prune(it, op, node),
                    "node {} was pruned by {op:?}",
                    node.id
                );
            }
        }
        let pause = Some(it.now.saturating_since(it.earlier)).filter(|it| *it <= PAUSE_MAX);
        self.0.retain(|id, _| it.after.node(*id).is_some());
        for node in it.after.nodes() {
            let absence = self.0.entry(node.id).or_default();
            let stream = it.before.map_stream(node.id);
            *absence = match stream.is_some_and(|stream| it.before.is_stream_open(stream)) {
                // The end of a stream can be dated back by the silence of its replica.
                true => PAUSE_MAX,
                false => absence.saturating_add(pause.unwrap_or_default()),
            };
        }
    }

    fn may_prune(&self, it: &Operation<'_>, op: &PruneNodes, node: &Node) -> bool {
        let setting = it.before.settings().and_then(|it| it.prune_after);
        let Some(not_seen) = op.not_seen_ms.map(Duration::from_millis).or(setting) else {
            return false;
        };
        let not_seen = not_seen.max(ABSENCE_MIN);
        let is_trusted = op.trusts_last_seen && op.not_seen_ms.is_some();
        let seen = node.last_seen.unwrap_or(node.created_at);
        op.node_ids.contains(&node.id.0)
            && !it.before.is_online(node.id)
            && it.now.saturating_since(seen) >= not_seen
            && (is_trusted || self.0.get(&node.id).is_some_and(|it| *it >= not_seen))
            && !(node.approval_revoked && (it.is_limited || op.not_seen_ms.is_none()))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::ResetTime;
    use hydrascale_state::testing::START;

    use super::*;
    use crate::testing::Monitored;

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
