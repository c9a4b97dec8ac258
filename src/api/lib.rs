//! REST API v1, compatible with headscale's, and the routes for cluster administration.
//!
//! A request passes [`authenticate`] (verification of the API key, and selection of the state that
//! the request reads) and [`authorize`], then one thin handler: decode, propose or read, encode.
//! Any replica can answer: reads are linearizable unless `?consistency=stale` requests the local
//! state; writes go to the leader and are applied here before the response is sent.
//!
//! No response is newer than the log index in its `X-Raft-Applied-Index` header. A request may
//! require a minimum index (`X-Raft-Min-Index`), so that a client sees its own writes on any
//! replica.

mod additional;
mod authorize;
mod blocking;
mod body;
mod call;
mod caller;
mod credential;
mod debug_access;
mod dry_run;
mod enforcers;
mod error;
mod expiry;
mod front;
pub mod grpc;
mod limits;
mod list_edit;
mod openapi;
mod outage;
mod recheck;
mod routes;
mod state;
mod tentative;
mod v1;
mod v2;

#[cfg(test)]
mod conformance;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests")]
pub mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{MatchedPath, Request, State as AxumState};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router, middleware};
use hydrascale_api_types::{Route, V1, V2};
use tracing::Instrument;

use self::body::Params;
use self::caller::Caller;

use self::additional::Operator;
pub use self::caller::LocalUser;
use self::credential::{AcceptsOauth, Credential};
use self::error::{ApiError, ErrorKind};
pub use self::front::{OpenRoutes, with_additional_tailnets};
pub use self::limits::ApiLimits;
use self::limits::Recipient;
use self::routes::Routes;
pub use self::state::{Access, ApiState};
pub use self::v1::cluster::cluster_report;
use hydrascale_cluster::{Attempt, Cluster};
use hydrascale_net::acceptor::{Connection, tenant_of};
use hydrascale_telemetry::{TRACEPARENT, continue_trace, record_http_status};

const APPLIED_INDEX: HeaderName = HeaderName::from_static("x-raft-applied-index");
const MIN_INDEX: HeaderName = HeaderName::from_static("x-raft-min-index");

/// Maximum time to wait until this replica has applied the index that a request requires. A replica
/// that lags further should not answer.
const MIN_INDEX_WAIT: Duration = Duration::from_secs(5);

/// Maximum duration of a request (headscale's `HTTPTimeout`).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the routes under `/api`, to be merged into a listener's router.
pub fn router(api: ApiState) -> Router {
    let authentication = middleware::from_fn_with_state(api.clone(), authenticate);
    let protect = |routes: Router<ApiState>| {
        routes
            .method_not_allowed_fallback(|| async { error::method_not_allowed() })
            .fallback(|| async { error::no_such_route() })
            .layer(authentication.clone())
    };
    let routes_v2 = protect(v2::router(&api)).layer(middleware::map_response(v2::render_error));
    Router::new()
        .nest(V1, protect(v1_routes().into_router()))
        .nest(V2, routes_v2.layer(Extension(AcceptsOauth)))
        .merge(v2::oauth_token::routes())
        .with_state(api)
        .merge(openapi::routes())
}

fn v1_routes() -> Routes {
    Routes::default()
        .merge(v1::health::routes())
        .merge(v1::session::routes())
        .merge(v1::member::routes())
        .merge(v1::audit::routes())
        .merge(v1::groups::routes())
        .merge(v1::undo::routes())
        .merge(v1::users::routes())
        .merge(v1::creators::routes())
        .merge(v1::usage::routes())
        .merge(v1::reservations::routes())
        .merge(v1::oidc::routes())
        .merge(v1::preauthkeys::routes())
        .merge(v1::apikeys::routes())
        .merge(v1::nodes::routes())
        .merge(v1::prune::routes())
        .merge(v1::confirmations::routes())
        .merge(v1::inventory::routes())
        .merge(v1::logins::routes())
        .merge(v1::settings::routes())
        .merge(v1::dns::routes())
        .merge(v1::policy::routes())
        .merge(v1::access::routes())
        .merge(v1::log_streams::routes())
        .merge(v1::posture::routes())
        .merge(v1::config::routes())
        .merge(v1::archive::routes())
        .merge(v1::migration::routes())
        .merge(v1::certificate::routes())
        .merge(v1::cluster::routes())
        .merge(v1::tailnets::routes())
}

