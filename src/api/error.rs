//! Mapping of errors to HTTP status and gRPC code, as in headscale.
//!
//! The body has the fields of both generations of headscale's API: RFC 7807 (`title status detail
//! errors`) and grpc-gateway (`code message details`).

use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use hydrascale_api_types::dry_run::DryRun;
use hydrascale_cluster::{ProposeError, ReadError};
use hydrascale_net::retry_after::retry_after;
use hydrascale_proto::state::v1::{Refusal, RefusalCode};
use hydrascale_types::ReplicaNames;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// Result of a handler.
pub(super) type ApiResult<T> = Result<T, ApiError>;

/// Kind of an API error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    /// The request contains an invalid value.
    BadRequest,
    /// The API key is missing or invalid.
    Unauthorized,
    /// The caller lacks a permission.
    Forbidden,
    /// The object does not exist.
    NotFound,
    /// The route exists, but does not support the method.
    MethodNotAllowed,
    /// The object already exists, or belongs to another owner.
    Conflict,
    /// `If-Match` or `If-Effects` is outdated.
    PreconditionFailed,
    /// The body is larger than allowed.
    TooLarge,
    /// A limit was reached; the request can be retried.
    TooManyRequests,
    /// An internal error occurred.
    Internal,
    /// This server lacks the feature.
    NotImplemented,
    /// A client or its replica did not execute a request.
    BadGateway,
    /// There is no leader at the moment; the request can be retried.
    Unavailable,
    /// The change may or may not have been made.
    OutcomeUnknown,
}

impl ErrorKind {
    /// HTTP status and gRPC code (`google.rpc.Code`).
    const fn codes(self) -> (StatusCode, u8) {
        match self {
            Self::BadRequest => (StatusCode::BAD_REQUEST, 3),
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, 16),
            Self::Forbidden => (StatusCode::FORBIDDEN, 7),
            Self::NotFound => (StatusCode::NOT_FOUND, 5),
            Self::MethodNotAllowed => (StatusCode::METHOD_NOT_ALLOWED, 12),
            Self::Conflict => (StatusCode::CONFLICT, 6),
            Self::PreconditionFailed => (StatusCode::PRECONDITION_FAILED, 9),
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, 8),
            Self::TooManyRequests => (StatusCode::TOO_MANY_REQUESTS, 8),
            Self::Internal => (StatusCode::INTERNAL_SERVER_ERROR, 2),
            Self::NotImplemented => (StatusCode::NOT_IMPLEMENTED, 12),
            Self::BadGateway => (StatusCode::BAD_GATEWAY, 2),
            Self::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, 14),
            Self::OutcomeUnknown => (StatusCode::GATEWAY_TIMEOUT, 4),
        }
    }
}

/// Error response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub(super) struct ApiError {
    kind: ErrorKind,
    detail: String,
    location: Option<String>,
    /// True if the values are valid, but the state forbids the change.
    is_precondition: bool,
    /// True if the audit log gets the text: no address is left, or a valid name is taken.
    has_safe_text: bool,
    /// Target of the audit record, for a request whose path names none.
    pub(super) audit_target: Option<String>,
    /// New effects of a request whose fingerprint is outdated.
    pub(super) dry_run: Option<Box<DryRun>>,
    /// Members of a cluster that has no quorum, if the caller may see them.
    pub(super) replicas: Box<[ReplicaState]>,
}

