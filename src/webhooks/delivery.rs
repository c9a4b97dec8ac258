//! Task of the leader that sends the queue of each webhook, one request at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hydrascale_cluster::{Alarm, Cluster};
use hydrascale_findings::FindingCode;
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_net::retry_after::demanded_delay;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{DequeueEvents, EventKind, WebhookProvider, WebhookRow};
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{Entity, State};
use hydrascale_types::Timestamp;
use reqwest::StatusCode;
use tokio::time::{sleep, timeout};

use super::metrics::WebhookMetrics;
use super::options::{Field, SecretError, WebhookOptions};
use super::payload::{Names, Size, sign};
use super::transport::{Http, Post, Reply, Transport, TransportError};

/// Interval at which the leader role is checked. The queues are also checked after each entry.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time that an endpoint has to answer, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after a chat message: Slack and Google Chat accept one per second.
const CHAT_PAUSE: Duration = Duration::from_secs(1);
/// Pause after the first failure. It doubles with each further one.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// Longest pause, and so the longest wait of an endpoint that works again.
const RETRY_MAX: Duration = Duration::from_mins(1);
/// Longest pause that an endpoint can demand with `Retry-After`.
const DEMANDED_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Number of refusals of a single event after which it is dropped, if later events wait. It doubles
/// with each drop until a request succeeds, so an endpoint that refuses everything loses few events.
const REFUSALS_MIN: u32 = 4;
/// Running time after which an event is dropped after a failure: longer than a weekend.
pub(super) const EVENT_AGE_MAX: Duration = Duration::from_hours(72);
/// Number of consecutive failures that raise an alarm. Its reason is renewed when the number has
/// doubled, so that an endpoint cannot fill the log with changing answers.
const ALARM_FAILURES: u32 = 4;
/// Interval at which the alarms about drops and deleted webhooks are updated.
const ALARM_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which `cluster status` reports a drop.
const DROP_ALARM_DURATION: Duration = Duration::from_hours(24);

const DROP_ALARM: &str = "webhooks";
/// Start of the subject of an alarm about failures; the ID of the webhook follows.
const FAILURE_ALARM: &str = "webhook ";

/// Sender of events. It acts only while this replica leads.
pub struct Delivery {
    pub(super) cluster: Cluster,
    pub(super) options: WebhookOptions,
    pub(super) names: Names,
    pub(super) clock: Clock,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) metrics: WebhookMetrics,
}

/// Reason why an endpoint did not get a request.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the endpoint returned {0}")]
    Status(StatusCode, Option<Duration>),
    #[error("no answer within {REQUEST_TIMEOUT:?}")]
    Timeout,
    #[error(transparent)]
    Transport(TransportError),
    #[error(transparent)]
    Secret(#[from] SecretError),
}

impl Failure {
    /// Returns true if the endpoint objects to the content, so that another request may succeed.
    fn is_about_content(&self) -> bool {
        matches!(self, Self::Status(status, _) if matches!(status.as_u16(), 400 | 413 | 422))
    }

    /// Returns the pause after this many consecutive failures.
    fn pause(&self, failures: u32) -> Duration {
        let own = RETRY_MAX.min(RETRY_MIN * 2_u32.saturating_pow(failures - 1));
        let Self::Status(_, Some(demanded)) = self else { return own };
        own.max(DEMANDED_PAUSE_MAX.min(*demanded))
    }
}

impl Delivery {
    /// Creates a sender whose events name this server and this tailnet.
    pub fn new(
        cluster: Cluster,
        options: WebhookOptions,
        server_url: String,
        base_domain: Reloadable<String>,
        clock: Clock,
    ) -> Self {
        Self {
            cluster,
            transport: Arc::new(Http::new(options.destinations.clone())),
            options,
            names: Names { server_url, base_domain },
            clock,
            metrics: WebhookMetrics::default(),
        }
    }

