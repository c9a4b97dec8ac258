//! Detection of several clients that run with the keys of one node, as after a copy of its state
//! directory.
//!
//! A client creates a disco key at each start, which identifies its process. After a restart the
//! old process never opens a stream again, and a client that roams keeps its process. So a node is
//! duplicated if processes take the node's stream from each other in turn.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_types::{DiscoKey, NodeId, Timestamp};

use crate::{Node, State};

/// Time for which a node counts as duplicated after its clients last took turns. They do so every
/// few seconds.
const DUPLICATE_LIFE: Duration = Duration::from_secs(30);
/// Number of processes that are remembered.
const PROCESSES_MAX: usize = 4;

/// Client processes that opened the newest map streams of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Processes {
    /// The newest first, followed by zeros.
    pub(crate) recent: [u64; PROCESSES_MAX],
    /// True if the newest stream is of an earlier process, and replaced an open one.
    pub(crate) has_returned: bool,
    /// Time until which the node counts as duplicated.
    pub(crate) duplicated_until: Option<Timestamp>,
}

impl Processes {
    /// Returns the number of the process with this disco key; 0 without a key.
    pub fn number(key: Option<DiscoKey>) -> u64 {
        let start = key.and_then(|key| key.as_bytes().first_chunk().copied());
        start.map_or(0, u64::from_le_bytes)
    }

    /// Returns true if the newest stream is known to be of another process than this one.
    pub fn is_other(&self, process: u64) -> bool {
        let [newest, ..] = self.recent;
        process != 0 && newest != 0 && newest != process
    }

    /// Returns the processes after `process` has opened a stream. `replaces_open` is true if the
    /// previous stream had not ended. One return is not enough: a replica can record the stream of a
    /// killed process late, and its successor then returns.
    pub(crate) fn after(self, process: u64, replaces_open: bool, now: Timestamp) -> Self {
        if process == 0 {
            return self;
        }
        let has_returned =
            replaces_open && self.is_other(process) && self.recent.contains(&process);
        let others = self.recent.into_iter().filter(|other| *other != process);
        let until = (has_returned && self.has_returned).then(|| now.saturating_add(DUPLICATE_LIFE));
        Self {
            recent: Self::padded([process].into_iter().chain(others)),
            has_returned,
            duplicated_until: until.or(self.duplicated_until),
        }
    }

    pub(crate) fn padded(mut processes: impl Iterator<Item = u64>) -> [u64; PROCESSES_MAX] {
        std::array::from_fn(|_| processes.next().unwrap_or(0))
    }
}

impl State {
    /// Returns true if several clients run with the keys of this node.
    pub fn is_duplicated(&self, id: NodeId) -> bool {
        let stream = self.map_stream(id);
        stream.is_some_and(|stream| stream.processes.duplicated_until.is_some())
    }

    /// Returns the nodes with whose keys several clients run, in ID order.
    pub fn duplicated_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        let streams =
            self.map_streams.values().filter(|stream| stream.processes.duplicated_until.is_some());
        streams.filter_map(|stream| self.node(stream.node_id))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::OpenMapStream;

    use super::*;
    use crate::testing::Tailnet;

    /// Step in which the newest stream ends.
    const CLOSE: u64 = u64::MAX;

    /// Opens a stream for each process, on two replicas in turn.
    fn world_after(processes: &[u64]) -> (Tailnet, NodeId) {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.replica_up(2, 1);
        let node = net.add_node(1);
        for (process, replica_id) in processes.iter().copied().zip([1, 2].into_iter().cycle()) {
            if process == CLOSE {
                net.close(node, net.state.map_stream(node).unwrap().no);
                continue;
            }
            net.ok(OpenMapStream {
                node_id: node.0,
                replica_id,
                incarnation: 1,
                known: None,
                process,
            });
        }
        (net, node)
    }

    #[test]
    fn clients_that_take_turns_are_duplicates_until_they_stop() {
        for processes in [&[1, 2, 1, 2][..], &[1, 2, 3, 1, 2]] {
            let (mut net, node) = world_after(processes);
            assert!(net.tick_after(29_999).change.is_empty());
            assert!(net.state.is_duplicated(node), "{processes:?}");
            assert!(net.tick_after(1).change.duplicates);
            assert!(net.state.is_online(node) && !net.state.is_duplicated(node));
        }
    }

    #[test]
    fn restarts_roaming_and_late_records_are_not_duplicates() {
        for processes in [
            &[1, 2, 3, 4, 5, 6][..],
            &[1, 1, 1, 1, 2, 2, 2],
            &[1, 2, CLOSE, 1, 2, CLOSE, 1, 2],
            &[0, 1, 0, 1, 0, 1],
        ] {
            let (net, node) = world_after(processes);
            assert!(!net.state.is_duplicated(node), "{processes:?}");
        }
    }
}
