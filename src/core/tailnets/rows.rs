//! Stored rows of all tailnets. Those of the first tailnet have their keys as they are. The others
//! follow, with the byte 0xff and the ID of their tailnet in front.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_machine::{Row, RowWrite};
use hydrascale_proto::state::v1::TailnetEntry;
use hydrascale_state::{self as state, LoadError, State};
use hydrascale_types::{TailnetId, Timestamp};

use super::Tailnets;
use super::removed::{MARKER_KEY, Remains};

const ADDITIONAL_TAG: u8 = 0xff;

fn key_in(id: TailnetId, key: Bytes) -> Bytes {
    match id {
        TailnetId::FIRST => key,
        _ => [&[ADDITIONAL_TAG][..], &id.0.to_be_bytes(), &key].concat().into(),
    }
}

fn row_in(id: TailnetId, Row { key, value }: Row) -> Row {
    let key = key_in(id, key);
    Row { key, value }
}

/// Returns a write of a tailnet with the key under which its row is stored.
pub(super) fn in_tailnet(id: TailnetId, write: RowWrite) -> RowWrite {
    match write {
        RowWrite::Put(row) => RowWrite::Put(row_in(id, row)),
        RowWrite::Delete(key) => RowWrite::Delete(key_in(id, key)),
    }
}

impl Tailnets {
    /// Returns all rows in key order, equal to the stored rows after the same commands.
    pub fn rows(&self) -> impl Iterator<Item = Row> {
        let ids = self.iter().map(|state| state.id()).chain(self.removed.keys().copied());
        BTreeSet::from_iter(ids).into_iter().flat_map(move |id| {
            let live = self.get(id).into_iter().flat_map(|state| state.rows());
            let remains = self.removed.get(&id).into_iter().flat_map(|remains| remains.rows());
            live.chain(remains).map(move |row| row_in(id, row))
        })
    }

    /// Returns a hash over all rows; with one tailnet, that is its [`State::digest`].
    pub fn digest(&self) -> [u8; 32] {
        let digests = self
            .iter()
            .map(|state| state.digest())
            .chain(self.removed.values().map(|remains| remains.0.digest()));
        let combined = digests.reduce(|all, next| blake3::hash(&[all, next].concat()).into());
        combined.unwrap_or_default()
    }

    /// Returns the writes that prepare these states for a new cluster, which has lost the commands of
    /// the time `lost` after `saved_at`.
    pub fn prepare_new_cluster(&self, saved_at: Timestamp, lost: Duration) -> Vec<RowWrite> {
        let of_tailnet = |state: &State| {
            let id = state.id();
            let writes = [
                state.skip_ahead(lost),
                state.adopt_older_rows(),
                state.mark_lost_time(saved_at, lost),
            ];
            writes.into_iter().flatten().map(move |write| in_tailnet(id, write))
        };
        self.iter().flat_map(|state| of_tailnet(state)).collect()
    }

    /// Calls [`State::replace_noise_key`] in every tailnet, and returns the writes.
    pub fn replace_noise_key(&mut self, sealed: &Bytes, now: Timestamp) -> Vec<RowWrite> {
        let mut writes = Arc::make_mut(&mut self.first).replace_noise_key(sealed, now);
        for (id, shared) in self.additional.clone() {
            let mut state = State::clone(&shared);
            let own = state.replace_noise_key(sealed, now);
            writes.extend(own.into_iter().map(|write| in_tailnet(id, write)));
            self.set(id, Some(state));
        }
        writes
    }

    /// Rebuilds the states from all rows, in key order.
    ///
    /// # Errors
    /// Fails at the first invalid row.
    pub fn load(rows: impl IntoIterator<Item = Row>) -> Result<Self, LoadError> {
        let mut loader = Loader::default();
        for row in rows {
            loader.push(DecodedRow::of(row))?;
        }
        Ok(loader.finish())
    }
}

/// Stored row with its tailnet, after the part of its decoding that needs no other row. The marker of
/// a removed tailnet has no content.
#[derive(Debug)]
pub struct DecodedRow(TailnetId, Option<state::DecodedRow>);

impl DecodedRow {
    /// Decodes a row. [`Loader::push`] reports an invalid one.
    pub fn of(mut row: Row) -> Self {
        let mut id = TailnetId::FIRST;
        if let Some([ADDITIONAL_TAG, number @ ..]) = row.key.first_chunk::<9>().copied() {
            id = TailnetId(u64::from_be_bytes(number));
            row.key = row.key.slice(1 + number.len()..);
        }
        let is_marker = id != TailnetId::FIRST && row.key == MARKER_KEY;
        Self(id, (!is_marker).then(|| state::DecodedRow::of(row)))
    }
}

/// Builder of [`Tailnets`] from single rows.
#[derive(Debug)]
pub struct Loader {
    finished: Tailnets,
    id: TailnetId,
    current: state::Loader,
}

impl Default for Loader {
    fn default() -> Self {
        Self {
            finished: Tailnets::default(),
            id: TailnetId::FIRST,
            current: state::Loader::default(),
        }
    }
}

impl Loader {
    /// Adds the next row; rows must come in key order.
    ///
    /// # Errors
    /// Fails if the row is invalid, or the first tailnet does not list its tailnet.
    pub fn push(&mut self, DecodedRow(id, row): DecodedRow) -> Result<(), LoadError> {
        if id != self.id {
            self.finish_tailnet();
            let first = &self.finished.first;
            let placeholder = row
                .is_none()
                .then(|| Arc::new(TailnetEntry { id: id.0, ..TailnetEntry::default() }));
            let entry =
                first.additional_tailnets().get(id).or(placeholder.as_ref()).ok_or_else(|| {
                    LoadError::Missing {
                        table: "additional tailnet",
                        key: id.to_string(),
                        field: "additional_tailnets",
                    }
                })?;
            (self.id, self.current) = (id, State::of_additional_tailnet(first, entry).into());
        }
        row.map_or(Ok(()), |row| self.current.push(row))
    }

    /// Returns the states after the last row.
    pub fn finish(mut self) -> Tailnets {
        self.finish_tailnet();
        self.finished
    }

    fn finish_tailnet(&mut self) {
        let state = std::mem::take(&mut self.current).finish();
        match self.id {
            TailnetId::FIRST => self.finished.first = state.into(),
            id if self.finished.first.additional_tailnets().get(id).is_none() => {
                self.finished.removed.insert(id, Remains(Box::new(state)));
            }
            id => self.finished.set(id, Some(state)),
        }
    }
}
