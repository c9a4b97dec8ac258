//! Client of a replica's REST API, over the local socket or a list of addresses with an API key.
//!
//! Addresses are tried in order, starting with the last one that worked. The next one is tried if a
//! replica is unreachable or has no leader, but never if a change may already have been made.

mod address;
mod download;
mod enforcers;
mod failover;
mod raw;
mod review;
mod stream;

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hydrascale_api_types::audit::SUDO_USER;
use hydrascale_api_types::dry_run::{DryRun, IF_EFFECTS};
use hydrascale_api_types::enforcement::REPORT_ENFORCERS;
use hydrascale_api_types::health::HEALTH;
use hydrascale_api_types::{Call, File, Method, NoBody};
use hydrascale_config::{ApiSecret, ClientConfig};
use hydrascale_net::http_client::{self, Connector, Stream, TlsError};
use hydrascale_net::tailnet_path::tailnet_url;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, IF_MATCH};
use hyper::{HeaderMap, Request, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::address::Address;
use self::failover::Failures;
use self::stream::ConnectError;
use crate::progress::Progress;
use crate::value::Value;

pub use self::address::AddressError;
pub(crate) use self::enforcers::Enforcers;
pub(crate) use self::review::{Batch, Question, Review, WriteMode};

/// Maximum size of a response; a list of 100,000 nodes is smaller.
const RESPONSE_BYTES_MAX: usize = 512 << 20;
/// Time after which a change passes over a silent replica, unless it is the last one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Fields of a request's body, each with the flag that sets it.
pub(crate) type FieldFlags = &'static [(&'static str, &'static str)];

/// Error of a request to the REST API.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A configured address is invalid.
    #[error("cli.address: {0}")]
    Address(AddressError),
    /// An address is configured without an API key.
    #[error(
        "cli.api_key is not set: set it or HEADSCALE_CLI_API_KEY to a key created by `apikeys \
         create` on a replica, or run `hydrascale login`"
    )]
    NoKey,
    /// The certificates for TLS could not be read.
    #[error("cannot set up TLS: {0}")]
    Tls(TlsError),
    /// No replica could be reached.
    #[error("no replica can be reached: {0}")]
    Unreachable(String),
    /// At least one replica answered, but none can serve the request now.
    #[error("{0}")]
    Unavailable(String),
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
    /// The response is JSON, but not the response type of the endpoint.
    #[error("the response of {address} does not have the expected format: {reason}")]
    UnexpectedResponse {
        /// Address of the replica.
        address: String,
        /// Member that is missing or has another type.
        reason: String,
    },
    /// The body of the request cannot be written as JSON.
    #[error("cannot encode the request")]
    Encode(#[source] serde_json::Error),
    /// `--dry-run` has stopped the command before its write. The program prints this as a result.
    #[error("dry run: nothing was changed")]
    Previewed {
        /// Effects of the write, for people.
        text: String,
        /// Response of the replica.
        dry_run: Box<DryRun>,
    },
    /// The user has declined the write. The program prints this as a result.
    #[error("{0}")]
    Declined(String),
    /// The question before the write got no answer.
    #[error("nothing was changed")]
    Unanswered(#[source] Box<dyn Error + Send + Sync>),
}

/// Outcome of a request to one address.
enum Attempt {
    /// The request is complete, with a response or an error.
    Answered(Result<ApiResponse, ClientError>),
    /// The request had no effect, so the next address may be tried.
    Next(String),
    /// Like `Next`, but the replica has answered.
    Unavailable(String),
}

/// Request that can be sent to any of the addresses.
#[derive(Clone)]
struct ApiRequest<'a> {
    method: Method,
    is_write: bool,
    uri: &'a str,
    dry_run_uri: String,
    body: Bytes,
    if_match: Option<&'a str>,
    /// Fingerprint of the effects that the user has confirmed.
    if_effects: Option<&'a str>,
    /// Headers that replace the usual ones.
    headers: Option<&'a HeaderMap>,
    flags: FieldFlags,
}

