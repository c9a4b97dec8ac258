//! Observation of installed snapshots and of commands through the metrics of each replica.

use std::{collections::BTreeMap, time::Duration};

use hydrascale_kit::{
    cluster::{Cluster, Replica, sum_of},
    http,
};
use tokio::{task::JoinSet, time::sleep};

use crate::history::{CommandCount, Recorder};

const INSTALLED: &str = "hydrascale_raft_snapshots_installed_total";
/// Interval between two queries of a replica. Short, because a killed replica loses its counters.
const ASK_EVERY: Duration = Duration::from_millis(400);
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Values of `hydrascale_commands_total` by command and result.
type Commands = BTreeMap<(String, String), u64>;

/// Queries the metrics of every replica until it is finished.
pub(super) struct Counters {
    tasks: JoinSet<()>,
}

impl Counters {
    pub(super) fn watch(cluster: &Cluster, recorder: &Recorder) -> Self {
        let mut tasks = JoinSet::new();
        let addresses = cluster.replicas().iter().map(Replica::metrics_address);
        for (replica, address) in addresses.enumerate() {
            let recorder = recorder.clone();
            tasks.spawn(async move {
                let mut last_installed = 0;
                let mut last_commands = Commands::new();
                loop {
                    if let Ok(answer) = http::get(address, "/metrics", ANSWER_LIMIT).await {
                        let installed = sum_of(&answer.body, INSTALLED) as u64;
                        let more = increase(last_installed, installed);
                        if more > 0 {
                            recorder.installed(replica, more);
                        }
                        let commands = commands(&answer.body);
                        recorder.commands(replica, new_commands(&last_commands, &commands));
                        (last_installed, last_commands) = (installed, commands);
                    }
                    sleep(ASK_EVERY).await;
                }
            });
        }
        Self { tasks }
    }

    /// Waits for one more query of every replica and stops.
    pub(super) async fn finish(mut self) {
        sleep(ASK_EVERY + ANSWER_LIMIT).await;
        self.tasks.shutdown().await;
    }
}

/// Returns the increase of a counter, which restarts at zero with the process.
fn increase(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

fn commands(metrics: &str) -> Commands {
    let parse = |line: &str| {
        let rest = line.strip_prefix("hydrascale_commands_total{command=\"")?;
        let (command, rest) = rest.split_once("\",result=\"")?;
        let (result, count) = rest.split_once("\"} ")?;
        Some(((command.to_owned(), result.to_owned()), count.parse().ok()?))
    };
    metrics.lines().filter_map(parse).collect()
}

fn new_commands(before: &Commands, now: &Commands) -> Vec<CommandCount> {
    let counts = now.iter().map(|(key, count)| CommandCount {
        command: key.0.clone(),
        result: key.1.clone(),
        count: increase(before.get(key).copied().unwrap_or_default(), *count),
    });
    counts.filter(|one| one.count > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_counted_once_also_over_a_restart() {
        let ticks = |count: u64| {
            let labels = r#"{command="Tick",result="applied"}"#;
            commands(&format!("other 1\nhydrascale_commands_total{labels} {count}\n"))
        };
        let new = |before, now| new_commands(&ticks(before), &ticks(now)).pop();
        assert_eq!(new(5, 7).map(|increase| increase.count), Some(2));
        assert_eq!(new(5, 3).map(|increase| increase.count), Some(3));
        assert_eq!(new(5, 5), None);
    }
}
