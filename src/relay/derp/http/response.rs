//! HTTP response and its encoding.

use std::borrow::Cow;
use std::fmt::Write;

use axum::http::StatusCode;
use axum::response::{AppendHeaders, IntoResponse};

use super::head::HeadError;

/// HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    status: &'static str,
    headers: Vec<(&'static str, Cow<'static, str>)>,
    /// Body; `None` for statuses without a body, which also omit `Content-Length`.
    body: Option<Cow<'static, str>>,
}

impl Response {
    /// Creates a response with a body, which may be empty.
    pub(super) fn new(status: &'static str, body: impl Into<Cow<'static, str>>) -> Self {
        Self { status, headers: Vec::new(), body: Some(body.into()) }
    }

    /// Creates a response with a status that has no body.
    pub(super) fn bodiless(status: &'static str) -> Self {
        Self { status, headers: Vec::new(), body: None }
    }

    /// Creates a plain text response; `text` ends with a line feed.
    pub(super) fn text(status: &'static str, text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(status, text).with("Content-Type", "text/plain; charset=utf-8")
    }

    /// Creates the response to a malformed request.
    pub(super) fn bad_request(error: &HeadError) -> Self {
        Self::text("400 Bad Request", format!("{error}\n"))
    }

    /// Creates the response to a method that the path does not support.
    pub(super) fn method_not_allowed() -> Self {
        Self::text("405 Method Not Allowed", "use GET or HEAD\n").with("Allow", "GET, HEAD")
    }

    /// Adds a header.
    pub(super) fn with(mut self, name: &'static str, value: impl Into<Cow<'static, str>>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Adds `Connection: close`.
    pub(super) fn closing(self) -> Self {
        if self.is_closing() { self } else { self.with("Connection", "close") }
    }

    /// Returns true if the connection closes after this response.
    pub(super) fn is_closing(&self) -> bool {
        self.headers.iter().any(|(name, value)| *name == "Connection" && value == "close")
    }

    /// Encodes the response; without the body if the request was a HEAD.
    pub(super) fn encode(&self, with_body: bool) -> Vec<u8> {
        let mut wire = format!("HTTP/1.1 {}\r\n", self.status);
        for (name, value) in &self.headers {
            push_header(&mut wire, name, value);
        }
        if let Some(body) = &self.body {
            push_header(&mut wire, "Content-Length", &body.len().to_string());
        }
        wire.push_str("\r\n");
        if let (Some(body), true) = (&self.body, with_body) {
            wire.push_str(body);
        }
        wire.into_bytes()
    }
}

impl IntoResponse for Response {
    fn into_response(self) -> axum::response::Response {
        let code = self.status.split(' ').next().unwrap_or_default();
        let status = code.parse().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let headers = self.headers.into_iter();
        let headers = AppendHeaders(headers.map(|(name, value)| (name, value.into_owned())));
        let body = axum::body::Body::from(self.body.unwrap_or_default());
        (status, headers, body).into_response()
    }
}

fn push_header(wire: &mut String, name: &str, value: &str) {
    debug_assert!(!value.contains(['\r', '\n']), "{name} would break the head");
    let _ = write!(wire, "{name}: {value}\r\n"); // writing to a string never fails
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_requests_get_the_length_but_not_the_body() {
        let response = Response::text("200 OK", "four").closing().closing();
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; charset=utf-8\r\n\
                    Connection: close\r\nContent-Length: 4\r\n\r\n";
        assert_eq!(response.encode(false), head.as_bytes());
        assert_eq!(response.encode(true), [head.as_bytes(), b"four"].concat());
        assert_eq!(
            Response::bodiless("204 No Content").encode(true),
            b"HTTP/1.1 204 No Content\r\n\r\n"
        );
    }
}
