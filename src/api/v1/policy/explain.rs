//! Route `/policy/explain?src=..&dst=..[&proto=..]`, which explains why a connection gets through or
//! not.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::policy::ExplainResponse;
use hydrascale_explain::connection::{Answer, Explanation};
use hydrascale_netmap::NetmapInput;
use hydrascale_policy::explain::{ExplainError, ExplainErrorReason, Part, Question};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_types::NodeId;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;
use crate::v1::client_dns;

pub(super) async fn explain(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ExplainResponse> {
    let params = call.params()?;
    let text = |name| params.text(name).unwrap_or_default();
    let question = Question::parse(text("src"), text("dst"), params.text("proto"))?;
    let input = call.netmap_input().await?;
    let config = call.streams().config();
    let now = call.now();
    // Evaluating all rules may take longer than other requests should wait.
    let shared = Arc::clone(&input);
    let explain = move || hydrascale_explain::connection::explain(&shared, &config, &question, now);
    let mut explanation = run_blocking(explain).await?.map_err(|error| refusal(&call, error))?;
    if !call.caller().rights().covers(Rights::read(Area::Posture)) {
        explanation.hide_posture_values();
    }
    // The preferences of a device need the same permission as in `debug prefs`.
    if call.caller().rights().covers(Rights::read(Area::Devices)) {
        Box::pin(add_dns_notes(&call, &input, &mut explanation)).await;
    }
    Ok(ExplainResponse(explanation))
}

async fn add_dns_notes(call: &Call, input: &NetmapInput, explanation: &mut Explanation) {
    let sources = |answer: &Answer| -> BTreeSet<NodeId> {
        answer.pairs.iter().filter_map(|pair| pair.src.id.as_ref()?.parse().ok()).collect()
    };
    let all = Vec::from_iter(BTreeSet::from_iter(explanation.answers.iter().flat_map(sources)));
    let notes = client_dns::notes(call, input, &all, &explanation.dst).await;
    for answer in &mut explanation.answers {
        let own = sources(answer);
        let of_answer = notes.iter().filter(|(node, _)| own.contains(node));
        answer.notes.extend(of_answer.map(|(_, note)| note.clone()));
    }
}

fn refusal(call: &Call, error: ExplainError) -> ApiError {
    if let ExplainErrorReason::NotInPolicy(name) = &error.reason
        && call.state().policy().is_none()
    {
        let detail =
            format!("{name:?} is not defined, because there is no policy yet: run `policy edit`");
        return ApiError::bad_request(detail).at(format!("query.{}", error.part.name()));
    }
    if let (Part::Dst, ExplainErrorReason::Unknown(name)) = (error.part, &error.reason)
        && name.contains('.')
    {
        let detail = format!("{error}; if another name server has the name, give its address");
        return ApiError::bad_request(detail).at("query.dst");
    }
    error.into()
}

impl From<ExplainError> for ApiError {
    fn from(error: ExplainError) -> Self {
        Self::bad_request(error.to_string()).at(format!("query.{}", error.part.name()))
    }
}
