//! History of everything that the access report reads. Decisions: `access_history/DESIGN.md`.

mod inputs;
mod past_nodes;
mod record;
mod replay;
mod retention;
#[cfg(test)]
mod tests;
mod text_delta;

use std::sync::Arc;

use hydrascale_proto::state::v1::{AccessChangeRow, AccessHistoryRow, HistoryTrack};
use hydrascale_types::Timestamp;
use imbl::OrdMap;

pub use self::past_nodes::{PastNode, PastNodes};
pub use self::replay::{Replay, ReplayCause, ReplayStep};
use crate::State;
use crate::tables::key::Key;

const TRACKS: [HistoryTrack; 5] = [
    HistoryTrack::Rules,
    HistoryTrack::Tagged,
    HistoryTrack::Personal,
    HistoryTrack::Ephemeral,
    HistoryTrack::Posture,
];

/// Stored changes. They are read on request and are not part of a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessHistory {
    pub(crate) extent: Option<Arc<AccessHistoryRow>>,
    pub(crate) changes: OrdMap<ChangeKey, Arc<AccessChangeRow>>,
    /// Stored bytes of each track.
    bytes: [u64; TRACKS.len()],
}

/// Track and ID of a change. IDs grow across all tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangeKey(HistoryTrack, u64);

impl ChangeKey {
    pub(crate) fn of(row: &AccessChangeRow) -> Self {
        Self(row.track(), row.id)
    }
}

impl Key for ChangeKey {
    /// The rows have no index, and only one allocation besides their own.
    const ENTRY_BYTES: u64 = 160;

    fn size(&self) -> usize {
        1 + self.1.size()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.0 as u8);
        self.1.write(out);
    }
}

impl AccessHistory {
    /// Returns the earliest time that the history can reproduce; `None` until it has started.
    pub fn since(&self) -> Option<Timestamp> {
        self.extent.as_ref().map(|extent| Timestamp::from_unix_ms(extent.since_ms))
    }

    /// Returns the time before which changes of a track are missing for lack of room.
    pub fn evicted_until(&self, track: HistoryTrack) -> Option<Timestamp> {
        let ms = *self.extent.as_ref()?.evicted_until_ms.get(track as usize)?;
        Some(Timestamp::from_unix_ms(ms)).filter(|at| Some(*at) > self.since())
    }

    /// Returns the periods whose changes were lost in a restore.
    pub fn gaps(&self) -> impl Iterator<Item = [Timestamp; 2]> {
        let gaps = self.extent.iter().flat_map(|extent| &extent.gaps);
        gaps.map(|gap| [gap.from_ms, gap.until_ms].map(Timestamp::from_unix_ms))
    }

    /// Returns the estimated memory of all changes.
    pub fn stored_bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// Returns the changes of a track, the oldest first.
    fn track(&self, track: HistoryTrack) -> impl DoubleEndedIterator<Item = &AccessChangeRow> {
        self.changes.range(ChangeKey(track, 0)..=ChangeKey(track, u64::MAX)).map(|(_, row)| &**row)
    }

    /// Returns the changes of all tracks.
    fn newest_first(&self) -> impl Iterator<Item = &AccessChangeRow> {
        let mut tracks = TRACKS.map(|track| self.track(track).rev().peekable());
        std::iter::from_fn(move || {
            let heads = tracks.iter_mut().filter_map(|rows| Some((rows.peek()?.id, rows)));
            heads.max_by_key(|(id, _)| *id)?.1.next()
        })
    }

    fn next_id(&self) -> u64 {
        self.newest_first().next().map_or(0, |row| row.id) + 1
    }
}

impl State {
    /// Returns the history of access.
    pub const fn access_history(&self) -> &AccessHistory {
        &self.access_history
    }

    pub(crate) fn index_access_change(
        &mut self,
        key: &ChangeKey,
        old: Option<&AccessChangeRow>,
        new: Option<&AccessChangeRow>,
    ) {
        let bytes = &mut self.access_history.bytes[key.0 as usize];
        *bytes = *bytes + crate::tables::row_bytes(new) - crate::tables::row_bytes(old);
    }
}