impl<'a> ApiRequest<'a> {
    fn new<Q, R>(call: &'a Call<Q, R>) -> Self {
        Self {
            method: call.method(),
            is_write: call.route().permission.has_effect(),
            uri: call.uri(),
            dry_run_uri: call.dry_run().uri().to_owned(),
            body: Bytes::new(),
            if_match: None,
            if_effects: None,
            headers: None,
            flags: &[],
        }
    }

    fn with_body<Q: Serialize, R>(call: &'a Call<Q, R>, body: &Q) -> Result<Self, ClientError> {
        let json = serde_json::to_vec(body).map_err(ClientError::Encode)?;
        Ok(Self { body: json.into(), ..Self::new(call) })
    }
}

/// Response of a replica, which may be a refusal.
struct ApiResponse {
    address: Address,
    status: StatusCode,
    body: Bytes,
}

impl ApiResponse {
    fn decode<R: DeserializeOwned>(&self) -> Result<R, ClientError> {
        match self.status.is_success() {
            true => decode(&self.address, &self.body),
            false => Err(ClientError::Refused(self.problem())),
        }
    }

    /// Like [`Self::decode`], but the refusal of a field starts with the field's flag.
    fn decode_for<R: DeserializeOwned>(&self, request: &ApiRequest<'_>) -> Result<R, ClientError> {
        self.decode().map_err(|error| {
            let Problem { errors, .. } = serde_json::from_slice(&self.body).unwrap_or_default();
            let invalid =
                errors.iter().flatten().find_map(|error| error.location.rsplit('.').next());
            match request.flags.iter().find(|(field, _)| Some(*field) == invalid) {
                Some((_, flag)) => ClientError::Refused(format!("{flag}: {error}")),
                None => error,
            }
        })
    }

    fn problem(&self) -> String {
        let text = problem(self.status, &self.body);
        if text.contains("no such API route") {
            return format!(
                "{} has no such API route: upgrade the server to the version of this command",
                self.address
            );
        }
        text
    }
}

/// Client of the REST API.
#[derive(Clone)]
pub struct ApiClient {
    addresses: Vec<Address>,
    /// Index of the address that served the last request.
    preferred: Arc<AtomicUsize>,
    api_key: Option<ApiSecret>,
    /// Start of every path: `/t/NAME` for a tailnet, or empty.
    prefix: String,
    timeout: Duration,
    connector: Connector,
    pub(crate) review: Review,
    /// True if a slow request is shown on the error stream.
    pub(crate) shows_progress: bool,
}

impl ApiClient {
    /// Creates a client for the configured addresses, or else for the local socket.
    pub fn new(config: ClientConfig) -> Result<Self, ClientError> {
        let addresses = if config.addresses.is_empty() {
            vec![Address::Socket(config.unix_socket)]
        } else {
            let parsed = config.addresses.iter().map(|text| Address::parse(text));
            parsed.collect::<Result<Vec<_>, _>>().map_err(ClientError::Address)?
        };
        let local = addresses.iter().all(|address| matches!(address, Address::Socket(_)));
        if !local && config.api_key.is_none() {
            return Err(ClientError::NoKey);
        }
        Ok(Self {
            addresses,
            preferred: Arc::default(),
            api_key: config.api_key,
            prefix: config.tailnet.map(|name| tailnet_url("", &name)).unwrap_or_default(),
            timeout: config.timeout,
            connector: Connector::default().insecure(config.insecure),
            review: Review::default(),
            shows_progress: false,
        })
    }

    /// Returns a client that waits longer for answers.
    pub(crate) fn waiting_longer(&self, extra: Duration) -> Self {
        Self { timeout: self.timeout.saturating_add(extra), ..self.clone() }
    }

    /// Returns the addresses, for display.
    pub(super) fn addresses(&self) -> String {
        let addresses = self.addresses.iter().map(Address::to_string);
        addresses.collect::<Vec<_>>().join(", ")
    }

    /// Like [`Self::addresses`], without the path of the local socket.
    pub(super) fn server_name(&self) -> String {
        if self.is_local() { "this host".to_owned() } else { self.addresses() }
    }

    /// Returns true if requests go to the replica of this host only.
    pub(super) fn is_local(&self) -> bool {
        matches!(self.addresses.as_slice(), [Address::Socket(_)])
    }

