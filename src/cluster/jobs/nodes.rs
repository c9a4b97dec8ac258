//! Jobs about nodes that have left.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{ObserveNodes, PruneNodes, ReuseNames};
use hydrascale_state::PRUNED_MAX;

use super::JobInput;

/// Records that nodes can connect. Only such time counts as the absence of a node.
pub(super) fn observe(input: &JobInput<'_>) -> Vec<Op> {
    Vec::from_iter(input.state.is_observation_due(input.now).then(|| ObserveNodes {}.into()))
}

/// Deletes one batch of absent nodes (`node.prune_after`).
pub(super) fn prune(input: &JobInput<'_>) -> Vec<Op> {
    let JobInput { state, leader, now, .. } = *input;
    let Some(rule) = state.automatic_prune_rule() else {
        return Vec::new();
    };
    let absent = state.nodes().filter(|node| state.is_prunable(node, &rule, now));
    let op = PruneNodes {
        node_ids: absent.take(PRUNED_MAX).map(|node| node.id.0).collect(),
        replica_id: leader.0,
        ..PruneNodes::default()
    };
    Vec::from_iter((!op.node_ids.is_empty()).then(|| op.into()))
}

/// Gives ephemeral nodes the names of the nodes that they replace (`node.ephemeral.reuse_names`).
pub(super) fn reuse_names(input: &JobInput<'_>) -> Vec<Op> {
    let is_due = input.state.due_successors(input.now).next().is_some();
    Vec::from_iter(is_due.then(|| ReuseNames { replica_id: input.leader.0 }.into()))
}
