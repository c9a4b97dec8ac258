//! Task of the leader that starts a feed for each webhook and stream with something to send.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hydrascale_archive::Archive;
use hydrascale_cluster::{Alarm, Cluster};
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{Entity, State};
use tokio::time::sleep;

use super::feed::{RETRY_MIN, drain};
use super::metrics::WebhookMetrics;
use super::options::WebhookOptions;
use super::streams::StreamFeed;
use super::transport::{Http, Transport};
use super::webhooks::{Names, WebhookFeed, report_drops};

/// Interval at which the leader role is checked. The queues are also checked after each entry.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the alarms about drops and deleted receivers are updated.
const ALARM_INTERVAL: Duration = Duration::from_secs(10);

/// Starts of the subjects of alarms about failures.
const WEBHOOK_ALARM: &str = "webhook ";
const STREAM_ALARM: &str = "log stream ";

/// Sender of events and records. It acts only while this replica leads.
pub struct Delivery {
    pub(super) cluster: Cluster,
    pub(super) options: WebhookOptions,
    pub(super) archive: Archive,
    pub(super) names: Names,
    pub(super) clock: Clock,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) metrics: WebhookMetrics,
}

impl Delivery {
    /// Creates a sender whose events name this server and this tailnet.
    pub fn new(
        cluster: Cluster,
        options: WebhookOptions,
        archive: Archive,
        server_url: String,
        base_domain: Reloadable<String>,
        clock: Clock,
    ) -> Self {
        Self {
            cluster,
            transport: Arc::new(Http::new(options.destinations.clone())),
            options,
            archive,
            names: Names { server_url, base_domain },
            clock,
            metrics: WebhookMetrics::default(),
        }
    }

    /// Returns the counters.
    pub const fn metrics(&self) -> &WebhookMetrics {
        &self.metrics
    }

    /// Sends events and records, and maintains the alarms. Never returns.
    pub async fn run(self) {
        tokio::join!(self.run_feeds(), self.run_alarms());
    }

    async fn run_feeds(&self) {
        let mut running = FuturesUnordered::new();
        let mut busy = BTreeSet::new();
        let mut applied = 0;
        loop {
            let has_receivers = receivers(&self.cluster.state()).next().is_some();
            tokio::select! {
                Some(receiver) = running.next() => {
                    busy.remove(&receiver);
                }
                () = self.cluster.wait_applied(applied + 1), if has_receivers => {}
                () = next_tick(POLL_INTERVAL) => {}
            }
            applied = self.cluster.applied_index();
            let state = self.cluster.state();
            self.metrics.observe(state.webhooks());
            for (receiver, has_backlog) in receivers(&state) {
                // The backlog of a paused receiver is kept for whoever takes it over.
                let is_due = has_backlog && !state.exceeds_holder(&receiver);
                if is_due && self.cluster.leads() && busy.insert(receiver.clone()) {
                    running.push(self.serve(receiver.clone()).map(move |()| receiver));
                }
            }
        }
    }

    async fn serve(&self, receiver: Entity) {
        if let Entity::Webhook(id) = receiver {
            drain(&mut WebhookFeed::new(self, id)).await;
        } else if let Entity::Stream(name) = receiver {
            Box::pin(drain(&mut StreamFeed::new(self, name))).await;
        }
    }

    /// Returns the state, if this replica leads and the receiver is not paused. A deposed leader's
    /// own state may have a deleted receiver or a replaced secret.
    pub(super) async fn confirmed_state(&self, receiver: &Entity) -> Option<Arc<State>> {
        if !self.cluster.leads() {
            return None;
        }
        let state = self.cluster.linearizable().await;
        if state.is_err() {
            sleep(RETRY_MIN).await;
        }
        state.ok().filter(|state| !state.exceeds_holder(receiver))
    }

    /// Stores a cursor. It retries, so that a cluster that cannot write does not send the same items
    /// again and again.
    pub(super) async fn commit(&self, op: Op) {
        while self.cluster.propose(op.clone()).await.is_err() && self.cluster.leads() {
            sleep(RETRY_MIN).await;
        }
    }

    pub(super) async fn set_alarm(&self, receiver: &Entity, alarm: Option<Alarm>) {
        let subject = alarm_subject(receiver);
        match alarm {
            Some(alarm) if self.cluster.leads() => self.cluster.raise_alarm(&subject, &alarm).await,
            Some(_) => {}
            None => self.cluster.clear_alarm(&subject).await,
        }
    }

    async fn run_alarms(&self) {
        loop {
            next_tick(ALARM_INTERVAL).await;
            if self.cluster.leads() {
                let state = self.cluster.state();
                self.clear_alarms_of_deleted(&state).await;
                report_drops(self, &state).await;
            }
        }
    }

    async fn clear_alarms_of_deleted(&self, state: &State) {
        let existing =
            Vec::from_iter(receivers(state).map(|(receiver, _)| alarm_subject(&receiver)));
        let is_orphan = |subject: &&str| {
            [WEBHOOK_ALARM, STREAM_ALARM].iter().any(|start| subject.starts_with(start))
                && !existing.iter().any(|known| known == subject)
        };
        for subject in Vec::from_iter(state.alarms().map(|alarm| alarm.0).filter(is_orphan)) {
            self.cluster.clear_alarm(subject).await;
        }
    }
}

/// Returns the webhooks and streams, and whether each has something to send.
fn receivers(state: &State) -> impl Iterator<Item = (Entity, bool)> {
    let webhooks = state.webhooks().iter().map(|webhook| webhook.id);
    let streams = state.log_streams().map(|stream| &stream.name);
    (webhooks.map(|id| (Entity::Webhook(id), state.webhooks().queue_len(id) > 0)))
        .chain(streams.map(|name| (Entity::Stream(name.clone()), state.has_log_backlog(name))))
}

/// Returns the reason why the requests of a webhook or a stream fail, if that has been reported.
pub fn failure_of<'a>(state: &'a State, receiver: &Entity) -> Option<&'a str> {
    let subject = alarm_subject(receiver);
    state.alarms().find(|(raised, _)| *raised == subject).map(|(_, text)| text)
}

fn alarm_subject(receiver: &Entity) -> String {
    let start = if matches!(receiver, Entity::Webhook(_)) { WEBHOOK_ALARM } else { STREAM_ALARM };
    format!("{start}{}", receiver.to_string().split_once(':').unwrap_or_default().1)
}
