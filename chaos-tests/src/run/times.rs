//! Observation of the cluster's time through the status of each replica.

use std::time::Duration;

use hydrascale_kit::{
    cluster::{ms_ahead, time_of},
    http,
};
use serde_json::Value;
use time::OffsetDateTime;
use tokio::{task::JoinSet, time::sleep};

use crate::{history::Recorder, workload::Target};

/// Interval between two queries of a replica.
const ASK_EVERY: Duration = Duration::from_millis(500);
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Records the time on every replica until the returned tasks are stopped.
pub(super) fn spawn_watchers(targets: &[Target], recorder: &Recorder) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (replica, target) in targets.iter().enumerate() {
        let target = target.clone();
        let recorder = recorder.clone();
        tasks.spawn(async move {
            loop {
                if let Some(ahead_ms) = ahead_ms(&target).await {
                    recorder.time(replica, ahead_ms);
                }
                sleep(ASK_EVERY).await;
            }
        });
    }
    tasks
}

async fn ahead_ms(target: &Target) -> Option<i64> {
    let asked = OffsetDateTime::now_utc();
    let answer = http::get_local(&target.socket, "/api/v1/cluster/status", ANSWER_LIMIT).await;
    let status: Value = serde_json::from_str(&answer.ok()?.body).ok()?;
    let ahead_ms = ms_ahead(time_of(&status["time"]).ok()?, asked);
    // After a start, the time lacks the time for which the replica was down, until others answer.
    (ahead_ms >= 0 || status["timeState"] != "unknown").then_some(ahead_ms)
}
