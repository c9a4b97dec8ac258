//! The loop that sends a feed in order, one batch at a time, and repeats what has failed.

use std::future::pending;
use std::io;
use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{sleep, timeout};

use super::options::SecretError;
use super::transport::TransportError;

/// Time that a receiver has to answer, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after the first failure. It doubles with each further one.
pub(super) const RETRY_MIN: Duration = Duration::from_secs(1);
/// Longest pause, and so the longest wait of a receiver that works again.
const RETRY_MAX: Duration = Duration::from_mins(1);
/// Longest pause that a receiver can demand with `Retry-After`.
const DEMANDED_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Number of consecutive failures that raise an alarm.
const ALARM_FAILURES: u32 = 4;

/// Items behind a cursor, and their receiver.
pub(super) trait Feed {
    /// Items for one request.
    type Batch;

    /// Returns the items after the cursor and their number; `None` ends the loop.
    async fn next(&mut self, size: Size) -> Option<(Self::Batch, usize)>;

    async fn send(&mut self, batch: &Self::Batch) -> Result<(), Failure>;

    /// Moves the cursor past a batch that has arrived.
    async fn advance(&mut self, batch: Self::Batch);

    async fn report(&mut self, batch: Self::Batch, streak: &Streak);

    /// Resolves when the receiver has changed, which ends a pause.
    async fn changed(&self) {
        pending().await
    }
}

/// Size of the next batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) items_max: usize,
    /// True if the receiver has refused the next item alone, which then gets a shorter form.
    pub(super) is_brief: bool,
}

/// Consecutive failures.
pub(super) struct Streak {
    pub(super) count: u32,
    pub(super) last: Failure,
    /// True if the receiver has refused even the short form of an item.
    pub(super) refuses_brief: bool,
}

impl Streak {
    /// Returns true if the alarm is due. Its reason is renewed when the number of failures has
    /// doubled, so that a receiver cannot fill the log with changing answers.
    pub(super) fn is_alarming(&self) -> bool {
        self.count >= ALARM_FAILURES && self.count.is_power_of_two()
            || self.count < ALARM_FAILURES && self.pause() > RETRY_MAX
    }

    fn pause(&self) -> Duration {
        let own = RETRY_MAX.min(RETRY_MIN * 2_u32.saturating_pow(self.count - 1));
        let Failure::Status { demanded: Some(demanded), .. } = self.last else { return own };
        own.max(DEMANDED_PAUSE_MAX.min(demanded))
    }
}

/// Reason why a receiver did not get a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the endpoint returned {status}{}{answer}", if .answer.is_empty() { "" } else { ": " })]
    Status { status: StatusCode, demanded: Option<Duration>, answer: String },
    #[error("the receiver does not speak this format; it answered: {0}")]
    Protocol(String),
    #[error("no answer within {REQUEST_TIMEOUT:?}")]
    Timeout,
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error(transparent)]
    Invalid(#[from] super::InvalidField),
}

impl Failure {
    /// Returns true if the receiver objects to the content, so that another request may succeed.
    pub(super) fn is_about_content(&self) -> bool {
        matches!(self, Self::Status { status, .. } if matches!(status.as_u16(), 400 | 413 | 422))
    }
}

/// Limits the time of one request.
pub(super) async fn in_time(
    request: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Err(Failure::Timeout))
}

/// Sends batches until the feed has none. Halving a refused batch finds the item that is at fault.
pub(super) async fn drain(feed: &mut impl Feed) {
    let mut size = Size { items_max: usize::MAX, is_brief: false };
    let mut count = 0;
    while let Some((batch, items)) = feed.next(size).await {
        let Err(last) = in_time(feed.send(&batch)).await else {
            size = Size { items_max: size.items_max.saturating_mul(2), is_brief: false };
            count = 0;
            feed.advance(batch).await;
            continue;
        };
        let is_refused = last.is_about_content();
        if is_refused || matches!(last, Failure::Timeout) {
            size.items_max = items.div_ceil(2);
        }
        if is_refused && items > 1 {
            continue;
        }
        count += 1;
        let streak = Streak { count, last, refuses_brief: is_refused && size.is_brief };
        size.is_brief |= is_refused;
        feed.report(batch, &streak).await;
        tokio::select! {
            () = sleep(streak.pause()) => {}
            () = feed.changed() => size = Size { items_max: usize::MAX, is_brief: false },
        }
    }
}
