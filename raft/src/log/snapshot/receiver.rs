//! Receives a snapshot from another replica into a file.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Arc;

use super::store::TempFile;
use super::{SnapshotError, SnapshotFile, SnapshotReader, SnapshotStore};

impl SnapshotStore {
    /// A file to receive a snapshot into.
    pub(crate) fn receive(self: &Arc<Self>) -> Result<SnapshotReceiver, SnapshotError> {
        SnapshotReceiver::create(Arc::clone(self))
    }
}

/// Snapshot that is being received. Dropping it deletes the incomplete file. All calls block on the
/// disk.
pub(crate) struct SnapshotReceiver {
    store: Arc<SnapshotStore>,
    temp: TempFile,
    out: BufWriter<File>,
    bytes: u64,
}

impl SnapshotReceiver {
    pub(super) fn create(store: Arc<SnapshotStore>) -> Result<Self, SnapshotError> {
        let temp = TempFile::new(store.dir(), "recv");
        let out = temp.writer()?;
        Ok(Self { store, temp, out, bytes: 0 })
    }

    /// Adds the next chunk of the file.
    ///
    /// # Errors
    /// The disk failed, or the file exceeds the size limit.
    pub(crate) fn write(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        self.bytes = self.bytes.saturating_add(chunk.len() as u64);
        if self.bytes > RECEIVED_BYTES_MAX {
            return Err(SnapshotError::Oversized { part: "file", bytes: self.bytes });
        }
        self.out.write_all(chunk).map_err(SnapshotError::io("write the snapshot"))
    }

    /// Returns the number of bytes received so far.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Checks the complete file, makes it durable and renames it to its final name. It becomes the
    /// current snapshot only when it is installed.
    ///
    /// # Errors
    /// The file is damaged, incomplete, of another cluster, or of a feature level that this program
    /// does not support. The file is deleted then.
    pub(crate) fn finish(self) -> Result<SnapshotFile, SnapshotError> {
        let Self { store, temp, mut out, .. } = self;
        out.flush().map_err(SnapshotError::io("write the snapshot"))?;
        let header = SnapshotReader::open(temp.path()).and_then(SnapshotReader::verify)?;
        let expected = store.cluster_id()?;
        let found = header.cluster_id.clone();
        if !expected.is_empty() && found != expected {
            return Err(SnapshotError::WrongCluster { found, expected });
        }
        store.levels.check(header.level)?;
        temp.publish(out, &store, header.meta())
    }
}

/// Maximum size of a received file in bytes, far above any tailnet's state: a faulty sender cannot
/// fill the disk.
const RECEIVED_BYTES_MAX: u64 = 16 << 30;