impl ApiError {
    pub(super) const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Creates an error; `detail` names the input and the remedy.
    pub(super) fn new(kind: ErrorKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            detail: detail.into(),
            location: None,
            is_precondition: false,
            has_safe_text: false,
            audit_target: None,
            dry_run: None,
            replicas: Box::default(),
        }
    }

    pub(super) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(ErrorKind::BadRequest, detail)
    }

    pub(super) fn not_found(detail: impl Into<String>) -> Self {
        Self::new(ErrorKind::NotFound, detail)
    }

    /// Sets the invalid part of the request (`body.user`, `path.id`).
    pub(super) fn at(mut self, location: impl Into<String>) -> Self {
        self.location = Some(location.into());
        self
    }

    /// Starts the text with its context, and drops the location, which belongs to another request.
    pub(super) fn about(self, context: &str) -> Self {
        Self { detail: format!("{context}: {}", self.detail), location: None, ..self }
    }

    pub(super) fn with_dry_run(self, dry_run: DryRun) -> Self {
        Self { dry_run: Some(Box::new(dry_run)), ..self }
    }

    /// Replaces the replica IDs in the text with names.
    pub(super) fn with_names(mut self, names: &ReplicaNames) -> Self {
        self.detail = names.apply(&self.detail);
        self
    }

    /// Returns the text, preceded by the invalid part of the request if that is known.
    pub(super) fn with_location(&self) -> String {
        match &self.location {
            Some(location) => format!("{location}: {self}"),
            None => self.to_string(),
        }
    }

    /// Returns true if the error is about an invalid value, but does not name its field.
    pub(super) fn lacks_field(&self) -> bool {
        self.kind == ErrorKind::BadRequest && self.location.is_none() && !self.is_precondition
    }

    /// Lets the audit log have the text of a conflict, which must repeat only validated input.
    pub(super) fn audit_conflict(mut self) -> Self {
        self.has_safe_text |= self.kind == ErrorKind::Conflict;
        self
    }

    /// Sets the target of the refusal's audit record, which must repeat only validated input.
    pub(super) fn with_audit_target(self, target: &str) -> Self {
        Self { audit_target: Some(target.to_owned()), ..self }
    }

    /// Returns the first line of the text, without the list that may follow it.
    pub(super) fn summary(&self) -> &str {
        self.detail.lines().next().unwrap_or_default()
    }

    /// Returns true if the audit log gets the text, which repeats no input of the request.
    pub(super) fn is_audited_with_text(&self) -> bool {
        self.kind == ErrorKind::Forbidden || self.has_safe_text
    }

    /// Logs the error of a handler. Texts about invalid requests are omitted: they repeat the
    /// input, which may be a secret.
    pub(super) fn log(&self, caller: &str) {
        let (status, _) = self.kind.codes();
        if self.kind == ErrorKind::Internal {
            tracing::error!(caller, error = %self.detail, "api request failed");
        } else if status.is_server_error() {
            tracing::info!(caller, reason = %self.detail, "api request refused");
        } else {
            tracing::info!(caller, reason = %status, field = self.location, "api request refused");
        }
    }

    /// Changes the kind `from` to `to`, where headscale's status differs.
    pub(super) fn with_kind(mut self, from: ErrorKind, to: ErrorKind) -> Self {
        if self.kind == from {
            self.kind = to;
        }
        self
    }
}

/// Starts of the names of the refusals by the rules on rights that have another code than `Forbidden`.
/// Their texts repeat only input that is validated.
const SAFE_REASONS: [&str; 8] = [
    "address_in_use",
    "address_of_service",
    "federated_identity_open",
    "label_reserved_",
    "leftover_undecided",
    "lifetime_too_long",
    "service_name_reserved",
    "tag_retired",
];

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal.code() {
            RefusalCode::NotFound | RefusalCode::LoginNotFound => ErrorKind::NotFound,
            RefusalCode::AlreadyExists
            | RefusalCode::MachineMismatch
            | RefusalCode::AddressesExhausted => ErrorKind::Conflict,
            RefusalCode::Forbidden | RefusalCode::NodeLimit => ErrorKind::Forbidden,
            RefusalCode::Invalid
            | RefusalCode::Precondition
            | RefusalCode::AuthKeyInvalid
            | RefusalCode::AuthKeyExpired
            | RefusalCode::AuthKeyUsed
            | RefusalCode::AuthKeyRevoked
            | RefusalCode::NodeExpired
            | RefusalCode::LoginRejected => ErrorKind::BadRequest,
            RefusalCode::Unspecified => ErrorKind::Internal,
        };
        Self {
            is_precondition: refusal.code() == RefusalCode::Precondition,
            has_safe_text: refusal.code() == RefusalCode::AddressesExhausted
                || SAFE_REASONS.iter().any(|reason| refusal.reason.starts_with(reason)),
            ..Self::new(kind, refusal.message)
        }
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Refused(refusal) => refusal.into(),
            ProposeError::Unavailable { .. } => {
                Self::new(ErrorKind::Unavailable, error.to_string())
            }
            ProposeError::Unknown { .. } => Self::new(ErrorKind::OutcomeUnknown, error.to_string()),
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        Self::new(ErrorKind::Unavailable, error.to_string())
    }
}

