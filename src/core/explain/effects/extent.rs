//! Cheap tests for what a change cannot have affected. They rely on the parts that two versions of a
//! state or an engine share.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_netmap::NodeContext;
use hydrascale_types::NodeId;

use super::side::{Side, all_ids};

/// What a comparison must look at.
pub(super) struct Extent {
    /// Nodes that may differ for their peers, or in their owner, their use or their publication.
    pub(super) nodes: BTreeSet<NodeId>,
    /// False if no access changes, present or potential.
    pub(super) has_access: bool,
}

impl Extent {
    pub(super) fn of(contexts: [NodeContext<'_>; 2], sides: &[Side; 2]) -> Self {
        let [before, after] = sides;
        let (old, new) = (&before.input, &after.input);
        if old.state.lock() != new.state.lock() || contexts[0].now != contexts[1].now {
            return Self { nodes: all_ids(sides), has_access: true };
        }
        let mut nodes = new.state.differing_nodes(&old.state);
        let has_same_access = old.has_same_rules(new)
            && (Arc::ptr_eq(&before.devices, &after.devices) || before.devices == after.devices)
            && old.state.requestable_groups() == new.state.requestable_groups()
            && old.state.routes_regionally() == new.state.routes_regionally()
            // The choice among routers also depends on their presence and their priority.
            && nodes.is_disjoint(&before.carriers);
        if !has_same_access {
            nodes.extend(sides.iter().flat_map(special_nodes));
            nodes.extend(before.devices.keys().filter(|id| differs_by_policy(sides, **id)));
        }
        Self { nodes, has_access: !has_same_access }
    }
}

/// Returns the routers, the hosts of services and the ingresses.
fn special_nodes(side: &Side) -> impl Iterator<Item = NodeId> {
    let engine = &side.input.engine;
    let hosts = engine.services().flat_map(|hosted| hosted.hosts.iter().copied());
    let routers = side.input.state.nodes_offering_routes().map(|node| node.id);
    routers.chain(engine.nodes_with_routes()).chain(hosts).chain(engine.ingresses())
}

fn differs_by_policy([before, after]: &[Side; 2], id: NodeId) -> bool {
    let (old, new) = (&before.input.engine, &after.input.engine);
    before.devices.get(&id) != after.devices.get(&id)
        || old.funnel_ports(id).is_some()
        || new.funnel_ports(id).is_some()
        || (!Arc::ptr_eq(old, new)
            && (old.hides_ipv4(id) != new.hides_ipv4(id)
                || old.peer_attributes(id) != new.peer_attributes(id)))
}
