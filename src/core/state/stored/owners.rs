//! Stored bytes by the owner of the nodes that have caused them.

use std::borrow::Borrow;
use std::fmt;

use hydrascale_proto::state::v1::ReportServices;
use hydrascale_types::{NodeId, UserId};

use super::StoredBytes;
use crate::tables::row_bytes;
use crate::{Node, State};

/// User of a node, or the first tag of a tagged node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    User(UserId),
    Tag(String),
}

impl Owner {
    fn of(node: &Node) -> Self {
        let tag = || Self::Tag(node.tags.first().cloned().unwrap_or_default());
        node.user_id.map_or_else(tag, Self::User)
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(id) => write!(f, "user:{id}"),
            Self::Tag(tag) => f.write_str(tag),
        }
    }
}

impl StoredBytes {
    pub(super) fn of_owner(&self, owner: &Owner) -> u64 {
        self.by_owner.get(owner).copied().unwrap_or(0)
    }

    fn replace_for_owner(&mut self, owner: Owner, old: u64, new: u64) {
        match (self.of_owner(&owner) + new).saturating_sub(old) {
            0 => self.by_owner.remove(&owner),
            bytes => self.by_owner.insert(owner, bytes),
        };
    }
}

impl State {
    pub(crate) fn count_node_for_owner(
        &mut self,
        id: NodeId,
        old: Option<&Node>,
        new: Option<&Node>,
    ) {
        if self.is_first() {
            return;
        }
        let report =
            row_bytes::<ReportServices>(self.services.reports.get(&id).map(Borrow::borrow));
        let charge = |node: &Node| (Owner::of(node), row_bytes(Some(node)) + report);
        let [from, to] = [old, new].map(|node| node.map(charge));
        if from == to {
            return;
        }
        if let Some((owner, bytes)) = from {
            self.stored.replace_for_owner(owner, bytes, 0);
        }
        if let Some((owner, bytes)) = to {
            self.stored.replace_for_owner(owner, 0, bytes);
        }
    }

    pub(crate) fn count_report_for_owner(
        &mut self,
        id: &NodeId,
        old: Option<&ReportServices>,
        new: Option<&ReportServices>,
    ) {
        if let Some(node) = self.nodes.get(id).filter(|_| !self.is_first()) {
            self.stored.replace_for_owner(Owner::of(node), row_bytes(old), row_bytes(new));
        }
    }
}
