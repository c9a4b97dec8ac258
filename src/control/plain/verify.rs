//! `/verify`: decides if a relay may admit a node key (`tailcfg.DERPAdmitClientRequest`).

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hydrascale_cluster::ReadError;
use hydrascale_state::Locator;
use hydrascale_types::NodeKey;
use hydrascale_types::tailcfg;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::response::text;
use crate::context::Control;
use crate::limits::BARRIER_TIMEOUT;
use crate::metrics::Limit;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct AdmitRequest {
    node_public: NodeKey,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AdmitResponse {
    allow: bool,
}

/// Handles the request without authentication, as headscale: the response only reveals if a key
/// that the caller already has is known.
pub(super) async fn verify(
    State(control): State<Control>,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    let body = match body {
        Ok(body) => body,
        Err(rejection) => {
            if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
                control.metrics().limit_hit(Limit::BodyBytes);
            }
            return rejection.into_response();
        }
    };
    let request: AdmitRequest = match tailcfg::decode(&body) {
        Ok(request) => request,
        Err(error) => return text(StatusCode::BAD_REQUEST, error.to_string()),
    };
    // `derper` treats any status other than 200 as a refusal, but by default admits the client if it
    // gets no answer within 5 s.
    match timeout(BARRIER_TIMEOUT, is_admitted(&control, &request.node_public)).await {
        Ok(Ok(allow)) => Json(AdmitResponse { allow }).into_response(),
        Ok(Err(error)) => text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        Err(_) => text(StatusCode::SERVICE_UNAVAILABLE, "no leader answered in time".to_owned()),
    }
}

/// Returns true if the key belongs to a node that has access. A refusal needs the current state,
/// because the node may have logged in through another replica just before.
async fn is_admitted(control: &Control, key: &NodeKey) -> Result<bool, ReadError> {
    let admits = |state: &hydrascale_state::State| {
        let node = state.node_by_node_key(key);
        node.is_some_and(|node| node.has_access(state.effective_now(control.now())))
    };
    let cluster = control.cluster();
    // The relays of `derp.urls` and `derp.paths` ask the first tailnet, and serve all of them.
    let is_of_additional =
        || cluster.tailnets().holders(&Locator::Node(*key)).any(|tailnet| admits(tailnet));
    let admits_any = |state: &hydrascale_state::State| admits(state) || is_of_additional();
    Ok(admits_any(&cluster.state()) || admits_any(&*cluster.linearizable().await?))
}
