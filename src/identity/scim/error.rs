//! Errors and their responses (RFC 7644, section 3.12).

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hydrascale_cluster::{ProposeError, ReadError};
use hydrascale_net::retry_after::retry_after;
use hydrascale_proto::state::v1::RefusalCode;
use serde::Serialize;
use serde_json::json;

use super::limits::Limit;

/// Reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScimError {
    #[error("the bearer token must be the content of scim.token_path of exactly one provider")]
    Token,
    #[error("{0}")]
    Syntax(String),
    #[error("{0}")]
    Value(String),
    #[error("{0}")]
    Filter(String),
    #[error("{0}")]
    Path(String),
    #[error("{0}")]
    NoTarget(&'static str),
    #[error("{0} cannot be removed; replace its value")]
    Required(&'static str),
    #[error("{0}")]
    Uniqueness(String),
    #[error("{0}")]
    NotFound(String),
    #[error("this endpoint does not support the method")]
    Method,
    #[error("{0} is not supported; see /ServiceProviderConfig")]
    Unsupported(&'static str),
    #[error("{1}")]
    Limit(Limit, String),
    #[error("{0}")]
    Unavailable(String),
}

impl ScimError {
    /// Returns the status and the `scimType`.
    pub(super) const fn kind(&self) -> (StatusCode, Option<&'static str>) {
        match self {
            Self::Token => (StatusCode::UNAUTHORIZED, None),
            Self::Limit(Limit::Body, _) => (StatusCode::PAYLOAD_TOO_LARGE, None),
            Self::Limit(Limit::Time, _) | Self::Unavailable(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, None)
            }
            Self::Syntax(_) => (StatusCode::BAD_REQUEST, Some("invalidSyntax")),
            Self::Value(_) | Self::Limit(..) => (StatusCode::BAD_REQUEST, Some("invalidValue")),
            Self::Filter(_) => (StatusCode::BAD_REQUEST, Some("invalidFilter")),
            Self::Path(_) => (StatusCode::BAD_REQUEST, Some("invalidPath")),
            Self::NoTarget(_) => (StatusCode::BAD_REQUEST, Some("noTarget")),
            Self::Required(_) => (StatusCode::BAD_REQUEST, Some("mutability")),
            Self::Uniqueness(_) => (StatusCode::CONFLICT, Some("uniqueness")),
            Self::NotFound(_) => (StatusCode::NOT_FOUND, None),
            Self::Method => (StatusCode::METHOD_NOT_ALLOWED, None),
            Self::Unsupported(_) => (StatusCode::NOT_IMPLEMENTED, None),
        }
    }

    pub(super) fn not_found(kind: &str, name: &str) -> Self {
        Self::NotFound(format!("{kind} \"{name:.100}\" not found"))
    }
}

impl From<ReadError> for ScimError {
    fn from(error: ReadError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<ProposeError> for ScimError {
    fn from(error: ProposeError) -> Self {
        let detail = error.to_string();
        let is = |code| matches!(&error, ProposeError::Refused(refusal) if refusal.code() == code);
        if is(RefusalCode::NotFound) {
            Self::NotFound(detail)
        } else if is(RefusalCode::AlreadyExists) {
            Self::Uniqueness(detail)
        } else if is(RefusalCode::Invalid) {
            Self::Limit(Limit::State, detail)
        } else {
            Self::Unavailable(detail)
        }
    }
}

impl IntoResponse for ScimError {
    fn into_response(self) -> Response {
        let (status, scim_type) = self.kind();
        let mut body = json!({
            "schemas": ["urn:ietf:params:scim:api:messages:2.0:Error"],
            "status": status.as_str(),
            "detail": self.to_string(),
        });
        if let Some(scim_type) = scim_type {
            body["scimType"] = scim_type.into();
        }
        let mut response = respond(status, &body);
        let headers = response.headers_mut();
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        } else if status == StatusCode::SERVICE_UNAVAILABLE {
            let seconds = retry_after(Duration::from_secs(1), rand::random());
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}

/// Returns a response with the media type of SCIM.
pub(super) fn respond(status: StatusCode, body: &impl Serialize) -> Response {
    let media_type = [(header::CONTENT_TYPE, "application/scim+json")];
    (status, media_type, Json(body)).into_response()
}
