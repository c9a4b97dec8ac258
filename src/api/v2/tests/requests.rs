//! Tailnet with two devices, and requests to its API v2.

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use serde_json::Value;
use tower::ServiceExt;

use crate::Access;
use crate::testing::TestTailnet;

pub(super) struct Api(pub(super) TestTailnet);

impl Api {
    pub(super) async fn new() -> Self {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("alice", "Laptop", &[]).await;
        tailnet.node("bob", "server", &["tag:a", "tag:b"]).await;
        Self(tailnet)
    }

    /// Sends `METHOD PATH [BODY]`. A relative path is below the tailnet.
    pub(super) async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
    ) -> (u16, HeaderMap, String) {
        let mut parts = line.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let base = if path.starts_with('/') { "" } else { "/tailnet/-/" };
        let mut request = Request::builder().method(method).uri(format!("/api/v2{base}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let access = match request.headers().contains_key("authorization") {
            true => Access::ApiKey,
            false => Access::LocalTrust,
        };
        let response = self.0.router(access).oneshot(request).await;
        let (parts, body) = response.unwrap().into_parts();
        let text = String::from_utf8(to_bytes(body, 1 << 20).await.unwrap().into());
        (parts.status.as_u16(), parts.headers, text.unwrap())
    }

    pub(super) async fn ok(&self, line: &str) -> Value {
        let (status, _, text) = self.send(line, &[("accept", "application/json")]).await;
        assert_eq!(status, 200, "{line}: {text}");
        serde_json::from_str(&text).unwrap()
    }
}
