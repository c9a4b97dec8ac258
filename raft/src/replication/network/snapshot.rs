//! Transfer of snapshot files between replicas.

use std::fs::File;
use std::future::Future;
use std::io::{self, Read};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_runtime::chain;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Status, Streaming};

use super::SNAPSHOT_CHUNK_BYTES;
use super::message::offer_from_proto;
use super::pool::{CallError, ConnectionClass, ConnectionPool};
use crate::blocking;
use crate::log::codec::{Vote, log_id_to_proto, vote_to_proto};
use crate::log::snapshot::{SnapshotError, SnapshotFile, SnapshotStore};

/// Minimum speed of installing a snapshot; a slower replica is considered hung.
const INSTALL_BYTES_PER_SECOND: u64 = 1 << 20;

/// Sends a snapshot on the bulk connection and waits until it is installed or rejected. `timeout`
/// limits the time to send each chunk, not the whole transfer, which depends on the size.
///
/// HTTP/2 flow control provides backpressure; dropping the call cancels the transfer.
pub(super) async fn send(
    pool: &ConnectionPool,
    target: u64,
    vote: Vote,
    snapshot: &SnapshotFile,
    timeout: Duration,
) -> Result<pb::SnapshotReply, CallError> {
    let unreadable = |error: io::Error| CallError::Failed {
        reason: format!("cannot read snapshot {}: {error}", snapshot.name()),
    };
    let path = snapshot.path().to_owned();
    let opened = blocking::run(move || {
        let file = File::open(path)?;
        let size_bytes = file.metadata()?.len();
        Ok((file, size_bytes))
    });
    let (file, size_bytes) =
        opened.await.map_err(io::Error::other).flatten().map_err(unreadable)?;
    let offer = pb::SnapshotOffer {
        vote: Some(vote_to_proto(&vote)),
        last_log_id: snapshot.meta().last_log_id.as_ref().map(log_id_to_proto),
        size_bytes,
    };
    let first = pb::SnapshotChunk { part: Some(pb::snapshot_chunk::Part::Offer(offer)) };
    let progress = Arc::new(Progress::new(size_bytes, timeout));
    let chunks = stream::iter([first]).chain(chunks(file, Arc::clone(&progress)));
    let request: Request<_> = pool.request(target, chunks);
    let mut client = pool.client(target, ConnectionClass::Bulk);
    match progress.watch(client.install_snapshot(request)).await? {
        Ok(reply) => pool.answer(target, reply),
        Err(status) => Err(pool.classify_error(target, &status)),
    }
}

/// Deadline for the next progress of a snapshot transfer.
#[derive(Debug)]
struct Progress {
    size_bytes: u64,
    timeout: Duration,
    deadline: Mutex<Instant>,
}

impl Progress {
    fn new(size_bytes: u64, timeout: Duration) -> Self {
        Self { size_bytes, timeout, deadline: Mutex::new(Instant::now() + timeout) }
    }

    /// Extends the deadline after a chunk was sent.
    fn moved(&self) {
        *self.deadline.lock() = Instant::now() + self.timeout;
    }

    /// Extends the deadline after the last chunk: the receiver now installs the snapshot.
    fn sent(&self) {
        let installing = Duration::from_secs(self.size_bytes / INSTALL_BYTES_PER_SECOND);
        *self.deadline.lock() = Instant::now() + self.timeout + installing;
    }

    /// Waits for the response until a deadline passes.
    async fn watch<T>(&self, sending: impl Future<Output = T>) -> Result<T, CallError> {
        let mut sending = pin!(sending);
        loop {
            let deadline = *self.deadline.lock();
            if let Ok(answer) = timeout_at(deadline, sending.as_mut()).await {
                return Ok(answer);
            }
            if *self.deadline.lock() <= Instant::now() {
                let timeout = self.timeout;
                return Err(CallError::TimedOut { timeout });
            }
        }
    }
}