/// Authenticates a request and passes it to its handler, or responds with an error.
async fn authenticate(
    AxumState(api): AxumState<ApiState>,
    request: Request,
    next: Next,
) -> Response {
    // The route and not the path, which may contain a key.
    let route = request.extensions().get::<MatchedPath>();
    let span = tracing::info_span!(
        "api_request",
        http.method = %request.method(),
        http.route = route.map(MatchedPath::as_str),
    );
    let route = routes::find(
        request.method().as_str(),
        route.map(MatchedPath::as_str),
        request.uri().path(),
    );
    if let Some(parent) = trusted_parent(&api, request.headers()) {
        continue_trace(&span, parent);
    }
    let response = respond(&api, route, request, next).instrument(span.clone());
    let mut response = tokio::time::timeout(REQUEST_TIMEOUT, response).await.unwrap_or_else(|_| {
        let detail = "the request timed out; a change may have been made, check before you retry";
        ApiError::new(ErrorKind::OutcomeUnknown, detail).into_response()
    });
    record_http_status(&span, response.status());
    response.headers_mut().insert(APPLIED_INDEX, HeaderValue::from(api.cluster.applied_index()));
    response
}

/// Identifies the caller, and runs the handler within the caller's rights and limits. Only a caller
/// with valid credentials learns that a route does not exist.
async fn respond(
    api: &ApiState,
    route: Result<&'static Route, ApiError>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    let route = route
        .and_then(|route| api.check_route(route, &parts.extensions))
        .and_then(|route| dry_run::check_request(route, &parts).map(|()| route));
    let known = route.as_ref().ok().copied();
    // A dry run proposes nothing that could confirm its state.
    let executed = known.filter(|route| !dry_run::is_requested(route, &parts.extensions));
    // An outdated state could hide the access that the write takes away.
    let executed = executed.filter(|route| !enforcers::is_requested(route, &parts.headers));
    let tentative = || tentative::start(api, executed?);
    let identity = match identify(api, &parts, known, tentative).await {
        Ok(identity) => identity,
        Err(error) => return refuse(api, &parts, outage::explain(api, &parts, error)),
    };
    let caller = identity.caller.clone();
    record_connection(api, &parts, &caller);
    let request = Request::from_parts(parts, body);
    let response = match route {
        Ok(route) if identity.attempt.is_current() => {
            Box::pin(serve(api, route, identity, request, next)).await
        }
        Ok(route) => Box::pin(tentative::run(api, route, identity, request, next)).await,
        Err(error) => error.into_response(),
    };
    let response = outage::name_replicas(api, response);
    // A tentative attempt accepts a key that may turn out to be revoked.
    if response.status() != StatusCode::UNAUTHORIZED {
        record_use(api, &caller);
    }
    if let Some(error) = response.extensions().get::<ApiError>() {
        error.log(&caller.name);
    }
    response
}

async fn serve(
    api: &ApiState,
    route: &'static Route,
    identity: Identity,
    request: Request,
    next: Next,
) -> Response {
    let Identity { attempt, caller } = identity;
    let caller = Box::pin(caller.with_owned_tags(&api.cluster, &attempt.state_for([]))).await;
    let (parts, body) = request.into_parts();
    api.record_visit(route, &parts.extensions).await;
    let is_expensive = route.is_expensive || dry_run::computes_effects(route, &parts);
    let mut request = Request::from_parts(parts, body);
    let recipient = Recipient::of(&request);
    let handle = |request| authorize::run(api, &attempt, &caller, route, request, next);
    let run = Box::pin(async {
        let _turn = if is_expensive {
            let _waiting_body = api.receive_body(route, &caller, &mut request).await;
            api.wait_for_turn().await
        } else {
            None
        };
        recheck::run(api, &caller, request, handle).await
    });
    let response = api.limits.run(&api.limited_at(route, &caller.name), is_expensive, run).await;
    api.charge(&recipient, response)
}

/// Responds to a request whose caller could not be identified.
fn refuse(api: &ApiState, request: &Parts, error: ApiError) -> Response {
    api.record_refusal(&request.extensions, &error);
    if let Some(connection) = request.extensions.get::<Connection>() {
        connection.permit.revoke();
    }
    error.into_response()
}

/// Records the use of the caller's key.
fn record_use(api: &ApiState, caller: &Caller) {
    if let Some(key) = &caller.key {
        api.cluster.record_key_use(key, api.clock.now());
    }
}

/// Records that the caller's connection is authenticated for as long as its credential is valid.
fn record_connection(api: &ApiState, request: &Parts, caller: &Caller) {
    // The first tailnet has recorded the connection of an operator.
    if api.access_of(&request.extensions) == Access::ApiKey
        && let Some(connection) = request.extensions.get::<Connection>()
        && let Ok(credential) = Credential::read(&request.headers, &request.extensions)
    {
        let cluster = api.cluster.clone();
        let clock = api.clock.clone();
        let tenant = tenant_of(cluster.state().id());
        let is_valid = move || credential.is_still_valid(&cluster.state(), clock.now());
        connection.permit.authenticate_while(tenant, &caller.name, is_valid);
    }
}

