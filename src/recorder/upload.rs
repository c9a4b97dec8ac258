//! Uploads from the spool to the archive, one at a time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_sidecar::{Tailscaled, UploadError, Uploader};
use hydrascale_types::uploads::{RECORDINGS_PATH, RecordingReply};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::server::Recorder;
use crate::session::blocking;
use crate::spool::{Entry, Origin, Spool};

/// Bounds of the pause after a failure, which doubles.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A longer wait means that a share is used up. A shorter one only smooths a burst.
const BURST_WAIT_MAX: Duration = Duration::from_mins(1);

/// An uploader keeps its token, so each login server needs a new one.
struct Uplink {
    origin: Option<Origin>,
    uploader: Uploader,
}

impl Uplink {
    async fn post(
        &mut self,
        tailscaled: &Tailscaled,
        entry: &Entry,
        body: Vec<u8>,
    ) -> Result<RecordingReply, UploadError> {
        match Origin::of(tailscaled).await {
            Ok(origin) if self.origin.replace(origin) != Some(origin) => {
                self.uploader = Uploader::new(tailscaled.clone());
            }
            Err(error) if self.origin.is_none() => {
                return Err(UploadError::Later(error.to_string()));
            }
            // At a shutdown, the last token may still be valid.
            Ok(_) | Err(_) => {}
        }
        if !self.origin.is_some_and(|origin| origin.has(entry)) {
            let reason = "it was recorded with another --login-server; log in there again, and \
                          restart the recorder";
            return Err(UploadError::Rejected(reason.to_owned()));
        }
        self.uploader.post(RECORDINGS_PATH, body).await
    }
}

/// Uploads until `last` is cancelled, and then until nothing is due or an upload fails.
pub(crate) async fn run(recorder: &Recorder, last: &CancellationToken) {
    let mut uplink = Uplink { origin: None, uploader: Uploader::new(recorder.tailscaled.clone()) };
    let queue = &recorder.spool.queue;
    let mut pause = PAUSE_MIN;
    // A missing right must show before the first session.
    let mut is_checked = false;
    loop {
        let is_last = last.is_cancelled();
        let result = match queue.pop(Instant::now()) {
            Ok(entry) => upload(recorder, &mut uplink, entry).await,
            Err(due) if is_last && due.is_none_or(|due| due > Instant::now() + BURST_WAIT_MAX) => {
                return;
            }
            Err(_) if !is_checked && !is_last => {
                let Some(checked) = last.run_until_cancelled(uplink.uploader.check()).await else {
                    continue;
                };
                checked.map_err(|error| error.to_string())
            }
            Err(due) => {
                tokio::select! {
                    () = queue.changed(due) => {}
                    () = last.cancelled(), if !is_last => {}
                }
                continue;
            }
        };
        is_checked = result.is_ok();
        recorder.problems.lock().upload = result.err();
        if is_checked {
            pause = PAUSE_MIN;
        } else if is_last {
            return;
        } else {
            last.run_until_cancelled(sleep(pause)).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

/// Deals with one entry. After an error, whose text is for `/health`, it is last in its queue.
async fn upload(recorder: &Recorder, uplink: &mut Uplink, entry: Entry) -> Result<(), String> {
    let file = entry.file_name();
    let sent = match on_disk(recorder, &entry, Spool::load).await {
        Ok(body) => uplink.post(&recorder.tailscaled, &entry, body).await,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            tracing::warn!(file, "a recording was removed from the spool before its upload");
            return settle(recorder, entry, Spool::remove).await;
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(UploadError::Rejected(format!("the first line of the file is damaged: {error}")))
        }
        Err(error) => Err(UploadError::Later(format!("cannot read {file}: {error}"))),
    };
    match sent.inspect_err(|_| _ = recorder.metrics.failed_uploads.inc()) {
        Ok(reply) => {
            recorder.metrics.uploaded.inc();
            tracing::info!(file, id = ?reply.id, "recording archived");
            settle(recorder, entry, Spool::remove).await
        }
        Err(UploadError::Rejected(reason)) => {
            tracing::error!(file, node.id = entry.sender, reason, "recording rejected");
            settle(recorder, entry, Spool::set_aside).await
        }
        Err(UploadError::Throttled { wait, reason }) => {
            let until = Instant::now() + wait;
            if wait > BURST_WAIT_MAX {
                let text = format!("the sessions of node {} must wait: {reason}", entry.sender);
                recorder.problems.lock().throttled = Some((until, text));
            }
            recorder.spool.queue.hold(entry, until);
            // The limit may be the one of the whole recorder.
            sleep(PAUSE_MIN).await;
            Ok(())
        }
        Err(error @ (UploadError::Off | UploadError::Later(_))) => {
            recorder.spool.queue.push(entry);
            Err(error.to_string())
        }
    }
}

/// Removes or moves the file of an entry, or queues the entry again.
async fn settle(
    recorder: &Recorder,
    entry: Entry,
    work: fn(&Spool, &Entry) -> io::Result<()>,
) -> Result<(), String> {
    on_disk(recorder, &entry, work).await.map_err(|error| {
        let text = format!("cannot remove {} from the spool: {error}", entry.file_name());
        recorder.spool.queue.push(entry);
        text
    })
}

async fn on_disk<T: Send + 'static>(
    recorder: &Recorder,
    entry: &Entry,
    work: fn(&Spool, &Entry) -> io::Result<T>,
) -> io::Result<T> {
    let spool = Arc::clone(&recorder.spool);
    let entry = entry.clone();
    blocking(move || work(&spool, &entry)).await
}
