//! Second verification of a credential, right before its request takes effect. A thief could
//! otherwise withhold the body of a request until the key is revoked, and then complete it.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};

use super::caller::Caller;
use super::credential::Credential;
use super::error::ApiError;
use super::state::{Access, ApiState};

/// Passes a request to `handle`. Refuses it instead if its credential has lost rights before it
/// starts, or before its body ends.
pub(super) async fn run<F: Future<Output = Response>>(
    api: &ApiState,
    caller: &Caller,
    request: Request,
    handle: impl FnOnce(Request) -> F,
) -> Response {
    let credential = Credential::read(request.headers(), request.extensions()).ok();
    let Some(credential) =
        credential.filter(|_| api.access_of(request.extensions()) == Access::ApiKey)
    else {
        return handle(request).await;
    };
    let api = api.clone();
    let rights = caller.rights();
    let verify = move || {
        let caller = credential.verify(&api.cluster.state(), api.clock.now())?;
        caller.require(rights, "completing this request")
    };
    if let Err(error) = verify() {
        return error.into_response();
    }
    let refusal = Arc::new(OnceLock::<ApiError>::new());
    let found = Arc::clone(&refusal);
    let at_end = stream::once(ready(())).filter_map(move |()| {
        let error = verify().err().map(|error| found.get_or_init(|| error).clone());
        ready(error.map(|error| Err(axum::Error::new(error))))
    });
    let request = request.map(|body| Body::from_stream(body.into_data_stream().chain(at_end)));
    let response = handle(request).await;
    refusal.get().cloned().map_or(response, IntoResponse::into_response)
}
