//! Errors in the format of Tailscale's API.

use axum::Json;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::error::{ApiError, ErrorKind};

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
    parts.headers.remove(CONTENT_TYPE);
    parts.headers.remove(CONTENT_LENGTH);
    let body = json!({"message": message, "status": status.as_u16()});
    (parts, Json(body)).into_response()
}

/// Creates the error for a feature of Tailscale's service that this server lacks.
pub(super) fn unsupported(feature: &str) -> ApiError {
    let detail = format!("this server does not support {feature}");
    ApiError::new(ErrorKind::NotImplemented, detail)
}
