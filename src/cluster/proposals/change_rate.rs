//! The quota `changes_per_second` of an additional tailnet, at this replica.

use std::time::Duration;

use hydrascale_proto::state::v1::Quota;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Queue, State};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::error::ProposeError;
use crate::metrics::{ClusterMetrics, Limit};

/// Time whose changes can be made at once after a pause.
const BURST: Duration = Duration::from_secs(2);
/// Longest wait of a change beyond that; a later one is refused.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Times up to which the quota is used. Registrations have one of their own, so that a storm of them
/// does not delay a revocation. Reports of nodes have other limits.
#[derive(Default)]
pub(crate) struct ChangeRate {
    administration: Mutex<Option<Instant>>,
    registrations: Mutex<Option<Instant>>,
}

impl ChangeRate {
    /// Waits until the quota allows a further change.
    pub(crate) async fn admit(
        &self,
        op: &Op,
        state: &State,
        metrics: &ClusterMetrics,
    ) -> Result<(), ProposeError> {
        let (used_until, rate) = match (Queue::of(op), state.quota(Quota::ChangesPerSecond)) {
            (Queue::Report, _) | (_, None) => return Ok(()),
            (Queue::Admin, Some(rate)) => (&self.administration, rate),
            (Queue::Registration, Some(rate)) => (&self.registrations, rate),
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
}

/// Returns the time for which a change must wait; `None` if that is too long.
fn take(used_until: &mut Option<Instant>, rate: u64) -> Option<Duration> {
    let now = Instant::now();
    let next = used_until.map_or(now, |at| at.max(now))
        + Duration::from_nanos(1_000_000_000 / rate.max(1));
    let wait = (next - now).saturating_sub(BURST);
    (wait <= WAIT_MAX).then(|| *used_until = Some(next))?;
    Some(wait)
}
