//! `POST /api/v2/oauth/token`: the client credentials grant of RFC 6749, section 4.4. Its access
//! tokens and errors are also those of the token exchange.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, FromRequest, Query, Request, State as AxumState};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Form, Json, Router, routing};
use hydrascale_cluster::{Attempt, AuditEvent, Limit};
use hydrascale_proto::state::v1::{CreateOauthToken, IdTokenProof, OauthClientRow};
use hydrascale_runtime::rate::{KeyedRateLimiter, Rate};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{OAUTH_TOKEN_LIFETIME, Part};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::token_exchange::{self, Denial, exchange};
use crate::credential::{new_secret, read_basic};
use crate::error::{ApiError, ErrorKind};
use crate::state::ApiState;
use crate::v1::tailnets;

pub(crate) const TOKEN_PATH: &str = "/api/v2/oauth/token";
pub(crate) const EXCHANGE_PATH: &str = "/api/v2/oauth/token-exchange";

/// Maximum size of the form: a secret or an ID token, scopes and tags.
pub(crate) const FORM_BYTES_MAX: usize = 16 * 1024;
/// Maximum time in which the form must arrive; its sender is not authenticated yet.
pub(crate) const FORM_WAIT_MAX: Duration = Duration::from_secs(10);
/// Tokens per minute for one client on one replica. Each costs a log entry, even for a client that
/// can only read.
const TOKENS_PER_MINUTE_MAX: u32 = 300;

pub(super) type Limiter = Arc<KeyedRateLimiter<String>>;

/// Charges a request to the rate limit of its client once, however many attempts it takes.
pub(super) struct RateCharge {
    limiter: Limiter,
    is_allowed: OnceLock<bool>,
}

impl RateCharge {
    pub(super) const fn new(limiter: Limiter) -> Self {
        Self { limiter, is_allowed: OnceLock::new() }
    }

    fn check(&self, api: &ApiState, client: &OauthClientRow) -> Result<(), ApiError> {
        let is_allowed = self.is_allowed.get_or_init(|| {
            let taken = self.limiter.check(client.id.clone(), Instant::now());
            taken.inspect_err(|_| api.cluster.metrics().limit_hit(Limit::OauthTokens)).is_ok()
        });
        let detail = "this client is requesting too many tokens: reuse each one until it expires";
        is_allowed.then_some(()).ok_or_else(|| ApiError::new(ErrorKind::TooManyRequests, detail))
    }
}

/// Returns the routes, which authenticate their requests themselves.
pub(crate) fn routes() -> Router<ApiState> {
    let limiter: Limiter = Arc::new(KeyedRateLimiter::new(Rate::per_minute(TOKENS_PER_MINUTE_MAX)));
    Router::new()
        .route(TOKEN_PATH, routing::post(issue))
        .route(EXCHANGE_PATH, routing::post(exchange))
        .route_layer(Extension(limiter))
        .route_layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
}

/// URL-encoded form that requests an access token.
#[derive(Default, Deserialize, ToSchema)]
#[serde(default)]
pub(crate) struct TokenRequest {
    /// Ignored with a secret: the secret contains it, and `tailscale up` sends a placeholder.
    pub(super) client_id: String,
    /// ID token of a workload.
    pub(super) jwt: String,
    /// With a secret, `client_credentials` or empty.
    grant_type: String,
    /// Secret of an OAuth client.
    client_secret: String,
    /// Scopes, separated by spaces; by default all of the client's.
    scope: String,
    /// Tags, separated by spaces; by default all of the client's.
    tags: String,
    /// Name or id of an additional tailnet, in which the token has all rights; also accepted in the
    /// query. The client needs the scope `tailnets`.
    tailnet: String,
}

/// Access token (RFC 6749, section 5.1).
#[derive(Serialize, ToSchema)]
pub(crate) struct TokenResponse {
    access_token: String,
    /// Always `Bearer`.
    token_type: &'static str,
    /// Lifetime in seconds.
    expires_in: u64,
    /// Scopes, separated by spaces.
    scope: String,
}

/// Refusal of an access token (RFC 6749, section 5.2).
#[derive(Serialize, ToSchema)]
pub(crate) struct TokenProblem {
    /// Error code, such as `invalid_client`.
    error: &'static str,
    error_description: String,
}

