//! Route `/policy/explain?src=..&dst=..[&proto=..]`, which explains why a connection is allowed or
//! denied. The response is an [`Explanation`].

use axum::Json;
use axum::extract::State as AxumState;
use hydrascale_api_types::policy::ExplainResponse;
use hydrascale_netmap::Basis;
use hydrascale_policy::explain::{ExplainContext, ExplainError, Explanation, Question};
use hydrascale_state::RouteTable;

use super::super::blocking::run_blocking;
use super::super::body::Params;
use super::super::error::ApiError;
use super::super::state::ApiState;

pub(super) async fn explain(
    AxumState(api): AxumState<ApiState>,
    params: Params,
) -> Result<Json<ExplainResponse>, ApiError> {
    let text = |name| params.text(name).unwrap_or_default();
    let question = Question::parse(text("src"), text("dst"), params.text("proto"))?;
    let basis = api.basis().await?;
    // Evaluating all rules may take longer than other requests should wait.
    let explained = run_blocking(move || evaluate(&basis, &question)).await?;
    Ok(Json(ExplainResponse(explained?)))
}

fn evaluate(basis: &Basis, question: &Question) -> Result<Explanation, ExplainError> {
    let routes = RouteTable::of(&basis.state);
    let context = ExplainContext {
        engine: &basis.engine,
        state: &basis.state,
        primary: &|id| routes.primary(id).to_vec(),
    };
    context.explain(question)
}

impl From<ExplainError> for ApiError {
    fn from(error: ExplainError) -> Self {
        Self::bad_request(error.to_string()).at(format!("query.{}", error.part.name()))
    }
}
