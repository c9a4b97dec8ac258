//! Admission of new clients under overload. A replica refuses them before it spends work on them,
//! and keeps the clients that it has.

use std::time::Duration;

use axum::http::StatusCode;
use hydrascale_cluster::Alarm;
use hydrascale_findings::FindingCode;
use hydrascale_runtime::timers::next_tick;
use tokio::time::Instant;

use super::{OVERLOAD_RETRY_SECONDS, QUEUE_DELAY_MAX};
use crate::context::Control;
use crate::metrics::Limit;
use crate::reply::Reply;

/// Text of a refusal.
pub(crate) const REFUSAL: &str = "this replica is overloaded with new clients; try again later";
/// Subject of the alarm, before the id of the replica.
const ALARM: &str = "overload of replica ";
const ALARM_TEXT: &str = "it refused new clients in the last minute; they will retry";
/// Time for which the alarm stays after the last refusal.
const ALARM_DURATION: Duration = Duration::from_secs(60);
/// Interval at which the alarm is updated.
const ALARM_INTERVAL: Duration = Duration::from_secs(2);

impl Control {
    /// Shows in the status of the cluster that this replica refuses clients. Never returns.
    pub async fn report_overload(self) {
        let alarm = Alarm::new(FindingCode::ReplicaOverloaded, ALARM_TEXT);
        let mut seen = 0;
        let mut alarm_until = Instant::now();
        loop {
            next_tick(ALARM_INTERVAL).await;
            let refusals = self.metrics().limit_hits(Limit::Overload);
            if std::mem::replace(&mut seen, refusals) != refusals {
                alarm_until = Instant::now() + ALARM_DURATION;
            }
            let raised = (Instant::now() < alarm_until).then_some(&alarm);
            self.cluster().set_replica_alarm(ALARM, raised).await;
        }
    }

    /// Admits a request for a netmap.
    ///
    /// # Errors
    /// Returns the response to send instead: 429, because a 503 would also end the session.
    pub(crate) fn admit_map(&self) -> Result<(), Reply> {
        match self.streams().queue_delay() <= QUEUE_DELAY_MAX {
            true => Ok(()),
            false => Err(self.refuse(StatusCode::TOO_MANY_REQUESTS)),
        }
    }

    /// Admits the registration of a new node.
    ///
    /// # Errors
    /// Returns the response to send instead: 503, because client 1.102 reports a 429 to its user as
    /// an error.
    pub(crate) fn admit_registration(&self) -> Result<(), Reply> {
        let has_room = self.cluster().has_room_for_registrations();
        match has_room && self.streams().queue_delay() <= QUEUE_DELAY_MAX {
            true => Ok(()),
            false => Err(self.refuse(StatusCode::SERVICE_UNAVAILABLE)),
        }
    }

    fn refuse(&self, status: StatusCode) -> Reply {
        self.metrics().limit_hit(Limit::Overload);
        Reply::text(status, REFUSAL).with_retry_after(OVERLOAD_RETRY_SECONDS)
    }
}
