//! Alarm about a policy in force that can look different from what it means. Such a policy cannot
//! be set, but an import or an older backup can bring one.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_policy::hidden_characters;
use hydrascale_raft::Role;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::PolicyVersion;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

const SUBJECT: &str = "policy in force";
/// Interval at which the alarm is compared with the policy.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Starts the task that keeps the alarm up to date while this replica is the leader.
pub(super) fn spawn(cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let mut alarm = PolicyAlarm::default();
        loop {
            if cluster.status().role == Role::Leader {
                alarm.update(&cluster).await;
            }
            sleep_until(next_tick(CHECK_INTERVAL).deadline()).await;
        }
    });
}

/// Version that was checked last, and the text of its alarm.
#[derive(Default)]
struct PolicyAlarm {
    version: u64,
    text: Option<String>,
}

impl PolicyAlarm {
    async fn update(&mut self, cluster: &Cluster) {
        let policy = cluster.state().policy().map(Arc::clone);
        if let Some(policy) = policy.filter(|policy| policy.version != self.version) {
            let version = policy.version;
            let Ok(text) = cluster.cpu().spawn(move || alarm_text(&policy)).await else {
                return;
            };
            *self = Self { version, text };
        }
        match &self.text {
            Some(text) => cluster.raise_alarm(SUBJECT, text).await,
            None => cluster.clear_alarm(SUBJECT).await,
        }
    }
}

fn alarm_text(policy: &PolicyVersion) -> Option<String> {
    let places = hidden_characters(&policy.text);
    let first = places.iter().next()?;
    Some(format!("it may not mean what it shows, and `policy get` lists the places: {first}"))
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::testing::{Start as _, Tailnet, op};

    use super::*;

    #[tokio::test]
    async fn a_policy_with_a_hidden_character_is_in_the_status_until_it_is_corrected() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let mut alarm = PolicyAlarm::default();
        for (text, is_raised) in [("{} // a\rb", true), ("{} // a\r\n", false)] {
            cluster.ok(op::set_policy(text)).await;
            alarm.update(&cluster).await;
            let warnings = cluster.report().warnings.concat();
            assert_eq!(warnings.contains("U+000D"), is_raised, "{warnings}");
        }
    }
}
