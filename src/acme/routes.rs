//! HTTP-01, and the redirect of plain HTTP to `server_url`.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, Request, State as AxumState};
use axum::http::header::{LOCATION, RETRY_AFTER};
use axum::http::{StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hydrascale_config::ServerUrl;
use hydrascale_net::retry_after::retry_after;
use hydrascale_proto::state::v1::AcmeMode;
use hydrascale_state::State;
use hydrascale_types::MachineKey;

use super::responder::Responder;

/// Start of the paths of HTTP-01.
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// Body of the response for an unknown token.
const NO_CHALLENGE: &str = "there is no such challenge\n";
/// Start of the tokens of test challenges; a number follows.
const TEST_PREFIX: &str = "hydrascale-doctor-";

/// Returns the token of a test challenge, and the response of the cluster with this Noise key. Every
/// replica answers it without storing anything. No authority accepts such a response.
pub fn test_challenge(nonce: u64, key: &MachineKey) -> (String, String) {
    let token = format!("{TEST_PREFIX}{nonce}");
    let response = format!("{token} {key}");
    (token, response)
}

/// Returns the route of HTTP-01.
pub fn challenge_routes(responder: Arc<Responder>) -> Router {
    Router::new().route(&format!("{CHALLENGE_PATH}{{token}}"), get(answer)).with_state(responder)
}

/// Returns the routes of `tls_letsencrypt_listen`: as in headscale, all but challenges is redirected.
pub fn redirect_routes(responder: Arc<Responder>, server_url: ServerUrl) -> Router {
    challenge_routes(responder).fallback(move |uri: Uri| ready(redirect(&server_url, &uri)))
}

/// Returns the routes of the client port for connections without TLS. In the mode "TLS only" these
/// get only challenges and health checks.
pub fn plain_client_routes(
    responder: Arc<Responder>,
    server_url: ServerUrl,
    all: Router,
) -> Router {
    all.layer(from_fn(move |request: Request, next: Next| {
        let path = request.uri().path();
        let needs_tls = server_url.is_https()
            && responder.state().acme().mode() == AcmeMode::TlsOnly
            && !(path.starts_with(CHALLENGE_PATH) || path.starts_with("/health"));
        let redirected = needs_tls.then(|| redirect(&server_url, request.uri()));
        async move {
            match redirected {
                Some(response) => response,
                None => next.run(request).await,
            }
        }
    }))
}

fn redirect(server_url: &ServerUrl, uri: &Uri) -> Response {
    let path = uri
        .path_and_query()
        .map(|path| path.as_str())
        .filter(|path| path.starts_with('/'))
        .unwrap_or("/");
    (StatusCode::FOUND, [(LOCATION, format!("{server_url}{path}"))]).into_response()
}

async fn answer(
    AxumState(responder): AxumState<Arc<Responder>>,
    Path(token): Path<String>,
) -> Response {
    if let Some(Ok(nonce)) = token.strip_prefix(TEST_PREFIX).map(str::parse)
        && let Ok(key) = responder.keys.noise_key()
    {
        return test_challenge(nonce, &key.public()).1.into_response();
    }
    let find = |state: &State| {
        let challenge = state.acme_challenge().filter(|challenge| challenge.token == token)?;
        responder.metrics.challenges.inc();
        Some(challenge.key_authorization.clone())
    };
    if let Some(text) = find(&responder.state()) {
        return text.into_response();
    }
    let Some(state) = responder.confirmed_state().await else {
        let wait = [(RETRY_AFTER, retry_after(Duration::from_secs(1), rand::random()))];
        let text = "this replica cannot look up the challenge; try again\n";
        return (StatusCode::SERVICE_UNAVAILABLE, wait, text).into_response();
    };
    find(&state).ok_or((StatusCode::NOT_FOUND, NO_CHALLENGE)).into_response()
}
