//! `/health` and `/metrics`.

use std::future::ready;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Serves both paths until the future is dropped. `problem` returns the reason why the program is
/// not healthy, and `register` adds its metrics; both are called for each request.
pub async fn serve_monitoring(
    listener: TcpListener,
    problem: impl Fn() -> Option<String> + Clone + Send + Sync + 'static,
    register: impl Fn(&mut Registry) + Clone + Send + Sync + 'static,
) {
    let health = move || {
        ready(match problem() {
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
            None => (StatusCode::OK, "ok\n".to_owned()),
        })
    };
    let metrics = move || {
        let mut registry = Registry::default();
        let mut body = String::new();
        register(&mut registry);
        let encoded = text::encode(&mut body, &registry);
        let response = encoded.map(|()| ([(header::CONTENT_TYPE, OPEN_METRICS)], body));
        ready(response.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR))
    };
    let router = Router::new().route("/health", get(health)).route("/metrics", get(metrics));
    drop(axum::serve(listener, router).await);
}
