//! Changes of single nodes.

use std::collections::BTreeSet;

use hydrascale_types::NodeId;

use super::side::Side;

/// Change of a node; the more important come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeEvent {
    OwnerLost,
    Published,
    Removed,
    Disabled,
    Restored,
    Added,
    Enabled,
    OwnerChanged,
    Renamed,
    Unpublished,
}

pub(super) fn compare(
    sides: &[Side; 2],
    candidates: &BTreeSet<NodeId>,
) -> Vec<(NodeEvent, NodeId)> {
    let has_ingress =
        sides.each_ref().map(|side| side.input.engine.ingresses().any(|id| side.is_usable(id)));
    let mut all = Vec::new();
    for &id in candidates {
        all.extend(events(sides, id).into_iter().map(|event| (event, id)));
        let [old, new] = [0, 1].map(|side: usize| {
            let ports = sides[side].input.engine.funnel_ports(id);
            ports.filter(|_| has_ingress[side] && sides[side].is_usable(id))
        });
        if old != new {
            all.push((
                if new.is_some() { NodeEvent::Published } else { NodeEvent::Unpublished },
                id,
            ));
        }
    }
    all.sort_unstable();
    all
}

fn events([before, after]: &[Side; 2], id: NodeId) -> Vec<NodeEvent> {
    let (old, new) = match (before.input.state.node(id), after.input.state.node(id)) {
        (Some(old), Some(new)) => (old, new),
        (Some(_), None) => return vec![NodeEvent::Removed],
        (None, _) if before.input.state.has_assigned(id) => return vec![NodeEvent::Restored],
        (None, _) => return vec![NodeEvent::Added],
    };
    let has_other_owner = old.user_id != new.user_id || old.tags != new.tags;
    let all = [
        (NodeEvent::OwnerLost, has_other_owner && !old.is_tagged()),
        (NodeEvent::OwnerChanged, has_other_owner && old.is_tagged()),
        (NodeEvent::Disabled, before.is_usable(id) && !after.is_usable(id)),
        (NodeEvent::Enabled, !before.is_usable(id) && after.is_usable(id)),
        (NodeEvent::Renamed, old.given_name != new.given_name),
    ];
    all.into_iter().filter(|(_, applies)| *applies).map(|(event, _)| event).collect()
}