async fn issue(
    AxumState(api): AxumState<ApiState>,
    Extension(limiter): Extension<Limiter>,
    request: Request,
) -> Result<Response, TokenError> {
    let extensions = request.extensions().clone();
    let (form, secret) = read(request).await?;
    api.limits
        .count_unknown(&api.cluster.state(), &secret, extensions.get())
        .inspect_err(|error| api.record_refusal(&extensions, error))?;
    let charge = RateCharge::new(limiter);
    let write = |attempt| redeem(&api, attempt, &charge, &secret, &form);
    let granted = Box::pin(api.cluster.attempt(write)).await.map_err(ApiError::from)??;
    Ok(granted
        .ok_or_else(invalid_client)
        .inspect_err(|error| api.record_refusal(&extensions, error))?)
}

/// Grants a token for the secret of a client; `None` if the secret is not valid.
async fn redeem(
    api: &ApiState,
    attempt: Arc<Attempt>,
    charge: &RateCharge,
    secret: &SecretText,
    form: &TokenRequest,
) -> Result<Option<Response>, TokenError> {
    let mut state = attempt.state_for([]);
    if state.unverified_hash(secret).is_some() {
        state = api.cluster.verify_imported(secret).await.map_err(ApiError::from)?;
    }
    match state.oauth_client(secret.prefix()).filter(|_| state.has_secret(secret)) {
        Some(client) => grant(api, &attempt, charge, client, form, None).await.map(Some),
        None => Ok(None),
    }
}

/// Exchange of a workload's ID token, which is recorded in the audit log.
pub(super) struct Exchange {
    pub(super) proof: IdTokenProof,
    pub(super) event: AuditEvent,
}

/// Stores and returns an access token for an authenticated client.
pub(super) async fn grant(
    api: &ApiState,
    attempt: &Attempt,
    charge: &RateCharge,
    client: &OauthClientRow,
    form: &TokenRequest,
    exchange: Option<Exchange>,
) -> Result<Response, TokenError> {
    let tailnet_id = other_tailnet(api, client, form)?;
    attempt.depend_on([Part::OauthClient(client.id.clone())]);
    attempt.depend_on((tailnet_id != 0).then_some(Part::Tailnet(tailnet_id)));
    let (scopes, tags) = match tailnet_id {
        0 => narrow(client, form)?,
        _ => (vec!["tailnets".to_owned()], Vec::new()),
    };
    charge.check(api, client)?;
    let (token, secret_hash) = new_secret(SecretKind::OauthToken, &api.cluster.state())?;
    let body = TokenResponse {
        access_token: token.expose().as_str().to_owned(),
        token_type: "Bearer",
        expires_in: OAUTH_TOKEN_LIFETIME.as_secs(),
        scope: scopes.join(" "),
    };
    let op = CreateOauthToken {
        prefix: token.prefix().to_owned(),
        secret_hash,
        client_id: client.id.clone(),
        scopes,
        tags,
        id_token: exchange.as_ref().map(|exchange| exchange.proof.clone()),
        tailnet_id,
        precondition: None,
    };
    let stored = match exchange {
        Some(exchange) => attempt.propose_audited(op.into(), &exchange.event).await,
        None => {
            attempt.propose(|precondition| CreateOauthToken { precondition, ..op }.into()).await
        }
    };
    stored.map_err(|error| {
        let error = ApiError::from(error).with_kind(ErrorKind::NotFound, ErrorKind::Unauthorized);
        error.with_kind(ErrorKind::Forbidden, ErrorKind::Unauthorized)
    })?;
    tracing::info!(client.id, "oauth token issued");
    Ok(([(CACHE_CONTROL, "no-store")], Json(body)).into_response())
}

/// Returns the ID of the tailnet that the request names; zero for none, and for the client's own.
fn other_tailnet(
    api: &ApiState,
    client: &OauthClientRow,
    form: &TokenRequest,
) -> Result<u64, TokenError> {
    let own = api.cluster.state().id();
    if ["", "-", &own.to_string()].contains(&form.tailnet.as_str()) {
        return Ok(0);
    }
    if !api.cluster.is_first()
        || !Rights::of_scopes(&client.scopes).covers(Rights::write(Area::Tailnets))
    {
        return Err(refusal(
            "invalid_scope",
            "a token for another tailnet needs a client of the first tailnet with the scope tailnets",
        ));
    }
    if !["", "all", "tailnets"].contains(&form.scope.as_str()) || !form.tags.is_empty() {
        return Err(refusal(
            "invalid_scope",
            "a token for another tailnet has full access to it: for narrower access, use a client \
             of that tailnet",
        ));
    }
    let found = tailnets::find(&api.cluster.tailnets(), &form.tailnet)
        .map_err(|error| refusal("invalid_target", error.to_string()))?;
    Ok(found.entry().map_or(0, |entry| entry.id))
}

