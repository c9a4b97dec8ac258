//! Requests to the OAuth endpoints of a server.

use std::time::Duration;

use anyhow::{anyhow, bail};
use http_body_util::{BodyExt, Limited};
use hydrascale_config::{ClientConfig, ServerUrl};
use hydrascale_core::state::CLI_LOGIN_LIFETIME;
use reqwest::header::CONTENT_TYPE;
use tokio::time::{sleep, timeout};

use crate::cli::client::escape;
use crate::cli::value::Value;

/// Maximum size of a response; real ones have a few hundred bytes.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// Increase of the polling interval after `slow_down` (RFC 8628, section 3.5).
const SLOW_DOWN: Duration = Duration::from_secs(5);
/// Number of failed requests in a row that end the polling; enough for an election.
const FAILURES_MAX: u32 = 10;

pub(super) struct Server {
    pub(super) url: ServerUrl,
    http: reqwest::Client,
}

impl Server {
    /// Creates a client that reaches the server as the API client does.
    pub(super) fn new(url: &str, config: &ClientConfig) -> anyhow::Result<Self> {
        let scheme = if url.contains("://") { "" } else { "https://" };
        let url = ServerUrl::parse(&format!("{scheme}{url}"))
            .map_err(|problem| anyhow!("invalid server {url:?}: {problem}"))?;
        let http = reqwest::Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(config.timeout)
            .tls_danger_accept_invalid_certs(config.insecure)
            .build()?;
        Ok(Self { url, http })
    }

    /// Sends a form. Returns the JSON of a success or of a refusal with status 400.
    pub(super) async fn post(&self, path: &str, form: &[(&str, &str)]) -> anyhow::Result<Value> {
        let url = format!("{}{path}", self.url.as_str());
        let request = self.http.post(&url).body(encode(form));
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = request.send().await?;
        let status = response.status();
        let body = Limited::new(reqwest::Body::from(response), RESPONSE_BYTES_MAX);
        let body = body.collect().await.map_err(|error| anyhow!(error))?;
        match serde_json::from_slice::<Value>(&body.to_bytes()) {
            Ok(answer) if matches!(status.as_u16(), 200 | 400) => Ok(answer),
            Ok(answer) => Err(refusal(&answer.text("error_description"))),
            Err(_) => bail!("{url} answered {status}: check that the server has single sign-on"),
        }
    }

    /// Requests the API key until the login is decided or has expired.
    pub(super) async fn poll_key(
        &self,
        grant: &[(&str, &str)],
        mut interval: Duration,
    ) -> anyhow::Result<String> {
        let mut failures = 0;
        within_lifetime(async {
            loop {
                match self.post("/cli/token", grant).await {
                    Ok(answer) => match answer.text("error").as_str() {
                        "" => return Ok(answer.text("access_token")),
                        "authorization_pending" => failures = 0,
                        "slow_down" => interval += SLOW_DOWN,
                        _ => return Err(refusal(&answer.text("error_description"))),
                    },
                    Err(_) if failures < FAILURES_MAX => failures += 1,
                    Err(error) => return Err(error),
                }
                sleep(interval).await;
            }
        })
        .await
    }
}

/// Runs a step of a login until the login expires.
pub(super) async fn within_lifetime<T>(
    step: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let expired = |_| anyhow!("the login was not confirmed in time: run `hydrascale login` again");
    timeout(CLI_LOGIN_LIFETIME, step).await.map_err(expired)?
}

fn encode(form: &[(&str, &str)]) -> String {
    let pairs = form
        .iter()
        .map(|(name, value)| format!("{name}={}", escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

pub(super) fn refusal(description: &str) -> anyhow::Error {
    anyhow!(
        "login refused: {}",
        description.replace(char::is_control, " ")
    )
}