    /// Returns the counters.
    pub const fn metrics(&self) -> &WebhookMetrics {
        &self.metrics
    }

    /// Sends events and maintains the alarms. Never returns.
    pub async fn run(self) {
        tokio::join!(self.run_queues(), self.run_alarms());
    }

    async fn run_queues(&self) {
        let mut running = FuturesUnordered::new();
        let mut busy = BTreeSet::new();
        let mut applied = 0;
        loop {
            let has_webhooks = self.cluster.state().webhooks().iter().next().is_some();
            tokio::select! {
                Some(id) = running.next() => {
                    busy.remove(&id);
                }
                () = self.cluster.wait_applied(applied + 1), if has_webhooks => {}
                () = next_tick(POLL_INTERVAL) => {}
            }
            applied = self.cluster.applied_index();
            let state = self.cluster.state();
            self.metrics.observe(state.webhooks());
            for id in state.webhooks().iter().map(|webhook| webhook.id) {
                let is_due = state.webhooks().queue_len(id) > 0 && !is_paused(&state, id);
                if is_due && self.cluster.leads() && busy.insert(id) {
                    running.push(self.drain(id).map(move |()| id));
                }
            }
        }
    }

    /// Sends the queue of a webhook until it is empty or this replica no longer leads.
    async fn drain(&self, id: u64) {
        let mut failures = 0;
        let mut refusals = 0_u32;
        let mut size = Size::Full;
        while self.cluster.leads() {
            // A deposed leader may have a deleted webhook or a replaced secret.
            let Ok(state) = self.cluster.linearizable().await else {
                return sleep(RETRY_MIN).await;
            };
            let Some(webhook) = state.webhooks().get(id).filter(|_| !is_paused(&state, id)) else {
                return;
            };
            let Some(batch) = self.names.batch(&state, webhook, size) else {
                return;
            };
            if let Err(failure) = self.send(&state, webhook, batch.body).await {
                if failure.is_about_content() {
                    if size == Size::Minimal && has_later_event(&state, id, batch.last_number) {
                        refusals += 1;
                        if refusals >= REFUSALS_MIN && refusals.is_power_of_two() {
                            self.dequeue(id, batch.last_number, true).await;
                        }
                    }
                    size = Size::Minimal;
                }
                failures += 1;
                self.report(&state, id, failures, &failure).await;
                self.drop_old_events(&state, id).await;
                sleep(failure.pause(failures)).await;
                continue;
            }
            (failures, refusals, size) = (0, 0, Size::Full);
            self.metrics.delivered.inc_by(batch.count);
            self.cluster.clear_alarm(&failure_alarm(id)).await;
            self.dequeue(id, batch.last_number, false).await;
            if webhook.provider() != WebhookProvider::Generic {
                sleep(CHAT_PAUSE).await;
            }
        }
    }

    async fn send(&self, state: &State, webhook: &WebhookRow, body: String) -> Result<(), Failure> {
        let secret = self.options.decrypt(state, Field::Secret, webhook)?;
        let post = Post {
            url: self.options.decrypt(state, Field::Url, webhook)?,
            signature: sign(&secret, self.clock.now(), &body),
            body,
        };
        match timeout(REQUEST_TIMEOUT, self.transport.post(post)).await {
            Ok(Ok(reply)) if reply.status.is_success() => Ok(()),
            Ok(Ok(Reply { status, retry_after })) => {
                let demanded = retry_after.and_then(|text| demanded_delay(&text, self.clock.now()));
                Err(Failure::Status(status, demanded))
            }
            Ok(Err(error)) => Err(Failure::Transport(error)),
            Err(_) => Err(Failure::Timeout),
        }
    }

