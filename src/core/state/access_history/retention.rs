//! Deletion of the oldest changes, by age and for lack of room.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AccessChange, AccessChangeRow, AccessHistoryRow, HistoryGap, HistoryTrack, NodeInputs,
    NodeVersion, TrimAccessHistory,
};
use hydrascale_types::Timestamp;
use prost::Message;

use super::{AccessHistory, ChangeKey, TRACKS};
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::{RunningTime, State};

/// Number of changes that a full track loses at once, so that few entries rewrite the extent.
const EVICTED_MIN: usize = 64;
/// Maximum number of sets of tags that have a stand-in.
const STAND_INS_MAX: usize = 64;
/// Maximum number of gaps; further restores extend the last one.
const GAPS_MAX: usize = 32;
/// Time by which changes can exceed the retention, so that one command deletes many.
const AGE_TOLERANCE: Duration = Duration::from_hours(24);

/// Returns the stored bytes above which a track loses its oldest changes. A change has about 300.
const fn bytes_max(track: HistoryTrack) -> u64 {
    match track {
        HistoryTrack::Rules => 128 << 20,
        HistoryTrack::Tagged | HistoryTrack::Personal => 32 << 20,
        HistoryTrack::Ephemeral | HistoryTrack::Posture => 8 << 20,
    }
}

impl State {
    /// Returns the command that deletes the changes and reviews beyond the retention, if it is due.
    pub fn history_trim_command(&self, running_time: &RunningTime) -> Option<TrimAccessHistory> {
        let retention = self.settings()?.access_history;
        let due = running_time.cutoff(retention.saturating_add(AGE_TOLERANCE))?.unix_ms();
        let is_due = self.access_history.oldest_before(due).is_some()
            || self.reviews.expired(due).next().is_some();
        let before_ms = running_time.cutoff(retention)?.unix_ms();
        is_due.then_some(TrimAccessHistory { before_ms })
    }
}

impl AccessHistory {
    fn oldest_before(&self, ms: i64) -> Option<&AccessChangeRow> {
        let oldest = TRACKS.iter().filter_map(|track| self.track(*track).next());
        oldest.filter(|row| row.at_ms < ms).min_by_key(|row| row.id)
    }
}

impl Txn<'_> {
    pub(crate) fn trim_access_history(&mut self, op: &TrimAccessHistory) -> OpResult {
        let Some(mut extent) = self.state.access_history.extent.as_deref().cloned() else {
            return Ok(done(0));
        };
        while !self.work.is_spent()
            && let Some(row) = self.state.access_history.oldest_before(op.before_ms)
        {
            extent.since_ms = extent.since_ms.max(row.at_ms);
            self.delete::<AccessChangeRow>(ChangeKey::of(row));
        }
        let since_ms = extent.since_ms;
        extent.gaps.retain(|gap| gap.until_ms > since_ms);
        extent.stand_ins.retain(|node| last_ms(node) > since_ms);
        self.put(extent);
        self.delete_expired_review(op.before_ms);
        Ok(done(0))
    }

    /// Deletes the oldest changes of a track that exceeds its limit.
    pub(super) fn evict_access_changes(&mut self, track: HistoryTrack) {
        let share = self.table_share().saturating_mul(bytes_max(track) >> 23) / 8;
        let limit = bytes_max(track).min(share);
        let is_full = |state: &State| state.access_history.bytes[track as usize] > limit;
        let extent = self.state.access_history.extent.as_deref().filter(|_| is_full(&self.state));
        let Some(mut extent) = extent.cloned() else { return };
        extent.evicted_until_ms.resize(TRACKS.len(), 0);
        for count in 0.. {
            let has_room = !is_full(&self.state) || self.work.is_spent();
            let oldest = self.state.access_history.track(track).next().cloned();
            let Some(row) = oldest.filter(|_| count < EVICTED_MIN || !has_room) else { break };
            // Without a version of the policy, no earlier time can be reproduced.
            let until_ms = match track {
                HistoryTrack::Rules => &mut extent.since_ms,
                HistoryTrack::Tagged
                | HistoryTrack::Personal
                | HistoryTrack::Ephemeral
                | HistoryTrack::Posture => &mut extent.evicted_until_ms[track as usize],
            };
            *until_ms = row.at_ms.max(*until_ms);
            if track == HistoryTrack::Ephemeral {
                add_stand_ins(&mut extent, &row);
            }
            self.delete::<AccessChangeRow>(ChangeKey::of(&row));
        }
        self.put(extent);
    }

    /// Gives the time `to` to everything that is dated later, so that times grow with the IDs.
    pub(crate) fn move_history_back(&mut self, to: Timestamp) {
        let Some(mut extent) = self.state.access_history.extent.as_deref().cloned() else { return };
        let to_ms = to.unix_ms();
        let history = self.state.access_history.clone();
        for row in history.newest_first().take_while(|row| row.at_ms > to_ms) {
            self.put(AccessChangeRow { at_ms: to_ms, ..row.clone() });
        }
        let gaps = extent.gaps.iter_mut().flat_map(|gap| [&mut gap.from_ms, &mut gap.until_ms]);
        for ms in gaps.chain(&mut extent.evicted_until_ms).chain([&mut extent.since_ms]) {
            *ms = to_ms.min(*ms);
        }
        for node in extent.stand_ins.iter_mut().filter_map(|stand_in| stand_in.inputs.as_mut()) {
            node.expires_at_ms = node.expires_at_ms.min(Some(to_ms));
        }
        self.put(extent);
    }

    /// Records that a restore has lost the changes of a period.
    pub(crate) fn add_history_gap(&mut self, from: Timestamp, until: Timestamp) {
        let Some(mut extent) = self.state.access_history.extent.as_deref().cloned() else { return };
        let extended = (extent.gaps.len() == GAPS_MAX).then(|| extent.gaps.pop()).flatten();
        let from_ms = extended.map_or_else(|| from.unix_ms(), |gap| gap.from_ms);
        extent.gaps.push(HistoryGap { from_ms, until_ms: until.unix_ms() });
        self.put(extent);
    }
}

/// Lets one node stand for all deleted ones with the same tags, from the first to the last of them.
fn add_stand_ins(extent: &mut AccessHistoryRow, row: &AccessChangeRow) {
    let change = AccessChange::decode(row.change.clone()).unwrap_or_default();
    for version in change.nodes.into_iter().filter(|version| version.is_last) {
        let Some(node) = version.inputs.filter(|node| !node.tags.is_empty()) else { continue };
        let mut known = extent.stand_ins.iter_mut().filter_map(|stand_in| stand_in.inputs.as_mut());
        if let Some(stand_in) = known.find(|stand_in| stand_in.tags == node.tags) {
            stand_in.created_at_ms = stand_in.created_at_ms.min(node.created_at_ms);
            stand_in.expires_at_ms = stand_in.expires_at_ms.max(Some(row.at_ms));
        } else if extent.stand_ins.len() < STAND_INS_MAX {
            let inputs = NodeInputs {
                name: format!("ephemeral nodes with {}", node.tags.join(", ")),
                tags: node.tags,
                created_at_ms: node.created_at_ms,
                expires_at_ms: Some(row.at_ms),
                posture: node.posture,
                ..NodeInputs::default()
            };
            extent.stand_ins.push(NodeVersion { inputs: Some(inputs), ..version });
        }
    }
}

pub(super) fn last_ms(stand_in: &NodeVersion) -> i64 {
    stand_in.inputs.as_ref().and_then(|node| node.expires_at_ms).unwrap_or_default()
}
