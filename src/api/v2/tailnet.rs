//! Check of the path parameter `{tailnet}`.

use axum::RequestExt;
use axum::extract::{RawPathParams, Request, State as AxumState};
use axum::middleware::Next;
use axum::response::Response;

use crate::error::ApiError;
use crate::state::ApiState;

/// Id of the only tailnet, as in headscale.
pub(super) const TAILNET_ID: &str = "1";

/// Refuses a request for another tailnet. Ours is `-`, its id, or the name that clients show.
pub(super) async fn check(
    AxumState(api): AxumState<ApiState>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let parameters = request.extract_parts::<RawPathParams>().await;
    let parameters =
        parameters.map_err(|_| ApiError::bad_request("the path is not UTF-8").at("path"))?;
    for (name, value) in &parameters {
        if name == "tailnet"
            && !matches!(value, "-" | TAILNET_ID)
            && !value.eq_ignore_ascii_case(&api.streams.config().dns.base_domain)
        {
            return Err(ApiError::not_found("tailnet not found; use \"-\""));
        }
    }
    Ok(next.run(request).await)
}
