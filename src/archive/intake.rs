//! Routes at which agents and recorders upload. [`hydrascale_types::uploads`] has the protocol.

mod batches;
mod limits;
mod recordings;
pub(crate) mod reports;
mod sender;

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State as AxumState};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use hydrascale_cluster::{Cluster, ProposeError, ReadError};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_state::State;
use hydrascale_types::uploads::{CONNECTIONS_PATH, RECORDINGS_PATH};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use self::batches::Pending;
use self::limits::Limits;
use crate::{Archive, Error, TailnetArchive};

/// Time in which the body of an upload must arrive; less than the server allows for any request.
const BODY_TIMEOUT: Duration = Duration::from_secs(40);
/// Number of uploads of a tailnet that are decoded at a time, which bounds their memory.
const DECODERS_MAX: usize = 2;
/// Number of reports that can wait for the next write.
const PENDING_MAX: usize = 4096;

/// Receiver of the uploads of one tailnet.
pub struct Intake {
    archive: Archive,
    cluster: Cluster,
    limits: Limits,
    decoders: Semaphore,
    pending: mpsc::Sender<Pending>,
}

/// Response to an upload that was not stored.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
    wait: Option<Duration>,
}

impl Refusal {
    fn new(status: StatusCode, reason: impl ToString) -> Self {
        Self { status, reason: reason.to_string(), wait: None }
    }

    fn invalid(reason: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    fn later(reason: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }

    fn throttled(reason: &str, wait: Duration) -> Self {
        Self { wait: Some(wait), ..Self::new(StatusCode::TOO_MANY_REQUESTS, reason) }
    }
}

impl From<Error> for Refusal {
    /// Only the operator learns about the bucket and the replicas, from the log and from an alarm.
    fn from(error: Error) -> Self {
        if matches!(error, Error::Quota(_) | Error::DiskFull) {
            return Self::new(StatusCode::INSUFFICIENT_STORAGE, error);
        }
        tracing::warn!(%error, "cannot store an upload");
        Self::later("the archive cannot be written; see `hydrascale status`")
    }
}

impl From<ReadError> for Refusal {
    fn from(_: ReadError) -> Self {
        Self::later("the cluster has no leader")
    }
}

impl From<ProposeError> for Refusal {
    fn from(_: ProposeError) -> Self {
        Self::later("the audit log cannot be written")
    }
}

impl Intake {
    /// Returns the receiver, and the task that writes its reports, which never returns.
    pub fn new(archive: Archive, cluster: Cluster) -> (Arc<Self>, impl Future<Output = ()>) {
        let (pending, queue) = mpsc::channel(PENDING_MAX);
        let decoders = Semaphore::new(DECODERS_MAX);
        let intake =
            Arc::new(Self { archive, cluster, limits: Limits::default(), decoders, pending });
        (Arc::clone(&intake), intake.write_batches(queue))
    }

    /// Returns the routes below the tailnet's URL.
    pub fn router(self: &Arc<Self>) -> Router {
        let reports = async |AxumState(intake): AxumState<Arc<Self>>, request: Request| {
            intake.respond(Box::pin(intake.take_reports(request)).await.map(Json))
        };
        let recording = async |AxumState(intake): AxumState<Arc<Self>>, request: Request| {
            intake.respond(Box::pin(intake.take_recording(request)).await.map(Json))
        };
        Router::new()
            .route(CONNECTIONS_PATH, post(reports))
            .route(RECORDINGS_PATH, post(recording))
            .with_state(Arc::clone(self))
    }

    fn respond(&self, result: Result<impl IntoResponse, Refusal>) -> Response {
        result.map_or_else(
            |Refusal { status, reason, wait }| {
                tracing::debug!(%status, reason, "upload refused");
                self.archive.metrics().refusals.inc();
                let retry = wait.map(|wait| [(header::RETRY_AFTER, wait.as_secs() + 1)]);
                (status, retry, reason).into_response()
            },
            IntoResponse::into_response,
        )
    }

    fn open(&self, state: Arc<State>) -> Result<TailnetArchive, Error> {
        self.archive.open(state, &self.cluster.running_time(), self.cluster.now())
    }

    /// Reads a body within its limits before and after decompression, and passes it to `decode` on a
    /// blocking thread.
    async fn decode<T: Send + 'static>(
        &self,
        body: Body,
        [compressed_max, bytes_max]: [usize; 2],
        decode: impl FnOnce(Vec<u8>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let too_large = |bytes: usize| {
            Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body has more than {bytes} bytes"),
            )
        };
        let compressed = match timeout(BODY_TIMEOUT, to_bytes(body, compressed_max)).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(error)) if hydrascale_runtime::chain(&error).contains("length limit") => {
                return Err(too_large(compressed_max));
            }
            Ok(Err(_)) | Err(_) => return Err(Refusal::later("the body has not arrived")),
        };
        let _turn = self.decoders.acquire().await;
        let work = move || {
            let mut content = Vec::new();
            zstd::Decoder::new(&compressed[..])
                .and_then(|decoder| decoder.take(bytes_max as u64 + 1).read_to_end(&mut content))
                .map_err(|error| {
                    Refusal::invalid(format!("the body is not compressed with zstd: {error}"))
                })?;
            if content.len() > bytes_max { Err(too_large(bytes_max)) } else { decode(content) }
        };
        spawn_blocking(work).await.map_err(Error::from)?
    }
}
