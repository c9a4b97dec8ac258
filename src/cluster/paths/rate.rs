//! Rate limit for the path reports of each node.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_runtime::rate::TokenBucket;
use hydrascale_types::NodeId;
use tokio::time::Instant;

/// Average time between two reports. Each costs all peers of the node a message.
const REPORT_COST: Duration = Duration::from_millis(100);
/// The same for a new disco key, for which peers get the whole node.
const DISCO_KEY_COST: Duration = Duration::from_secs(1);
/// Total cost of a burst: far more than a start or a change of networks needs.
const BURST: Duration = Duration::from_secs(10);

/// Buckets of the nodes that have reported recently.
#[derive(Default)]
pub(super) struct RateLimit(BTreeMap<NodeId, TokenBucket>);

impl RateLimit {
    /// Counts a report; returns false if it must wait.
    pub(super) fn try_take(&mut self, node: NodeId, has_new_key: bool, now: Instant) -> bool {
        let cost = if has_new_key { DISCO_KEY_COST } else { REPORT_COST };
        self.0.entry(node).or_default().try_overdraw(cost, BURST, now)
    }

    pub(super) fn prune(&mut self, now: Instant) {
        self.0.retain(|_, bucket| !bucket.is_full(now));
    }
}
