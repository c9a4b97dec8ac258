//! Route `GET /health`.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::health::{self as endpoints, HealthResponse};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default().serve(endpoints::HEALTH, get)
}

/// Succeeds if the state could be read with the requested consistency, and a tailnet exists.
async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<HealthResponse> {
    if call.state().tailnet().is_none() {
        let detail = "the tailnet does not exist yet: run `hydrascale cluster init`";
        return Err(ApiError::new(ErrorKind::Unavailable, detail));
    }
    Ok(HealthResponse { database_connectivity: true })
}
