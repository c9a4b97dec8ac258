//! Alarms that version 0.1.0 shows but never clears, and that must not outlast a downgrade.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hydrascale_raft::LEVEL_0_2;
use tokio::time::timeout;

use crate::handle::Cluster;

const OLD_VERSION: &str = "0.1.0";
/// Subjects of these alarms, each followed by the id of a replica.
const NEW_PREFIXES: [&str; 4] = [
    "TLS certificate of replica ",
    "bucket backup of replica ",
    "inputs of replica ",
    "next start of replica ",
];
/// Longest delay of a stop, which must also work without a quorum.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Clears this replica's alarms that 0.1.0 does not know, if its next start may be a downgrade.
    /// This process does not raise them again.
    pub async fn withdraw_new_alarms(&self) {
        if self.status().feature_level >= Some(LEVEL_0_2) {
            return;
        }
        self.inner.replica.has_withdrawn_alarms.store(true, Ordering::Relaxed);
        let clearing = async {
            for prefix in NEW_PREFIXES {
                self.set_replica_alarm(prefix, None).await;
            }
        };
        // After a timeout or a crash, the replicas that still run this version clear them.
        let _ = timeout(WITHDRAW_TIMEOUT, Box::pin(clearing)).await;
    }

    pub(super) fn has_withdrawn(&self, prefix: &str) -> bool {
        self.inner.replica.has_withdrawn_alarms.load(Ordering::Relaxed)
            && NEW_PREFIXES.contains(&prefix)
    }

    /// Returns the subject of an alarm whose replica can no longer clear it.
    pub(super) fn alarm_of_downgraded_replica(&self, prefix: &str) -> Option<String> {
        if !NEW_PREFIXES.contains(&prefix) {
            return None;
        }
        let state = self.state();
        state
            .replicas()
            .filter(|replica| replica.version == OLD_VERSION && replica.id != self.replica_id())
            .map(|replica| format!("{prefix}{}", replica.id))
            .find(|subject| state.alarm_rows().any(|row| row.subject == *subject))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_findings::FindingCode;
    use hydrascale_proto::state::v1::ReplicaUp;

    use crate::Alarm;
    use crate::testing::{Start as _, Tailnet};

    const PREFIX: &str = "next start of replica ";

    #[tokio::test]
    async fn a_stop_leaves_no_alarm_that_a_downgraded_replica_would_keep() {
        for is_final in [false, true] {
            let (cluster, _control) = Tailnet::builder().start().await;
            if is_final {
                cluster.finalize_upgrade().await.unwrap();
            }
            let alarm = Alarm::new(FindingCode::RestartWouldFail, "no key");
            cluster.set_replica_alarm(PREFIX, Some(&alarm)).await;
            cluster.withdraw_new_alarms().await;
            assert_eq!(cluster.state().alarms().count(), usize::from(is_final));
            cluster.set_replica_alarm(PREFIX, Some(&alarm)).await;
            assert_eq!(cluster.state().alarms().count(), usize::from(is_final));
        }
    }

    #[tokio::test]
    async fn other_replicas_find_the_alarm_of_one_that_was_downgraded_after_a_crash() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let subject = "next start of replica 2";
        cluster.raise_alarm(subject, &Alarm::new(FindingCode::RestartWouldFail, "no key")).await;
        for (version, expected) in [("0.2.0", None), ("0.1.0", Some(subject))] {
            cluster
                .ok(ReplicaUp {
                    replica_id: 2,
                    incarnation: 1,
                    version: version.to_owned(),
                    ..Default::default()
                })
                .await;
            assert_eq!(cluster.alarm_of_downgraded_replica(PREFIX).as_deref(), expected);
        }
    }
}
