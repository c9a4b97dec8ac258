//! Endpoint of a webhook, which records the events that it accepts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use axum::{Json, Router, extract::State, http::StatusCode, routing::post};
use hydrascale_kit::{cluster::Cluster, wait};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

use super::request;
use crate::{
    history::{Fact, Recorder},
    workload::api::ApiRequest,
};

pub(super) const CONFIGURATION: &str = "webhooks: {allowed_networks: [10.99.0.1/32]}\n";
/// Not a loopback address, which replicas at sites could not reach.
const ADDRESS: &str = "10.99.0.1:8000";
/// The endpoint answers one of this many requests with an error, so that events are sent again.
const FAIL_EVERY: u64 = 8;
/// Time limit for the delivery of all queued events, without faults.
const DRAIN_LIMIT: Duration = Duration::from_secs(30);

/// Webhook that subscribes to the events of users and nodes.
pub(super) struct Webhook {
    id: String,
    endpoint: Arc<Endpoint>,
}

struct Endpoint {
    recorder: Recorder,
    requests: AtomicU64,
    has_test_event: AtomicBool,
}

impl Webhook {
    pub(super) async fn start(
        cluster: &Cluster,
        recorder: &Recorder,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self> {
        let endpoint = Arc::new(Endpoint {
            recorder: recorder.clone(),
            requests: AtomicU64::new(1),
            has_test_event: AtomicBool::new(false),
        });
        let router = Router::new().route("/", post(receive)).with_state(Arc::clone(&endpoint));
        let listener = TcpListener::bind(ADDRESS).await?;
        tasks.spawn(async {
            let _ = axum::serve(listener, router).await;
        });
        let events = [
            "nodeCreated",
            "nodeDeleted",
            "nodeKeyExpired",
            "userCreated",
            "userDeleted",
            "userRestored",
            "userSuspended",
        ];
        let body = json!({ "endpointUrl": format!("http://{ADDRESS}/"), "subscriptions": events });
        let create = ApiRequest::of("POST", "/api/v2/tailnet/-/webhooks", Some(body));
        let made = request(cluster, &create).await?;
        let id = made["endpointId"].as_str().context("the webhook has no id")?;
        Ok(Self { id: id.to_owned(), endpoint })
    }

    /// Queues a test event behind all others, and waits for it.
    pub(super) async fn drain(&self, cluster: &Cluster) -> Result<()> {
        let path = format!("/api/v2/webhooks/{}/test", self.id);
        request(cluster, &ApiRequest::of("POST", path, None)).await?;
        let has_arrived = &self.endpoint.has_test_event;
        let look = async || has_arrived.load(Ordering::Relaxed).then_some(());
        // After the limit, the checker names the events that are missing.
        let _ = wait::until("the test event arrives", DRAIN_LIMIT, look).await;
        Ok(())
    }
}

async fn receive(
    State(endpoint): State<Arc<Endpoint>>,
    Json(events): Json<Vec<Value>>,
) -> StatusCode {
    let number = endpoint.requests.fetch_add(1, Ordering::Relaxed);
    if number.is_multiple_of(FAIL_EVERY) {
        return StatusCode::INTERNAL_SERVER_ERROR;
    }
    for event in events {
        let kind = event["type"].as_str().unwrap_or_default();
        let data = &event["data"];
        let name = data["deviceName"].as_str().or_else(|| data["user"].as_str());
        let label = name.and_then(|name| name.split('.').next());
        endpoint.recorder.fact(Fact::Delivered {
            id: event["id"].as_str().unwrap_or_default().to_owned(),
            event: format!("{kind} {}", label.unwrap_or_default()),
        });
        endpoint.has_test_event.fetch_or(kind == "test", Ordering::Relaxed);
    }
    StatusCode::OK
}
