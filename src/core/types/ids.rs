//! Numeric identifiers. All are positive. Node ids stay below 2^53 so that JSON numbers represent
//! them exactly.

use std::fmt;
use std::num::ParseIntError;
use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($int:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $int);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

id! {
    /// ID of a node (`tailcfg.NodeID`): positive, below 2^53, never reused.
    NodeId(u64)
}
id! {
    /// ID of a user (`tailcfg.UserID`): positive, never reused.
    UserId(u64)
}
id! {
    /// ID of a DERP region (`tailcfg.DERPRegion.RegionID`): 1 to 65535.
    RegionId(u16)
}
id! {
    /// ID of a tailnet in its cluster: positive, never reused.
    TailnetId(u64)
}

impl NodeId {
    /// Largest ID that a JSON number represents exactly.
    pub const MAX: Self = Self((1 << 53) - 1);
}

/// Number of IDs that an additional tailnet has for its nodes, and for its users.
const IDS_PER_TAILNET: u64 = 1_000_000_000;

impl TailnetId {
    /// Tailnet that is created with the cluster, and that the configuration file describes.
    pub const FIRST: Self = Self(1);
    /// Largest ID whose nodes stay below [`NodeId::MAX`].
    pub const MAX: Self = Self(NodeId::MAX.0 / IDS_PER_TAILNET - 2);

    /// Returns the tailnet to which the ID of a node or a user belongs.
    pub fn of(object_id: u64) -> Self {
        Self((object_id / IDS_PER_TAILNET).saturating_sub(1)).max(Self::FIRST)
    }

    /// Returns the IDs of its nodes and users. No node or user has the first one.
    pub fn object_ids(self) -> Range<u64> {
        let start = |id: u64| id.saturating_add(1).saturating_mul(IDS_PER_TAILNET);
        let end = start(self.0.saturating_add(1));
        if self == Self::FIRST { 0..end } else { start(self.0)..end }
    }

    /// Returns the greatest ID that an import keeps. It leaves room for later nodes and users.
    pub fn imported_id_max(self) -> u64 {
        self.object_ids().start.saturating_add(IDS_PER_TAILNET / 2)
    }

    /// Returns the user who is shown as the owner of tagged nodes; in the first tailnet as in
    /// headscale. A client keeps only one profile for each server and user ID.
    pub fn tagged_devices(self) -> UserId {
        match self {
            Self::FIRST => UserId(2_147_455_555),
            _ => UserId(self.object_ids().start),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_of_a_node_or_a_user_belongs_to_one_tailnet() {
        for id in [TailnetId::FIRST, TailnetId(2), TailnetId(3), TailnetId::MAX] {
            let Range { start, end } = id.object_ids();
            for object in [start, end - 1, id.imported_id_max(), id.tagged_devices().0] {
                assert_eq!(TailnetId::of(object), id, "{object}");
            }
            assert_eq!(TailnetId::of(end).0, id.0 + 1);
            assert!(end <= NodeId::MAX.0);
        }
    }
}
