//! Paths of a node: its endpoints, home relay and disco key. They decide how a packet reaches the
//! node, and never whether it may, so netmaps can contain them before they are committed.

mod apply;
mod overlay;

use std::sync::Arc;

use hydrascale_proto::state::v1;
use hydrascale_types::{DiscoKey, NodeId, NodeKey, RegionId, ReplicaId};

use crate::tables::convert::{endpoints_from_proto, endpoints_to_proto};
use crate::{Endpoint, Node, State};

/// Paths that a node has reported. An absent field keeps its previous value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths {
    /// Addresses for direct connections.
    pub endpoints: Option<Arc<[Endpoint]>>,
    /// Home region.
    pub home_derp: Option<RegionId>,
    /// Path discovery key.
    pub disco_key: Option<DiscoKey>,
}

impl Paths {
    /// Returns the stored paths of a node.
    pub fn of(node: &Node) -> Self {
        Self {
            endpoints: Some(Arc::clone(&node.endpoints)),
            home_derp: node.home_derp,
            disco_key: node.disco_key,
        }
    }

    /// Parses the fields of a message; returns `None` if one is malformed.
    pub fn parse(endpoints: Option<&v1::Endpoints>, home: u32, disco_key: &[u8]) -> Option<Self> {
        let disco_key = match disco_key {
            [] => None,
            bytes => Some(DiscoKey::from_slice(bytes)?),
        };
        Some(Self {
            endpoints: endpoints.map(endpoints_from_proto).transpose().ok()?,
            home_derp: (home != 0).then_some(RegionId(u16::try_from(home).ok()?)),
            disco_key: disco_key.filter(|key| !key.is_zero()),
        })
    }

    /// Returns these paths, with absent fields taken from `older`.
    #[must_use]
    pub fn or(&self, older: &Self) -> Self {
        Self {
            endpoints: self.endpoints.clone().or_else(|| older.endpoints.clone()),
            home_derp: self.home_derp.or(older.home_derp),
            disco_key: self.disco_key.or(older.disco_key),
        }
    }

    /// Returns true if these paths change a field of `older`.
    pub fn changes(&self, older: &Self) -> bool {
        self.or(older) != *older
    }
}

/// Position of a report among the reports of its node. Later reports have greater versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PathsVersion {
    /// Log index that was committed before the node sent the report.
    pub index: u64,
    /// Order among reports with the same index.
    pub counter: u64,
}

impl PathsVersion {
    /// Returns false for the version of a node without a stored [`PathReport`].
    pub fn is_set(self) -> bool {
        self != Self::default()
    }
}

impl From<v1::PathsVersion> for PathsVersion {
    fn from(version: v1::PathsVersion) -> Self {
        Self { index: version.index, counter: version.counter }
    }
}

impl From<PathsVersion> for v1::PathsVersion {
    fn from(version: PathsVersion) -> Self {
        Self { index: version.index, counter: version.counter }
    }
}

/// Paths of a node, with their source and version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathReport {
    /// Node that sent the report.
    pub node_id: NodeId,
    /// Key with which the node authenticated.
    pub node_key: NodeKey,
    /// Replica that received the report.
    pub replica: ReplicaId,
    /// Boot counter of that replica.
    pub incarnation: u64,
    /// Position among the node's reports.
    pub version: PathsVersion,
    /// Reported values.
    pub paths: Paths,
}

impl PathReport {
    /// Parses a message; returns `None` if it is malformed.
    pub fn parse(report: &v1::PathReport) -> Option<Self> {
        Some(Self {
            node_id: NodeId(report.node_id),
            node_key: NodeKey::from_slice(&report.node_key)?,
            replica: ReplicaId(report.replica_id),
            incarnation: report.incarnation,
            version: report.version?.into(),
            paths: Paths::parse(report.endpoints.as_ref(), report.home_derp, &report.disco_key)?,
        })
    }

    /// Returns the report as a message.
    pub fn to_proto(&self) -> v1::PathReport {
        let Paths { endpoints, home_derp, disco_key } = &self.paths;
        v1::PathReport {
            node_id: self.node_id.0,
            node_key: self.node_key.as_bytes().to_vec().into(),
            replica_id: self.replica.0,
            incarnation: self.incarnation,
            version: Some(self.version.into()),
            endpoints: endpoints.as_deref().map(endpoints_to_proto),
            home_derp: home_derp.map_or(0, |region| region.0.into()),
            disco_key: disco_key.map(|key| key.as_bytes().to_vec()).unwrap_or_default().into(),
        }
    }

    /// Returns the node if the report applies to it in this state.
    pub fn target<'a>(&self, state: &'a State) -> Option<&'a Arc<Node>> {
        let node = state.node(self.node_id)?;
        (node.node_key == self.node_key && !self.is_outdated(state)).then_some(node)
    }

    /// Returns true if the state has this report or a later one, or if the node has since moved.
    pub fn is_outdated(&self, state: &State) -> bool {
        state.node(self.node_id).is_some_and(|node| node.paths_version >= self.version)
            || self.has_moved(state, self.version.index)
    }

    /// Returns true if the node's newest map stream was recorded after the log index `since`, on
    /// another replica or after a restart of the report's replica.
    pub fn has_moved(&self, state: &State, since: u64) -> bool {
        state.map_stream(self.node_id).is_some_and(|stream| {
            stream.no.index > since
                && (stream.replica != self.replica || stream.incarnation > self.incarnation)
        })
    }

    fn applied_to(&self, node: &Node) -> Node {
        let Paths { endpoints, home_derp, disco_key } = self.paths.or(&Paths::of(node));
        let endpoints = endpoints.unwrap_or_default();
        Node { endpoints, home_derp, disco_key, paths_version: self.version, ..node.clone() }
    }
}
