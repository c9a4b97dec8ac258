//! Sends the spooled reports, and learns the settings of the tailnet from the answers.

use std::mem;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hydrascale_net::clock;
use hydrascale_sidecar::UploadError;
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::{REPORTS_MAX, Reports, ReportsReply};
use tokio::time::{sleep, timeout};

use crate::checkpoint::Logging;
use crate::shared::Shared;
use crate::spool::{Batch, Spool};
use crate::view::Identity;

/// Longest pause after a failed upload.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Difference from the cluster's clock that is worth a warning.
const SKEW_MAX: Duration = Duration::from_mins(1);

/// What follows a request.
enum Next {
    Continue,
    /// The spool was empty.
    Rest,
    Pause(Duration),
}

/// `post` makes one request, in the name of the node that the reports are about.
pub(crate) struct Sender<'a, Post> {
    shared: &'a Shared,
    interval: Duration,
    post: Post,
    /// Reports up to this number were in a rejected request, and are now sent one by one.
    suspects: u64,
    is_clock_wrong: bool,
}

impl<'a, Post, Reply> Sender<'a, Post>
where
    Post: Fn(Option<Identity>, Reports) -> Reply,
    Reply: Future<Output = Result<ReportsReply, UploadError>>,
{
    pub(crate) const fn new(shared: &'a Shared, interval: Duration, post: Post) -> Self {
        Self { shared, interval, post, suspects: 0, is_clock_wrong: false }
    }

    /// Never returns. If it is cancelled, the reports of its request stay in the spool.
    pub(crate) async fn run<T>(&mut self) -> T {
        let mut needs_settings = true;
        loop {
            match self.send(needs_settings).await {
                Next::Continue => needs_settings = false,
                Next::Rest => self.shared.spooled.notified().await,
                Next::Pause(pause) => {
                    needs_settings = true;
                    sleep(pause).await;
                }
            }
        }
    }

    /// Sends what it can within `limit`.
    pub(crate) async fn flush(&mut self, limit: Duration) {
        let sending = async { while let Next::Continue = self.send(false).await {} };
        let _ = timeout(limit, sending).await;
    }

    async fn send(&mut self, needs_settings: bool) -> Next {
        let suspects = self.suspects;
        let is_off = self.shared.logging() == Logging::Off;
        let select = move |spool: &mut Spool| match spool.oldest(1) {
            // The collector may have closed one more report before it learnt of the setting.
            first if is_off => Batch { owner: first.owner, ..Batch::default() },
            first if first.last <= suspects => first,
            _ => spool.oldest(REPORTS_MAX),
        };
        let Batch { reports, last, owner } = self.shared.with_spool(select).await;
        let count = reports.len() as u64;
        if count == 0 && !needs_settings {
            return Next::Rest;
        }
        let outcome = (self.post)(owner, Reports { reports }).await;
        let problem = outcome.as_ref().err().filter(|error| **error != UploadError::Off);
        self.shared.upload_problem.set("upload", problem.map(ToString::to_string));
        let retry = Next::Pause(self.interval.min(RETRY_MAX).mul_f64(rand::random_range(0.5..1.0)));
        match outcome {
            Ok(reply) => {
                self.shared.with_spool(move |spool| spool.remove_through(last)).await;
                self.shared.metrics.sent.inc_by(count);
                self.check_clock(reply.time);
                self.set_logging(match reply.internet_destinations {
                    true => Logging::WithInternetDestinations,
                    false => Logging::On,
                });
                Next::Continue
            }
            Err(UploadError::Off) => {
                self.set_logging(Logging::Off);
                self.shared.with_spool(Spool::clear).await;
                Next::Pause(self.interval)
            }
            Err(UploadError::Rejected(_)) if count > 1 => {
                self.suspects = last;
                Next::Continue
            }
            Err(UploadError::Rejected(reason)) if count == 1 => {
                tracing::warn!(reason, "dropped a report that the server rejects");
                self.shared.with_spool(move |spool| spool.remove_through(last)).await;
                self.shared.metrics.dropped.inc();
                Next::Continue
            }
            Err(UploadError::Throttled { wait, .. }) => {
                self.shared.is_throttled.store(true, Ordering::Relaxed);
                Next::Pause(wait)
            }
            Err(UploadError::Rejected(_) | UploadError::Later(_)) => retry,
        }
    }

    fn set_logging(&self, logging: Logging) {
        self.shared.is_throttled.store(false, Ordering::Relaxed);
        match logging {
            _ if mem::replace(&mut *self.shared.logging.lock(), logging) == logging => {}
            Logging::Off => tracing::info!(
                remedy = "hydrascale settings set connection_logs.enabled true",
                "connection logs are off, so the agent collects nothing"
            ),
            Logging::On | Logging::WithInternetDestinations => {
                let internet_destinations = logging == Logging::WithInternetDestinations;
                tracing::info!(internet_destinations, "connection logs are on");
            }
        }
    }

    fn check_clock(&mut self, cluster: Timestamp) {
        let skew = Duration::from_millis(clock::now().unix_ms().abs_diff(cluster.unix_ms()));
        let was_wrong = mem::replace(&mut self.is_clock_wrong, skew > SKEW_MAX);
        if self.is_clock_wrong && !was_wrong {
            let seconds = skew.as_secs();
            tracing::warn!(seconds, "this host's clock differs from the cluster's; synchronise it");
        }
    }
}

#[cfg(test)]
mod tests;