    async fn report(&self, state: &State, id: u64, failures: u32, failure: &Failure) {
        self.metrics.failures.inc();
        tracing::debug!(webhook.id = id, error = %failure, "webhook request failed");
        // Someone waits for the result of a test.
        let is_test = state.webhooks().queue(id).any(|event| event.kind() == EventKind::Test);
        let is_due = (is_test || failures >= ALARM_FAILURES) && failures.is_power_of_two();
        if is_due && self.cluster.leads() {
            let alarm = Alarm::new(FindingCode::WebhookFailing, &failure.to_string())
                .with_remedy(&format!("fix the endpoint or run `webhooks delete {id}`"));
            self.cluster.raise_alarm(&failure_alarm(id), &alarm).await;
        }
    }

    async fn drop_old_events(&self, state: &State, id: u64) {
        // The report of a gap stays until it is delivered.
        let queue =
            state.webhooks().queue(id).filter(|event| event.kind() != EventKind::EventsDropped);
        let cutoff = self.cluster.running_time().cutoff(EVENT_AGE_MAX);
        let old = queue.take_while(|event| cutoff.is_some_and(|at| event.at_ms <= at.unix_ms()));
        if let Some(event) = old.last() {
            self.dequeue(id, event.number, true).await;
        }
    }

    /// Removes events from a queue. It retries, so that a cluster that cannot write does not send
    /// the same events again and again.
    async fn dequeue(&self, webhook_id: u64, last_number: u64, dropped: bool) {
        let op = Op::DequeueEvents(DequeueEvents { webhook_id, last_number, dropped });
        while self.cluster.propose(op.clone()).await.is_err() && self.cluster.leads() {
            sleep(RETRY_MIN).await;
        }
    }

    async fn run_alarms(&self) {
        loop {
            next_tick(ALARM_INTERVAL).await;
            if self.cluster.leads() {
                let state = self.cluster.state();
                self.clear_alarms_of_deleted(&state).await;
                self.report_drops(&state).await;
            }
        }
    }

    async fn clear_alarms_of_deleted(&self, state: &State) {
        let ids: Vec<u64> = state
            .alarms()
            .filter_map(|(subject, _)| subject.strip_prefix(FAILURE_ALARM)?.parse().ok())
            .filter(|id| state.webhooks().get(*id).is_none())
            .collect();
        for id in ids {
            self.cluster.clear_alarm(&failure_alarm(id)).await;
        }
    }

    async fn report_drops(&self, state: &State) {
        let is_recent = |at_ms| self.age(at_ms) < DROP_ALARM_DURATION;
        let ids: Vec<String> = state
            .webhooks()
            .iter()
            .filter(|webhook| webhook.last_drop_at_ms.is_some_and(is_recent))
            .map(|webhook| webhook.id.to_string())
            .collect();
        if ids.is_empty() {
            return self.cluster.clear_alarm(DROP_ALARM).await;
        }
        let text =
            format!("events for webhook {} were dropped within the last day", ids.join(", "));
        let alarm = Alarm::new(FindingCode::WebhookEventsDropped, &text);
        self.cluster.raise_alarm(DROP_ALARM, &alarm).await;
    }

    fn age(&self, at_ms: i64) -> Duration {
        self.clock.now().saturating_since(Timestamp::from_unix_ms(at_ms))
    }
}

/// The queue of a paused webhook is kept for whoever takes it over.
fn is_paused(state: &State, id: u64) -> bool {
    state.exceeds_holder(&Entity::Webhook(id))
}

/// Returns true if an event other than the report of a gap waits behind the one with this number.
fn has_later_event(state: &State, id: u64, number: u64) -> bool {
    let mut queue = state.webhooks().queue(id);
    queue.any(|event| event.number > number && event.kind() != EventKind::EventsDropped)
}

/// Returns the reason why the requests of a webhook fail, if that has been reported.
pub fn failure_of(state: &State, id: u64) -> Option<&str> {
    let subject = failure_alarm(id);
    state.alarms().find(|(raised, _)| *raised == subject).map(|(_, text)| text)
}

fn failure_alarm(id: u64) -> String {
    format!("{FAILURE_ALARM}{id}")
}
