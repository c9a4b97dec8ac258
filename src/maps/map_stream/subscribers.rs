//! Delivery of the feed's items to the streams that need them. No other stream is woken.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hydrascale_netmap::{Audience, NetmapInput};
use hydrascale_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::metrics::{Bound, MapMetrics};
use super::shared_delta::SharedDelta;

/// Number of deltas that a slow stream may lag before it gets a new full map.
pub(super) const DELTAS_KEPT: usize = 256;
/// Number of items for which an empty queue keeps its memory.
const CAPACITY_KEPT: usize = 4;

/// Step from one input to a later one.
#[derive(Clone, Debug)]
pub(super) enum Item {
    /// A delta for the streams that have not passed its start.
    Delta(Arc<SharedDelta>),
    /// The same, but only for the streams that started after this version. The others do not know the
    /// nodes that it changes, and get them later in one delta ([`super::joins::Joins`]).
    Joining(Arc<SharedDelta>, u64),
    /// Anything may have changed from this input up to this version: streams send a new full map.
    Reset(Arc<NetmapInput>, u64),
}

impl Item {
    /// Returns the input that a client has before this item.
    pub(super) fn before(&self) -> &Arc<NetmapInput> {
        match self {
            Self::Delta(delta) | Self::Joining(delta, _) => delta.delta().before(),
            Self::Reset(before, _) => before,
        }
    }

    fn version(&self) -> u64 {
        match self {
            Self::Delta(delta) | Self::Joining(delta, _) => delta.netmap_input().version(),
            Self::Reset(_, version) => *version,
        }
    }

    /// Returns true if a stream needs this item after it has sent a version.
    fn is_needed_after(&self, sent: u64) -> bool {
        match self {
            Self::Delta(_) => sent <= self.before().version(),
            Self::Joining(_, after) => *after < sent && sent <= self.before().version(),
            Self::Reset(_, version) => sent < *version,
        }
    }
}

/// Streams and single maps of this replica.
pub(super) struct Subscribers {
    queues: Mutex<Queues>,
    metrics: MapMetrics,
}

#[derive(Default)]
struct Queues {
    last_number: u64,
    /// A node has several while one request replaces another.
    by_node: BTreeMap<(NodeId, u64), Arc<Queue>>,
}

#[derive(Default)]
struct Queue {
    pending: Mutex<Pending>,
    changed: Notify,
}

#[derive(Default)]
struct Pending {
    items: VecDeque<Item>,
    /// Version that the stream had sent when it found no item; `None` while it may be sending.
    waits_at: Option<u64>,
}

/// Receiving end of one stream. Dropping it ends the subscription.
pub(super) struct Subscription<'a> {
    subscribers: &'a Subscribers,
    key: (NodeId, u64),
    queue: Arc<Queue>,
}

impl Subscribers {
    pub(super) fn new(metrics: MapMetrics) -> Self {
        Self { queues: Mutex::default(), metrics }
    }

    /// Subscribes to the items for a node that are sent from now on.
    pub(super) fn subscribe(&self, node: NodeId) -> Subscription<'_> {
        let queue = Arc::<Queue>::default();
        let mut queues = self.queues.lock();
        queues.last_number += 1;
        let key = (node, queues.last_number);
        queues.by_node.insert(key, Arc::clone(&queue));
        Subscription { subscribers: self, key, queue }
    }

    pub(super) fn count(&self) -> usize {
        self.queues.lock().by_node.len()
    }

    /// Sends an item to its audience.
    pub(super) fn send(&self, item: &Item) {
        if matches!(item, Item::Delta(delta) if delta.is_over_limit) {
            self.metrics.bound_hit(Bound::AudienceSteps);
        }
        let audience = match item {
            Item::Delta(delta) | Item::Joining(delta, _) => delta.audience(),
            Item::Reset(..) => &Audience::Everyone,
        };
        let queues = &self.queues.lock().by_node;
        let push = |queue: &&Arc<Queue>| queue.push(item, &self.metrics);
        let woken = match audience {
            Audience::Everyone => {
                self.metrics.sent_to_everyone();
                queues.values().filter(push).count()
            }
            Audience::Nodes(nodes) => {
                let entries = nodes
                    .iter()
                    .map(|id| (*id, 0)..=(*id, u64::MAX))
                    .flat_map(|keys| queues.range(keys));
                entries.map(|(_, queue)| queue).filter(push).count()
            }
        };
        self.metrics.woke(woken);
    }

    /// Wakes all streams without an item.
    pub(super) fn wake_all(&self) {
        for queue in self.queues.lock().by_node.values() {
            queue.changed.notify_one();
        }
    }
}

impl Queue {
    /// Adds an item, unless the stream certainly does not need it. Returns true if it was added.
    fn push(&self, item: &Item, metrics: &MapMetrics) -> bool {
        let mut pending = self.pending.lock();
        // The version of a waiting stream stays until it takes an item, and then only grows.
        let waits_at = pending.waits_at.filter(|_| pending.items.is_empty());
        if waits_at.is_some_and(|sent| !item.is_needed_after(sent)) {
            return false;
        }
        let items = &mut pending.items;
        let is_full = items.len() >= DELTAS_KEPT;
        if is_full {
            metrics.bound_hit(Bound::Deltas);
        }
        // A full map includes all later changes, so a reset replaces them.
        let first = items.front();
        match first.filter(|first| is_full || matches!(first, Item::Reset(..))) {
            Some(first) => {
                let version = items.iter().chain([item]).map(Item::version).max();
                let reset = Item::Reset(Arc::clone(first.before()), version.unwrap_or_default());
                *items = VecDeque::from([reset]);
            }
            None => items.push_back(item.clone()),
        }
        drop(pending);
        self.changed.notify_one();
        true
    }
}

impl Subscription<'_> {
    /// Returns the next item for a stream that has sent this version. After `None`, the stream must
    /// stay at that version until it gets an item.
    pub(super) fn next(&self, sent: u64) -> Option<Item> {
        let mut pending = self.queue.pending.lock();
        let mut items = std::iter::from_fn(|| pending.items.pop_front());
        let next = items.find(|item| item.is_needed_after(sent));
        pending.waits_at = next.is_none().then_some(sent);
        if next.is_none() {
            pending.items.shrink_to(CAPACITY_KEPT);
        }
        next
    }

    /// Resolves when there may be another item, or after [`Subscribers::wake_all`].
    ///
    /// # Cancel safety
    /// No wake-up is lost when the future is dropped.
    pub(super) async fn changed(&self) {
        self.queue.changed.notified().await;
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        self.subscribers.queues.lock().by_node.remove(&self.key);
    }
}
