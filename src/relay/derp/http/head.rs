//! Request head, reduced to the fields that the routes use.

use crate::derp::limits::{HTTP_HEAD_BYTES_MAX, HTTP_HEADERS_MAX};

/// Supported WebSocket version (RFC 6455 §4.1).
const WEBSOCKET_VERSION: &str = "13";

/// Header of a probe's request, and of its response, where it contains the relay's identity.
pub(crate) const PROBE_HEADER: &str = "hydrascale-probe";

/// Errors of the request parser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeadError {
    /// The request is not valid HTTP/1.
    #[error("malformed request head: {0}")]
    Malformed(#[from] httparse::Error),
    /// The head exceeds the limit.
    #[error("request head is longer than {HTTP_HEAD_BYTES_MAX} bytes")]
    TooLong,
}

/// Parsed request head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestHead {
    /// Method as sent; methods are case-sensitive.
    pub(super) method: String,
    /// Path without scheme, authority and query.
    pub(super) path: String,
    /// Query without the question mark; empty if there is none.
    pub(super) query: String,
    /// `Upgrade`, in lower case.
    pub(super) upgrade: String,
    /// `Sec-WebSocket-Protocol`, in lower case.
    pub(super) websocket_protocols: String,
    /// `Sec-WebSocket-Key`; `None` unless the request asks for the supported version.
    pub(super) websocket_key: Option<String>,
    /// True for `Derp-Fast-Start: 1`: the client knows the relay's key and does not wait for a
    /// response.
    pub(super) fast_start: bool,
    /// True if the request only checks that an upgrade works.
    pub(super) is_probe: bool,
    /// `X-Tailscale-Challenge`.
    pub(super) challenge: String,
    /// True if the connection can be used for another request.
    pub(super) keep_alive: bool,
}

impl RequestHead {
    /// Parses the head at the start of `buf` and returns it with its length; `None` while it is
    /// incomplete.
    ///
    /// # Errors
    /// See [`HeadError`].
    pub(super) fn parse(buf: &[u8]) -> Result<Option<(Self, usize)>, HeadError> {
        let mut headers = [httparse::EMPTY_HEADER; HTTP_HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(len) = request.parse(buf)? else {
            return Ok(None);
        };
        if len > HTTP_HEAD_BYTES_MAX {
            return Err(HeadError::TooLong);
        }
        let (path, query) = split_target(request.path.unwrap_or_default());
        let mut head = Self {
            method: request.method.unwrap_or_default().to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            keep_alive: request.version == Some(1),
            ..Self::default()
        };
        head.take_headers(request.headers.iter().map(|header| (header.name, header.value)));
        Ok(Some((head, len)))
    }

    /// Returns the head of a request that hyper has parsed. hyper always sends a response, so a fast
    /// start is an ordinary upgrade; clients request none without the relay's meta certificate.
    pub(crate) fn of<B>(request: &hyper::Request<B>) -> Self {
        let mut head = Self {
            method: request.method().to_string(),
            path: request.uri().path().to_owned(),
            ..Self::default()
        };
        let headers = request.headers().iter();
        head.take_headers(headers.map(|(name, value)| (name.as_str(), value.as_bytes())));
        head.fast_start = false;
        head
    }

    fn take_headers<'a>(&mut self, headers: impl Iterator<Item = (&'a str, &'a [u8])>) {
        let mut has_body = false;
        let mut websocket_version = String::new();
        for (name, value) in headers {
            let value = String::from_utf8_lossy(value);
            has_body |= self.take_header(name, value.trim());
            if name.eq_ignore_ascii_case("sec-websocket-version") {
                value.trim().clone_into(&mut websocket_version);
            }
        }
        if websocket_version != WEBSOCKET_VERSION {
            self.websocket_key = None;
        }
        // bodies are not read, so no request can follow one
        self.keep_alive &= !has_body;
    }

    /// Returns true if the response must have no body.
    pub(super) fn is_head(&self) -> bool {
        self.method == "HEAD"
    }

    /// Returns true for GET and HEAD.
    pub(super) fn is_read(&self) -> bool {
        self.method == "GET" || self.is_head()
    }