pub(super) async fn read_form(request: Request) -> Result<TokenRequest, TokenError> {
    let query = Query::<TokenRequest>::try_from_uri(request.uri()).unwrap_or_default();
    let form = timeout(FORM_WAIT_MAX, Form::<TokenRequest>::from_request(request, &()));
    let Ok(Ok(Form(mut form))) = form.await else {
        return Err(invalid_form());
    };
    if form.tailnet.is_empty() {
        form.tailnet = query.0.tailnet;
    }
    Ok(form)
}

pub(crate) fn invalid_form() -> TokenError {
    let detail = format!(
        "the body must be a URL-encoded form of at most {FORM_BYTES_MAX} bytes, in which no field \
         is repeated"
    );
    ApiError::bad_request(detail).into()
}

/// Returns the ID of the OAuth client or the federated identity that a request names, unverified.
pub(crate) async fn client_id(request: Request) -> Result<String, TokenError> {
    if request.uri().path() == TOKEN_PATH {
        return Ok(read(request).await?.1.prefix().to_owned());
    }
    Ok(token_exchange::read(request).await?.client_id.trim().to_owned())
}

/// Records a request whose client no tailnet has, and returns the same error as for a wrong secret.
pub(crate) fn refuse_unknown_client(api: &ApiState, request: &Parts) -> ApiError {
    if request.uri.path() == EXCHANGE_PATH {
        return token_exchange::refuse(api, &request.extensions, Denial::UnknownIdentity);
    }
    let error = invalid_client();
    api.record_refusal(&request.extensions, &error);
    error
}

async fn read(request: Request) -> Result<(TokenRequest, SecretText), TokenError> {
    let (_, password) = read_basic(request.headers()).unwrap_or_default();
    let form = read_form(request).await?;
    if !matches!(form.grant_type.as_str(), "" | "client_credentials") {
        return Err(refusal("unsupported_grant_type", "grant_type must be client_credentials"));
    }
    let presented = if form.client_secret.is_empty() { &password } else { &form.client_secret };
    // Options of `tailscale up` or the line break of a file may follow, percent-encoded in a password.
    let text = presented.trim().split(['?', '%']).next().unwrap_or_default();
    let secret = SecretText::parse(SecretKind::OauthClient, text).map_err(|_| invalid_client())?;
    Ok((form, secret))
}

/// Returns the requested scopes and tags, by default all that the client has.
fn narrow(
    client: &OauthClientRow,
    form: &TokenRequest,
) -> Result<(Vec<String>, Vec<String>), TokenError> {
    let rights = Rights::of_scopes(&client.scopes);
    let has_scope = |name: &str| Rights::of_scope(name).is_ok_and(|scope| rights.covers(scope));
    let has_tag = |tag: &str| rights.covers(Rights::ALL) && tag.starts_with("tag:");
    Ok((
        select(&form.scope, &client.scopes, has_scope, "invalid_scope")?,
        select(&form.tags, &client.tags, has_tag, "invalid_target")?,
    ))
}

fn select(
    wanted: &str,
    own: &[String],
    is_implied: impl Fn(&str) -> bool,
    code: &'static str,
) -> Result<Vec<String>, TokenError> {
    let wanted: BTreeSet<_> = wanted.split_whitespace().map(str::to_owned).collect();
    match wanted.iter().find(|name| !own.contains(name) && !is_implied(name)) {
        Some(name) => Err(refusal(code, format!("the client does not have {name:.64}"))),
        None if wanted.is_empty() => Ok(own.to_vec()),
        None => Ok(wanted.into_iter().collect()),
    }
}

/// Error with the body of RFC 6749, section 5.2.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct TokenError {
    /// Error code if the request is invalid.
    code: &'static str,
    error: ApiError,
}

impl From<ApiError> for TokenError {
    fn from(error: ApiError) -> Self {
        Self { code: "invalid_request", error }
    }
}

impl IntoResponse for TokenError {
    fn into_response(self) -> Response {
        let description = self.error.to_string();
        let (mut parts, _) = self.error.into_response().into_parts();
        let code = match parts.status {
            StatusCode::BAD_REQUEST => self.code,
            StatusCode::UNAUTHORIZED => "invalid_client",
            _ => "temporarily_unavailable",
        };
        tracing::debug!(reason = code, "oauth token refused");
        parts.headers.remove(CONTENT_TYPE);
        let body = TokenProblem { error: code, error_description: description };
        (parts, Json(body)).into_response()
    }
}

fn refusal(code: &'static str, detail: impl Into<String>) -> TokenError {
    TokenError { code, error: ApiError::bad_request(detail) }
}

fn invalid_client() -> ApiError {
    let detail = "the client secret is missing or not valid: see `oauth-clients create`";
    ApiError::new(ErrorKind::Unauthorized, detail)
}