    /// Calls an endpoint that takes no body.
    pub async fn call<R: DeserializeOwned>(&self, call: Call<NoBody, R>) -> Result<R, ClientError> {
        self.request(&ApiRequest::new(&call)).await
    }

    /// Like [`Self::call`], but keeps members of the response that this version does not know.
    pub async fn call_verbatim<R>(&self, call: Call<NoBody, R>) -> Result<Value, ClientError> {
        self.request(&ApiRequest::new(&call)).await
    }

    /// Calls an endpoint with a body.
    pub async fn send<Q: Serialize, R: DeserializeOwned>(
        &self,
        call: Call<Q, R>,
        body: &Q,
    ) -> Result<R, ClientError> {
        self.send_if(&call, body, None).await
    }

    /// Calls an endpoint whose body is a file, and waits until the replica's own time limit.
    pub async fn upload<R: DeserializeOwned>(
        &self,
        call: Call<File, R>,
        body: Bytes,
    ) -> Result<R, ClientError> {
        let patient = self.waiting_longer(Duration::from_secs(30));
        patient.request(&ApiRequest { body, ..ApiRequest::new(&call) }).await
    }

    /// Like [`Self::send`]. With `if_match`, the replica changes only a value with this ETag.
    pub(crate) async fn send_if<Q: Serialize, R: DeserializeOwned>(
        &self,
        call: &Call<Q, R>,
        body: &Q,
        if_match: Option<&str>,
    ) -> Result<R, ClientError> {
        let request = ApiRequest { if_match, ..ApiRequest::with_body(call, body)? };
        self.request(&request).await
    }

    /// Like [`Self::send`], for a body whose fields come from these flags.
    pub(crate) async fn send_flags<Q: Serialize, R: DeserializeOwned>(
        &self,
        call: &Call<Q, R>,
        body: &Q,
        flags: FieldFlags,
    ) -> Result<R, ClientError> {
        self.request(&ApiRequest { flags, ..ApiRequest::with_body(call, body)? }).await
    }

    async fn request<R: DeserializeOwned>(
        &self,
        request: &ApiRequest<'_>,
    ) -> Result<R, ClientError> {
        let response = match request.is_write {
            true => Box::pin(self.write_and_collect(request)).await?,
            false => self.deliver(request).await?,
        };
        response.decode_for(request)
    }

    /// Sends a request to the first address that can serve it.
    async fn deliver(&self, request: &ApiRequest<'_>) -> Result<ApiResponse, ClientError> {
        let mut err = io::stderr();
        let progress = Progress::new(self.shows_progress.then_some(&mut err));
        progress.wait("waiting for the server", Box::pin(self.try_addresses(request))).await
    }

    async fn try_addresses(&self, request: &ApiRequest<'_>) -> Result<ApiResponse, ClientError> {
        let mut failures = Failures::default();
        for (number, address) in (1..).zip(self.candidates()) {
            // A frozen replica accepts connections. A change that was sent to it cannot be repeated.
            let needs_probe = request.method != Method::Get && number < self.addresses.len();
            if needs_probe && self.is_silent(address).await {
                failures.unreachable(address, "no answer");
                continue;
            }
            match self.attempt(address, request).await {
                Attempt::Answered(result) => return result.inspect(|_| self.prefer(address)),
                Attempt::Next(reason) => failures.unreachable(address, &reason),
                Attempt::Unavailable(reason) => failures.unavailable(address, &reason),
            }
        }
        Err(failures.into_error())
    }

    /// Returns true if a request without effect gets neither an answer nor an error in time.
    async fn is_silent(&self, address: &Address) -> bool {
        let call = HEALTH.call([]);
        let request = ApiRequest::new(&call);
        let probe = Box::pin(self.attempt(address, &request));
        tokio::time::timeout(PROBE_TIMEOUT.min(self.timeout / 2), probe).await.is_err()
    }

    async fn connect(&self, address: &Address) -> Result<Stream, ConnectError> {
        let is_only = self.addresses.len() == 1;
        stream::connect(address, is_only, self.timeout, &self.connector).await
    }

