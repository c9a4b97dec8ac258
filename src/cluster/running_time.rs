//! Measurement of the cluster's [`RunningTime`] by the leader.

use std::time::Duration;

use hydrascale_config::Config;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::RecordRunningTime;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::RunningTime;
use hydrascale_types::Timestamp;
use tokio::time::sleep;

use crate::Cluster;

/// Length of a leader's first measurement. It is short, so that short terms count too.
const INTERVAL_MIN: Duration = Duration::from_mins(1);
/// Length of the longest measurement. An idle cluster writes one log entry in this time.
const INTERVAL_MAX: Duration = Duration::from_mins(10);

impl Cluster {
    /// Returns the running time of the cluster, which is the same in all tailnets.
    pub fn running_time(&self) -> RunningTime {
        self.inner.replica.first_view.state().running_time()
    }
}

/// Records the running time at doubling intervals. Never returns.
pub(crate) async fn measure(first: &Cluster, config: &Reloadable<Config>) {
    let mut interval = INTERVAL_MIN;
    loop {
        // The planned interval counts, so even a jump of the monotonic clock adds no more.
        let op = measurement(first.now(), interval);
        sleep(interval).await;
        if let Err(error) = Box::pin(first.propose(op)).await {
            tracing::debug!(%error, "cannot record the running time");
        }
        let retention = config.get().retention(&first.state());
        // A short retention needs short intervals to take effect on time.
        interval = [retention.revoked_keys, retention.expired_keys]
            .into_iter()
            .flatten()
            .fold(2 * interval, Duration::min)
            .clamp(INTERVAL_MIN, INTERVAL_MAX);
    }
}

/// Returns the command that records `elapsed` as running time.
pub(crate) fn measurement(from: Timestamp, elapsed: Duration) -> Op {
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    RecordRunningTime { from_ms: from.unix_ms(), elapsed_ms }.into()
}
