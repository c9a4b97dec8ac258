//! Nodes whose results may differ between two engines.

use hydrascale_types::NodeId;

use crate::engine::Engine;
use crate::sets::node_set::NodeSet;

/// Nodes whose results may differ.
#[derive(Debug)]
pub(super) enum AffectedNodes {
    /// All nodes.
    All,
    /// The nodes with these indexes.
    Indexes(NodeSet),
}

impl AffectedNodes {
    pub(super) fn contains(&self, engine: &Engine, node: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Indexes(indexes) => {
                let index = engine.table.index(node);
                index.is_none_or(|index| indexes.contains(index))
            }
        }
    }
}
