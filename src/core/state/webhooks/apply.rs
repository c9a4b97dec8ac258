//! Commands on webhooks, and changes of their queues.

use hydrascale_proto::state::v1::{
    CreateWebhook, DeleteWebhook, DequeueEvents, EventRow, Refusal, RefusalCode, TestWebhook,
    UpdateWebhook, WebhookCountersRow, WebhookRow,
};

use super::event_types::subscription_names;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Entity, reason};

/// Maximum number of webhooks. Each has a queue, and can have an alarm.
const WEBHOOKS_MAX: usize = 16;
/// Maximum length of a queue: two events for each of 10,000 nodes, in about 5 MB.
pub(crate) const QUEUED_EVENTS_MAX: usize = 20_000;
/// Maximum number of events that one new event evicts: the largest equals four of the smallest.
const EVICTED_EVENTS_MAX: usize = 4;

impl Txn<'_> {
    pub(crate) fn create_webhook(&mut self, op: &CreateWebhook) -> OpResult {
        if self.state.webhooks.rows.len() >= WEBHOOKS_MAX {
            return Err(refuse(RefusalCode::Precondition, reason::too_many_webhooks(WEBHOOKS_MAX)));
        }
        self.update_counters(|counters| counters.last_webhook_id += 1);
        let id = self.state.webhooks.counters.last_webhook_id;
        self.put(WebhookRow {
            id,
            encrypted_url: op.encrypted_url.to_vec().into(),
            encrypted_secret: op.encrypted_secret.to_vec().into(),
            provider: op.provider,
            subscriptions: checked_subscriptions(&op.subscriptions)?,
            creator: op.creator.clone(),
            created_at_ms: self.now().unix_ms(),
            modified_at_ms: self.now().unix_ms(),
            last_drop_at_ms: None,
        });
        self.count_node_pass();
        self.record_creation(&Entity::Webhook(id), None);
        Ok(done(id))
    }

    pub(crate) fn update_webhook(&mut self, op: &UpdateWebhook) -> OpResult {
        let mut webhook = self.existing_webhook(op.id)?;
        if !op.subscriptions.is_empty() {
            webhook.subscriptions = checked_subscriptions(&op.subscriptions)?;
        }
        if !op.encrypted_secret.is_empty() {
            webhook.encrypted_secret = op.encrypted_secret.to_vec().into();
            // The creator stays: the events go to the URL that the creator chose.
            let seen_by_id = self.authority().user().map(|id| id.0);
            self.edit_creation(&Entity::Webhook(op.id), |row| row.seen_by_id = seen_by_id);
        }
        self.count_node_pass();
        webhook.modified_at_ms = self.now().unix_ms();
        self.put(webhook);
        Ok(done(op.id))
    }

    pub(crate) fn delete_webhook(&mut self, op: &DeleteWebhook) -> OpResult {
        self.existing_webhook(op.id)?;
        self.dequeue(op.id, usize::MAX);
        self.count_node_pass();
        self.delete::<WebhookRow>(op.id);
        self.forget(Entity::Webhook(op.id));
        Ok(done(op.id))
    }

    pub(crate) fn test_webhook(&mut self, op: &TestWebhook) -> OpResult {
        self.existing_webhook(op.id)?;
        self.enqueue(&EventRow::default(), &[op.id]);
        Ok(done(op.id))
    }

    pub(crate) fn dequeue_events(&mut self, op: &DequeueEvents) -> OpResult {
        let queue = self.state.webhooks.queue(op.webhook_id);
        let count = queue.take_while(|event| event.number <= op.last_number).count();
        if op.dropped && count > 0 {
            self.drop_events(op.webhook_id, count);
        } else {
            self.dequeue(op.webhook_id, count);
        }
        Ok(done(op.webhook_id))
    }

    /// Gives the event its number and time, and appends it to the queues of these webhooks. A full
    /// queue loses its oldest event.
    pub(crate) fn enqueue(&mut self, event: &EventRow, webhook_ids: &[u64]) {
        if webhook_ids.is_empty() {
            return;
        }
        self.update_counters(|counters| counters.last_event_number += 1);
        for &webhook_id in webhook_ids {
            self.evict_events();
            if self.state.webhooks.queue_len(webhook_id) >= QUEUED_EVENTS_MAX {
                self.drop_events(webhook_id, 1);
            }
            let event = EventRow {
                webhook_id,
                number: self.state.webhooks.counters.last_event_number,
                at_ms: self.now().unix_ms(),
                ..event.clone()
            };
            self.put(event);
        }
    }

    /// Shortens the longest queue while all queues together exceed their share of the stored bytes.
    fn evict_events(&mut self) {
        if !self.exceeds_share::<EventRow>() {
            return;
        }
        let lengths = self.state.webhooks.queues.iter().map(|(id, queue)| (queue.len(), *id));
        if let Some((length, id)) = lengths.max() {
            self.drop_events(id, length.min(EVICTED_EVENTS_MAX));
        }
    }

    fn drop_events(&mut self, id: u64, count: usize) {
        self.dequeue(id, count);
        self.count_dropped_events(id, count);
    }

    pub(super) fn count_dropped_events(&mut self, id: u64, count: usize) {
        self.update_counters(|counters| counters.dropped_events += count as u64);
        if let Ok(mut webhook) = self.existing_webhook(id) {
            webhook.last_drop_at_ms = Some(self.now().unix_ms());
            self.put(webhook);
        }
    }

    fn dequeue(&mut self, id: u64, count: usize) {
        let oldest = self.state.webhooks.queue(id).take(count);
        let numbers: Vec<u64> = oldest.map(|event| event.number).collect();
        for number in numbers {
            self.delete::<EventRow>((id, number));
        }
    }

    fn existing_webhook(&self, id: u64) -> Result<WebhookRow, Refusal> {
        let missing = || refuse(RefusalCode::NotFound, reason::webhook_not_found(id));
        self.state.webhooks.get(id).cloned().ok_or_else(missing)
    }

    fn update_counters(&mut self, update: impl FnOnce(&mut WebhookCountersRow)) {
        let mut counters = self.state.webhooks.counters;
        update(&mut counters);
        self.put(counters);
    }
}

/// Removes duplicates and keeps the order.
fn checked_subscriptions(names: &[String]) -> Result<Vec<String>, Refusal> {
    let mut unique = Vec::new();
    for name in names {
        if !subscription_names().any(|known| known == name) {
            return Err(invalid(reason::subscription_unknown(format_args!("{name:.64}"))));
        }
        if !unique.contains(name) {
            unique.push(name.clone());
        }
    }
    Ok(unique)
}
