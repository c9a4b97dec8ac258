//! Feed of a log stream: the audit records behind a replicated cursor, or a queue in the archive.

mod backlog;
mod bucket;
mod formats;
mod receiver;
#[cfg(test)]
mod tests;

use std::time::Duration;

use hydrascale_cluster::Alarm;
use hydrascale_findings::FindingCode;
use hydrascale_proto::state::v1::{AdvanceLogStream, LogStreamRow, StreamRecords};
use hydrascale_state::{Entity, State};
use hydrascale_types::Timestamp;
use tokio::time::{Instant, sleep};

use self::backlog::Backlog;
pub use self::receiver::{InvalidField, Receiver};
use super::delivery::{Delivery, POLL_INTERVAL, failure_of};
use super::feed::{Failure, Feed, Size, Streak};
use super::message::{self, Message};

/// Maximum number of messages in a request, which is Datadog's limit.
const BATCH_MAX: usize = 1000;
/// Interval at which a moving cursor is stored. A new leader repeats the records since then.
const COMMIT_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which an empty queue is listed, which a bucket charges for.
const QUEUE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of earlier records that are sent again to find out whether a receiver refuses all records.
/// After this many rejections in a row, a stream stalls.
const WITNESSES_MAX: usize = 3;

pub(super) struct StreamFeed<'a> {
    delivery: &'a Delivery,
    name: String,
    /// The stream as the last batch found it.
    row: Option<LogStreamRow>,
    /// Its receiver, unless that cannot be used.
    receiver: Option<Receiver>,
    /// ID of the last record that has arrived.
    position: u64,
    committed_at: Instant,
    /// Present unless the stream carries the audit log.
    backlog: Option<Backlog>,
}

pub(super) struct Records {
    messages: Vec<Message>,
    /// True if the receiver has refused the only message.
    is_refused: bool,
}

impl<'a> StreamFeed<'a> {
    pub(super) fn new(delivery: &'a Delivery, name: String) -> Self {
        let committed_at = Instant::now();
        let records = delivery.cluster.state().log_stream(&name).map(LogStreamRow::records);
        let backlog = (records != Some(StreamRecords::Audit)).then(Backlog::default);
        Self { delivery, name, row: None, receiver: None, position: 0, committed_at, backlog }
    }

    fn entity(&self) -> Entity {
        Entity::Stream(self.name.clone())
    }

    /// Takes over the stream of a state; `None` if it has been deleted.
    fn follow(&mut self, state: &State) -> Option<u64> {
        let row = state.log_stream(&self.name)?;
        if self.row.as_ref().is_some_and(|known| known.start_id != row.start_id) {
            return None;
        }
        if self.row.as_ref() != Some(row) || self.receiver.is_none() {
            self.receiver = self.open(state, row).ok();
            self.row = Some(row.clone());
        }
        self.position = self.position.max(state.log_cursor(&self.name));
        Some(row.start_id)
    }

    fn open(&self, state: &State, row: &LogStreamRow) -> Result<Receiver, Failure> {
        let Delivery { options, names, .. } = self.delivery;
        let destination = options.decrypt_destination(state, row)?;
        Ok(Receiver::new(destination, &options.destinations, &names.base_domain.get())?)
    }

    /// Returns true if the oldest record has waited long enough, or if a batch is full.
    fn is_due(&self, state: &State) -> bool {
        let period = self.receiver.as_ref().map_or(Duration::ZERO, Receiver::period);
        let mut waiting = state.audit_log().after(self.position);
        waiting.next().is_some_and(|oldest| {
            let since = Timestamp::from_unix_ms(oldest.at_ms);
            self.delivery.clock.now().saturating_since(since) >= period
                || waiting.nth(BATCH_MAX).is_some()
        })
    }

    /// Waits for the next messages in the queue; `None` if nothing is left to do.
    async fn next_queued(&mut self, count_max: usize) -> Option<Vec<Message>> {
        let Delivery { cluster, archive, clock, .. } = self.delivery;
        loop {
            let state = self.delivery.confirmed_state(&self.entity()).await?;
            self.follow(&state)?;
            let period = self.receiver.as_ref().map_or(Duration::ZERO, Receiver::period);
            let (row, backlog) = self.row.as_ref().zip(self.backlog.as_mut())?;
            let read = async {
                let own = archive.open(state, &cluster.running_time(), clock.now())?;
                backlog.next(&own.queue(row), count_max, period, clock.now()).await
            };
            match Box::pin(read).await {
                Ok(messages) if !messages.is_empty() => return Some(messages),
                Ok(_) => self.delivery.set_alarm(&self.entity(), None).await,
                Err(error) => {
                    tracing::warn!(stream = self.name, %error, "cannot read the queue of a log stream");
                    let alarm =
                        Alarm::new(FindingCode::LogStreamStalled, "the archive cannot be read");
                    self.delivery.set_alarm(&self.entity(), Some(alarm)).await;
                }
            }
            sleep(QUEUE_INTERVAL).await;
        }
    }

