//! Route `/me/explain?src=..&dst=..[&proto=..]`.

use std::sync::Arc;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::member::OwnExplanation;
use hydrascale_explain::connection::{OwnAnswer, explain_own};
use hydrascale_policy::explain::Question;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;
use crate::v1::client_dns;

pub(super) async fn explain(call: Call, _: Path<0>, _: NoBody) -> ApiResult<OwnExplanation> {
    let params = call.params()?;
    let param = |name| params.text(name).unwrap_or_default();
    let question = Question::parse(param("src"), param("dst"), params.text("proto"))?;
    let input = call.netmap_input().await?;
    let user = call.caller().person()?;
    let missing = || {
        let detail = format!(
            "you have no node {:.80}: enter the name of one of your own nodes",
            question.src
        );
        ApiError::not_found(detail).at("query.src")
    };
    let source = input
        .state
        .nodes_by_user(user.id)
        .find(|node| node.given_name == question.src || node.id.to_string() == question.src)
        .map(Arc::clone)
        .ok_or_else(missing)?;
    let config = call.streams().config();
    let now = call.now();
    let shared = Arc::clone(&input);
    let source_id = source.id;
    let name = question.dst.clone();
    let answer = move || explain_own(&shared, &config, &source, &question, now);
    let OwnAnswer { allowed, mut text, group } = run_blocking(answer).await?;
    // A note on a destination without access would reveal that its name exists.
    if allowed {
        let notes = Box::pin(client_dns::notes(&call, &input, &[source_id], &name)).await;
        text.extend(notes.iter().map(|(_, note)| format!(" Note: {note}.")));
    }
    let request_url = group.as_ref().map(|group| request_url(call.server_url(), group));
    Ok(OwnExplanation { allowed, text, group, request_url })
}

fn request_url(server_url: &str, group: &str) -> String {
    let escaped =
        group.bytes().map(|byte| match byte.is_ascii_alphanumeric() || b":-_".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        });
    format!("{server_url}/console#/access?request={}", String::from_iter(escaped))
}
