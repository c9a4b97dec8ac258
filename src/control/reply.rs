//! Complete responses to requests inside a session.

use std::fmt::Display;
use std::time::Duration;

use axum::http::{HeaderValue, Response, StatusCode, header};
use bytes::Bytes;
use h2::server::SendResponse;
use hydrascale_net::retry_after::retry_after;
use serde::Serialize;

/// Maximum length of an error text in bytes. It may quote the request, and stays in memory until the
/// client reads it.
const TEXT_BYTES_MAX: usize = 512;

/// Returns the start of an error text that is sent and logged.
pub(super) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Response with a status and a short body.
#[derive(Debug)]
pub(super) struct Reply {
    status: StatusCode,
    content_type: Option<HeaderValue>,
    retry_after_s: Option<u64>,
    body: Bytes,
}

impl Reply {
    /// Creates a response without a body.
    pub(super) const fn empty(status: StatusCode) -> Self {
        Self { status, content_type: None, retry_after_s: None, body: Bytes::new() }
    }

    /// Creates a plain-text response.
    pub(super) fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            content_type: Some(HeaderValue::from_static("text/plain; charset=utf-8")),
            body: Bytes::copy_from_slice(shortened(&text.into()).as_bytes()),
            ..Self::empty(status)
        }
    }

    /// Creates a response with status 200 and a protocol message.
    pub(super) fn json(message: &impl Serialize) -> Self {
        match serde_json::to_vec(message) {
            Ok(json) => Self {
                content_type: Some(HeaderValue::from_static("application/json")),
                body: Bytes::from(json),
                ..Self::empty(StatusCode::OK)
            },
            Err(error) => {
                tracing::error!(%error, "cannot encode the response");
                Self::empty(StatusCode::INTERNAL_SERVER_ERROR)
            }
        }
    }

    /// Creates a response with the frames of a map.
    pub(super) fn frames(body: Bytes) -> Self {
        Self { body, ..Self::empty(StatusCode::OK) }
    }

    /// Returns true if the response says that the requested thing does not exist.
    pub(super) fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
    }

    /// Creates the response to a request with an invalid field.
    pub(super) fn bad_field(field: &str, problem: impl Display) -> Self {
        Self::text(StatusCode::BAD_REQUEST, format!("{field}: {problem}"))
    }

    /// Creates the response to a request that the node may not make.
    pub(super) fn forbidden(reason: impl Display) -> Self {
        Self::text(StatusCode::FORBIDDEN, reason.to_string())
    }

    /// Creates the response while the cluster accepts no writes, without `Retry-After`: an election
    /// is short.
    pub(super) fn unavailable(reason: impl Display) -> Self {
        Self::text(StatusCode::SERVICE_UNAVAILABLE, reason.to_string())
    }

    /// Creates the response to a request above a rate limit; the next one is allowed after
    /// `wait_s` seconds.
    pub(super) fn too_many(text: &str, wait_s: u32) -> Self {
        Self::text(StatusCode::TOO_MANY_REQUESTS, text).with_retry_after(wait_s)
    }

    /// Adds a `Retry-After` of `wait_s` seconds and a random part.
    pub(super) fn with_retry_after(self, wait_s: u32) -> Self {
        let wait = Duration::from_secs(wait_s.into());
        Self { retry_after_s: Some(retry_after(wait, rand::random())), ..self }
    }

    /// Returns the reason of a refusal; `None` for a success.
    pub(super) fn refusal(&self) -> Option<&str> {
        let is_refusal = self.status.is_client_error() || self.status.is_server_error();
        is_refusal.then(|| std::str::from_utf8(&self.body).unwrap_or_default())
    }

    /// Returns the status.
    pub(super) const fn status(&self) -> StatusCode {
        self.status
    }

    /// Sends the response; the client may have disconnected.
    pub(super) fn send(self, respond: &mut SendResponse<Bytes>) -> Result<(), h2::Error> {
        let mut head = Response::new(());
        *head.status_mut() = self.status;
        if let Some(content_type) = self.content_type {
            head.headers_mut().insert(header::CONTENT_TYPE, content_type);
        }
        if let Some(seconds) = self.retry_after_s {
            head.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        head.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from(self.body.len()));
        let mut stream = respond.send_response(head, self.body.is_empty())?;
        if !self.body.is_empty() {
            stream.send_data(self.body, true)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_above_the_rate_do_not_return_together() {
        let delay = || Reply::too_many("", 1).retry_after_s.unwrap();
        let first = delay();
        assert!((0..100).any(|_| delay() != first));
    }
}
