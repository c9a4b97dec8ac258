//! The quota `changes_per_second` of an additional tailnet, at this replica.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hydrascale_proto::state::v1::Quota;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Queue;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::entry::inner_op;
use super::queue_of;
use crate::error::ProposeError;
use crate::metrics::{ClusterMetrics, Limit};
use crate::view::View;

/// Time whose changes can be made at once after a pause.
const BURST: Duration = Duration::from_secs(2);
/// Longest wait of a change beyond that; a later one is refused.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A revocation counts as one more change for each such part of its size.
const REVOCATION_UNIT_BYTES: usize = 128;

/// Times up to which the quota is used. Each queue has its own, so that a flood in one does not
/// delay another. Reports of nodes have other limits.
#[derive(Default)]
pub(crate) struct ChangeRate {
    administration: Mutex<Option<Instant>>,
    registrations: Mutex<Option<Instant>>,
    /// The next revocation holds the lock while it waits.
    revocations: tokio::sync::Mutex<Option<Instant>>,
    /// One permit for each actor with waiting revocations.
    revokers: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl ChangeRate {
    /// Waits until the quota allows a further change.
    pub(crate) async fn admit(
        &self,
        op: &Op,
        actor: &str,
        view: &View,
        metrics: &ClusterMetrics,
    ) -> Result<(), ProposeError> {
        let (used_until, rate) = match (queue_of(op), view.state().quota(Quota::ChangesPerSecond)) {
            (Queue::Report, _) | (_, None) => return Ok(()),
            (Queue::Admin, Some(rate)) => (&self.administration, rate),
            (Queue::Registration, Some(rate)) => (&self.registrations, rate),
            (Queue::Revocation, Some(rate)) => {
                let weight = 1 + inner_op(op).encoded_len() / REVOCATION_UNIT_BYTES;
                self.admit_revocation(actor, rate / weight as u64, view, metrics).await;
                return Ok(());
            }
        };
        let Some(wait) = take(&mut used_until.lock(), rate) else {
            metrics.limit_hit(Limit::ChangesPerSecond);
            let reason = format!("the tailnet exceeds its quota changes_per_second of {rate}");
            return Err(ProposeError::Unavailable { reason });
        };
        if !wait.is_zero() {
            sleep_until(Instant::now() + wait).await;
        }
        Ok(())
    }

    /// Waits for the quota and for the share of the log, behind at most one revocation of each other
    /// actor. A caller that stops waiting has used nothing.
    async fn admit_revocation(
        &self,
        actor: &str,
        rate: u64,
        view: &View,
        metrics: &ClusterMetrics,
    ) {
        let _turn = self.turns_of(actor).acquire_owned().await;
        let mut used_until = self.revocations.lock().await;
        let now = Instant::now();
        let next = after_change(*used_until, now, rate);
        let debt = view.log_share.account(Queue::Revocation).debt();
        let wait = (next - now).saturating_sub(BURST).max(debt);
        if !wait.is_zero() {
            metrics.limit_hit(Limit::LogShare);
            sleep_until(now + wait).await;
        }
        *used_until = Some(next);
    }

    fn turns_of(&self, actor: &str) -> Arc<Semaphore> {
        let mut revokers = self.revokers.lock();
        if let Some(turns) = revokers.get(actor).and_then(Weak::upgrade) {
            return turns;
        }
        revokers.retain(|_, turns| turns.strong_count() > 0);
        let turns = Arc::new(Semaphore::new(1));
        revokers.insert(actor.to_owned(), Arc::downgrade(&turns));
        turns
    }
}

/// Returns the time up to which the quota is used after one more change.
fn after_change(used_until: Option<Instant>, now: Instant, rate: u64) -> Instant {
    used_until.map_or(now, |at| at.max(now)) + Duration::from_nanos(1_000_000_000 / rate.max(1))
}

/// Returns the time for which a change must wait; `None` if that is too long.
fn take(used_until: &mut Option<Instant>, rate: u64) -> Option<Duration> {
    let now = Instant::now();
    let next = after_change(*used_until, now, rate);
    let wait = (next - now).saturating_sub(BURST);
    (wait <= WAIT_MAX).then(|| *used_until = Some(next))?;
    Some(wait)
}
