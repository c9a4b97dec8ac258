//! OAuth endpoints for `hydrascale login` and the console: device authorization (RFC 8628), and the
//! exchange of a code for an API key (RFC 6749, section 5).

use axum::Json;
use axum::extract::Form;
use axum::extract::rejection::FormRejection;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use hydrascale_cluster::ProposeError;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_net::retry_after::retry_after;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{RedeemCliLogin, StartCliLogin};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{CLI_LOGIN_LIFETIME, State};
use hydrascale_types::UserId;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::failure::Failure;
use super::limits::{CLI_KEY_LIFETIME, CLI_POLL_INTERVAL, SOURCE_DEVICE_CODES_MAX};
use super::metrics::Limit;
use super::visit::Visit;

/// Letters of a user code, which form no words and resemble no digits (RFC 8628, section 6.1).
const LETTERS: &[u8] = b"BCDFGHJKLMNPQRSTVWXZ";
/// Maximum length of the reported host name: the maximum length of a DNS label.
const HOST_CHARS_MAX: usize = 63;

#[derive(Deserialize)]
pub(super) struct DeviceRequest {
    #[serde(default)]
    host: String,
}

#[derive(Deserialize)]
#[serde(tag = "grant_type")]
pub(super) enum TokenRequest {
    #[serde(rename = "authorization_code")]
    Code { code: String, code_verifier: String },
    #[serde(rename = "urn:ietf:params:oauth:grant-type:device_code")]
    Device { device_code: String },
}

impl Visit {
    /// Stores an approved login, and returns its code.
    pub(super) async fn issue_code(
        &self,
        challenge: &[u8; 32],
        user_id: u64,
    ) -> Result<String, Failure> {
        let code = new_code();
        let op = Op::StartCliLogin(StartCliLogin {
            id: login_id(&code, challenge),
            user_id: Some(user_id),
            source: self.source(),
            ..StartCliLogin::default()
        });
        self.sso.cluster.propose(op).await?;
        Ok(code)
    }

    fn source(&self) -> String {
        self.event.source.map(|ip| ip.to_string()).unwrap_or_default()
    }
}

pub(super) async fn device_code(
    visit: Visit,
    form: Result<Form<DeviceRequest>, FormRejection>,
) -> Result<Response, OauthError> {
    let sso = &visit.sso;
    let form = form.map_err(|_| OauthError::Malformed)?;
    if !sso.is_on() {
        return Err(OauthError::Off);
    }
    if has_max_codes(&visit) || sso.device_codes.check(Instant::now()).is_err() {
        sso.metrics.limit_hit(Limit::DeviceCodes);
        return Err(OauthError::Busy);
    }
    let letter = |_| char::from(LETTERS[rand::random_range(..LETTERS.len())]);
    let halves: [String; 2] = [(); 2].map(|()| (0..4).map(letter).collect());
    let device_code = new_code();
    let host = form.host.chars().filter(char::is_ascii_graphic);
    let op = Op::StartCliLogin(StartCliLogin {
        id: login_id(&device_code, &[0; 32]),
        user_code: halves.concat(),
        host: host.take(HOST_CHARS_MAX).collect(),
        source: visit.source(),
        user_id: None,
    });
    sso.cluster.propose(op).await.map_err(|error| OauthError::Busy.if_refused(&error))?;
    Ok(answer(json!({
        "device_code": device_code,
        "user_code": halves.join("-"),
        "verification_uri": format!("{}/cli/device", sso.server_url),
        "expires_in": CLI_LOGIN_LIFETIME.as_secs(),
        "interval": CLI_POLL_INTERVAL.as_secs(),
    })))
}

fn has_max_codes(visit: &Visit) -> bool {
    let network = |address| ClientAddress(address).network();
    let Some(own) = visit.event.source.and_then(network) else {
        return false;
    };
    let state = visit.sso.cluster.state();
    let logins = state.cli_logins(visit.sso.now());
    let networks = logins.filter_map(|login| network(login.source.parse().ok()?));
    networks.filter(|network| *network == own).count() >= SOURCE_DEVICE_CODES_MAX
}

