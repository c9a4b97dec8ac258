//! Check of the path parameter `{tailnet}`.

use axum::RequestExt;
use axum::extract::{RawPathParams, Request, State as AxumState};
use axum::middleware::Next;
use axum::response::Response;

use crate::error::ApiError;
use crate::state::ApiState;

/// Refuses a request for another tailnet. Ours is `-`, its id, its base domain, or the name that
/// clients show.
pub(super) async fn check(
    AxumState(api): AxumState<ApiState>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let parameters = request
        .extract_parts::<RawPathParams>()
        .await
        .map_err(|_| ApiError::bad_request("the path is not UTF-8").at("path"))?;
    let config = api.streams.config();
    let id = api.cluster.state().id().to_string();
    let own = ["-", &id, &config.dns.base_domain, &config.tailnet_name];
    for (name, value) in &parameters {
        if name == "tailnet" && !own.iter().any(|alias| alias.eq_ignore_ascii_case(value)) {
            return Err(ApiError::not_found("tailnet not found; use \"-\""));
        }
    }
    Ok(next.run(request).await)
}