/// Body of an error response.
#[derive(Serialize, ToSchema)]
pub(super) struct Problem {
    title: &'static str,
    status: u16,
    detail: String,
    errors: Vec<ErrorDetail>,
    code: u8,
    message: String,
    details: [Value; 0],
    #[serde(rename = "dryRun", skip_serializing_if = "Option::is_none")]
    dry_run: Option<DryRun>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    replicas: Vec<ReplicaState>,
}

/// Cluster member, as seen by a replica that has no quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct ReplicaState {
    pub(super) name: String,
    pub(super) voter: bool,
    pub(super) reachable: bool,
    /// True for the replica that sent the response.
    pub(super) local: bool,
}

#[derive(Serialize, ToSchema)]
#[schema(as = InvalidField)]
struct ErrorDetail {
    message: String,
    location: String,
}

/// Time after which a client may retry: an election takes about a second.
const ELECTION: Duration = Duration::from_secs(1);

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, code) = self.kind.codes();
        let for_the_log = Extension(self.clone());
        let errors = self
            .location
            .map(|location| ErrorDetail { message: self.detail.clone(), location })
            .into_iter()
            .collect();
        let problem = Problem {
            title: status.canonical_reason().unwrap_or("Error"),
            status: status.as_u16(),
            message: self.detail.clone(),
            detail: self.detail,
            errors,
            code,
            details: [],
            dry_run: self.dry_run.map(|dry_run| *dry_run),
            replicas: self.replicas.into_vec(),
        };
        let mut response = (status, for_the_log, Json(problem)).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if matches!(self.kind, ErrorKind::Unavailable | ErrorKind::TooManyRequests) {
            let seconds = retry_after(ELECTION, rand::random());
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.kind == ErrorKind::Unavailable {
            // A TCP balancer can choose another replica only for a new connection.
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

pub(super) fn no_such_route() -> ApiError {
    ApiError::not_found("there is no such API route; see the API documentation")
}

/// Returns the error for a path that matches no route. Clients take [`no_such_route`] for a sign of
/// an old server, so an empty value gets its own text.
pub(super) fn no_route_for(path: &str) -> ApiError {
    if path.split('/').skip(2).any(str::is_empty) {
        return ApiError::not_found(
            "a name or an ID in the request is empty: give a value, or remove the extra slash \
             from the path",
        );
    }
    no_such_route()
}

pub(super) fn method_not_allowed() -> ApiError {
    ApiError::new(ErrorKind::MethodNotAllowed, "this API route does not support the method")
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn body(error: ApiError) -> (Response<()>, Value) {
        let (parts, body) = error.into_response().into_parts();
        let bytes = axum::body::to_bytes(body, 4096).await.unwrap();
        (Response::from_parts(parts, ()), serde_json::from_slice(&bytes).unwrap())
    }

    #[tokio::test]
    async fn a_refusal_becomes_a_problem_that_both_generations_read() {
        let refusal = Refusal {
            code: RefusalCode::NotFound.into(),
            message: "no node 7".into(),
            ..Refusal::default()
        };
        let (response, body) = body(refusal.into()).await;
        assert_eq!(response.status(), 404);
        assert_eq!(response.headers()[CONTENT_TYPE], "application/problem+json");
        assert_eq!(
            body,
            serde_json::json!({
                "title": "Not Found", "status": 404, "detail": "no node 7", "errors": [],
                "code": 5, "message": "no node 7", "details": [],
            })
        );
    }

    #[tokio::test]
    async fn a_missing_leader_asks_to_try_again() {
        let error = ProposeError::Unavailable { reason: "there is no leader".into() };
        let (response, body) = body(error.into()).await;
        assert_eq!(response.status(), 503);
        let seconds: u64 = response.headers()[RETRY_AFTER].to_str().unwrap().parse().unwrap();
        assert!((1..=5).contains(&seconds), "{seconds}");
        assert_eq!(body["code"], 14);
    }

    #[test]
    fn callers_that_were_refused_together_do_not_return_together() {
        let delay = || {
            let response = ApiError::new(ErrorKind::Unavailable, "").into_response();
            response.headers()[RETRY_AFTER].clone()
        };
        let first = delay();
        assert!((0..100).any(|_| delay() != first));
    }
}