    async fn next_audited(&mut self, count_max: usize) -> Option<Vec<Message>> {
        self.wait_for_records().await?;
        let state = self.delivery.confirmed_state(&self.entity()).await?;
        let start_id = self.follow(&state)?;
        Some(message::read(&state, self.position, start_id, count_max))
    }

    /// Waits until records are due, and stores the cursor meanwhile; `None` if nothing is left to do.
    async fn wait_for_records(&mut self) -> Option<()> {
        let cluster = &self.delivery.cluster;
        loop {
            let state = cluster.state();
            let start_id = self.follow(&state)?;
            let is_paused = state.exceeds_holder(&self.entity());
            if !cluster.leads() || is_paused || !state.has_log_backlog(&self.name) {
                return None;
            }
            let has_moved = self.position > state.log_cursor(&self.name);
            if has_moved && self.committed_at.elapsed() >= COMMIT_INTERVAL {
                let (name, record_id) = (self.name.clone(), self.position);
                self.delivery.commit(AdvanceLogStream { name, start_id, record_id }.into()).await;
                self.committed_at = Instant::now();
            } else if self.is_due(&state) {
                return Some(());
            } else {
                drop(state);
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

impl Feed for StreamFeed<'_> {
    type Batch = Records;

    async fn next(&mut self, size: Size) -> Option<(Records, usize)> {
        let count_max = size.items_max.min(BATCH_MAX);
        let messages = match self.backlog {
            Some(_) => self.next_queued(count_max).await?,
            None => self.next_audited(count_max).await?,
        };
        let count = messages.len();
        (count > 0).then_some((Records { messages, is_refused: size.is_brief }, count))
    }

    async fn send(&mut self, Records { messages, is_refused }: &Records) -> Result<(), Failure> {
        let Some(receiver) = &self.receiver else {
            let state = self.delivery.cluster.state();
            let error = self.row.as_ref().and_then(|row| self.open(&state, row).err());
            return Err(error.unwrap_or(Failure::Timeout));
        };
        let now = self.delivery.clock.now();
        let sent = receiver.send(messages, now).await;
        if !(*is_refused && sent.as_ref().is_err_and(Failure::is_about_content)) {
            return sent;
        }
        // The record is at fault only if the receiver takes another one, and then still refuses it.
        let mut witnesses =
            message::before(&self.delivery.cluster.state(), self.position, WITNESSES_MAX);
        if witnesses.is_empty() {
            witnesses.push(Message::test(now));
        }
        for witness in witnesses {
            if receiver.send(&[witness], now).await.is_ok() {
                return match receiver.send(messages, now).await {
                    Err(failure) if failure.is_about_content() => {
                        tracing::warn!(stream = self.name, error = %failure, "receiver rejected a record");
                        receiver
                            .send(&Vec::from_iter(messages.iter().map(Message::rejected)), now)
                            .await
                    }
                    result => result,
                };
            }
        }
        sent
    }

    async fn advance(&mut self, Records { messages, .. }: Records) {
        match &mut self.backlog {
            Some(backlog) => backlog.advance(messages.len()),
            None => self.position = messages.last().map_or(self.position, |last| last.id),
        }
        self.delivery.set_alarm(&self.entity(), None).await;
    }

    async fn report(&mut self, _: Records, streak: &Streak) {
        tracing::debug!(stream = self.name, error = %streak.last, "log stream request failed");
        if streak.is_alarming() {
            let alarm = Alarm::new(FindingCode::LogStreamStalled, &streak.last.to_string());
            self.delivery.set_alarm(&self.entity(), Some(alarm)).await;
        }
    }

    async fn changed(&self) {
        while self.delivery.cluster.state().log_stream(&self.name) == self.row.as_ref() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the time of the oldest audit record that a stream is not known to have delivered.
pub fn waiting_since(state: &State, name: &str) -> Option<Timestamp> {
    state.log_stream(name).filter(|row| row.records() == StreamRecords::Audit)?;
    let oldest = state.audit_log().after(state.log_cursor(name)).next();
    oldest.map(|record| Timestamp::from_unix_ms(record.at_ms))
}

/// Summary of the streams of some tailnets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamHealth {
    /// Number of streams that keep failing or are paused.
    pub stalled: usize,
    /// Age of the oldest record that waits.
    pub lag: Duration,
}

impl StreamHealth {
    /// Looks at every stream of these tailnets.
    pub fn of<'a>(tailnets: impl Iterator<Item = &'a State>, now: Timestamp) -> Self {
        let mut health = Self::default();
        for (state, stream) in
            tailnets.flat_map(|state| state.log_streams().map(move |row| (state, row)))
        {
            let entity = Entity::Stream(stream.name.clone());
            let is_stalled = failure_of(state, &entity).is_some() || state.exceeds_holder(&entity);
            health.stalled += usize::from(is_stalled);
            let since = waiting_since(state, &stream.name).unwrap_or(now);
            health.lag = health.lag.max(now.saturating_since(since));
        }
        health
    }
}
