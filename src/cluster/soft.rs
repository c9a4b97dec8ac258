//! Soft state: node reports and ends of map streams. The newest report of a node wins. A report is
//! sent at once if none is in flight; otherwise reports are collected and sent in rounds, the
//! oldest first.

mod refused_reports;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::MapStreamNo;
use hydrascale_types::{NodeId, ReplicaId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use self::refused_reports::{RefusedReports, merge};
use super::error::ProposeError;
use super::proposals::Proposals;
use super::view::View;

/// Maximum number of reports sent in one round.
const ROUND_MAX: usize = 256;
/// Delay after a round with proposals that the cluster did not commit.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Interval at which refused reports are compared with the recorded map streams.
const REFUSED_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Reports to be proposed: at most one of each kind per node.
#[derive(Default)]
pub(super) struct SoftState {
    queue: Mutex<Queue>,
    refused: Mutex<RefusedReports>,
    wake: Notify,
}

#[derive(Default)]
struct Queue {
    /// Order of the entries in `updates` and `closes`, oldest first; each entry occurs once.
    order: VecDeque<Entry>,
    updates: BTreeMap<u64, pb::UpdateNode>,
    closes: BTreeMap<u64, MapStreamNo>,
    /// Round whose outcome is not known yet.
    in_flight: Arc<Vec<Op>>,
}

/// Reference to an entry in `updates` or `closes`, by node id.
#[derive(Clone, Copy)]
enum Entry {
    Update(u64),
    Close(u64),
}

impl Queue {
    /// Adds a report; its fields override the fields of a queued report.
    fn add_newer(&mut self, update: pb::UpdateNode) {
        match self.updates.get_mut(&update.node_id) {
            Some(older) => merge(older, update),
            None => self.add_update(update),
        }
    }

    /// Adds a report; the fields of a queued one override its own.
    fn add_older(&mut self, mut update: pb::UpdateNode) {
        match self.updates.get_mut(&update.node_id) {
            Some(queued) => {
                let newer = std::mem::take(queued);
                merge(&mut update, newer);
                *queued = update;
            }
            None => self.add_update(update),
        }
    }

    fn add_update(&mut self, update: pb::UpdateNode) {
        self.order.push_back(Entry::Update(update.node_id));
        self.updates.insert(update.node_id, update);
    }

    /// Adds the end of a map stream; for each node only the newest one is kept.
    fn add_close(&mut self, node_id: u64, no: MapStreamNo) {
        match self.closes.get_mut(&node_id) {
            Some(newest) => *newest = no.max(*newest),
            None => {
                self.order.push_back(Entry::Close(node_id));
                self.closes.insert(node_id, no);
            }
        }
    }

    fn take_first(&mut self) -> Option<Op> {
        match self.order.pop_front()? {
            Entry::Update(node_id) => self.updates.remove(&node_id).map(Op::UpdateNode),
            Entry::Close(node_id) => self.closes.remove(&node_id).map(|no| {
                Op::CloseMapStream(pb::CloseMapStream { node_id, stream_no: Some(no.into()) })
            }),
        }
    }
}

impl SoftState {
    pub(super) fn spawn(
        proposals: Proposals,
        view: Arc<View>,
        here: ReplicaId,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let soft = Arc::new(Self::default());
        tasks.spawn(Arc::clone(&soft).run(proposals, view, here));
        soft
    }

    pub(super) fn update(&self, update: pb::UpdateNode) {
        let kept = self.refused.lock().take(update.node_id);
        let mut queue = self.queue.lock();
        queue.add_newer(update);
        if let Some(kept) = kept {
            queue.add_older(kept);
        }
        drop(queue);
        self.wake.notify_one();
    }

    /// Registers a map stream of the node on this replica.
    pub(super) fn begin_stream(&self, node: NodeId) {
        self.refused.lock().begin_stream(node.0);
    }

    /// Unregisters a map stream of the node on this replica.
    pub(super) fn end_stream(&self, node: NodeId) {
        self.refused.lock().end_stream(node.0);
    }

    pub(super) fn close(&self, node: NodeId, no: MapStreamNo) {
        self.queue.lock().add_close(node.0, no);
        self.wake.notify_one();
    }

    /// Returns the reports that are in flight or queued, the oldest first.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn pending_reports(&self) -> Vec<pb::UpdateNode> {
        let queue = self.queue.lock();
        let in_flight = queue.in_flight.iter().filter_map(|op| {
            let Op::UpdateNode(update) = op else {
                return None;
            };
            Some(update)
        });
        in_flight.chain(queue.updates.values()).cloned().collect()
    }

    pub(super) fn has_pending_report(&self, node: NodeId) -> bool {
        let queue = self.queue.lock();
        let is_of_node = |op: &Op| matches!(op, Op::UpdateNode(update) if update.node_id == node.0);
        queue.updates.contains_key(&node.0) || queue.in_flight.iter().any(is_of_node)
    }

    async fn run(self: Arc<Self>, proposals: Proposals, view: Arc<View>, here: ReplicaId) {
        loop {
            self.requeue_resolved(&view, here);
            let round = self.take_round();
            if round.is_empty() {
                self.wait_for_reports().await;
                continue;
            }
            let results = join_all(round.iter().map(|op| proposals.propose(op.clone()))).await;
            let mut failed = false;
            for (op, result) in round.iter().zip(results) {
                match result {
                    Err(ProposeError::Refused(refusal)) => {
                        self.handle_refusal(op.clone(), &refusal, &view);
                    }
                    Err(_) => {
                        failed = true;
                        proposals.metrics().soft_retry();
                        self.requeue(op.clone());
                    }
                    Ok(_) => {}
                }
            }
            self.queue.lock().in_flight = Arc::default();
            if failed {
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Waits until there may be reports to send.
    async fn wait_for_reports(&self) {
        let woken = self.wake.notified();
        if self.refused.lock().is_empty() {
            woken.await;
        } else {
            // After a timeout the refused reports are checked as well.
            let _ = tokio::time::timeout(REFUSED_CHECK_INTERVAL, woken).await;
        }
    }

    /// Drops a refused proposal, because a retry would be refused again. A node report is kept if
    /// the node has a map stream here, which may turn out to be the newest.
    fn handle_refusal(&self, op: Op, refusal: &pb::Refusal, view: &View) {
        let mut kept = false;
        if let Op::UpdateNode(update) = op
            && refusal.code() == pb::RefusalCode::Precondition
        {
            let stream = view.state().map_stream(NodeId(update.node_id)).copied();
            let no = stream.map(|stream| stream.no).unwrap_or_default();
            kept = self.refused.lock().keep(update, no);
        }
        tracing::debug!(error = %refusal.message, kept, "node report refused");
    }

    /// Queues refused reports again whose reason for the refusal no longer applies.
    fn requeue_resolved(&self, view: &View, here: ReplicaId) {
        let resolved = self.refused.lock().take_resolved(&view.state(), here);
        let mut queue = self.queue.lock();
        for update in resolved {
            queue.add_older(update);
        }
    }

    fn take_round(&self) -> Arc<Vec<Op>> {
        let mut queue = self.queue.lock();
        let round = std::iter::from_fn(|| queue.take_first()).take(ROUND_MAX);
        queue.in_flight = Arc::new(round.collect());
        Arc::clone(&queue.in_flight)
    }

    /// Queues a report again; newer reports of the node override it.
    fn requeue(&self, op: Op) {
        let mut queue = self.queue.lock();
        if let Op::UpdateNode(update) = op {
            queue.add_older(update);
        } else if let Op::CloseMapStream(close) = op {
            let no = close.stream_no.unwrap_or_default();
            queue.add_close(close.node_id, no.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_report_wins_field_by_field() {
        let soft = SoftState::default();
        soft.update(pb::UpdateNode { node_id: 1, home_derp: Some(900), ..Default::default() });
        soft.update(pb::UpdateNode { node_id: 1, capver: Some(130), ..Default::default() });
        soft.update(pb::UpdateNode { node_id: 1, home_derp: Some(901), ..Default::default() });
        let round = soft.take_round();
        let expected = pb::UpdateNode {
            node_id: 1,
            home_derp: Some(901),
            capver: Some(130),
            ..Default::default()
        };
        assert_eq!(*round, vec![Op::UpdateNode(expected)]);
        assert!(soft.take_round().is_empty());
    }

    #[test]
    fn a_report_put_back_does_not_hide_what_came_since() {
        let soft = SoftState::default();
        soft.update(pb::UpdateNode { node_id: 1, home_derp: Some(902), ..Default::default() });
        let old = pb::UpdateNode {
            node_id: 1,
            home_derp: Some(900),
            capver: Some(122),
            ..Default::default()
        };
        soft.requeue(Op::UpdateNode(old));
        let expected = pb::UpdateNode {
            node_id: 1,
            home_derp: Some(902),
            capver: Some(122),
            ..Default::default()
        };
        assert_eq!(*soft.take_round(), vec![Op::UpdateNode(expected)]);
    }

    #[test]
    fn ends_and_high_numbers_have_their_turn_while_others_report_without_pause() {
        let soft = SoftState::default();
        let report = |node_id| pb::UpdateNode { node_id, ..Default::default() };
        let storm = |soft: &SoftState| (1..=1000).for_each(|node_id| soft.update(report(node_id)));
        storm(&soft);
        soft.close(NodeId(5), MapStreamNo::default());
        soft.update(report(5000));
        let mut seen = Vec::new();
        for _ in 0..4 {
            for op in soft.take_round().to_vec() {
                // Simulates a cluster that accepts no proposals.
                seen.push(op.clone());
                soft.requeue(op);
            }
            storm(&soft);
        }
        assert!(seen.iter().any(|op| matches!(op, Op::CloseMapStream(_))));
        assert!(seen.contains(&Op::UpdateNode(report(5000))));
        assert_eq!(soft.queue.lock().order.len(), 1002);
    }
}
