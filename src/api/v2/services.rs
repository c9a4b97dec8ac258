//! Tailscale Services. None can be created, so the list is empty. The Kubernetes operator reads it
//! to verify its credentials.

use axum::Json;
use hydrascale_api_types::v2::services::{self as endpoints, ServicesResponse};

use super::error::unsupported;
use crate::error::ApiError;
use crate::routes::Routes;

pub(super) const FEATURE: &str = "Tailscale Services";

pub(super) fn routes() -> Routes {
    let list = || async { Json(ServicesResponse::default()) };
    let absent = || async { ApiError::not_found(unsupported(FEATURE).to_string()) };
    let refuse = || async { unsupported(FEATURE) };
    Routes::default()
        .serve(endpoints::LIST_SERVICES, list)
        .serve(endpoints::LIST_SERVICES_BY_NEW_PATH, list)
        .serve(endpoints::GET_SERVICE, absent)
        .serve(endpoints::SET_SERVICE, refuse)
        .serve(endpoints::DELETE_SERVICE, absent)
}