pub(super) async fn token(
    mut visit: Visit,
    form: Result<Form<TokenRequest>, FormRejection>,
) -> Result<Response, OauthError> {
    let id = match form.map_err(|_| OauthError::Malformed)?.0 {
        TokenRequest::Code { code, code_verifier } => {
            login_id(&code, &Sha256::digest(code_verifier).into())
        }
        TokenRequest::Device { device_code } => login_id(&device_code, &[0; 32]),
    };
    let cluster = &visit.sso.cluster;
    let now = visit.sso.now();
    if !visit.sso.is_on() {
        return Err(OauthError::Off);
    }
    let mut state = cluster.state();
    if state.cli_login(&id, now).is_none() {
        state = cluster.linearizable().await.map_err(|_| OauthError::Unavailable)?;
    }
    visit.event.action = "session.create".to_owned();
    let Some(login) = state.cli_login(&id, now) else {
        cluster.audit_refusal(visit.event, "the code is incorrect, expired or already used");
        return Err(OauthError::UnknownCode);
    };
    match login.user_id {
        Some(user) => redeem(visit, &state, id, UserId(user)).await,
        None if login.denied => Err(OauthError::Denied),
        None => Err(OauthError::Pending),
    }
}

async fn redeem(
    mut visit: Visit,
    state: &State,
    id: String,
    user: UserId,
) -> Result<Response, OauthError> {
    let key = SecretText::from_random(SecretKind::ApiKey, rand::random(), &rand::random());
    let pepper = state.secret_pepper().ok_or(OauthError::Unavailable)?;
    visit.event.actor = state.user(user).ok_or(OauthError::UnknownCode)?.audit_name();
    visit.event.target = format!("API key {}", key.prefix());
    let op = Op::RedeemCliLogin(RedeemCliLogin {
        id,
        prefix: key.prefix().to_owned(),
        secret_hash: key.hash(pepper).to_vec().into(),
        lifetime_ms: CLI_KEY_LIFETIME.as_secs() * 1000,
    });
    let redeemed = visit.sso.cluster.propose_audited(op, visit.event).await;
    redeemed.map_err(|error| OauthError::UnknownCode.if_refused(&error))?;
    Ok(answer(json!({
        "access_token": key.expose().as_str(),
        "token_type": "Bearer",
        "expires_in": CLI_KEY_LIFETIME.as_secs(),
    })))
}

fn new_code() -> String {
    HEXLOWER.encode(&rand::random::<[u8; 32]>())
}

/// Returns the ID of a stored login. A code with a wrong PKCE verifier thus finds no login.
fn login_id(code: &str, challenge: &[u8; 32]) -> String {
    blake3::keyed_hash(challenge, code.as_bytes()).to_string()
}

fn answer(body: Value) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

/// Error response, whose text is the `error_description`.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum OauthError {
    #[error("the body must be a form; a token needs grant_type and the codes of that type")]
    Malformed,
    #[error(
        "single sign-on is off: set HYDRASCALE_CLI_ADDRESS to the URL of the server, and \
         HYDRASCALE_CLI_API_KEY to a key from `apikeys create` on a replica"
    )]
    Off,
    #[error("the code has not been entered yet")]
    Pending,
    #[error("cancelled in the browser")]
    Denied,
    #[error("the code is incorrect, expired or already used: log in again")]
    UnknownCode,
    #[error("too many logins are pending: try again later, or on a host with a browser")]
    Busy,
    #[error("the cluster is not responding: try again in a moment")]
    Unavailable,
}

impl OauthError {
    const fn if_refused(self, error: &ProposeError) -> Self {
        match error {
            ProposeError::Refused(_) => self,
            ProposeError::Unavailable { .. } | ProposeError::Unknown { .. } => Self::Unavailable,
        }
    }
}

impl IntoResponse for OauthError {
    fn into_response(self) -> Response {
        let (status, code) = match self {
            Self::Malformed => (StatusCode::BAD_REQUEST, "invalid_request"),
            Self::Off => (StatusCode::BAD_REQUEST, "unsupported_grant_type"),
            Self::Pending => (StatusCode::BAD_REQUEST, "authorization_pending"),
            Self::Denied => (StatusCode::BAD_REQUEST, "access_denied"),
            Self::UnknownCode => (StatusCode::BAD_REQUEST, "invalid_grant"),
            Self::Busy => (StatusCode::TOO_MANY_REQUESTS, "slow_down"),
            Self::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"),
        };
        let seconds = retry_after(CLI_POLL_INTERVAL, rand::random());
        let retry = (status != StatusCode::BAD_REQUEST).then_some([(header::RETRY_AFTER, seconds)]);
        let body = answer(json!({"error": code, "error_description": self.to_string()}));
        (status, retry, body).into_response()
    }
}
