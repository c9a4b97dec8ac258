//! Feed of a webhook: the queue that apply fills, in Tailscale's format and with its signature.

mod payload;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Alarm;
use hydrascale_findings::FindingCode;
use hydrascale_proto::state::v1::{DequeueEvents, EventKind, WebhookProvider, WebhookRow};
use hydrascale_state::{Entity, State};
use hydrascale_types::Timestamp;
use tokio::time::sleep;

pub(super) use self::payload::Names;
pub use self::payload::revealed_area;
use self::payload::{Batch, sign};
use super::delivery::Delivery;
use super::feed::{Failure, Feed, Size, Streak};
use super::options::Field;
use super::transport::Post;

/// Pause after a chat message: Slack and Google Chat accept one per second.
const CHAT_PAUSE: Duration = Duration::from_secs(1);
/// Number of refusals of a single event after which it is dropped, if later events wait. It doubles
/// with each drop until a request succeeds, so an endpoint that refuses everything loses few events.
const REFUSALS_MIN: u32 = 4;
/// Running time after which an event is dropped after a failure: longer than a weekend.
const EVENT_AGE_MAX: Duration = Duration::from_hours(72);
/// Time for which `cluster status` reports a drop.
const DROP_ALARM_DURATION: Duration = Duration::from_hours(24);
const DROP_ALARM: &str = "webhooks";

pub(super) struct WebhookFeed<'a> {
    delivery: &'a Delivery,
    id: u64,
    refusals: u32,
}

/// Events, and the state that has them.
pub(super) struct Events {
    state: Arc<State>,
    webhook: WebhookRow,
    batch: Batch,
}

impl<'a> WebhookFeed<'a> {
    pub(super) const fn new(delivery: &'a Delivery, id: u64) -> Self {
        Self { delivery, id, refusals: 0 }
    }

    async fn dequeue(&self, last_number: u64, dropped: bool) {
        let op = DequeueEvents { webhook_id: self.id, last_number, dropped };
        self.delivery.commit(op.into()).await;
    }

    async fn drop_old_events(&self, state: &State) {
        // The report of a gap stays until it is delivered.
        let queue = state.webhooks().queue(self.id);
        let events = queue.filter(|event| event.kind() != EventKind::EventsDropped);
        let cutoff = self.delivery.cluster.running_time().cutoff(EVENT_AGE_MAX);
        let old = events.take_while(|event| cutoff.is_some_and(|at| event.at_ms <= at.unix_ms()));
        if let Some(event) = old.last() {
            self.dequeue(event.number, true).await;
        }
    }
}

impl Feed for WebhookFeed<'_> {
    type Batch = Events;

    async fn next(&mut self, size: Size) -> Option<(Events, usize)> {
        let state = self.delivery.confirmed_state(&Entity::Webhook(self.id)).await?;
        let webhook = state.webhooks().get(self.id)?.clone();
        let batch = self.delivery.names.batch(&state, &webhook, size)?;
        let count = batch.count;
        Some((Events { state, webhook, batch }, count))
    }

    async fn send(&mut self, Events { state, webhook, batch }: &Events) -> Result<(), Failure> {
        let Delivery { options, clock, transport, .. } = self.delivery;
        let secret = options.decrypt(state, Field::Secret, webhook)?;
        let post = Post {
            url: options.decrypt(state, Field::Url, webhook)?,
            signature: sign(&secret, clock.now(), &batch.body),
            body: batch.body.clone(),
        };
        transport.post(post).await?.check(clock.now(), String::new())
    }

    async fn advance(&mut self, Events { webhook, batch, .. }: Events) {
        self.refusals = 0;
        self.delivery.metrics.delivered.inc_by(batch.count as u64);
        self.delivery.set_alarm(&Entity::Webhook(self.id), None).await;
        self.dequeue(batch.last_number, false).await;
        if webhook.provider() != WebhookProvider::Generic {
            sleep(CHAT_PAUSE).await;
        }
    }

    async fn report(&mut self, Events { state, batch, .. }: Events, streak: &Streak) {
        let id = self.id;
        let queue = || state.webhooks().queue(id);
        let mut later = queue().filter(|event| event.number > batch.last_number);
        if streak.refuses_brief && later.any(|event| event.kind() != EventKind::EventsDropped) {
            self.refusals += 1;
            if self.refusals >= REFUSALS_MIN && self.refusals.is_power_of_two() {
                self.dequeue(batch.last_number, true).await;
            }
        }
        self.delivery.metrics.failures.inc();
        tracing::debug!(webhook.id = id, error = %streak.last, "webhook request failed");
        // Someone waits for the result of a test.
        let is_test = queue().any(|event| event.kind() == EventKind::Test);
        if streak.is_alarming() || is_test && streak.count.is_power_of_two() {
            let alarm = Alarm::new(FindingCode::WebhookFailing, &streak.last.to_string())
                .with_remedy(&format!("fix the endpoint or run `webhooks delete {id}`"));
            self.delivery.set_alarm(&Entity::Webhook(id), Some(alarm)).await;
        }
        self.drop_old_events(&state).await;
    }
}

/// Raises or clears the alarm about dropped events.
pub(super) async fn report_drops(Delivery { cluster, clock, .. }: &Delivery, state: &State) {
    let age = |at_ms| clock.now().saturating_since(Timestamp::from_unix_ms(at_ms));
    let ids: Vec<String> = state
        .webhooks()
        .iter()
        .filter(|webhook| webhook.last_drop_at_ms.is_some_and(|at| age(at) < DROP_ALARM_DURATION))
        .map(|webhook| webhook.id.to_string())
        .collect();
    if ids.is_empty() {
        return cluster.clear_alarm(DROP_ALARM).await;
    }
    let text = format!("events for webhook {} were dropped within the last day", ids.join(", "));
    cluster.raise_alarm(DROP_ALARM, &Alarm::new(FindingCode::WebhookEventsDropped, &text)).await;
}
