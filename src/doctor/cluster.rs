//! The status of the cluster. The replicas compute its warnings, for `cluster status` too: clocks,
//! round trips, disks, relays, certificates, backups and identity providers.

use hydrascale_api_types::cluster::{ClusterReport, GET_CLUSTER_STATUS};
use hydrascale_cli::{ApiClient, ClientError};
use hydrascale_config::ClientConfig;

use crate::report::{Check::Cluster, Report, Severity};

pub(crate) async fn fetch(client: ClientConfig) -> Result<ClusterReport, ClientError> {
    let client = ApiClient::new(client)?;
    client.call(GET_CLUSTER_STATUS.call([])).await
}

/// Adds the warnings, and the faults that `cluster status` shows in its headline and its table.
pub(crate) fn check(cluster: &ClusterReport, report: &mut Report) {
    let status = &cluster.status;
    let responding =
        status.members.iter().filter(|it| it.status.voter && it.status.sync_ms.is_some());
    let voters = status.members.iter().filter(|it| it.status.voter).count();
    if cluster.member(status.replica_id).is_none() {
        // Such a replica knows nothing about the cluster's quorum.
        report.error(
            Cluster,
            "this replica has joined, but the cluster has not admitted it yet",
            "check that cluster.peer_advertise_addr leads to this replica from the other replicas, \
             and run `cluster status` on one of them",
        );
    } else if !status.quorum && responding.count() > voters / 2 {
        report.error(
            Cluster,
            "most replicas run, but changes do not commit",
            "mend the disks or links that the other findings name",
        );
    } else if !status.quorum {
        report.error(
            Cluster,
            "the cluster has no leader or no quorum, and rejects writes",
            "start the stopped replicas, and check the network between the replicas; if most are \
             lost for good, see `cluster recover`",
        );
    }
    for member in &status.members {
        let (id, name, addr) = (member.status.id, &member.status.name, &member.status.addr);
        if !member.status.reachable {
            report.error(
                Cluster,
                format!("replica {id} ({name}) cannot be reached at {addr}"),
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
    for warning in &cluster.warnings {
        let mut faults = status.members.iter().filter_map(|it| it.status.fault.as_ref());
        let severity = match faults.any(|fault| warning.ends_with(fault)) {
            true => Severity::Error,
            false => Severity::Warning,
        };
        report.quote(Cluster, severity, warning);
    }
}
