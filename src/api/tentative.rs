//! Writes in one consensus round. A write is first handled on the local state; see [`Attempt`].

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use hydrascale_api_types::Permission::{
    Any, Operate, Read, ReadKeys, ReadOwn, Undo, Write, WriteClients, WriteKeys, WriteOwn,
    WriteSections,
};
use hydrascale_api_types::{Method, Route};
use hydrascale_cluster::Attempt;

use super::body::read_bytes;
use super::error::ApiError;
use super::state::ApiState;
use super::{Identity, refuse, serve};

/// Number of nodes or users above which a policy write reads first. Its precondition makes every
/// replica hash them all, and fails if any of them changes, which repeats the validation.
const SMALL_TAILNET_ROWS_MAX: usize = 2000;

/// Returns true if the only effect of a route is its commands.
pub(super) const fn only_proposes(route: &Route) -> bool {
    match route.permission {
        Any | Write(_) | WriteOwn(_) | WriteKeys | WriteClients | Undo | WriteSections => {
            !matches!(route.method, Method::Get) && !route.calls_out
        }
        Read(_) | ReadOwn(_) | ReadKeys | Operate(_) => false,
    }
}

/// Starts a tentative attempt; `None` if a request to this route must read first.
pub(super) fn start(api: &ApiState, route: &Route) -> Option<Arc<Attempt>> {
    let attempt = only_proposes(route).then(|| Attempt::tentative(&api.cluster))??;
    // An additional tailnet would wait for a second turn, and pay twice for the log.
    let is_retry_cheap =
        || api.cluster.is_first() && !attempt.is_larger_than(SMALL_TAILNET_ROWS_MAX);
    (!route.is_expensive || is_retry_cheap()).then_some(attempt)
}

/// Handles a write whose caller the local state accepts, and again if that state was outdated.
pub(super) async fn run(
    api: &ApiState,
    route: &'static Route,
    identity: Identity,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    // Nothing is read until the handler of an authorized request asks for it.
    let body = read_bytes(body, route.body_bytes_max).boxed().shared();
    let request =
        || Request::from_parts(parts.clone(), Body::from_stream(body.clone().into_stream()));
    let attempt = Arc::clone(&identity.attempt);
    let response = serve(api, route, identity, request(), next.clone()).await;
    match attempt.confirm().await {
        Ok(true) => return response,
        // A response counts towards the limits of its caller.
        Ok(false) => drop(response),
        Err(error) => return ApiError::from(error).into_response(),
    }
    match Identity::verify(api, &parts, Attempt::current(&api.cluster, api.cluster.state())) {
        Ok(identity) => serve(api, route, identity, request(), next).await,
        Err(error) => refuse(api, &parts, error),
    }
}