/// Returns the parent span in the headers of an authenticated request. The header of other callers
/// is ignored, because it decides which traces are exported.
fn trusted_parent<'a>(api: &ApiState, headers: &'a HeaderMap) -> Option<&'a str> {
    let parent = headers.get(TRACEPARENT)?.to_str().ok()?;
    let is_known = match api.access {
        Access::LocalTrust => true,
        Access::ApiKey => {
            let key = Credential::read(headers, &Default::default()).ok()?;
            key.verify(&api.cluster.state(), api.clock.now()).is_ok()
        }
    };
    is_known.then_some(parent)
}

/// Caller of a request, with the attempt whose state has accepted it.
struct Identity {
    attempt: Arc<Attempt>,
    caller: Caller,
}

impl Identity {
    fn verify(api: &ApiState, request: &Parts, attempt: Arc<Attempt>) -> Result<Self, ApiError> {
        let Parts { headers, extensions, .. } = request;
        let caller = match (api.access_of(extensions), extensions.get::<Operator>()) {
            (Access::ApiKey, _) => Credential::read(headers, extensions)?
                .verify(&attempt.state_for([]), api.clock.now())?,
            (Access::LocalTrust, Some(operator)) => Caller::operator(operator),
            (Access::LocalTrust, None) => Caller::local(extensions.get(), headers),
        };
        Ok(Self { attempt, caller })
    }
}

/// Marker of an internal request for which the local state is enough, however old it is. Its
/// response must not reach the caller.
#[derive(Clone)]
struct Preliminary;

/// Verifies the API key, and returns the state to read and the caller. A key that the local state
/// does not accept is verified again with the newest state before it is refused. So is every
/// key for a request with an effect, unless `tentative` starts an attempt.
async fn identify(
    api: &ApiState,
    request: &Parts,
    route: Option<&Route>,
    tentative: impl FnOnce() -> Option<Arc<Attempt>>,
) -> Result<Identity, ApiError> {
    let key = match api.access_of(&request.extensions) {
        Access::ApiKey => Some(Credential::read(&request.headers, &request.extensions)?),
        Access::LocalTrust => None,
    };
    // A write or a backup with a revoked key must fail on a replica that is cut off, too.
    let has_effect = route.is_some_and(|route| route.permission.has_effect());
    let is_write = has_effect && (key.is_some() || !request.method.is_safe());
    let stale = is_stale_read(&request.uri, route)? && !is_write;
    let verify = |attempt| Identity::verify(api, request, attempt);
    let verify_locally = || verify(Attempt::current(&api.cluster, api.cluster.state()));
    if let Some(Credential(secret)) = &key {
        api.cluster.check_serving()?;
        api.limits.count_unknown(&api.cluster.state(), secret, request.extensions.get())?;
    }
    if let Some(index) = min_index(request)? {
        wait_applied(&api.cluster, index).await?;
    }
    if request.extensions.get::<Operator>().is_some() {
        // The first tailnet has admitted the operator, with the read that the request needs.
        return verify_locally();
    }
    let early = match request.extensions.get::<Preliminary>() {
        Some(_) => Some(verify_locally()),
        None => tentative().map(verify),
    };
    if let Some(Ok(identity)) = early {
        return Ok(identity);
    }
    if stale {
        if key.is_some() {
            api.cluster.confirm_fresh().await?;
        }
        if let Ok(identity) = verify_locally() {
            return Ok(identity);
        }
    }
    api.cluster.linearizable().await?;
    if let Some(Credential(secret)) = &key {
        api.cluster.verify_imported(secret).await?;
    }
    verify_locally()
}

fn is_stale_read(uri: &Uri, route: Option<&Route>) -> Result<bool, ApiError> {
    match Params::of(uri)?.text("consistency") {
        Some("stale") => Ok(true),
        Some("linearizable") => Ok(false),
        None => Ok(route.is_some_and(|route| route.works_without_leader)),
        Some(_) => {
            let detail = "consistency must be linearizable (the default) or stale";
            Err(ApiError::bad_request(detail).at("query.consistency"))
        }
    }
}

fn min_index(request: &Parts) -> Result<Option<u64>, ApiError> {
    let Some(header) = request.headers.get(MIN_INDEX).filter(|header| !header.is_empty()) else {
        return Ok(None);
    };
    let index = header.to_str().ok().and_then(|text| text.parse().ok());
    let invalid = || {
        ApiError::bad_request("X-Raft-Min-Index must be a log index: a whole number")
            .at("header.X-Raft-Min-Index")
    };
    index.map(Some).ok_or_else(invalid)
}

/// Waits until this replica has applied `index`.
async fn wait_applied(cluster: &Cluster, index: u64) -> Result<(), ApiError> {
    let reached = tokio::time::timeout(MIN_INDEX_WAIT, cluster.wait_applied(index)).await;
    if reached.is_ok() {
        return Ok(());
    }
    let detail = format!(
        "this replica has applied log index {}, but the request requires {index}; try again later",
        cluster.applied_index()
    );
    Err(ApiError::new(ErrorKind::Unavailable, detail))
}