    async fn attempt(&self, address: &Address, request: &ApiRequest<'_>) -> Attempt {
        let stream = match self.connect(address).await {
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
        let reason = match exchange(stream, http_request, self.timeout).await {
            Ok((status, bytes)) => return check_status(address, status, bytes),
            Err(error) => error.to_string(),
        };
        if request.method == Method::Get {
            return Attempt::Next(reason);
        }
        Attempt::Answered(Err(ClientError::Unknown { address: address.to_string(), reason }))
    }

    fn build(
        &self,
        address: &Address,
        request: &ApiRequest<'_>,
    ) -> Result<Request<Full<Bytes>>, ClientError> {
        let mut builder = Request::builder()
            .method(request.method.as_str())
            .uri(format!("{}{}", self.prefix, request.uri))
            .header(HOST, address.host_header())
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        if let Some(key) = &self.api_key {
            builder = builder.header(AUTHORIZATION, format!("Bearer {}", key.expose()));
        }
        let sudo_user =
            std::env::var("SUDO_USER").ok().filter(|_| matches!(address, Address::Socket(_)));
        if let Some(name) = sudo_user.and_then(|name| HeaderValue::try_from(name).ok()) {
            builder = builder.header(SUDO_USER, name);
        }
        if let Some(etag) = request.if_match {
            builder = builder.header(IF_MATCH, format!("\"{}\"", etag.trim_matches('"')));
        }
        if let Some(fingerprint) = request.if_effects {
            builder = builder.header(IF_EFFECTS, fingerprint);
        }
        if request.is_write && self.review.enforcers.is_some() {
            builder = builder.header(REPORT_ENFORCERS, "1");
        }
        if let (Some(all), Some(given)) = (builder.headers_mut(), request.headers) {
            all.extend(given.clone());
        }
        builder
            .body(Full::new(request.body.clone()))
            .map_err(|error| ClientError::Refused(format!("cannot build the request: {error}")))
    }
}

/// Sends a request on a new connection and returns the response. `timeout` limits the wait for the
/// headers and each pause in the body, so a large response can cross a slow link.
async fn exchange(
    stream: Stream,
    request: Request<Full<Bytes>>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
    let response = tokio::time::timeout(timeout, http_client::send(stream, request))
        .await
        .map_err(|_| format!("no answer within {timeout:?} (cli.timeout)"))??;
    let status = response.status();
    let mut body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let mut bytes = Vec::new();
    let stalled = |_| format!("no data for {timeout:?} (cli.timeout)");
    while let Some(frame) = tokio::time::timeout(timeout, body.frame()).await.map_err(stalled)? {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok((status, bytes.into()))
}

fn decode<R: DeserializeOwned>(address: &Address, body: &[u8]) -> Result<R, ClientError> {
    serde_json::from_slice(body).map_err(|error| {
        let address = address.to_string();
        let reason = error.to_string();
        match error.is_data() {
            true => ClientError::UnexpectedResponse { address, reason },
            false => ClientError::InvalidResponse { address, reason },
        }
    })
}

fn check_status(address: &Address, status: StatusCode, body: Bytes) -> Attempt {
    if status == StatusCode::SERVICE_UNAVAILABLE {
        let reason = failover::lost_quorum(&body).unwrap_or_else(|| problem(status, &body));
        return Attempt::Unavailable(reason);
    }
    Attempt::Answered(Ok(ApiResponse { address: address.clone(), status, body }))
}

/// Body of an error response.
#[derive(Default, Deserialize)]
struct Problem {
    detail: Option<String>,
    message: Option<String>,
    errors: Option<Vec<InvalidField>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct InvalidField {
    location: String,
}

/// Returns the error text of a response: `detail` or `message`, depending on the version of
/// headscale's API, or else the start of the body.
fn problem(status: StatusCode, bytes: &Bytes) -> String {
    let Problem { detail, message, .. } = serde_json::from_slice(bytes).unwrap_or_default();
    let sentence =
        detail.into_iter().chain(message.map(without_location)).find(|text| !text.is_empty());
    sentence.unwrap_or_else(|| {
        let text: String = String::from_utf8_lossy(bytes).trim().chars().take(200).collect();
        format!("unexpected response status {status}: {text}")
    })
}

/// Removes the field that API v2 names before a message, because the command has no such flag.
fn without_location(message: String) -> String {
    match message.split_once(": ") {
        Some((field, rest)) if field.starts_with("body.") && !field.contains(' ') => {
            rest.to_owned()
        }
        _ => message,
    }
}

/// Returns true if two addresses have the same scheme, host and port.
pub(super) fn is_same_address(a: &str, b: &str) -> bool {
    matches!((Address::parse(a), Address::parse(b)), (Ok(a), Ok(b)) if a == b)
}

#[cfg(test)]
mod tests {
    use hydrascale_api_types::cluster::Digest;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_command_waits_for_a_socket_only_if_it_has_no_other_address() {
        for (count, waits) in [(1, true), (2, false)] {
            let client = ApiClient {
                addresses: vec![Address::Socket("/missing/replica.sock".into()); count],
                preferred: Arc::default(),
                api_key: None,
                prefix: String::new(),
                timeout: Duration::from_secs(5),
                connector: Connector::default(),
                review: Review::default(),
                shows_progress: false,
            };
            let start = tokio::time::Instant::now();
            assert!(client.connect(&client.addresses[0]).await.is_err());
            assert_eq!(start.elapsed() > Duration::ZERO, waits);
        }
    }

    #[tokio::test]
    async fn a_command_waits_for_a_frozen_replica_only_once() {
        let bind = async || tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let frozen = bind().await;
        let working = bind().await;
        let address = |listener: &tokio::net::TcpListener| {
            Address::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap()
        };
        let client = ApiClient {
            addresses: vec![address(&frozen), address(&working)],
            preferred: Arc::default(),
            api_key: None,
            prefix: String::new(),
            timeout: Duration::from_secs(60),
            connector: Connector::default(),
            review: Review::default(),
            shows_progress: false,
        };
        let router = axum::Router::new().fallback(async || "{}");
        let _server = tokio::spawn(axum::serve(working, router).into_future());
        client.call(hydrascale_api_types::session::DELETE_SESSION.call([])).await.unwrap();
        client.call_verbatim(HEALTH.call([])).await.unwrap();
        let frozen = frozen.into_std().unwrap();
        assert_eq!(frozen.incoming().map_while(Result::ok).count(), 1);
    }

    /// Requests a body of ten bytes from a server that sends `sent` of them, one per second.
    async fn exchange_slowly(sent: usize) -> Result<Bytes, String> {
        let (stream, mut server) = tokio::io::duplex(1024);
        let _server = tokio::spawn(async move {
            server.read_u8().await.unwrap();
            server.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n").await.unwrap();
            let mut seconds = tokio::time::interval(Duration::from_secs(1));
            for _ in 0..sent {
                seconds.tick().await;
                server.write_all(b"x").await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        let answer = exchange(Box::new(stream), Request::default(), Duration::from_secs(5)).await;
        answer.map(|(_, body)| body).map_err(|error| error.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_is_still_arriving_does_not_time_out() {
        assert_eq!(exchange_slowly(10).await.unwrap(), "xxxxxxxxxx");
        assert_eq!(exchange_slowly(9).await.unwrap_err(), "no data for 5s (cli.timeout)");
    }

    #[test]
    fn a_response_without_an_expected_member_is_an_error() {
        let address = Address::Socket("/run/x.sock".into());
        let error = |body: &str| {
            let decoded = decode::<Digest>(&address, body.as_bytes());
            decoded.err().unwrap().to_string()
        };
        assert!(error("{}").contains("missing field `digest`"));
        assert!(error("<html>").contains("did not answer with JSON"));
    }

    #[test]
    fn problems_of_both_generations_are_read() {
        let status = StatusCode::NOT_FOUND;
        for (body, expected) in [
            (r#"{"detail":"no node 7"}"#, "no node 7"),
            (r#"{"code":5,"message":"no node 8"}"#, "no node 8"),
            (r#"{"message":"body.tags: no tag a"}"#, "no tag a"),
            ("Unauthorized", "unexpected response status 404 Not Found: Unauthorized"),
        ] {
            assert_eq!(problem(status, &Bytes::from_static(body.as_bytes())), expected);
        }
    }
}
