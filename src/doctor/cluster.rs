//! The status of the cluster. The replicas compute its warnings, for `cluster status` too: clocks,
//! round trips, disks, relays, certificates, backups and identity providers.

use std::path::Path;

use hydrascale_api_types::cluster::{ClusterReport, GET_CLUSTER_STATUS};
use hydrascale_cli::{ApiClient, ClientError};
use hydrascale_config::ClientConfig;
use hydrascale_findings::{Finding, FindingCode};
use hydrascale_raft::UnfinishedEntry;

use crate::relays;
use crate::report::{Check, Check::Cluster, Report};

pub(crate) async fn fetch(client: ClientConfig) -> Result<ClusterReport, ClientError> {
    let client = ApiClient::new(client)?;
    client.call(GET_CLUSTER_STATUS.call([])).await
}

/// Adds the warnings, and the faults that `cluster status` shows in its headline and its table.
pub(crate) fn check(cluster: &ClusterReport, report: &mut Report) {
    let status = &cluster.status;
    let responding = status
        .members
        .iter()
        .filter(|member| member.status.voter && member.status.sync_ms.is_some());
    let voters = status.members.iter().filter(|member| member.status.voter).count();
    if cluster.member(status.replica_id).is_none() {
        // Such a replica knows nothing about the cluster's quorum.
        report.error(
            Cluster,
            "this replica has joined, but the cluster has not admitted it yet",
            "check that the other replicas can reach this one at cluster.peer_advertise_addr, and \
             run `cluster status` on one of them",
        );
    } else if !status.quorum && responding.count() > voters / 2 {
        report.error(
            Cluster,
            "a majority of the replicas is running, but changes are not being committed",
            "fix the other problems in this report",
        );
    } else if !status.quorum {
        report.error(
            Cluster,
            "the cluster has no leader or no quorum, and rejects writes",
            "start the stopped replicas, each with the data directory that it used last (check \
             which volume is mounted), and check the network between them. The data of this \
             replica may be outdated: if disks are lost, first find the newest data \
             (how-to/recover-from-disaster.md)",
        );
    }
    for member in &status.members {
        let (name, addr) = (cluster.names().get(member.status.id), &member.status.addr);
        if !member.status.reachable {
            report.error(
                Cluster,
                format!("replica {name} cannot be reached at {addr}"),
                "start it, or open that port for the other replicas and check its \
                 cluster.peer_advertise_addr",
            );
        }
    }
    if voters == 2 {
        report.warn(
            Cluster,
            "the cluster has two voters, and rejects writes if either of them fails",
            "add a third replica (`cluster join-token create`)",
        );
    }
    add_findings(cluster, report);
}

/// Reports the log entry at which a replica without a status hangs or has crashed.
pub(crate) fn check_unfinished_entry(data_dir: &Path, report: &mut Report) {
    if let Some(entry) = UnfinishedEntry::read(data_dir) {
        report.error(
            Cluster,
            format!("this replica has not finished applying {entry}"),
            entry.remedy(),
        );
    }
}

fn add_findings(cluster: &ClusterReport, report: &mut Report) {
    for finding in &cluster.findings {
        report.include(Cluster, finding, local_check(cluster, finding));
    }
}

/// Returns the check on this host that looks for the same problem as `finding`.
fn local_check(cluster: &ClusterReport, finding: &Finding) -> Option<Check> {
    let is_in_own_file = finding.replicas.contains(&cluster.status.replica_id)
        && finding.code == FindingCode::ConfigUnusable;
    if is_in_own_file { Some(Check::Configuration) } else { relays::check_of(finding.code) }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn run(status: Value) -> Report {
        let status: ClusterReport = serde_json::from_value(status).unwrap();
        let mut report = Report::default();
        add_findings(&status, &mut report);
        report
    }

    #[test]
    fn the_entry_at_which_a_replica_crashed_is_named_with_the_recovery_command() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("db")).unwrap();
        std::fs::write(dir.path().join("db/APPLYING"), r#"{"index":42,"kind":"tick"}"#).unwrap();
        let mut report = Report::default();
        check_unfinished_entry(dir.path(), &mut report);
        let text = report.to_string();
        assert!(text.contains("entry 42 (tick)") && text.contains("--before-index"), "{text}");
    }

    #[test]
    fn the_severity_comes_from_the_finding_whatever_its_text_is() {
        for (code, exit_code) in [(FindingCode::ReplicaNotReady, 1), (FindingCode::DiskSlow, 2)] {
            let report = run(json!({"findings": [Finding::new(code, "replica 1", "any text")]}));
            assert_eq!(report.found().unwrap().exit_code(), exit_code);
        }
    }
}
