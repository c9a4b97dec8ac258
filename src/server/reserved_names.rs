//! Keeps devices from taking the names of additional DNS records as their host names.
//!
//! The labels depend on the configuration, which the state machine does not know. Only the leader
//! proposes them, so that replicas with different configurations do not overwrite each other.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_cluster::{AppliedChange, Cluster};
use hydrascale_net::reloadable::Reloadable;
use hydrascale_netmap::dns::{DnsConfig, extra_records};
use hydrascale_proto::state::v1::ReserveLabels;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{EXTRA_RECORDS_MAX, State};
use tokio::task::JoinSet;
use tokio::time::timeout_at;

/// Interval at which the labels are compared without a change: this replica may have become leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Starts the task that keeps the reserved labels up to date while this replica is the leader.
pub(super) fn spawn(dns: Reloadable<DnsConfig>, cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        loop {
            let mut changes = cluster.subscribe();
            reserve(&dns.get(), &cluster).await;
            let changed = async {
                while changes
                    .recv()
                    .await
                    .is_ok_and(|applied| !concerns_labels(&applied.change))
                {}
            };
            // Both outcomes lead to the next comparison.
            let _ = timeout_at(next_tick(CHECK_INTERVAL).deadline(), changed).await;
        }
    });
}

/// Returns true for new records, and for the creation of the tailnet.
fn concerns_labels(change: &AppliedChange) -> bool {
    match change {
        AppliedChange::Change(change) => change.extra_records || change.settings,
        AppliedChange::Reset => true,
    }
}

async fn reserve(dns: &DnsConfig, cluster: &Cluster) {
    if cluster.status().role != Role::Leader {
        return;
    }
    let state = cluster.state();
    let labels = labels(dns, &state);
    if state.reserved_labels().eq(&labels) || cluster.is_outvoted(&["dns.extra_records"]) {
        return;
    }
    // Refused until an upgrade from a version without this operation is complete.
    let op = Op::ReserveLabels(ReserveLabels { labels });
    if let Err(error) = cluster.propose(op).await {
        tracing::debug!(%error, "cannot reserve labels of DNS records, retrying");
    }
}

/// Returns the sorted labels of the records whose names have the form of a node's name.
fn labels(dns: &DnsConfig, state: &State) -> Vec<String> {
    let records = extra_records(dns, state);
    let names = records
        .iter()
        .filter_map(|record| record.name.split_once('.'));
    let labels: BTreeSet<_> = names
        .filter(|(_, domain)| *domain == dns.base_domain)
        .map(|(label, _)| label.to_owned())
        .collect();
    labels.into_iter().take(2 * EXTRA_RECORDS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_netmap::dns::ExtraRecord;
    use hydrascale_proto::state::v1 as pb;

    use super::*;
    use hydrascale_api::testing::TestTailnet;

    fn dns(names: &[&str]) -> DnsConfig {
        let record = |name: &&str| ExtraRecord {
            name: (*name).to_owned(),
            kind: "A".to_owned(),
            value: "100.64.0.9".to_owned(),
        };
        DnsConfig {
            base_domain: "tn.example.org".to_owned(),
            extra_records: names.iter().map(record).collect(),
            ..DnsConfig::default()
        }
    }

    #[tokio::test]
    async fn only_records_of_the_base_domain_reserve_a_label_and_only_while_they_exist() {
        let cluster = TestTailnet::new().await.cluster;
        let names = [
            "wiki.tn.example.org",
            "git.example.org",
            "a.b.tn.example.org",
        ];
        reserve(&dns(&names), &cluster).await;
        assert!(cluster.state().reserved_labels().eq(["wiki"]));
        assert_eq!(cluster.state().extra_records(), None);
        reserve(&dns(&[]), &cluster).await;
        assert_eq!(cluster.state().reserved_labels().count(), 0);
    }

    #[tokio::test]
    async fn a_node_that_took_the_name_of_a_record_first_is_in_the_cluster_status() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("mallory", "wiki", &[]).await;
        reserve(&dns(&["wiki.tn.example.org"]), &tailnet.cluster).await;
        let warnings = tailnet.cluster.report().warnings.join("\n");
        assert!(warnings.contains("nodes rename -i 1"), "{warnings}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_device_has_no_seconds_to_take_the_name_of_a_new_record() {
        let cluster = TestTailnet::new().await.cluster;
        let from_file = DnsConfig {
            extra_records_in_state: true,
            ..dns(&[])
        };
        let mut tasks = JoinSet::new();
        spawn(from_file.into(), cluster.clone(), &mut tasks);
        tokio::time::sleep(CHECK_INTERVAL / 4).await;
        let name = "wiki.tn.example.org".to_owned();
        let records = vec![pb::ExtraRecord {
            name,
            ..Default::default()
        }];
        let op = Op::SetExtraRecords(pb::SetExtraRecords {
            records,
            replaces: 0,
        });
        cluster.ok(op).await;
        tokio::time::sleep(CHECK_INTERVAL / 4).await;
        assert!(cluster.state().reserved_labels().eq(["wiki"]));
    }
}
