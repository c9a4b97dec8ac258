//! Requests to a replica's API.

use std::{net::SocketAddr, path::Path, time::Duration};

use anyhow::Result;
use hydrascale_kit::http::{self, Endpoint};
use reqwest::{
    RequestBuilder,
    header::{CONTENT_TYPE, IF_MATCH},
};
use serde_json::Value;

use crate::{
    history::Answer,
    outcome::{Request, RequestResult},
};

/// Time after which a client gives up on an answer. Shorter than some elections: with a longer
/// limit, all clients would soon wait for one isolated replica and none would send requests to the
/// others.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Maximum length of an error text in the history.
const TEXT_CHARS_MAX: usize = 200;

/// API of one replica.
#[derive(Clone, Debug)]
pub(super) struct Api {
    endpoint: Endpoint,
    /// API key for the client port. The Unix socket needs none, and no link fault affects it.
    key: Option<String>,
}

/// API request.
#[derive(Clone, Debug)]
pub(super) struct ApiRequest {
    pub(super) method: &'static str,
    /// Path after `/api/v1`.
    pub(super) path: String,
    pub(super) body: Option<Value>,
    /// Value of `If-Match`: the expected current ETag.
    pub(super) if_match: Option<String>,
}

impl ApiRequest {
    pub(super) fn get(path: impl Into<String>) -> Self {
        Self::of("GET", path, None)
    }

    pub(super) fn of(method: &'static str, path: impl Into<String>, body: Option<Value>) -> Self {
        Self { method, path: path.into(), body, if_match: None }
    }

    /// Returns the kind of request for the outcome rules.
    pub(super) fn kind(&self) -> Request {
        match self.method {
            "GET" => Request::Read,
            _ => Request::Write,
        }
    }
}

/// Complete response.
#[derive(Clone, Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) body: Value,
}

impl Reply {
    pub(super) const fn result(&self) -> RequestResult {
        RequestResult::Status(self.status)
    }

    /// Returns the status and the error text.
    pub(super) fn text(&self) -> Answer {
        let detail = ["detail", "message"].iter().find_map(|name| self.body[name].as_str());
        let text = format!("{} {}", self.status, detail.unwrap_or_default());
        Answer::Text { text: text.chars().take(TEXT_CHARS_MAX).collect() }
    }
}

impl Api {
    pub(super) fn local(socket: &Path) -> Self {
        Self { endpoint: Endpoint::Local(socket.to_owned()), key: None }
    }

    pub(super) fn remote(address: SocketAddr, api_key: &str) -> Self {
        Self { endpoint: Endpoint::Tcp(address), key: Some(api_key.to_owned()) }
    }

    /// Sends one request.
    pub(super) async fn send(&self, call: &ApiRequest) -> Result<Reply, RequestResult> {
        self.send_within(ANSWER_LIMIT, call).await
    }

    /// Like [`Self::send`], with `limit` for the answer.
    pub(super) async fn send_within(
        &self,
        limit: Duration,
        call: &ApiRequest,
    ) -> Result<Reply, RequestResult> {
        let request = self.request(limit, call);
        match http::send(request.map_err(|_| RequestResult::NotSent)?).await {
            Ok(answer) => Ok(Reply {
                status: answer.status,
                body: serde_json::from_str(&answer.body).unwrap_or_default(),
            }),
            Err(error) if error.is_connect() => Err(RequestResult::NotSent),
            // An incomplete response counts as no answer.
            Err(_) => Err(RequestResult::NoAnswer),
        }
    }

    fn request(&self, limit: Duration, call: &ApiRequest) -> Result<RequestBuilder> {
        let path = format!("/api/v1{}", call.path);
        let mut request = self.endpoint.request(call.method.parse()?, &path, limit)?;
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        if let Some(tag) = &call.if_match {
            request = request.header(IF_MATCH, format!("\"{tag}\""));
        }
        let body = call.body.as_ref().map(Value::to_string).unwrap_or_default();
        Ok(request.header(CONTENT_TYPE, "application/json").body(body))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_condition_and_a_body_are_written_as_http() {
        let call = ApiRequest {
            if_match: Some("tag".to_owned()),
            ..ApiRequest::of("PUT", "/policy", Some(json!({"policy": "{}"})))
        };
        let api = Api::remote("127.0.0.1:1".parse().unwrap(), "secret");
        let request = api.request(ANSWER_LIMIT, &call).unwrap().build().unwrap();
        assert_eq!(request.method(), "PUT");
        assert_eq!(request.url().path(), "/api/v1/policy");
        assert_eq!(request.headers()["authorization"], "Bearer secret");
        assert_eq!(request.headers()[IF_MATCH], "\"tag\"");
        let body = request.body().unwrap().as_bytes().unwrap();
        assert_eq!(body, br#"{"policy":"{}"}"#);
        assert_eq!(call.kind(), Request::Write);
        assert_eq!(ApiRequest::get("/user").kind(), Request::Read);
    }

    #[tokio::test]
    async fn a_replica_that_is_down_is_sent_nothing() {
        let api = Api::local(Path::new("/nonexistent/replica.sock"));
        assert_eq!(api.send(&ApiRequest::get("/user")).await.unwrap_err(), RequestResult::NotSent);
    }

    #[tokio::test]
    async fn a_connection_that_ends_after_the_request_leaves_the_outcome_open() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = Api::remote(listener.local_addr().unwrap(), "secret");
        let close = async { listener.accept().await.unwrap().0.read_u8().await };
        let request = ApiRequest::get("/user");
        let (result, _) = tokio::join!(api.send(&request), close);
        assert_eq!(result.unwrap_err(), RequestResult::NoAnswer);
    }
}
