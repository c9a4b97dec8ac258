//! Responses with which a server refuses a request for the moment.

use std::time::Duration;

use anyhow::Error;
use http::StatusCode;
use http::header::RETRY_AFTER;
use http::response::Parts;

/// Longest `Retry-After` that the official client accepts, in seconds.
const RETRY_AFTER_MAX: u64 = 3600;

/// Response with status 429 or 503.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Overload {
    pub(super) text: String,
    /// Delay that replaces the client's backoff.
    pub(crate) retry_after: Option<Duration>,
}

/// Returns the error for an unexpected status, which is an [`Overload`] for 429 and 503.
pub(super) fn status_error(status: &str, text: String, retry_after: Option<Duration>) -> Error {
    match status {
        "429" | "503" => Overload { text, retry_after }.into(),
        _ => Error::msg(text),
    }
}

/// Returns the delay that the official client takes from a response. It reads `Retry-After` only
/// if a registration gets status 429 (`parseRateLimitError` in `control/controlclient/direct.go`).
pub(super) fn retry_after(path: &str, head: &Parts) -> Option<Duration> {
    if path != "/machine/register" || head.status != StatusCode::TOO_MANY_REQUESTS {
        return None;
    }
    let header = head.headers.get(RETRY_AFTER);
    Some(match header.and_then(|header| header.to_str().ok()?.parse().ok()) {
        Some(seconds @ 1..=RETRY_AFTER_MAX) => Duration::from_secs(seconds),
        Some(_) | None => Duration::from_secs_f64(rand::random_range(5.0..10.0)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_registration_with_status_429_waits_as_told() {
        let seconds = |path, status: u16, header: &str| {
            let response = http::Response::builder().status(status).header(RETRY_AFTER, header);
            let (head, ()) = response.body(()).unwrap().into_parts();
            retry_after(path, &head).map(|delay| delay.as_secs())
        };
        assert_eq!(seconds("/machine/register", 429, "2"), Some(2));
        assert!(seconds("/machine/register", 429, "0") >= Some(5));
        assert_eq!(seconds("/machine/register", 503, "2"), None);
        assert_eq!(seconds("/machine/map", 429, "2"), None);
    }
}
