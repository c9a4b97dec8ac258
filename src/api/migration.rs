//! Import and export of the whole tailnet.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State as AxumState};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::migration as endpoints;
use hydrascale_api_types::migration::document::Document;
use hydrascale_api_types::migration::report::Report;
use hydrascale_cluster::unseal_noise_key;
use hydrascale_migration::ImportError;

use super::blocking::run_blocking;
use super::body::{Params, read_slow_body};
use super::error::{ApiError, ErrorKind};
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::IMPORT_TAILNET, import)
        .serve(endpoints::EXPORT_TAILNET, export)
}

async fn import(
    AxumState(api): AxumState<ApiState>,
    params: Params,
    request: Request,
) -> Result<Json<Report>, ApiError> {
    let dry_run = params.flag("dryRun")?;
    let body = read_slow_body(request).await?;
    let document = Arc::new(run_blocking(move || parse(&body)).await??);
    match hydrascale_migration::import(&api.cluster, document, api.clock.now(), dry_run).await {
        Ok(report) => Ok(Json(report)),
        Err(ImportError::Cluster(error)) => Err(error.into()),
        Err(error @ ImportError::Conflict(_)) => {
            Err(ApiError::new(ErrorKind::Conflict, error.to_string()))
        }
        Err(error @ ImportError::Policy(_)) => {
            Err(ApiError::bad_request(error.to_string()).at("body.policy"))
        }
        Err(error) => Err(ApiError::bad_request(error.to_string()).at("body")),
    }
}

/// The error does not quote the body, which contains secrets.
fn parse(body: &[u8]) -> Result<Document, ApiError> {
    let mut json = serde_json::Deserializer::from_slice(body);
    serde_path_to_error::deserialize(&mut json).map_err(|error| {
        let location = format!("body.{}", error.path());
        let location = location.trim_end_matches(['.', '?']);
        ApiError::bad_request(format!("{location} does not have the format of `export`"))
            .at(location)
    })
}

async fn export(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
) -> Result<Response, ApiError> {
    let Ok(Some(key)) = unseal_noise_key(&api.cluster.sealing_keys(), &state) else {
        let detail = "this replica cannot read the Noise key; try again or use another replica";
        return Err(ApiError::new(ErrorKind::Unavailable, detail));
    };
    let now = api.clock.now();
    run_blocking(move || Json(hydrascale_migration::export(&state, &key, now)).into_response())
        .await
}