/// Returns the file in chunks. Ends early after a read error; the receiver knows the size and
/// rejects the snapshot.
fn chunks(file: File, progress: Arc<Progress>) -> impl Stream<Item = pb::SnapshotChunk> {
    stream::unfold((file, progress), |(mut file, progress): (File, _)| async move {
        let read = blocking::run(move || {
            let mut chunk = vec![0; SNAPSHOT_CHUNK_BYTES];
            let length = file.read(&mut chunk)?;
            chunk.truncate(length);
            Ok((chunk, file))
        })
        .await
        .map_err(io::Error::other)
        .flatten()
        .inspect_err(|error| {
            tracing::warn!(%error, "cannot read the snapshot \
                to send")
        });
        let Some((chunk, file)) = read.ok().filter(|(chunk, _)| !chunk.is_empty()) else {
            progress.sent();
            return None;
        };
        progress.moved();
        let part = Some(pb::snapshot_chunk::Part::Data(chunk.into()));
        Some((pb::SnapshotChunk { part }, (file, progress)))
    })
}

/// Receives a snapshot into a verified, durable file. `timeout` limits the wait for each chunk.
///
/// # Errors
/// INVALID_ARGUMENT for an invalid stream, ABORTED for one that ends early, INTERNAL when the disk
/// fails. The received data is deleted.
pub(crate) async fn receive(
    snapshots: &Arc<SnapshotStore>,
    mut stream: Streaming<pb::SnapshotChunk>,
    timeout: Duration,
) -> Result<(Vote, SnapshotFile), Status> {
    let Some(pb::snapshot_chunk::Part::Offer(offer)) = next(&mut stream, timeout).await? else {
        return Err(Status::invalid_argument("a snapshot stream must start with its offer"));
    };
    let (vote, last_log_id, size) =
        offer_from_proto(offer).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let store = Arc::clone(snapshots);
    let mut receiver = on_disk(move || store.receive()).await?;
    let mut left = size;
    while left > 0 {
        let Some(pb::snapshot_chunk::Part::Data(chunk)) = next(&mut stream, timeout).await? else {
            return Err(Status::aborted("the snapshot stream ended early"));
        };
        let length = u64::try_from(chunk.len()).unwrap_or(u64::MAX);
        left = left
            .checked_sub(length)
            .ok_or_else(|| Status::invalid_argument("the snapshot is larger than offered"))?;
        receiver = on_disk(move || receiver.write(&chunk).map(|()| receiver)).await?;
    }
    let file = on_disk(move || receiver.finish()).await?;
    if file.meta().last_log_id != last_log_id {
        return Err(Status::invalid_argument("the snapshot differs from the one offered"));
    }
    Ok((vote, file))
}

async fn next(
    stream: &mut Streaming<pb::SnapshotChunk>,
    timeout: Duration,
) -> Result<Option<pb::snapshot_chunk::Part>, Status> {
    match tokio::time::timeout(timeout, stream.message()).await {
        Ok(chunk) => Ok(chunk?.and_then(|chunk| chunk.part)),
        Err(_) => Err(Status::aborted("the next chunk of the snapshot did not arrive in time")),
    }
}

/// Runs one disk step of receiving a snapshot.
async fn on_disk<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, Status> {
    let done = blocking::run(step).await.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(|error| Status::internal(chain(&error)))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(45);

    #[tokio::test(start_paused = true)]
    async fn a_large_snapshot_is_not_cancelled_while_it_makes_progress() {
        let size = 300 << 20;
        let progress = Progress::new(size, TIMEOUT);
        let slow = async {
            for _ in 0..size / SNAPSHOT_CHUNK_BYTES as u64 {
                sleep(Duration::from_secs(1)).await;
                progress.moved();
            }
            progress.sent();
            sleep(Duration::from_secs(300)).await;
        };
        assert!(progress.watch(slow).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_that_makes_no_progress_is_cancelled() {
        let progress = Progress::new(1, TIMEOUT);
        let began = Instant::now();
        let stuck = async {
            sleep(TIMEOUT / 2).await;
            progress.moved();
            sleep(TIMEOUT * 100).await;
        };
        let given_up = progress.watch(stuck).await;
        assert!(matches!(given_up, Err(CallError::TimedOut { .. })), "{given_up:?}");
        assert_eq!(began.elapsed(), TIMEOUT * 3 / 2);
    }
}