    /// Stores a header. Returns true if it announces a body.
    fn take_header(&mut self, name: &str, value: &str) -> bool {
        match name.to_ascii_lowercase().as_str() {
            "upgrade" => self.upgrade = value.to_ascii_lowercase(),
            "sec-websocket-protocol" => self.websocket_protocols = value.to_ascii_lowercase(),
            "sec-websocket-key" => self.websocket_key = Some(value.to_owned()),
            "derp-fast-start" => self.fast_start = value == "1",
            PROBE_HEADER => self.is_probe = true,
            "x-tailscale-challenge" => self.challenge = value.to_owned(),
            "connection" => {
                let has = |option| value.split(',').any(|v| v.trim().eq_ignore_ascii_case(option));
                self.keep_alive = (self.keep_alive || has("keep-alive")) && !has("close");
            }
            "content-length" => return value != "0",
            "transfer-encoding" => return true,
            _ => {}
        }
        false
    }
}

/// Splits a request target into path and query; tailscale-rs sends it with scheme and authority.
fn split_target(target: &str) -> (&str, &str) {
    let relative = match target.split_once("://") {
        Some((scheme, rest)) if !scheme.contains('/') => {
            rest.find('/').and_then(|at| rest.get(at..)).unwrap_or("/")
        }
        Some(_) | None => target,
    };
    relative.split_once('?').unwrap_or((relative, ""))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(head: &str) -> RequestHead {
        let (parsed, len) = RequestHead::parse(head.as_bytes()).unwrap().unwrap();
        assert_eq!(len, head.len());
        parsed
    }

    #[test]
    fn a_go_client_asks_to_upgrade() {
        let head = parse(
            "GET /derp HTTP/1.1\r\nHost: relay\r\nUser-Agent: Go-http-client/1.1\r\n\
             Connection: Upgrade\r\nUpgrade: DERP\r\n\r\n",
        );
        assert_eq!((head.path.as_str(), head.upgrade.as_str()), ("/derp", "derp"));
        assert!(head.keep_alive);
    }

    #[test]
    fn a_rust_client_posts_to_an_absolute_target() {
        let head =
            parse("POST https://relay/derp HTTP/1.1\r\nhost: relay\r\nupgrade: DERP\r\n\r\n");
        assert_eq!((head.method.as_str(), head.path.as_str()), ("POST", "/derp"));
        assert_eq!(split_target("http://relay:80"), ("/", ""));
        assert_eq!(split_target("/bootstrap-dns?q=a://b"), ("/bootstrap-dns", "q=a://b"));
    }

    #[test]
    fn keep_alive_follows_version_connection_and_body() {
        let keep_alive = |rest: &str| parse(&format!("GET / {rest}\r\n\r\n")).keep_alive;
        assert!(keep_alive("HTTP/1.1"));
        assert!(!keep_alive("HTTP/1.1\r\nConnection: foo, Close"));
        assert!(!keep_alive("HTTP/1.0"));
        assert!(keep_alive("HTTP/1.0\r\nConnection: keep-alive"));
        assert!(keep_alive("HTTP/1.1\r\nContent-Length: 0"));
        assert!(!keep_alive("HTTP/1.1\r\nContent-Length: 5"));
        assert!(!keep_alive("HTTP/1.1\r\nContent-Length: 5\r\nConnection: keep-alive"));
        assert!(!keep_alive("HTTP/1.1\r\nTransfer-Encoding: chunked"));
    }

    #[test]
    fn an_incomplete_head_waits() {
        assert_eq!(RequestHead::parse(b"GET / HTTP/1.1\r\nHost: a\r\n"), Ok(None));
        assert_eq!(RequestHead::parse(b""), Ok(None));
    }

    #[test]
    fn too_many_headers_are_malformed() {
        let head = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(65));
        let error = RequestHead::parse(head.as_bytes()).unwrap_err();
        assert_eq!(error, HeadError::Malformed(httparse::Error::TooManyHeaders));
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = RequestHead::parse(&bytes);
        }

        #[test]
        fn no_target_or_header_panics(target in "[!-~]{1,40}", name in "[a-z-]{1,20}", value: String) {
            let head = format!("GET {target} HTTP/1.1\r\n{name}: {value}\r\n\r\n");
            let _ = RequestHead::parse(head.as_bytes());
        }
    }
}
