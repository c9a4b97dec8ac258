//! Client of a replica's REST API, over the local socket or a list of addresses with an API key.
//!
//! Addresses are tried in order. The next one is tried if a replica is unreachable or has no
//! leader, but never if a change may already have been made.

mod address;
mod download;
mod stream;
mod tls;

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hydrascale_config::{ApiSecret, ClientConfig};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, IF_MATCH};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;

use self::address::Address;
use self::stream::{ConnectError, Stream};
use super::value::Value;

/// Maximum size of a response; a list of 100,000 nodes is smaller.
const ANSWER_BYTES_MAX: usize = 512 << 20;

/// Error of a request to the REST API.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    /// A configured address is invalid.
    #[error("cli.address: {0}")]
    Address(String),
    /// An address is configured without an API key.
    #[error(
        "cli.api_key is not set: set it or HEADSCALE_CLI_API_KEY to a key created by `apikeys \
         create` on a replica, or run `hydrascale login`"
    )]
    NoKey,
    /// The certificates for TLS could not be read.
    #[error("cannot set up TLS: {0}")]
    Tls(String),
    /// No replica could be reached.
    #[error("no replica can be reached: {0}")]
    Unreachable(String),
    /// The replica refused the request.
    #[error("{0}")]
    Refused(String),
    /// The connection failed after the request was sent.
    #[error(
        "{address} did not answer: {reason}; the change may have been made, so check before you \
         retry"
    )]
    Unknown {
        /// Address of the replica.
        address: String,
        /// Cause of the failure.
        reason: String,
    },
    /// The connection failed before the end of a file.
    #[error("download from {address} was interrupted: {reason}; discard the partial file")]
    Interrupted {
        /// Address of the replica.
        address: String,
        /// Cause of the failure.
        reason: String,
    },
    /// The received data cannot be written.
    #[error("cannot write the received data")]
    Output(#[source] io::Error),
    /// The response is not valid JSON.
    #[error(
        "{address} did not answer with JSON: {reason}; check that it is the address of a replica"
    )]
    InvalidResponse {
        /// Address of the replica.
        address: String,
        /// Error of the JSON parser.
        reason: String,
    },
}

/// Outcome of a request to one address.
enum Attempt {
    /// The request is complete, with a result or an error.
    Answered(Result<Value, ClientError>),
    /// The request had no effect, so the next address may be tried.
    Next(String),
}

/// Request that can be sent to any of the addresses.
struct ApiRequest<'a> {
    method: Method,
    path: &'a str,
    body: Bytes,
    if_match: Option<&'a str>,
}

pub(super) struct ApiClient {
    addresses: Vec<Address>,
    api_key: Option<ApiSecret>,
    timeout: Duration,
    tls: tls::Connector,
}

impl ApiClient {
    pub(super) fn new(config: ClientConfig) -> Result<Self, ClientError> {
        let addresses = if config.addresses.is_empty() {
            vec![Address::Socket(config.unix_socket)]
        } else {
            let parsed = config.addresses.iter().map(|text| Address::parse(text));
            parsed
                .collect::<Result<Vec<_>, _>>()
                .map_err(ClientError::Address)?
        };
        let local = addresses
            .iter()
            .all(|address| matches!(address, Address::Socket(_)));
        if !local && config.api_key.is_none() {
            return Err(ClientError::NoKey);
        }
        let tls = tls::Connector::new(config.insecure);
        Ok(Self {
            addresses,
            api_key: config.api_key,
            timeout: config.timeout,
            tls,
        })
    }

    /// Returns the addresses, for display.
    pub(super) fn addresses(&self) -> String {
        let addresses = self.addresses.iter().map(Address::to_string);
        addresses.collect::<Vec<_>>().join(", ")
    }

