//! One session, from its admission to the queue of uploads. It runs as a task of its own, so that
//! its files are finished whatever happens to the connection.

use std::future::pending;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::StreamExt as _;
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_runtime::tasks::joined;
use hydrascale_runtime::timers::ticks;
use hydrascale_types::uploads::Ending;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use crate::recording::{Recording, Sender, WriteError};
use crate::server::Recorder;

/// Period of the syncs. All sessions sync at the same ticks, so they share commits of the journal.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Period of the acknowledgements of an idle session. A client gives up after 30 s without one.
const ACK_INTERVAL: Duration = Duration::from_secs(5);
/// Time for the header, which a client sends at once.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// What the sender of a session may be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Starting,
    /// This many bytes are durable.
    Stored(u64),
    /// The session has ended, and all its bytes are durable.
    Complete(u64),
    Failed(Failure),
}

/// Records the session in `body`. It reads no byte before it has a file, because the first read
/// makes HTTP/1.1 send `100 Continue`.
pub(crate) async fn record(
    recorder: &Recorder,
    sender: Sender,
    body: Body,
    progress: &watch::Sender<Progress>,
) -> Result<u64, Failure> {
    let admitting = async {
        let slot = recorder.sessions.take(sender.node)?;
        let spool = Arc::clone(&recorder.spool);
        let begun = blocking(move || Recording::begin(spool, sender)).await;
        Ok((slot, begun.map_err(|error| failure(recorder, error))?))
    };
    let (_slot, recording) =
        admitting.await.inspect_err(|reason| recorder.refused(sender.address, *reason))?;
    let id = format!("{:016x}", recording.session());
    recorder.metrics.accepted.inc();
    tracing::debug!(session = id, node.id = sender.node, "session started");
    progress.send_replace(Progress::Stored(0));
    let session = Session { recorder, recording: Arc::new(Mutex::new(recording)) };
    let received = session.receive(body, progress).await;
    let ending = if received.is_ok() { Ending::Complete } else { Ending::Interrupted };
    let result = received.and(session.finish(ending).await);
    match result {
        Ok(bytes) => tracing::info!(session = id, node.id = sender.node, bytes, "session recorded"),
        Err(reason) => {
            recorder.metrics.interrupted.inc(reason);
            if recorder.may_warn() {
                tracing::warn!(session = id, node.id = sender.node, %reason, "session interrupted");
            }
        }
    }
    result
}

struct Session<'a> {
    recorder: &'a Recorder,
    /// Shared only with the one blocking call that the session awaits.
    recording: Arc<Mutex<Recording>>,
}

impl Session<'_> {
    async fn receive(&self, body: Body, progress: &watch::Sender<Progress>) -> Result<(), Failure> {
        let mut chunks = body.into_data_stream();
        let mut ticks = ticks(SYNC_INTERVAL);
        let mut header_timeout = pin!(sleep(HEADER_TIMEOUT));
        let mut interrupt = pin!(self.recorder.interrupt.cancelled());
        let mut acknowledged = Instant::now();
        loop {
            let has_header = self.recording.lock().has_header();
            tokio::select! {
                () = &mut interrupt => return Err(Failure::Stopping),
                () = &mut header_timeout, if !has_header => return Err(Failure::HeaderTimeout),
                _ = ticks.tick() => {
                    if self.sync().await? || acknowledged.elapsed() >= ACK_INTERVAL {
                        progress.send_replace(Progress::Stored(self.recording.lock().durable()));
                        acknowledged = Instant::now();
                    }
                }
                chunk = chunks.next() => match chunk {
                    Some(Ok(bytes)) => {
                        self.recorder.metrics.received.inc_by(bytes.len() as u64);
                        self.write(move |recording| recording.append(&bytes)).await?;
                    }
                    None if !has_header => return Err(Failure::Header),
                    None if self.recording.lock().is_whole() => return Ok(()),
                    None | Some(Err(_)) => return Err(Failure::Connection),
                },
            }
        }
    }

    /// Returns true if more bytes have become durable.
    async fn sync(&self) -> Result<bool, Failure> {
        let is_needed = self.recording.lock().needs_sync();
        if is_needed {
            let _turn = self.recorder.syncs.acquire().await;
            self.write(|recording| Ok(recording.sync()?)).await?;
        }
        Ok(is_needed)
    }

    async fn write(
        &self,
        work: impl FnOnce(&mut Recording) -> Result<(), WriteError> + Send + 'static,
    ) -> Result<(), Failure> {
        let recording = Arc::clone(&self.recording);
        let written = blocking(move || work(&mut recording.lock())).await;
        written.map_err(|error| failure(self.recorder, error))
    }

    async fn finish(self, ending: Ending) -> Result<u64, Failure> {
        let recording = Arc::into_inner(self.recording).ok_or(Failure::Disk)?.into_inner();
        let _turn = self.recorder.syncs.acquire().await;
        let finished = blocking(move || recording.finish(ending)).await;
        finished.map_err(|error| failure(self.recorder, error.into()))
    }
}

fn failure(recorder: &Recorder, error: WriteError) -> Failure {
    match error {
        WriteError::Refused(failure) => failure,
        WriteError::Io(error) => {
            recorder.disk_failed(&error);
            let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            if is_full { Failure::DiskFull } else { Failure::Disk }
        }
    }
}

/// Runs `work` on a thread where it may block.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match joined(spawn_blocking(work).await) {
        Some(result) => result,
        // The runtime is shutting down, and drops this task too.
        None => pending().await,
    }
}
