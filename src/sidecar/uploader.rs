//! Uploads to the archive, in the format of [`hydrascale_types::uploads`].

use std::time::Duration;

use axum::body::Bytes;
use data_encoding::BASE64URL_NOPAD;
use hydrascale_net::retry_after::demanded_delay;
use hydrascale_net::{clock, http_client};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_runtime::chain;
use hydrascale_types::uploads::AUDIENCE;
use reqwest::header::RETRY_AFTER;
use reqwest::redirect::Policy;
use reqwest::{Client, Response, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use crate::status::check_running;
use crate::tailscaled::{RequestError, Tailscaled};

/// Time for which a token is used. It is valid for five minutes, and this host's clock may be wrong.
const TOKEN_REUSE: Duration = Duration::from_mins(4);
/// Time for a request, in addition to that for its bytes at [`BYTES_PER_SECOND_MIN`].
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;
/// Bounds of the wait that a server can demand.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_hours(1);
/// Maximum size of a reply, which has a few fields.
const REPLY_BYTES_MAX: usize = 16 << 10;
/// Maximum length of a reason in a log line.
const REASON_CHARS_MAX: usize = 300;
const FORBIDDEN: u16 = 403;

/// Reason why the archive has not confirmed an upload.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UploadError {
    /// The same request can never succeed.
    #[error("the server has rejected the upload: {0}")]
    Rejected(String),
    /// The tailnet keeps no connection logs.
    #[error("connection logs are off in this tailnet")]
    Off,
    /// A rate or a share is exceeded.
    #[error("the server limits the uploads: {reason}")]
    Throttled {
        /// Time until the next attempt can succeed.
        wait: Duration,
        /// Text of the server.
        reason: String,
    },
    /// Any other failure. The upload may have arrived.
    #[error("{0}")]
    Later(String),
}

#[derive(Clone)]
struct Token {
    text: String,
    /// URL of the tailnet.
    issuer: String,
    requested: Instant,
}

/// Client of the archive that authenticates as the node of a `tailscaled`.
pub struct Uploader {
    tailscaled: Tailscaled,
    token: Mutex<Option<Token>>,
    client: OnceCell<Client>,
}

impl Uploader {
    /// Creates a client; `tailscaled` need not run yet.
    pub fn new(tailscaled: Tailscaled) -> Self {
        Self { tailscaled, token: Mutex::default(), client: OnceCell::new() }
    }

    /// Checks that `tailscaled` gives this process a token, without an upload.
    ///
    /// # Errors
    /// [`UploadError::Later`], with the remedy.
    pub async fn check(&self) -> Result<(), UploadError> {
        self.token().await.map(drop)
    }

    /// Compresses `body`, sends it to `path` below the URL of the tailnet, and returns the reply.
    ///
    /// # Errors
    /// The archive has not confirmed the upload.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, UploadError> {
        let body: Bytes = spawn_blocking(move || zstd::bulk::compress(&body, 0))
            .await
            .map_err(later("cannot compress an upload"))?
            .map_err(later("cannot compress an upload"))?
            .into();
        let mut response = self.send(path, body.clone()).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            *self.token.lock().await = None;
            response = self.send(path, body).await?;
        }
        let status = response.status();
        let wait = (response.headers().get(RETRY_AFTER))
            .and_then(|value| demanded_delay(value.to_str().ok()?, clock::now()));
        let reply = read_reply(response).await.map_err(later("cannot read the server's reply"))?;
        match status.is_success() {
            true => serde_json::from_slice(&reply).map_err(later("the server's reply is invalid")),
            false => Err(refusal(status, wait, &reply)),
        }
    }

    async fn send(&self, path: &str, body: Bytes) -> Result<Response, UploadError> {
        let token = self.token().await?;
        let build = || http_client::build(http_client::builder().redirect(Policy::none()));
        let client =
            self.client.get_or_try_init(build).await.map_err(later("cannot set up TLS"))?;
        let transfer = Duration::from_secs(body.len() as u64 / BYTES_PER_SECOND_MIN);
        client
            .post(format!("{}{path}", token.issuer.trim_end_matches('/')))
            .bearer_auth(token.text)
            .timeout(REQUEST_TIMEOUT + transfer)
            .body(body)
            .send()
            .await
            .map_err(later("cannot reach the server"))
    }

    async fn token(&self) -> Result<Token, UploadError> {
        let mut cached = self.token.lock().await;
        if let Some(token) = cached.as_ref().filter(|old| old.requested.elapsed() < TOKEN_REUSE) {
            return Ok(token.clone());
        }
        let requested = Instant::now();
        let text = match self.tailscaled.id_token(AUDIENCE).await {
            Ok(text) => text,
            Err(error) => return Err(self.not_running().await.unwrap_or_else(|| no_token(error))),
        };
        let issuer = issuer(&text).ok_or_else(|| {
            UploadError::Later("the identity token from tailscaled names no issuer".to_owned())
        })?;
        Ok(cached.insert(Token { text, issuer, requested }).clone())
    }

    async fn not_running(&self) -> Option<UploadError> {
        let status: serde_json::Value = self.tailscaled.get("status?peers=false").await.ok()?;
        let reason = check_running(status["BackendState"].as_str()?).err()?;
        Some(UploadError::Later(reason.to_string()))
    }
}

fn later<E: std::error::Error + 'static>(what: &str) -> impl FnOnce(E) -> UploadError {
    move |error| UploadError::Later(format!("{what}: {}", chain(&error)))
}

fn no_token(error: RequestError) -> UploadError {
    UploadError::Later(match error {
        RequestError::Status(FORBIDDEN) => "tailscaled gives this user no identity token; run as \
            root, or as the user in `tailscale set --operator=USER`. If that is so already, the \
            server refuses this node; see `tailscale status`"
            .to_owned(),
        RequestError::Status(_) | RequestError::Timeout(_) => {
            format!("tailscaled gets no identity token from the server: {error}")
        }
        RequestError::Socket { .. }
        | RequestError::Io(_)
        | RequestError::Malformed
        | RequestError::Decode(_) => error.to_string(),
    })
}

/// Returns the claim `iss`. The token needs no check, because it comes from `tailscaled`.
fn issuer(token: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Claims {
        iss: String,
    }
    let claims = BASE64URL_NOPAD.decode(token.split('.').nth(1)?.as_bytes()).ok()?;
    serde_json::from_slice::<Claims>(&claims).ok().map(|claims| claims.iss)
}

async fn read_reply(mut response: Response) -> reqwest::Result<Vec<u8>> {
    let mut reply = Vec::new();
    while reply.len() < REPLY_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        reply.extend_from_slice(&chunk);
    }
    Ok(reply)
}

fn refusal(status: StatusCode, wait: Option<Duration>, reply: &[u8]) -> UploadError {
    let reply = if reply.starts_with(b"<") { b"a web page; see `tailscale status`" } else { reply };
    let reason: String = (String::from_utf8_lossy(reply).trim().chars())
        .map(|char| if char.is_control() { ' ' } else { char })
        .take(REASON_CHARS_MAX)
        .collect();
    match status {
        StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => UploadError::Rejected(reason),
        StatusCode::CONFLICT => UploadError::Off,
        StatusCode::TOO_MANY_REQUESTS => {
            let wait = wait.unwrap_or_default().clamp(WAIT_MIN, WAIT_MAX);
            UploadError::Throttled { wait, reason }
        }
        _ => UploadError::Later(format!("the server answered {status}: {reason}")),
    }
}
