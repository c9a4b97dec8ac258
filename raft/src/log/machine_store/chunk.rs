//! Entries that were applied in memory and are written as one batch.

use openraft::storage::ApplyResponder;

use crate::log::engine::WriteBatch;
use crate::log::type_config::{Response, TypeConfig};

/// Entries applied in memory, with their rows that are not written yet.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) batch: WriteBatch,
    pub(super) entries: usize,
    pub(super) answers: Vec<(ApplyResponder<TypeConfig>, Response)>,
    pub(super) records_changed: bool,
}

impl Chunk {
    /// Returns true if the chunk has no entries.
    pub(super) fn is_empty(&self) -> bool {
        self.entries == 0
    }

    /// Returns true if the chunk has reached its size limit and must be written.
    pub(super) fn is_full(&self) -> bool {
        self.entries >= CHUNK_ENTRIES || self.batch.bytes() >= CHUNK_BYTES
    }
}

/// Maximum number of entries per batch. It limits the number of entries replayed after a crash, and
/// the delay of readers.
const CHUNK_ENTRIES: usize = 512;
/// Size of rows in bytes at which a batch is written.
const CHUNK_BYTES: usize = 1 << 20;
