//! The timer after which an offline ephemeral node is deleted.
//!
//! A replica that is cut off cannot record the map streams that it serves, so its nodes look
//! offline. Their timers pause while that replica is down.

#[cfg(test)]
mod tests;

use std::time::Duration;

use hydrascale_proto::state::v1::EphemeralTimerRow;
use hydrascale_types::{NodeId, ReplicaId, Timestamp};

use crate::apply::txn::Txn;
use crate::deadline::Deadline;
use crate::tables::convert::timestamp;
use crate::tables::load_error::RowError;
use crate::{MapStream, Node, State};

/// Maximum sum of the pauses of one timer, so that the nodes of a lost site are deleted eventually.
const PAUSE_MAX: Duration = Duration::from_hours(24);
/// Minimum time left after a pause. A client waits at most 45 s between two connection attempts.
const REPORT_TIME: Duration = Duration::from_secs(60);

impl State {
    /// Returns the time at which an offline ephemeral node is deleted.
    pub(crate) fn ephemeral_end(&self, node: &Node) -> Option<Timestamp> {
        let end = self.end_without_pauses(node)?;
        let paused = match self.ephemeral_timers.get(&node.id) {
            Some(timer) if timer.paused_since_ms.is_some() => PAUSE_MAX,
            Some(timer) => Duration::from_millis(timer.paused_ms).min(PAUSE_MAX),
            None => Duration::ZERO,
        };
        Some(end.saturating_add(paused))
    }

    fn end_without_pauses(&self, node: &Node) -> Option<Timestamp> {
        if !node.ephemeral || self.map_streams.contains_key(&node.id) {
            return None;
        }
        Some(node.last_contact().saturating_add(self.settings()?.ephemeral_inactivity))
    }

    /// Schedules the timers that must pause or resume after a change of a replica.
    pub(crate) fn refresh_ephemeral_timers(&mut self) {
        for id in self.ephemeral_timers.clone().keys() {
            self.refresh_ephemeral_timer(*id);
        }
    }

    fn refresh_ephemeral_timer(&mut self, id: NodeId) {
        let is_due = self.ephemeral_timers.get(&id).is_some_and(|timer| {
            timer.paused_since_ms.is_some() != self.replica_down_since(timer).is_some()
        });
        // The earliest time, so that a pause starts before any node is deleted.
        self.index.deadlines.set(Deadline::EphemeralPause(id), is_due.then(Timestamp::default));
    }

    /// A removed replica never returns, so it does not count as down.
    fn replica_down_since(&self, timer: &EphemeralTimerRow) -> Option<Timestamp> {
        self.replica(ReplicaId(timer.replica_id))?.down_since
    }

    pub(crate) fn index_ephemeral_timer(
        &mut self,
        id: &NodeId,
        _old: Option<&EphemeralTimerRow>,
        _new: Option<&EphemeralTimerRow>,
    ) {
        self.refresh_ephemeral_timer(*id);
        self.refresh_node_deadlines(*id);
    }

    pub(crate) fn validate_ephemeral_timer(
        &self,
        timer: &EphemeralTimerRow,
    ) -> Result<(), RowError> {
        self.require_node(NodeId(timer.node_id))
    }
}

impl Txn<'_> {
    /// Remembers the replica of an ephemeral node that has gone offline.
    pub(crate) fn start_ephemeral_timer(&mut self, stream: &MapStream) {
        let Some(node) = self.state.node(stream.node_id) else { return };
        if !node.ephemeral {
            return;
        }
        // A stream that was not closed has ended with its replica, which may be back by now.
        let paused_since_ms = stream.closed_at.is_none().then(|| node.last_contact().unix_ms());
        self.put(EphemeralTimerRow {
            node_id: stream.node_id.0,
            replica_id: stream.replica.0,
            paused_since_ms,
            paused_ms: 0,
        });
    }

    /// Pauses a running timer, or resumes a paused one.
    pub(crate) fn toggle_ephemeral_timer(&mut self, id: NodeId) {
        let stored = self.state.ephemeral_timers.get(&id).copied();
        let Some((mut timer, node)) = stored.zip(self.state.node(id)) else { return };
        if let Some(since) = timestamp(timer.paused_since_ms) {
            let now = self.now();
            let end = self.state.end_without_pauses(node).unwrap_or(now);
            let paused = Duration::from_millis(timer.paused_ms)
                .saturating_add(now.saturating_since(since))
                // Pauses can overlap, because the death of a replica is dated back.
                .min(now.saturating_since(node.last_contact()))
                .max(now.saturating_add(REPORT_TIME).saturating_since(end));
            timer.paused_ms = u64::try_from(paused.as_millis()).unwrap_or(u64::MAX);
        }
        timer.paused_since_ms = self.state.replica_down_since(&timer).map(Timestamp::unix_ms);
        self.put(timer);
    }

    /// Deletes the timer of a node that is online again or is deleted.
    pub(crate) fn delete_ephemeral_timer(&mut self, id: NodeId) {
        if self.state.ephemeral_timers.contains_key(&id) {
            self.delete::<EphemeralTimerRow>(id);
        }
    }
}
