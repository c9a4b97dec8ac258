//! Download of the tailnet's state as a backup file.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};

use crate::body::RawBody;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;
use hydrascale_api_types::NoBody;

/// Streams a backup of the state that this replica has applied at a moment after the request
/// arrived; with `?consistency=stale` also without a leader. If the backup fails, the body is cut
/// off.
pub(super) async fn get(call: Call, _: Path<0>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let bytes = call.operations()?.backup()?;
    tracing::info!("streaming backup to client");
    let kind = [(CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, Body::from_stream(bytes)).into_response())
}
