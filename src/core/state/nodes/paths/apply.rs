//! Durable copy of the paths that nodes have reported.

use hydrascale_proto::state::v1::StorePaths;

use crate::PathReport;
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;

impl Txn<'_> {
    /// Also stores the reports of nodes without access: a client does not repeat its report after
    /// it is approved.
    /// The outcome has the number of reports at the end of the list that must be proposed again.
    pub(crate) fn store_paths(&mut self, op: &StorePaths) -> OpResult {
        let mut reports = op.reports.iter();
        for report in reports.by_ref().filter_map(PathReport::parse) {
            if let Some(node) = report.target(&self.state) {
                self.put_node(report.applied_to(node));
            }
            if self.work.is_spent() {
                break;
            }
        }
        Ok(done(reports.len() as u64))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hydrascale_proto::state::v1::UpdateNode;
    use hydrascale_types::{NodeId, NodeKey, RegionId, ReplicaId};

    use super::*;
    use crate::testing::Tailnet;
    use crate::{Paths, PathsVersion, State};

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_late_batch_or_hostinfo_does_not_replace_a_newer_report() {
        let mut net = tailnet();
        let reports = [report(&net, 902), report(&net, 901)];
        store(&mut net, &reports);
        let hostinfo_json = r#"{"OS":"linux","NetInfo":{"PreferredDERP":900}}"#.into();
        net.ok(UpdateNode {
            node_id: 1,
            hostinfo_json,
            home_derp: Some(900),
            ..Default::default()
        });
        assert_eq!(home(&net.state), Some(902));
        assert_eq!(net.state.node(NODE).unwrap().hostinfo.os, "linux");
    }

    #[test]
    fn a_report_with_another_key_or_from_before_a_move_or_restart_is_skipped() {
        let mut net = tailnet();
        net.replica_up(2, 1);
        net.open(NODE, 2, 1);
        let valid = |home| PathReport { replica: ReplicaId(2), ..report(&net, home) };
        let reports = [
            PathReport { incarnation: 0, ..valid(905) },
            report(&net, 904),
            PathReport { node_key: NodeKey::from_bytes([77; 32]), ..valid(903) },
            PathReport { node_id: NodeId(9), ..valid(902) },
            valid(901),
        ];
        assert_eq!(home(&net.state.with_paths(&reports.clone().map(Arc::new), net.now)), Some(901));
        store(&mut net, &reports);
        assert_eq!(home(&net.state), Some(901));
    }

    #[test]
    fn the_report_of_a_node_without_access_is_only_stored() {
        let mut net = tailnet();
        net.suspend(1, true);
        let reports = [report(&net, 901)];
        assert_eq!(home(&net.state.with_paths(&reports.clone().map(Arc::new), net.now)), None);
        store(&mut net, &reports);
        assert_eq!(home(&net.state), Some(901));
    }

    fn tailnet() -> Tailnet {
        Tailnet::builder().user("alice").nodes(1).build()
    }

    /// Returns a report whose version grows with its home region.
    fn report(net: &Tailnet, home: u16) -> PathReport {
        PathReport {
            node_id: NODE,
            node_key: net.state.node(NODE).unwrap().node_key,
            replica: ReplicaId(1),
            incarnation: 1,
            version: PathsVersion { index: 1, counter: home.into() },
            paths: Paths { home_derp: Some(RegionId(home)), ..Paths::default() },
        }
    }

    fn store(net: &mut Tailnet, reports: &[PathReport]) {
        net.ok(StorePaths { reports: reports.iter().map(PathReport::to_proto).collect() });
    }

    fn home(state: &State) -> Option<u16> {
        state.node(NODE)?.home_derp.map(|region| region.0)
    }
}
