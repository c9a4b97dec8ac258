//! Route `/policy/explain?src=..&dst=..[&proto=..]`, which explains why a connection gets through or
//! not.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::policy::ExplainResponse;
use hydrascale_policy::explain::{ExplainError, ExplainErrorReason, Question};
use hydrascale_state::rights::{Area, Rights};

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;

pub(super) async fn explain(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ExplainResponse> {
    let params = call.params()?;
    let text = |name| params.text(name).unwrap_or_default();
    let question = Question::parse(text("src"), text("dst"), params.text("proto"))?;
    let input = call.netmap_input().await?;
    let config = call.streams().config();
    let now = call.now();
    // Evaluating all rules may take longer than other requests should wait.
    let explain = move || hydrascale_explain::connection::explain(&input, &config, &question, now);
    let mut explanation = run_blocking(explain).await?.map_err(|error| refusal(&call, error))?;
    if !call.caller().rights().covers(Rights::read(Area::Posture)) {
        explanation.hide_posture_values();
    }
    Ok(ExplainResponse(explanation))
}

fn refusal(call: &Call, error: ExplainError) -> ApiError {
    if let ExplainErrorReason::NotInPolicy(name) = &error.reason
        && call.state().policy().is_none()
    {
        let detail =
            format!("{name:?} is not defined, because there is no policy yet: run `policy edit`");
        return ApiError::bad_request(detail).at(format!("query.{}", error.part.name()));
    }
    error.into()
}

impl From<ExplainError> for ApiError {
    fn from(error: ExplainError) -> Self {
        Self::bad_request(error.to_string()).at(format!("query.{}", error.part.name()))
    }
}
