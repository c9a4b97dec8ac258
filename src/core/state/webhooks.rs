//! Webhooks and their queues of events.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{
    EventKind, EventRow, NodeMarksRow, WebhookCountersRow, WebhookRow,
};
use hydrascale_types::{NodeId, Timestamp};
use imbl::OrdMap;

use super::event_types::is_subscribed;

/// Time before a key expiry at which `nodeKeyExpiringInOneDay` is queued.
pub(super) const EXPIRY_WARNING: Duration = Duration::from_hours(24);

/// Webhooks of the tailnet. They are read on request and are not part of a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Webhooks {
    pub(super) counters: WebhookCountersRow,
    pub(super) rows: OrdMap<u64, Arc<WebhookRow>>,
    /// Events by webhook and number. Every webhook has a queue.
    pub(super) queues: OrdMap<u64, OrdMap<u64, Arc<EventRow>>>,
    pub(super) marks: OrdMap<NodeId, NodeMarksRow>,
}

impl Webhooks {
    /// Returns the webhooks in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &WebhookRow> {
        self.rows.values().map(Arc::as_ref)
    }

    /// Returns the webhook with this ID.
    pub fn get(&self, id: u64) -> Option<&WebhookRow> {
        self.rows.get(&id).map(Arc::as_ref)
    }

    /// Returns the undelivered events of a webhook, the oldest first.
    pub fn queue(&self, id: u64) -> impl Iterator<Item = &EventRow> {
        let queue = self.queues.get(&id).into_iter();
        queue.flat_map(OrdMap::values).map(Arc::as_ref)
    }

    /// Returns the length of [`Self::queue`].
    pub fn queue_len(&self, id: u64) -> usize {
        self.queues.get(&id).map_or(0, OrdMap::len)
    }

    /// Returns the number of events that were dropped since the tailnet was created.
    pub const fn dropped_events(&self) -> u64 {
        self.counters.dropped_events
    }

    /// Returns `UpdateNode::ip_forwarding_off` for a node that reports `is_off`; `None` if the
    /// value is already stored.
    pub fn ip_forwarding_update(&self, node: NodeId, is_off: bool) -> Option<bool> {
        (is_off != self.is_ip_forwarding_off(node)).then_some(is_off)
    }

    /// Returns true if a router has reported that its system does not forward packets.
    pub fn is_ip_forwarding_off(&self, node: NodeId) -> bool {
        self.marks_of(node).ip_forwarding_off
    }

    /// Returns the time of the warning of this key expiry, unless it was given or is not needed.
    pub(super) fn warning_time(&self, node: NodeId, expiry: Timestamp) -> Option<Timestamp> {
        let is_needed = self.has_subscriber(EventKind::NodeKeyExpiring)
            && self.marks_of(node).warned_expiry_ms != Some(expiry.unix_ms());
        is_needed.then(|| expiry.saturating_sub(EXPIRY_WARNING))
    }

    pub(super) fn marks_of(&self, node: NodeId) -> NodeMarksRow {
        NodeMarksRow { node_id: node.0, ..self.marks.get(&node).copied().unwrap_or_default() }
    }

    pub(super) fn insert(&mut self, webhook: WebhookRow) {
        self.queues.entry(webhook.id).or_default();
        self.rows.insert(webhook.id, Arc::new(webhook));
    }

    pub(super) fn push(&mut self, event: EventRow) {
        let queue = self.queues.entry(event.webhook_id).or_default();
        queue.insert(event.number, Arc::new(event));
    }

    fn has_subscriber(&self, kind: EventKind) -> bool {
        self.iter().any(|webhook| is_subscribed(webhook, kind))
    }
}
