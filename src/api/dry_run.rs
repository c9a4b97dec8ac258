//! Dry runs, and writes that must still have the effects of their dry run.
//!
//! ```text
//! /dry-run/PATH           handler on a copy ──► compare ──► 200 with the effects
//! PATH with If-Effects    handler on a copy ──► compare ──┬─► same fingerprint: handler
//!                                                         └─► 412 with the new effects
//! ```

mod changes;
mod dns;
mod mistakes;
mod outcome;
mod risks;
mod summary;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderValue};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::Route;
use hydrascale_api_types::dry_run::{DRY_RUN, DryRun, IF_EFFECTS};
use hydrascale_state::Part;

pub(super) use self::mistakes::{check_body, check_request};
pub(super) use self::outcome::Outcome;
use super::blocking::run_blocking;
use super::body::read_bytes;
use super::call::Call;
use super::error::{ApiError, ApiResult, ErrorKind};
use super::routes::Handler;

/// Returns true if the request has matched the path of a dry run.
pub(super) fn is_requested(route: &Route, request: &Extensions) -> bool {
    let path =
        request.get::<MatchedPath>().and_then(|path| path.as_str().strip_prefix(route.prefix));
    path.is_some_and(|path| path.starts_with(DRY_RUN))
}

/// Returns true for a dry run, and for a write with a fingerprint.
pub(super) fn computes_effects(route: &Route, request: &Parts) -> bool {
    is_requested(route, &request.extensions) || request.headers.contains_key(IF_EFFECTS)
}

/// Responds to a dry run.
pub(super) async fn respond(
    handler: &Handler,
    call: Call,
    path: Vec<String>,
    body: Body,
) -> ApiResult<Response> {
    Ok(Json(run(handler, &call, path, body).await?).into_response())
}

/// Executes a write if its dry run still has this fingerprint.
pub(super) async fn execute_if(
    fingerprint: HeaderValue,
    handler: &Handler,
    call: Call,
    path: Vec<String>,
    body: Body,
) -> ApiResult<Response> {
    let bytes = read_bytes(body, call.route().body_bytes_max).await?;
    // If one of these changes before the command is applied, the second attempt compares again.
    call.depend_on([Part::POLICY, Part::USERS, Part::HOSTS, Part::SETTINGS]);
    let current = run(handler, &call, path.clone(), bytes.clone().into()).await?;
    if fingerprint.as_bytes() == current.fingerprint.as_bytes() {
        return handler(call, path, bytes.into()).await;
    }
    let detail = "the effects of this request have changed since its dry run; review the new ones \
                  in dryRun, and send the request again with their fingerprint";
    Err(ApiError::new(ErrorKind::PreconditionFailed, detail)
        .at("header.If-Effects")
        .with_dry_run(current))
}

/// Runs a handler on a copy of the state, and describes what it has changed there.
async fn run(handler: &Handler, call: &Call, path: Vec<String>, body: Body) -> ApiResult<DryRun> {
    // The copy shares a current input of the map streams. Otherwise it compiles the policy itself.
    let _ = call.netmap_input().await;
    let (on_copy, copy) = call.on_copy().await;
    let response = handler(on_copy, path, body).await?;
    if let Some(error) = response.extensions().get::<ApiError>() {
        return Err(error.clone());
    }
    let bytes = to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default();
    let call = call.clone();
    run_blocking(move || {
        let response = serde_json::from_slice(&bytes).unwrap_or_default();
        Outcome::of(&call, &copy).describe(&call, response)
    })
    .await
}
