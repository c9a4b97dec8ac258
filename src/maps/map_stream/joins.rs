//! New nodes whose announcement to their peers is delayed until they can be reached.
//!
//! A client registers, opens its map stream and reports its home relay within a moment. Each step
//! would cost every peer a message.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_netmap::{Delta, NetmapInput};
use hydrascale_state::{Change, NodeChange};
use hydrascale_types::{NodeId, Timestamp};
use tokio::time::Instant;

/// Time after which a new node is announced although it has not reported its home relay: enough
/// for the three round trips of a distant client.
pub(super) const JOIN_DELAY_MAX: Duration = Duration::from_millis(500);

/// Consecutive deltas that contain only new nodes and their reports.
pub(super) struct Joins {
    /// Time at which they are announced at the latest.
    pub(super) deadline: Instant,
    before: Arc<NetmapInput>,
    after: Arc<NetmapInput>,
    change: Change,
}

impl Joins {
    /// Starts with `delta`; `None` if it must be sent at once.
    pub(super) fn start(delta: &Delta, now: Instant) -> Option<Self> {
        let mut joins = Self {
            deadline: now + JOIN_DELAY_MAX,
            before: Arc::clone(delta.before()),
            after: Arc::clone(delta.before()),
            change: Change::default(),
        };
        (joins.try_add(delta) && !joins.has_reachable_node()).then_some(joins)
    }

    /// Adds the next delta. Returns false if it changes anything but new nodes.
    pub(super) fn try_add(&mut self, delta: &Delta) -> bool {
        let change = delta.change();
        let is_joining = |(id, node_change): (&NodeId, &NodeChange)| {
            node_change.added || self.change.nodes.contains_key(id)
        };
        if !change.nodes.iter().all(is_joining) || !change.is_routine() {
            return false;
        }
        self.change.merge(change.clone());
        self.after = Arc::clone(delta.netmap_input());
        true
    }

    /// Returns the version of the last input without the new nodes.
    pub(super) fn version_before(&self) -> u64 {
        self.before.version()
    }

    /// Returns true if only one node joins.
    pub(super) fn is_single(&self) -> bool {
        self.change.nodes.len() == 1
    }

    /// Returns true if a new node is ready for traffic, so that its peers need it now.
    pub(super) fn has_reachable_node(&self) -> bool {
        let state = &self.after.state;
        let mut nodes = self.change.nodes.keys().filter_map(|id| state.node(*id));
        nodes.any(|node| {
            // Paths arrive before the commit of the Hostinfo from the same request.
            let awaits_hostinfo = node.paths_version.is_set() && !node.hostinfo.has_net_info;
            node.home_derp.is_some() && node.disco_key.is_some() && !awaits_hostinfo
        })
    }

    /// Returns all deltas as one.
    pub(super) fn into_delta(self, now: Timestamp) -> Delta {
        Delta::new(self.before, self.after, self.change, now)
    }
}
