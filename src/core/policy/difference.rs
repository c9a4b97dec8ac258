//! Comparison of two engines: nodes for which the results may differ.
//!
//! From one state to the next the results stay the same for nearly all nodes, and it must cost less
//! to find that out than to compute the results. The comparison is therefore conservative: a node
//! that is not reported has equal results; a node that is reported can have equal results, too.
//! `cohorts` makes it cheap to find out which of the reported nodes have other results.

mod affected;
mod audience;
mod cohorts;
mod comparison;
mod edit;
mod filters;
mod routes;
mod services;

use std::collections::BTreeSet;

use hydrascale_types::NodeId;

use self::affected::AffectedNodes;
use self::comparison::{EngineComparison, have_equal_indexes};
use super::attributes::disables_hybrid_handshakes;
use super::engine::Engine;
use crate::sets::node_set::NodeSet;

/// Possible differences between two engines.
#[derive(Debug)]
pub struct Difference {
    filters: AffectedNodes,
    /// Nodes whose filters admit other ingresses.
    funnel_filters: BTreeSet<NodeId>,
    ssh_policies: AffectedNodes,
    attributes: AffectedNodes,
    /// Nodes whose attributes or IPv4 address change for all their peers.
    changed_for_peers: BTreeSet<NodeId>,
    /// Viewers that may get other routes of their peers.
    routes: AffectedNodes,
    /// Nodes that may see other nodes of their owner.
    self_peers: AffectedNodes,
    /// Nodes that differ; `None` if the engines number their nodes differently.
    changed_nodes: Option<NodeSet>,
}

/// Peers that become visible or stop being visible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerChange {
    /// Peers that were not visible before.
    pub added: BTreeSet<NodeId>,
    /// Peers that are no longer visible.
    pub removed: BTreeSet<NodeId>,
}

impl Difference {
    /// Compares an engine with a later one.
    pub fn of(before: &Engine, after: &Engine) -> Self {
        let funnel_filters = before.funnel.changed_filters(&after.funnel);
        let Some(comparison) = EngineComparison::of(before, after) else {
            return Self {
                filters: AffectedNodes::All,
                funnel_filters,
                ssh_policies: AffectedNodes::All,
                attributes: AffectedNodes::All,
                changed_for_peers: changed_for_peers(before, after, &AffectedNodes::All),
                routes: AffectedNodes::All,
                self_peers: AffectedNodes::All,
                changed_nodes: None,
            };
        };
        let attributes = comparison.attributes();
        Self {
            filters: comparison.filters(),
            funnel_filters,
            ssh_policies: comparison.ssh_policies(),
            changed_for_peers: changed_for_peers(before, after, &attributes),
            attributes,
            routes: AffectedNodes::Indexes(comparison.routes()),
            self_peers: AffectedNodes::Indexes(comparison.self_peers()),
            changed_nodes: Some(comparison.changed_nodes),
        }
    }

    /// Returns true if the packet filter of a node may differ.
    pub fn may_change_filter(&self, after: &Engine, node: NodeId) -> bool {
        self.filters.contains(after, node) || self.funnel_filters.contains(&node)
    }

    /// Returns true if the SSH policy of a node may differ.
    pub fn may_change_ssh_policy(&self, after: &Engine, node: NodeId) -> bool {
        self.ssh_policies.contains(after, node)
    }

    /// Returns true if the attributes of a node may differ.
    pub fn may_change_attributes(&self, after: &Engine, node: NodeId) -> bool {
        self.attributes.contains(after, node)
    }

    /// Returns true if a viewer may get other routes of peers that it also saw before, while the
    /// primaries of all routes are the same.
    pub fn may_change_routes(&self, after: &Engine, viewer: NodeId) -> bool {
        self.routes.contains(after, viewer)
    }

    /// Returns the nodes whose attributes or IPv4 address change for all their peers.
    pub const fn changed_for_peers(&self) -> &BTreeSet<NodeId> {
        &self.changed_for_peers
    }
}

impl PeerChange {
    /// Compares the peers of the class of `viewer`; the result can include the viewer itself.
    pub fn of(before: &Engine, after: &Engine, viewer: NodeId) -> Self {
        let indexes = before.table.index(viewer).zip(after.table.index(viewer));
        let sees_ingress = |engine: &Engine| engine.funnel.peers(viewer).next().is_some();
        let indexes = indexes.filter(|_| !sees_ingress(before) && !sees_ingress(after));
        if let Some((old, new)) = indexes.filter(|_| have_equal_indexes(before, after)) {
            let (old, new) = (before.peers_at(old), after.peers_at(new));
            let ids = |engine: &Engine, indexes: &NodeSet| {
                let ids = engine.table.ids();
                indexes.iter().filter_map(|index| ids.get(index).copied()).collect()
            };
            return Self {
                added: ids(after, &new.without(&old)),
                removed: ids(before, &old.without(&new)),
            };
        }
        let old: BTreeSet<NodeId> = before.class_peers(viewer).collect();
        let new: BTreeSet<NodeId> = after.class_peers(viewer).collect();
        Self {
            added: new.difference(&old).copied().collect(),
            removed: old.difference(&new).copied().collect(),
        }
    }
}

/// `affected` are the nodes whose own attributes may differ.
fn changed_for_peers(
    before: &Engine,
    after: &Engine,
    affected: &AffectedNodes,
) -> BTreeSet<NodeId> {
    let (old, new) = (before.table.ids(), after.table.ids());
    let affected: Vec<&NodeId> = match affected {
        AffectedNodes::All => old.iter().chain(new).collect(),
        AffectedNodes::Indexes(indexes) => {
            indexes.iter().filter_map(|index| new.get(index)).collect()
        }
    };
    let routers = before.nodes_with_routes().chain(after.nodes_with_routes());
    let for_peers = |engine: &Engine, id| (engine.peer_attributes(id), engine.hides_ipv4(id));
    let differ = |id: &NodeId| for_peers(before, *id) != for_peers(after, *id);
    let of_funnel = before.funnel.members().chain(after.funnel.members());
    let candidates = routers.chain(of_funnel).chain(affected.into_iter().copied());
    let mut changed: BTreeSet<NodeId> = candidates.filter(differ).collect();
    if disables_hybrid_handshakes(before.document()) != disables_hybrid_handshakes(after.document())
    {
        changed.extend(after.table.iter().map(|(_, node)| node.id));
    }
    changed
}
