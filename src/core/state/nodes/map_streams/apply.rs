//! Map streams: the newest one of each node, and its replica.

use hydrascale_proto::state::v1::{self, CloseMapStream, Done, OpenMapStream, RefusalCode};
use hydrascale_types::{NodeId, ReplicaId};

use crate::apply::result::{OpResult, done, refuse};
use crate::apply::txn::Txn;
use crate::{MapStream, MapStreamNo, reason};

impl Txn<'_> {
    /// Records a new map stream, which replaces any earlier one of the node on any replica. Refused
    /// if a later stream is open on another replica: the proposal may have been delayed while the
    /// node moved there.
    pub(crate) fn open_map_stream(&mut self, op: &OpenMapStream) -> OpResult {
        let node_id = self.existing_node(NodeId(op.node_id))?.id;
        let id = ReplicaId(op.replica_id);
        let missing = || refuse(RefusalCode::NotFound, reason::replica_not_found(id));
        let replica = self.state.replica(id).ok_or_else(missing)?;
        if replica.incarnation != op.incarnation {
            return Err(refuse(
                RefusalCode::Precondition,
                reason::replica_not_announced(id, replica.incarnation, op.incarnation),
            ));
        }
        if self
            .newer_stream_elsewhere(node_id, id, op.known)
            .is_some_and(|stream| self.state.is_stream_open(&stream))
        {
            return Err(refuse(RefusalCode::Precondition, reason::map_stream_outdated(node_id)));
        }
        let no = MapStreamNo { index: self.index, position: self.position };
        let previous = self.state.map_stream(node_id);
        let replaces_open = previous.is_some_and(|stream| self.state.is_stream_open(stream));
        let processes = previous.map(|stream| stream.processes).unwrap_or_default();
        self.put(MapStream {
            node_id,
            no,
            replica: id,
            incarnation: op.incarnation,
            opened_at: self.now(),
            closed_at: None,
            processes: processes.after(op.process, replaces_open, self.now()),
        });
        self.delete_ephemeral_timer(node_id);
        Ok(Done { id: node_id.0, stream_no: Some(no.into()) })
    }

    /// Returns the map stream that the node opened on another replica after `known`, the newest one
    /// that `replica` knew at the time of the proposal.
    pub(crate) fn newer_stream_elsewhere(
        &self,
        node: NodeId,
        replica: ReplicaId,
        known: Option<v1::MapStreamNo>,
    ) -> Option<MapStream> {
        let known = MapStreamNo::from(known?);
        let stream = self.state.map_stream(node).copied();
        stream.filter(|stream| stream.replica != replica && stream.no > known)
    }

    /// Records the end of a map stream. Ignored unless it is the node's newest, so that a client
    /// that moved is not taken offline by the end of its previous stream.
    pub(crate) fn close_map_stream(&mut self, op: &CloseMapStream) -> OpResult {
        let no = MapStreamNo::from(op.stream_no.unwrap_or_default());
        let stream = self.state.map_stream(NodeId(op.node_id)).copied();
        if let Some(stream) = stream.filter(|open| open.no == no && open.closed_at.is_none()) {
            self.put(MapStream { closed_at: Some(self.now()), ..stream });
        }
        Ok(done(op.node_id))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{Batch, Command};
    use hydrascale_types::Timestamp;

    use super::*;
    use crate::testing::{Tailnet, op, refusal};

    /// Creates two replicas and one node.
    fn tailnet() -> (Tailnet, NodeId) {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.replica_up(2, 1);
        let node = net.add_node(1);
        (net, node)
    }

    fn last_seen(net: &Tailnet, node: NodeId) -> Option<Timestamp> {
        net.state.node(node)?.last_seen
    }

    #[test]
    fn a_closed_stream_counts_as_online_for_its_grace_and_ends_once() {
        let (mut net, node) = tailnet();
        assert!(net.ok(op::open_stream(node.0, 1, 1)).change.nodes[&node].online);
        let no = net.state.map_stream(node).unwrap().no;
        net.pass(60_000);
        let closed = net.now;
        assert!(net.close(node, no).change.is_empty());
        assert!(net.tick_after(9_999).change.is_empty());
        assert!(net.state.is_online(node));
        let applied = net.tick_after(1);
        assert!(applied.change.nodes[&node].online && applied.change.nodes[&node].last_seen);
        assert!(!net.state.is_online(node));
        assert_eq!(last_seen(&net, node), Some(closed));
        assert!(net.tick_after(60_000).change.is_empty());
    }

    #[test]
    fn any_command_makes_the_transition_that_is_due() {
        let (mut net, node) = tailnet();
        let no = net.open(node, 1, 1);
        net.close(node, no);
        net.pass(10_000);
        let refused = net.apply(op::open_stream(9, 1, 1));
        refusal(&refused);
        assert!(refused.change.nodes[&node].online);
        assert!(!net.state.is_online(node));
    }

    #[test]
    fn a_client_that_moves_does_not_flap_and_its_former_stream_is_ignored() {
        let (mut net, node) = tailnet();
        let first = net.open(node, 1, 1);
        net.pass(1_000);
        net.close(node, first);
        net.pass(5_000);
        assert!(net.ok(op::open_stream(node.0, 2, 1)).change.is_empty());
        assert!(net.close(node, first).writes.is_empty());
        assert!(net.tick_after(3_600_000).change.is_empty());
        assert!(net.state.is_online(node));
        assert_eq!(net.state.next_deadline(), None);
    }

    /// Returns a delayed command to open a stream on replica 1, which knew `known` as the node's
    /// newest stream.
    fn late_open(node: NodeId, known: MapStreamNo) -> OpenMapStream {
        OpenMapStream {
            node_id: node.0,
            replica_id: 1,
            incarnation: 1,
            known: Some(known.into()),
            process: 0,
        }
    }

    #[test]
    fn a_late_opening_does_not_replace_the_stream_of_a_node_that_moved_on() {
        let (mut net, node) = tailnet();
        let known = net.open(node, 1, 1);
        let moved = net.open(node, 2, 1);
        let (code, message) = refusal(&net.apply(late_open(node, known)));
        assert_eq!(code, RefusalCode::Precondition);
        assert!(message.contains("newer map stream"), "{message}");
        assert_eq!(net.state.map_stream(node).unwrap().no, moved);
        net.ok(late_open(node, moved));
        assert_eq!(net.state.map_stream(node).unwrap().replica, ReplicaId(1));
    }

    #[test]
    fn a_late_opening_replaces_a_stream_that_ended() {
        let (mut net, node) = tailnet();
        let known = net.open(node, 1, 1);
        let moved = net.open(node, 2, 1);
        net.close(node, moved);
        assert!(net.ok(late_open(node, known)).change.is_empty());
        net.open(node, 2, 1);
        net.ok(op::replica_down(2, 1));
        net.ok(late_open(node, known));
        assert_eq!(net.state.map_stream(node).unwrap().replica, ReplicaId(1));
    }

    #[test]
    fn streams_of_one_batch_are_told_apart() {
        let (mut net, node) = tailnet();
        let open = |replica_id| Command { op: Some(op::open_stream(node.0, replica_id, 1)) };
        net.ok(Batch { commands: vec![open(1), open(2)] });
        let stream = *net.state.map_stream(node).unwrap();
        assert_eq!((stream.replica, stream.no.position), (ReplicaId(2), 1));
        assert_eq!(stream.no.index, net.index);
        let first = MapStreamNo { position: 0, ..stream.no };
        assert!(first < stream.no);
        assert!(net.close(node, first).writes.is_empty());
        assert_eq!(net.close(node, stream.no).writes.len(), 1);
    }

    #[test]
    fn a_second_close_does_not_lengthen_the_grace() {
        let (mut net, node) = tailnet();
        let no = net.open(node, 1, 1);
        net.close(node, no);
        net.pass(9_000);
        assert!(net.close(node, no).writes.is_empty());
        net.tick_after(1_000);
        assert!(!net.state.is_online(node));
    }

    #[test]
    fn unknown_nodes_replicas_and_incarnations_are_refused() {
        let (mut net, node) = tailnet();
        let open = |node_id, replica_id, incarnation| OpenMapStream {
            node_id,
            replica_id,
            incarnation,
            known: None,
            process: 0,
        };
        assert_eq!(refusal(&net.apply(open(9, 1, 1))).0, RefusalCode::NotFound);
        assert_eq!(refusal(&net.apply(open(node.0, 9, 1))).0, RefusalCode::NotFound);
        let (code, message) = refusal(&net.apply(open(node.0, 1, 2)));
        assert_eq!(code, RefusalCode::Precondition);
        assert!(message.contains("announce it first"), "{message}");
    }

    #[test]
    fn last_seen_never_goes_back() {
        let (mut net, node) = tailnet();
        let no = net.open(node, 1, 1);
        net.close(node, no);
        net.tick_after(10_000);
        let seen = last_seen(&net, node).unwrap();
        net.open(node, 2, 1);
        net.ok(v1::ReplicaDown {
            replica_id: 2,
            incarnation: 1,
            last_heard_ms: Some(0),
            silence_ms: None,
        });
        net.tick_after(25_000);
        assert!(!net.state.is_online(node));
        assert!(last_seen(&net, node).unwrap() >= seen);
    }
}
