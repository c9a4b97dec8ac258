//! Errors in the format of Tailscale's API.

use axum::Json;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::dry_run::DryRun;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::{ApiError, ErrorKind};

/// Body of an error response.
#[derive(Serialize, ToSchema)]
pub(crate) struct ErrorBody {
    /// Starts with the invalid part of the request, such as `body.tags: `, if there is one.
    message: String,
    /// HTTP status.
    status: u16,
    #[serde(rename = "dryRun", skip_serializing_if = "Option::is_none")]
    dry_run: Option<DryRun>,
}

/// Replaces the body of an error response. Clients ignore the status of a response whose body is
/// not JSON.
pub(crate) async fn render_error(response: Response) -> Response {
    let status = response.status();
    if !status.is_client_error() && !status.is_server_error() {
        return response;
    }
    let (mut parts, _) = response.into_parts();
    let error = parts.extensions.get::<ApiError>();
    let message = error.map_or_else(|| status.to_string(), ApiError::with_location);
    let dry_run = error.and_then(|error| error.dry_run.as_deref().cloned());
    parts.headers.remove(CONTENT_TYPE);
    parts.headers.remove(CONTENT_LENGTH);
    let status = status.as_u16();
    (parts, Json(ErrorBody { message, status, dry_run })).into_response()
}

/// Creates the error for a feature of Tailscale's service that this server lacks.
pub(super) fn unsupported(feature: &str) -> ApiError {
    let detail = format!("this server does not support {feature}");
    ApiError::new(ErrorKind::NotImplemented, detail)
}
