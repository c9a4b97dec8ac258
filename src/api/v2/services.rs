//! Tailscale Services. None can be created, so the list is empty. The Kubernetes operator reads it
//! to verify its credentials.

use axum::{Json, Router, routing};
use serde_json::json;

use super::error::unsupported;
use crate::error::ApiError;
use crate::state::ApiState;

const FEATURE: &str = "Tailscale Services";

pub(super) fn routes() -> Router<ApiState> {
    let list = routing::get(|| async { Json(json!({"vipServices": []})) });
    let absent = || async { ApiError::not_found(unsupported(FEATURE).to_string()) };
    let single = routing::get(absent)
        .delete(absent)
        .put(|| async { unsupported(FEATURE) });
    Router::new()
        .route("/tailnet/{tailnet}/vip-services", list)
        .route("/tailnet/{tailnet}/vip-services/{id}", single)
}