    /// Returns true if requests go to the replica of this host only.
    pub(super) fn is_local(&self) -> bool {
        matches!(self.addresses.as_slice(), [Address::Socket(_)])
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, ClientError> {
        self.request(Method::GET, path, None, None).await
    }

    pub(super) async fn post(
        &self,
        path: &str,
        body: serde_json::Value,
    ) -> Result<Value, ClientError> {
        self.request(Method::POST, path, Some(body), None).await
    }

    /// Sends a POST that the replica executes only if the current ETag is `if_match`.
    pub(super) async fn post_if(
        &self,
        path: &str,
        body: serde_json::Value,
        if_match: &str,
    ) -> Result<Value, ClientError> {
        self.request(Method::POST, path, Some(body), Some(if_match))
            .await
    }

    /// Sends a PUT; with `if_match`, only if the replaced value has this ETag.
    pub(super) async fn put(
        &self,
        path: &str,
        body: serde_json::Value,
        if_match: Option<&str>,
    ) -> Result<Value, ClientError> {
        self.request(Method::PUT, path, Some(body), if_match).await
    }

    pub(super) async fn delete(&self, path: &str) -> Result<Value, ClientError> {
        self.request(Method::DELETE, path, None, None).await
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<serde_json::Value>,
        if_match: Option<&str>,
    ) -> Result<Value, ClientError> {
        let body = body
            .map(|body| Bytes::from(body.to_string()))
            .unwrap_or_default();
        let request = ApiRequest {
            method,
            path,
            body,
            if_match,
        };
        let mut failures = Vec::new();
        for address in &self.addresses {
            match self.attempt(address, &request).await {
                Attempt::Answered(result) => return result,
                Attempt::Next(reason) => failures.push(format!("{address}: {reason}")),
            }
        }
        Err(ClientError::Unreachable(failures.join("; ")))
    }

    async fn attempt(&self, address: &Address, request: &ApiRequest<'_>) -> Attempt {
        let stream = match Stream::connect(address, self.timeout, &self.tls).await {
            Ok(stream) => stream,
            Err(ConnectError::Tls(reason)) => {
                return Attempt::Answered(Err(ClientError::Tls(reason)));
            }
            Err(ConnectError::Unreachable(reason)) => return Attempt::Next(reason),
        };
        let http_request = match self.build(address, request) {
            Ok(http_request) => http_request,
            Err(error) => return Attempt::Answered(Err(error)),
        };
        let answer = tokio::time::timeout(self.timeout, exchange(stream, http_request)).await;
        let failed = |reason: String| {
            if request.method == Method::GET {
                return Attempt::Next(reason);
            }
            let address = address.to_string();
            Attempt::Answered(Err(ClientError::Unknown { address, reason }))
        };
        match answer {
            Ok(Ok((status, bytes))) => parse_response(address, status, &bytes),
            Ok(Err(reason)) => failed(reason),
            Err(_) => failed(format!("no answer within {:?} (cli.timeout)", self.timeout)),
        }
    }

    fn build(
        &self,
        address: &Address,
        request: &ApiRequest<'_>,
    ) -> Result<Request<Full<Bytes>>, ClientError> {
        let is_absolute = request.path.starts_with("/api/");
        let prefix = if is_absolute { "" } else { "/api/v1" };
        let mut builder = Request::builder()
            .method(&request.method)
            .uri(format!("{prefix}{}", request.path))
            .header(HOST, address.host_header())
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        if let Some(key) = &self.api_key {
            builder = builder.header(AUTHORIZATION, format!("Bearer {}", key.expose()));
        }
        if let Some(etag) = request.if_match {
            builder = builder.header(IF_MATCH, format!("\"{}\"", etag.trim_matches('"')));
        }
        builder
            .body(Full::new(request.body.clone()))
            .map_err(|error| ClientError::Refused(format!("cannot build the request: {error}")))
    }
}

/// Sends a request on a new connection and returns the response.
async fn exchange(
    stream: Stream,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), String> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| error.to_string())?;
    let answer = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| error.to_string())?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX);
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok((status, body.to_bytes()))
    };
    tokio::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // The connection may end first, and may have read the response before that.
        _ = connection => answer.await,
    }
}

fn parse_response(address: &Address, status: StatusCode, bytes: &Bytes) -> Attempt {
    if status.is_success() {
        let value = serde_json::from_slice(bytes).map_err(|error| ClientError::InvalidResponse {
            address: address.to_string(),
            reason: error.to_string(),
        });
        return Attempt::Answered(value);
    }
    let message = problem(status, bytes);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        return Attempt::Next(message);
    }
    Attempt::Answered(Err(ClientError::Refused(message)))
}

/// Returns the error text of a response: `detail` or `message`, depending on the version of
/// headscale's API, or else the start of the body.
fn problem(status: StatusCode, bytes: &Bytes) -> String {
    let value: Option<Value> = serde_json::from_slice(bytes).ok();
    let sentence = value
        .iter()
        .flat_map(|value| [value.text("detail"), value.text("message")])
        .find(|text| !text.is_empty());
    sentence.unwrap_or_else(|| {
        let text = String::from_utf8_lossy(bytes);
        let text: String = text.trim().chars().take(200).collect();
        format!("unexpected response status {status}: {text}")
    })
}

/// Returns true if two addresses have the same scheme, host and port.
pub(super) fn is_same_address(a: &str, b: &str) -> bool {
    matches!((Address::parse(a), Address::parse(b)), (Ok(a), Ok(b)) if a == b)
}

/// Percent-encodes text for a path or query.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~') {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_escaped() {
        assert_eq!(escape("a b/ü@x.y"), "a%20b%2F%C3%BC%40x.y");
    }

    #[test]
    fn problems_of_both_generations_are_read() {
        let status = StatusCode::NOT_FOUND;
        for (body, expected) in [
            (r#"{"detail":"no node 7"}"#, "no node 7"),
            (r#"{"code":5,"message":"no node 8"}"#, "no node 8"),
            (
                "Unauthorized",
                "unexpected response status 404 Not Found: Unauthorized",
            ),
        ] {
            assert_eq!(
                problem(status, &Bytes::from_static(body.as_bytes())),
                expected
            );
        }
    }
}
