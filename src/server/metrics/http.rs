//! Metrics `http_*` of the client port, with headscale's names.

use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;

/// Methods that become labels; clients can invent others.
const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
const BUCKETS_SECONDS: [f64; 9] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0];

hydrascale_net::metrics! {
    /// Counters of requests.
    pub(crate) struct HttpMetrics {
        requests: Family<Labels, Counter> = "http_requests", "Answered requests";
        durations: Family<Labels, Histogram> = "http_request_duration_seconds",
            "Time until the response starts, without client errors",
            Family::new_with_constructor(|| Histogram::new(BUCKETS_SECONDS));
        in_flight: Gauge = "http_requests_inflight", "Open requests";
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    /// Method and route. Not the path, which is unbounded and may contain a key.
    endpoint: String,
    status: u16,
}

impl HttpMetrics {
    /// Counts the requests to `router`.
    pub(crate) fn observe(&self, router: Router) -> Router {
        router.layer(from_fn_with_state(self.clone(), count))
    }
}

async fn count(State(metrics): State<HttpMetrics>, request: Request, next: Next) -> Response {
    let endpoint = match (request.method().as_str(), request.extensions().get::<MatchedPath>()) {
        (method, Some(route)) if METHODS.contains(&method) => {
            format!("{method} {}", route.as_str())
        }
        _ => "<no-match>".to_owned(),
    };
    metrics.in_flight.inc();
    let _open = InFlight(metrics.in_flight);
    let start = Instant::now();
    let response = next.run(request).await;
    let labels = Labels { endpoint, status: response.status().as_u16() };
    metrics.requests.get_or_create(&labels).inc();
    // A scanner would create a histogram for each pair of method and route.
    if !response.status().is_client_error() {
        metrics.durations.get_or_create(&labels).observe(start.elapsed().as_secs_f64());
    }
    response
}

/// Lowers the gauge, also if the client disconnects.
struct InFlight(Gauge);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::any;
    use prometheus_client::registry::Registry;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn no_text_of_a_client_becomes_a_label() {
        let metrics = HttpMetrics::default();
        let router = metrics.observe(Router::new().route("/a/{id}", any(async || ())));
        for (method, path) in [("GET", "/a/OWN"), ("OWN", "/a/1"), ("GET", "/OWN")] {
            let request = Request::builder().method(method).uri(path);
            router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        }
        let mut registry = Registry::default();
        let mut text = String::new();
        metrics.register(&mut registry);
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(text.contains(r#"total{endpoint="GET /a/{id}",status="200"} 1"#), "{text}");
        assert!(text.contains("inflight 0") && !text.contains("OWN"), "{text}");
    }
}
