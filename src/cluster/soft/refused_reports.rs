//! Node reports that were refused because, according to the cluster, the node is connected to
//! another replica.
//!
//! A replica that lags, for example after it lost its leader, may not know the node's newest map
//! stream when it accepts a report. The report then looks older than a map stream that it is in
//! fact newer than. This is resolved soon: either the node's map stream here ends, or it is
//! recorded as the newest.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::{MapStreamNo, State};
use hydrascale_types::{NodeId, ReplicaId};

/// Refused reports, at most one for each node with a map stream here.
#[derive(Default)]
pub(crate) struct RefusedReports {
    /// Number of map streams of each node on this replica.
    streams: BTreeMap<u64, usize>,
    /// Refused reports with the number of the map stream for which each was refused.
    reports: BTreeMap<u64, (MapStreamNo, pb::UpdateNode)>,
}

impl RefusedReports {
    /// Registers a map stream of the node.
    pub(crate) fn begin_stream(&mut self, node_id: u64) {
        *self.streams.entry(node_id).or_default() += 1;
    }

    /// Unregisters a map stream of the node. The last one also discards the node's refused report:
    /// its next map stream begins with a new report.
    pub(crate) fn end_stream(&mut self, node_id: u64) {
        if let Some(count) = self.streams.get_mut(&node_id) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.streams.remove(&node_id);
                self.reports.remove(&node_id);
            }
        }
    }

    /// Stores a report that was refused because of this map stream if the node has a map stream
    /// here; returns true if it was stored.
    pub(crate) fn keep(&mut self, mut update: pb::UpdateNode, refused_for: MapStreamNo) -> bool {
        let node_id = update.node_id;
        if !self.streams.contains_key(&node_id) {
            return false;
        }
        if let Some(mut older) = self.take(node_id) {
            merge(&mut older, update);
            update = older;
        }
        self.reports.insert(node_id, (refused_for, update));
        true
    }

    /// Removes and returns the node's refused report, to be merged with a new one.
    pub(crate) fn take(&mut self, node_id: u64) -> Option<pb::UpdateNode> {
        self.reports.remove(&node_id).map(|(_, update)| update)
    }

    /// Returns the reports of nodes whose newest map stream is now recorded on this replica, and
    /// discards the reports of nodes that have opened a newer stream elsewhere.
    pub(crate) fn take_resolved(&mut self, state: &State, here: ReplicaId) -> Vec<pb::UpdateNode> {
        let mut resolved = Vec::new();
        self.reports.retain(|node_id, (refused_for, update)| {
            let node = NodeId(*node_id);
            let Some(stream) = state.map_stream(node).filter(|s| s.no > *refused_for) else {
                return state.node(node).is_some();
            };
            if stream.replica == here {
                resolved.push(pb::UpdateNode {
                    known_stream: Some(stream.no.into()),
                    ..std::mem::take(update)
                });
            }
            false
        });
        resolved
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }
}

/// Copies the fields that are set in `newer` to `older`.
pub(crate) fn merge(older: &mut pb::UpdateNode, newer: pb::UpdateNode) {
    if !newer.disco_key.is_empty() {
        older.disco_key = newer.disco_key;
    }
    if newer.endpoints.is_some() {
        older.endpoints = newer.endpoints;
    }
    if !newer.hostinfo_json.is_empty() {
        older.hostinfo_json = newer.hostinfo_json;
    }
    older.home_derp = newer.home_derp.or(older.home_derp);
    older.capver = newer.capver.or(older.capver);
    older.ip_forwarding_off = newer.ip_forwarding_off.or(older.ip_forwarding_off);
    older.replica_id = newer.replica_id;
    older.known_stream = newer.known_stream;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hydrascale_types::RegionId;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};

    const HERE: ReplicaId = ReplicaId(2);
    /// Longer than the interval at which refused reports are checked.
    const CHECKED: Duration = Duration::from_secs(5);

    fn report(node: NodeId, home_derp: u32) -> pb::UpdateNode {
        pb::UpdateNode { node_id: node.0, home_derp: Some(home_derp), ..Default::default() }
    }

    fn open(net: &mut Tailnet, node: NodeId, replica_id: u64) -> MapStreamNo {
        net.ok(op::open_stream(node.0, replica_id, 1));
        net.state.map_stream(node).unwrap().no
    }

    /// Returns a node with a recorded map stream on replica 1 and an unrecorded one on replica 2.
    fn with_refused_report() -> (Tailnet, NodeId, MapStreamNo, RefusedReports) {
        let mut net = Tailnet::builder().user("alice").nodes(1).build();
        for replica in 1..=3 {
            net.start_replica(replica);
        }
        let node = NodeId(1);
        let elsewhere = open(&mut net, node, 1);
        let mut refused = RefusedReports::default();
        refused.begin_stream(node.0);
        assert!(refused.keep(report(node, 901), elsewhere));
        (net, node, elsewhere, refused)
    }

    #[test]
    fn a_report_is_sent_again_when_the_node_turns_out_to_be_here() {
        let (mut net, node, _, mut refused) = with_refused_report();
        assert_eq!(refused.take_resolved(&net.state, HERE), []);
        net.disconnect(node);
        assert_eq!(refused.take_resolved(&net.state, HERE), []);
        let here = open(&mut net, node, HERE.0);
        let again = pb::UpdateNode { known_stream: Some(here.into()), ..report(node, 901) };
        assert_eq!(refused.take_resolved(&net.state, HERE), [again]);
        assert!(refused.is_empty());
    }

    #[test]
    fn a_report_of_a_node_that_moved_on_or_left_is_forgotten() {
        let (mut net, node, _, mut refused) = with_refused_report();
        open(&mut net, node, 3);
        assert_eq!(refused.take_resolved(&net.state, HERE), []);
        assert!(refused.is_empty());
        let refused_for = MapStreamNo::default();
        assert!(refused.keep(report(node, 901), refused_for));
        refused.begin_stream(node.0);
        refused.end_stream(node.0);
        assert!(!refused.is_empty(), "another stream still runs");
        refused.end_stream(node.0);
        assert!(refused.is_empty());
        assert!(!refused.keep(report(node, 901), refused_for), "not here");
    }

    #[test]
    fn of_two_reports_the_later_one_wins() {
        let (_, node, elsewhere, mut refused) = with_refused_report();
        let later = pb::UpdateNode { capver: Some(130), ..report(node, 902) };
        refused.keep(later.clone(), elsewhere);
        refused.keep(report(node, 903), elsewhere);
        let kept = pb::UpdateNode { home_derp: Some(903), ..later };
        assert_eq!(refused.take(node.0), Some(kept));
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_taken_by_a_replica_that_missed_the_nodes_last_session_is_not_lost() {
        let (cluster, control) = Tailnet::builder().user("alice").nodes(1).start().await;
        let node = NodeId(1);
        let behind = control.join_lagging(HERE).await.unwrap();
        let missed = cluster.record_stream(node, MapStreamNo::default(), 0).await;

        let stream = behind.begin_stream(node);
        behind.update_node(report(node, 901));
        tokio::time::sleep(CHECKED).await;
        let home = || cluster.state().node(node).unwrap().home_derp;
        assert_eq!(home(), None, "refused");
        cluster.record_stream_end(node, missed.unwrap());
        tokio::time::sleep(CHECKED).await;
        let known = cluster.newest_stream(node);
        behind.record_stream(node, known, 0).await.unwrap();
        tokio::time::sleep(CHECKED).await;
        assert_eq!(home(), Some(RegionId(901)));
        drop(stream);
    }
}
