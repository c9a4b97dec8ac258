//! Progress of bulk data to and from this replica. A transfer that advances is not a failure,
//! however long it takes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::{sleep, sleep_until};

use super::Core;
use crate::replication::network::PIECE_BYTES_MIN;
use crate::timing::{is_within, now};

/// Number of request timeouts that a request may last while entries are transferred: a minute by
/// default, in which 1 Mbit/s carries the largest command.
const TIMEOUTS_MAX: u32 = 6;

/// Time at which each replica last delivered a piece of a large entry or command.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Mutex<BTreeMap<u64, Instant>>);

impl Core {
    /// Records data of a request with entries or a command, which `from` began at `opened_at`.
    pub(crate) fn note_arrival(&self, from: u64, bytes: usize, opened_at: Instant) {
        // Short requests that are rejected and repeated are no progress.
        if bytes < PIECE_BYTES_MIN || is_within(Some(opened_at), self.timing.probe()) {
            return;
        }
        self.arrivals.0.lock().insert(from, now());
        if self.leader() == Some(from) {
            self.contact.renew();
        }
    }

    fn arrived_within(&self, from: u64, period: Duration) -> bool {
        is_within(self.arrivals.0.lock().get(&from).copied(), period)
    }

    /// Returns true if `to` has confirmed a piece of a large entry or command within `period`.
    pub(super) fn delivered_within(&self, to: u64, period: Duration) -> bool {
        is_within(self.pool.log_window(to).advanced_at, period)
    }

    /// Returns true if entries that this replica waits for have advanced within `period`: from the
    /// leader to this replica, or from this leader to a voter.
    pub(super) fn entries_advanced_within(&self, period: Duration) -> bool {
        match self.leader() {
            Some(leader) if leader == self.id() => self
                .effective_membership()
                .voter_ids()
                .any(|id| id != leader && self.delivered_within(id, period)),
            Some(leader) => self.arrived_within(leader, period),
            None => false,
        }
    }

    /// Returns true if `to` is receiving a snapshot from this replica, or entries that fill the link.
    pub(crate) fn is_sending_bulk(&self, to: u64) -> bool {
        let period = self.timing.stall();
        let was_full = is_within(self.pool.log_window(to).full_at, period);
        (was_full && self.delivered_within(to, period))
            || is_within(self.pool.snapshot_window(to).advanced_at, period)
    }

    /// Returns true if bulk data has recently filled a link of this replica. Round trips then show
    /// the load, and not the quality of the links.
    pub(crate) fn is_transferring(&self) -> bool {
        let period = self.timing.stall();
        self.others()
            .into_iter()
            .any(|id| self.is_sending_bulk(id) || self.arrived_within(id, period))
    }

    /// Returns the longest time that a request which began at `began` may still take.
    pub(super) fn time_left(&self, began: Instant) -> Duration {
        let longest = self.config.request_timeout.saturating_mul(TIMEOUTS_MAX);
        longest.saturating_sub(now().saturating_duration_since(began))
    }

    /// Returns true if the request timeout has passed since `began`, and no transfer extends it.
    pub(super) fn has_expired(&self, began: Instant) -> bool {
        if now() < began + self.config.request_timeout {
            return false;
        }
        let period = self.timing.stall();
        let is_advancing = self.entries_advanced_within(period)
            || self.leader().is_some_and(|leader| self.delivered_within(leader, period));
        !is_advancing || self.time_left(began).is_zero()
    }

    /// Waits until [`Self::has_expired`].
    pub(super) async fn expired(&self, began: Instant) {
        sleep_until((began + self.config.request_timeout).into()).await;
        while !self.has_expired(began) {
            sleep(self.timing.reconcile()).await;
        }
    }
}
