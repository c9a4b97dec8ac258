//! Routes that read the archive of connections and sessions.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::NoBody;
use hydrascale_api_types::archive::{
    self as endpoints, ArchiveStatus, Connections, RecordingDetails, RecordingList,
};
use hydrascale_archive::{ConnectionFilter, Error, NodeFilter, RecordingFilter, UserFilter};
use hydrascale_policy::explain::Observations;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_types::Timestamp;

use super::access::time_of;
use crate::body::RawBody;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

const DEFAULT_PERIOD: Duration = Duration::from_hours(7 * 24);
const DEFAULT_LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_ARCHIVE, status)
        .serve(endpoints::LIST_CONNECTIONS, connections)
        .serve(endpoints::LIST_RECORDINGS, recordings)
        .serve(endpoints::GET_RECORDING, recording)
        .serve_raw(endpoints::PLAY_RECORDING, play)
}

impl From<Error> for ApiError {
    /// The administrators of an additional tailnet learn nothing about the bucket or the replicas.
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::Name(_) | Error::TooLarge(_) => Self::bad_request(detail).at("query"),
            Error::NoRecording(_) => Self::not_found(detail),
            Error::Altered { .. } => Self::new(ErrorKind::Conflict, detail).audit_conflict(),
            Error::Changed | Error::Key(_) => Self::new(ErrorKind::Unavailable, detail),
            Error::Bucket(_)
            | Error::Disk(_)
            | Error::Io(_)
            | Error::Replica(_)
            | Error::Quota(_)
            | Error::DiskFull
            | Error::Encryption(_)
            | Error::Damaged(_) => {
                tracing::warn!(error = detail, "cannot read the archive");
                Self::new(
                    ErrorKind::Unavailable,
                    "the archive cannot be read; the replica's log has the cause",
                )
            }
        }
    }
}

/// Returns what the agents have seen; `None` while connection logs are off.
pub(super) async fn observations(call: &Call) -> ApiResult<Option<Arc<Observations>>> {
    if !call.state().settings().is_some_and(|settings| settings.connection_logs) {
        return Ok(None);
    }
    // Without the archive every use is unknown, which must not prevent a report.
    let seen = Box::pin(call.archive()?.observations()).await;
    Ok(Some(Arc::new(
        seen.inspect_err(|error| tracing::warn!(%error, "cannot read the archive"))
            .unwrap_or_default(),
    )))
}

async fn status(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ArchiveStatus> {
    Ok(Box::pin(call.archive()?.status()).await?)
}

async fn connections(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Connections> {
    let params = call.params()?;
    let period = period(&call, DEFAULT_PERIOD)?;
    let mut filter =
        ConnectionFilter::new(&call.state(), params.text("to"), params.text("proto"), period)?;
    filter.user = user(&call)?;
    filter.from = node(&call, "from")?;
    Ok(Box::pin(call.archive()?.connections(filter)).await?)
}

async fn recordings(call: Call, _: Path<0>, _: NoBody) -> ApiResult<RecordingList> {
    let params = call.params()?;
    let limit = params.parsed("limit", "a whole number")?.unwrap_or(DEFAULT_LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(
            ApiError::bad_request(format!("the limit must be 1 to {LIMIT_MAX}")).at("query.limit")
        );
    }
    let filter = RecordingFilter {
        server: node(&call, "server")?,
        local_user: params.text("localUser").map(|name| name.trim().to_owned()),
        user: user(&call)?,
        from: node(&call, "from")?,
        period: period(&call, Duration::from_millis(call.now().unix_ms().unsigned_abs()))?,
        limit,
    };
    Ok(Box::pin(call.archive()?.recordings(&filter, can_watch(&call))).await?)
}

async fn recording(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<RecordingDetails> {
    Ok(Box::pin(call.archive()?.recording(&id, can_watch(&call))).await?)
}

async fn play(call: Call, [id]: Path<1>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let cast = Box::pin(call.archive()?.cast(&id)).await?;
    call.record_read().await?;
    Ok(([(CONTENT_TYPE, "application/x-asciicast"), (CACHE_CONTROL, "no-store")], cast)
        .into_response())
}

fn can_watch(call: &Call) -> bool {
    call.caller().rights().covers(Rights::read(Area::Recordings))
}

fn period(call: &Call, default: Duration) -> ApiResult<[Timestamp; 2]> {
    let until = time_of(call, "until")?.map_or_else(|| call.now(), |until| until.min(call.now()));
    let since = time_of(call, "since")?.unwrap_or_else(|| until.saturating_sub(default));
    if since > until {
        let detail = "the period must start before its end, and not in the future";
        return Err(ApiError::bad_request(detail).at("query.since"));
    }
    Ok([since, until])
}

fn user(call: &Call) -> ApiResult<Option<UserFilter>> {
    Ok(call.params()?.text("user").map(|text| UserFilter::new(&call.state(), text)).transpose()?)
}

fn node(call: &Call, name: &str) -> ApiResult<Option<NodeFilter>> {
    Ok(call.params()?.text(name).map(|text| NodeFilter::new(&call.state(), text)).transpose()?)
}
