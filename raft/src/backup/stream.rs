//! Streams a backup from a running replica: reads rows from one view of the engine, no faster than
//! the receiver reads the stream.

use std::io::{self, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use hydrascale_runtime::chain;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::BackupError;
use crate::log::snapshot::SnapshotStore;

/// Size of a chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks that wait for the receiver.
const CHUNKS_WAITING: usize = 4;
/// Timeout of the receiver: the view keeps old rows on the disk until the backup ends.
const STALL: Duration = Duration::from_secs(60);

/// Stream of the bytes of a backup. The backup is complete when the stream ends without an error.
/// Dropping the stream cancels the backup.
#[derive(Debug)]
pub struct BackupStream {
    parts: mpsc::Receiver<Part>,
    ended: bool,
}

#[derive(Debug)]
enum Part {
    Chunk(Bytes),
    End(Result<(), BackupError>),
}

impl BackupStream {
    /// Prepares a backup of the current contents of `store`'s engine. The returned function writes
    /// it and blocks; it ends early when `stopping` is cancelled.
    pub(crate) fn prepare(
        store: Arc<SnapshotStore>,
        taken_at_ms: i64,
        stopping: CancellationToken,
    ) -> Result<(Self, impl FnOnce() + Send + 'static), BackupError> {
        let turn = store
            .backup_turn()
            .ok_or_else(|| failed("too many backups are in progress; try again later"))?;
        // One slot is reserved for the end, so that a slow receiver gets the error, too.
        let (out, parts) = mpsc::channel(CHUNKS_WAITING + 1);
        let end = out.clone().try_reserve_owned().map_err(|error| failed(error.to_string()))?;
        let mut chunks = Chunks {
            waiting: Vec::with_capacity(CHUNK_BYTES),
            out,
            stopping,
            runtime: Handle::current(),
        };
        let work = move || {
            let view = store.engine().view();
            let written = super::write(&*view, &mut chunks, taken_at_ms)
                .map_err(|error| failed(chain(&error)))
                .and_then(|out| out.flush().map_err(|error| failed(error.to_string())));
            end.send(Part::End(written));
            drop(turn);
        };
        let stream = Self { parts, ended: false };
        Ok((stream, work))
    }
}

impl Stream for BackupStream {
    type Item = Result<Bytes, BackupError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let part = std::task::ready!(self.parts.poll_recv(context));
        let end = match part {
            Some(Part::Chunk(chunk)) => return Poll::Ready(Some(Ok(chunk))),
            Some(Part::End(end)) => end,
            None => Err(failed("the backup was interrupted")),
        };
        self.ended = true;
        Poll::Ready(end.err().map(Err))
    }
}

fn failed(reason: impl Into<String>) -> BackupError {
    BackupError::Failed { reason: reason.into() }
}

/// Collects bytes into chunks and waits until the receiver accepts them.
struct Chunks {
    waiting: Vec<u8>,
    out: mpsc::Sender<Part>,
    stopping: CancellationToken,
    runtime: Handle,
}

impl Chunks {
    fn send(&mut self) -> io::Result<()> {
        let chunk = std::mem::replace(&mut self.waiting, Vec::with_capacity(CHUNK_BYTES));
        let sending = timeout(STALL, self.out.send(Part::Chunk(chunk.into())));
        let stopping = self.stopping.clone();
        let sent = self.runtime.block_on(stopping.run_until_cancelled_owned(sending));
        match sent {
            None => Err(io::Error::other("the replica is stopping")),
            Some(Err(_)) => Err(io::Error::other("the receiver stopped reading")),
            Some(Ok(Err(_))) => Err(io::ErrorKind::BrokenPipe.into()),
            Some(Ok(Ok(()))) => Ok(()),
        }
    }
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.waiting.extend_from_slice(bytes);
        if self.waiting.len() >= CHUNK_BYTES {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.waiting.is_empty() {
            true => Ok(()),
            false => self.send(),
        }
    }
}
