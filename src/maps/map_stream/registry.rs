//! Registry of the open map streams of this replica. A newer stream of a node replaces the older
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use hydrascale_state::MapStreamNo;
use hydrascale_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

#[derive(Default)]
pub(super) struct Registry {
    streams: Mutex<Streams>,
    changed: Notify,
}

#[derive(Default)]
struct Streams {
    last_number: u64,
    /// Dropping the sender ends the stream.
    by_node: BTreeMap<NodeId, (OpenStream, oneshot::Sender<Infallible>)>,
    /// Nodes whose streams started or ended since the last call of [`Registry::changed`].
    changed: BTreeSet<NodeId>,
}

/// Open stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenStream {
    /// Number that distinguishes the streams of one node.
    pub(super) number: u64,
    /// Newest recorded stream of the node when this stream started.
    pub(super) known: MapStreamNo,
    /// Number of the client's process.
    pub(super) process: u64,
    /// True while its record is proposed and the outcome is not known yet.
    pub(super) opening: bool,
}

/// Registration of a stream; dropping it frees the node's slot unless a newer stream has taken it.
pub(super) struct Registration<'a> {
    registry: &'a Registry,
    node: NodeId,
    number: u64,
    /// Unlike a cancellation token, it takes no lock each time that the stream wakes.
    replaced: oneshot::Receiver<Infallible>,
}

impl Registry {
    /// Takes the node's slot and ends the stream that occupied it. `known` is the newest recorded
    /// stream of the node.
    pub(super) fn enter(&self, node: NodeId, known: MapStreamNo, process: u64) -> Registration<'_> {
        let (sender, replaced) = oneshot::channel();
        let mut streams = self.streams.lock();
        streams.last_number += 1;
        let number = streams.last_number;
        let stream = OpenStream { number, known, process, opening: false };
        streams.by_node.insert(node, (stream, sender));
        streams.changed.insert(node);
        drop(streams);
        self.changed.notify_one();
        Registration { registry: self, node, number, replaced }
    }

    pub(super) fn count(&self) -> usize {
        self.streams.lock().by_node.len()
    }

    /// Returns the nodes with an open stream, in id order.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.streams.lock().by_node.keys().copied().collect()
    }

    /// Returns the node's open stream.
    pub(super) fn stream(&self, node: NodeId) -> Option<OpenStream> {
        self.streams.lock().by_node.get(&node).map(|(stream, _)| *stream)
    }

    /// Sets `opening` of the stream with this number.
    pub(super) fn set_opening(&self, node: NodeId, number: u64, opening: bool) {
        let mut streams = self.streams.lock();
        if let Some((stream, _)) = streams.by_node.get_mut(&node)
            && stream.number == number
        {
            stream.opening = opening;
        }
    }

    /// Waits until streams have started or ended since the last call, and returns their nodes.
    ///
    /// # Cancel safety
    /// Nothing is lost when the future is dropped.
    pub(super) async fn changed(&self) -> BTreeSet<NodeId> {
        loop {
            let changed = std::mem::take(&mut self.streams.lock().changed);
            if !changed.is_empty() {
                return changed;
            }
            self.changed.notified().await;
        }
    }
}

impl Registration<'_> {
    /// Resolves when a newer stream of the node replaces this one.
    pub(super) async fn replaced(&mut self) {
        let Err(_) = (&mut self.replaced).await;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut streams = self.registry.streams.lock();
        let mine = |(stream, _): &(OpenStream, _)| stream.number == self.number;
        if streams.by_node.get(&self.node).is_some_and(mine) {
            streams.by_node.remove(&self.node);
            streams.changed.insert(self.node);
            drop(streams);
            self.registry.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_newer_stream_replaces_the_older_and_keeps_its_place() {
        let registry = Registry::default();
        let mut older = registry.enter(NodeId(1), MapStreamNo::default(), 0);
        let mut newer = registry.enter(NodeId(1), MapStreamNo::default(), 0);
        older.replaced().await;
        assert!(newer.replaced().now_or_never().is_none());
        drop(older);
        assert_eq!(registry.nodes(), [NodeId(1)]);
        drop(newer);
        assert_eq!(registry.count(), 0);
    }

    #[tokio::test]
    async fn beginnings_and_ends_are_told_once() {
        let registry = Registry::default();
        let registration = registry.enter(NodeId(1), MapStreamNo::default(), 0);
        registry.enter(NodeId(2), MapStreamNo::default(), 0);
        assert_eq!(registry.changed().await, BTreeSet::from([NodeId(1), NodeId(2)]));
        drop(registration);
        assert_eq!(registry.changed().await, BTreeSet::from([NodeId(1)]));
    }
}
