//! Routes that send a request to the client of a node. `{id}` is its id, name or address.

use std::time::Duration;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::nodes::c2n::{self as endpoints, ClientAnswer, LogRequest};
use hydrascale_maps::c2n::{AskError, ECHO, split_answer};
use hydrascale_state::{Node, State};
use serde_json::Value;
use tokio::time::Instant;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Time that a client has to answer: less than the default timeout of the command line.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum length of a client's text in an error, in characters: errors are logged.
const QUOTED_CHARS_MAX: usize = 200;

pub(crate) fn routes() -> Routes {
    let fixed = |line: &'static str| {
        move |call: Call, [id]: Path<1>, _: NoBody| async move {
            ask(&call, find(&call.state(), &id)?, line).await
        }
    };
    Routes::default()
        .serve(endpoints::PING_NODE, fixed(ECHO))
        .serve(endpoints::GET_NODE_PREFS, fixed("GET /debug/prefs"))
        .serve(endpoints::NODE_SOCKSTATS, fixed("POST /sockstats"))
        .serve(endpoints::SET_NODE_LOG, set_log)
}

async fn set_log(
    call: Call,
    [id]: Path<1>,
    LogRequest { component, seconds }: LogRequest,
) -> ApiResult<ClientAnswer> {
    let state = call.state();
    if !(1..=32).contains(&component.len()) || !component.chars().all(|c| c.is_ascii_alphanumeric())
    {
        let detail = "the component must be a word such as magicsock";
        return Err(ApiError::bad_request(detail).at("body.component"));
    }
    let node = find(&state, &id)?;
    let line = format!("POST /debug/component-logging?component={component}&secs={seconds}");
    let answer = ask(&call, node, &line).await?;
    // Clients report a failure with status 200.
    let result: Value =
        serde_json::from_str(&answer.text).map_err(|_| refused(node, &answer.text))?;
    match result["Error"].as_str() {
        Some(error) => Err(refused(node, error)),
        None => Ok(answer),
    }
}

/// Returns the node with this ID, address or name.
pub(crate) fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a Node> {
    let node = match (id.parse(), id.parse()) {
        (Ok(id), _) => state.node(id),
        (_, Ok(address)) => state.node_by_ip(address),
        _ => state.node_by_given_name(id),
    };
    let unknown =
        || ApiError::not_found(format!("there is no node \"{id:.63}\"; see `nodes list`"));
    node.map(AsRef::as_ref).ok_or_else(unknown)
}

async fn ask(call: &Call, node: &Node, line: &str) -> ApiResult<ClientAnswer> {
    let start = Instant::now();
    let answer = call.streams().c2n().ask(node, line, ANSWER_TIMEOUT).await.map_err(|error| {
        let kind = match error {
            AskError::NotConnected => ErrorKind::Conflict,
            AskError::Replica(_) => ErrorKind::BadGateway,
            AskError::Silent(_) => ErrorKind::OutcomeUnknown,
        };
        ApiError::new(kind, format!("no answer from node {}: {error}", node.given_name))
    })?;
    Ok(ClientAnswer {
        node_id: node.id.to_string(),
        name: node.given_name.clone(),
        latency_ms: start.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
        text: body(&answer).map_err(|error| refused(node, &error.to_string()))?,
    })
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum AnswerError {
    #[error("the answer is not an HTTP response")]
    NotHttp,
    /// The status is not 200; the text is the printable body.
    #[error("{0}")]
    Failed(String),
}

/// Returns the printable body of a successful HTTP response.
fn body(http: &[u8]) -> Result<String, AnswerError> {
    let (status, body) = split_answer(http).ok_or(AnswerError::NotHttp)?;
    let text = printable(&String::from_utf8_lossy(body));
    if status == 200 { Ok(text) } else { Err(AnswerError::Failed(text)) }
}

fn refused(node: &Node, text: &str) -> ApiError {
    let detail = format!("node {} did not execute the request: {}", node.given_name, quoted(text));
    ApiError::new(ErrorKind::BadGateway, detail)
}

/// Returns the start of a client's text, in quotes and with escapes.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", String::from_iter(text.trim().chars().take(QUOTED_CHARS_MAX)))
}

/// Replaces the characters that control a terminal or are invisible, except line breaks and tabs.
fn printable(text: &str) -> String {
    let is_safe =
        |c: char| c.is_ascii_graphic() || c == '\n' || c == '\t' || c.escape_debug().len() == 1;
    text.replace(|c| !is_safe(c), "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::TestTailnet;

    #[test]
    fn an_answer_cannot_control_the_terminal() {
        let answer = "HTTP/1.1 200 OK\r\n\r\n\"é\" \u{1b}[2J\r\u{9b}\u{202e}\n";
        let text = body(answer.as_bytes()).unwrap();
        assert_eq!(text.replace('\u{fffd}', "?"), "\"é\" ?[2J???\n");
        assert_eq!(body(b"HTTP/1.1 500 X\r\n\r\nno"), Err(AnswerError::Failed("no".to_owned())));
        assert!(body(b"\xff").is_err() && body(b"").is_err());
    }

    #[tokio::test]
    async fn requests_that_cannot_be_sent_get_their_reason() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "laptop", &[]).await;
        for (node, status) in [("1", 409), ("laptop", 409), ("100.64.0.1", 409), ("2", 404)] {
            let path = format!("/node/{node}/debug/ping");
            assert_eq!(tailnet.call("POST", &path, None).await.0, status, "{node}");
        }
        let body = json!({"component": "a HTTP/1.1\r\n", "seconds": 1});
        assert_eq!(tailnet.call("POST", "/node/1/debug/log", Some(body)).await.0, 400);
    }
}
