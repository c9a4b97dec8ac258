//! Route `/policy/explain?src=..&dst=..[&proto=..]`, which explains why a connection gets through or
//! not.

use axum::extract::State as AxumState;
use axum::{Extension, Json};
use hydrascale_api_types::policy::ExplainResponse;
use hydrascale_policy::explain::{ExplainError, Question};
use hydrascale_state::rights::{Area, Rights};

use super::super::blocking::run_blocking;
use super::super::body::Params;
use super::super::caller::Caller;
use super::super::error::ApiError;
use super::super::state::ApiState;

pub(super) async fn explain(
    AxumState(api): AxumState<ApiState>,
    Extension(caller): Extension<Caller>,
    params: Params,
) -> Result<Json<ExplainResponse>, ApiError> {
    let text = |name| params.text(name).unwrap_or_default();
    let question = Question::parse(text("src"), text("dst"), params.text("proto"))?;
    let (basis, config, now) = (api.basis().await?, api.streams.config(), api.clock.now());
    // Evaluating all rules may take longer than other requests should wait.
    let explain = move || hydrascale_netmap::explain::explain(&basis, &config, &question, now);
    let mut explanation = run_blocking(explain).await??;
    if !caller.rights().covers(Rights::read(Area::Posture)) {
        explanation.hide_posture_values();
    }
    Ok(Json(ExplainResponse(explanation)))
}

impl From<ExplainError> for ApiError {
    fn from(error: ExplainError) -> Self {
        Self::bad_request(error.to_string()).at(format!("query.{}", error.part.name()))
    }
}
