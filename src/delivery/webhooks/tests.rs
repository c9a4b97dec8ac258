//! Delivery by three replicas in one process, on an injected clock.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};
use hydrascale_archive::Archive;
use hydrascale_cluster::testing::{Start as _, Tailnet, op};
use hydrascale_cluster::{Cluster, LocalControl};
use hydrascale_net::clock::Clock;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb, WebhookProvider};
use hydrascale_types::ReplicaId;
use parking_lot::Mutex;
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::EVENT_AGE_MAX;
use super::payload::{Names, sign};
use crate::transport::{Post, Reply, Transport, TransportError};
use crate::{Delivery, Field, WebhookMetrics, WebhookOptions};

#[tokio::test(start_paused = true)]
async fn the_first_failure_of_a_test_event_is_reported() {
    let senders = Senders::start().await;
    let id = senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|_| Some(404));
    senders.propose(Op::TestWebhook(pb::TestWebhook { id })).await;
    senders.pass(2).await;
    assert_eq!(senders.alarms(), ["webhook 1"]);
    senders.answer(|_| Some(200));
    senders.pass(5).await;
    assert_eq!(senders.alarms().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_was_down_for_an_hour_gets_every_event_over_two_leader_changes() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|_| Some(503));
    let mut expected = Vec::new();
    for minute in 0..60 {
        if minute == 30 {
            senders.replace_leader(1).await;
        }
        for name in (0..5).map(|number| format!("u{minute}-{number}")) {
            let user_id = senders.user(&name).await;
            senders.propose(Op::DestroyUser(pb::DestroyUser { user_id })).await;
            expected.extend(["created", "deleted"].map(|verb| format!("User {name} {verb}")));
        }
        senders.pass(60).await;
    }
    assert_eq!(senders.alarms(), ["webhook 1"]);
    let refused = senders.take("a").remove(0);

    // The endpoint gets a request, but the leader dies before the answer.
    senders.answer(|_| None);
    while senders.endpoints.requests.lock().is_empty() {
        senders.pass(1).await;
    }
    let unconfirmed = senders.take("a");
    senders.replace_leader(2).await;
    senders.answer(|_| Some(200));
    senders.pass(1).await;

    let is_fresh =
        |post: &Post| post.signature == sign("secret", senders.control.now(), &post.body);
    assert!(senders.endpoints.requests.lock().iter().all(is_fresh));
    let bodies = senders.take("a");
    assert!(bodies.len() > 1, "the size of a request is limited");
    assert_eq!(bodies[0], unconfirmed[0]);
    assert_eq!(bodies[0][0], refused[0]);
    let events = bodies.iter().flat_map(|body| body.as_array().unwrap());
    let messages: Vec<_> = events.map(|event| event["message"].as_str().unwrap()).collect();
    assert_eq!(messages, expected);
    let index = senders.cluster.applied_index();
    senders.pass(120).await;
    assert!(senders.alarms().is_empty() && senders.take("a").is_empty());
    assert_eq!(senders.cluster.applied_index(), index);
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_hangs_does_not_delay_the_chat_services() {
    let senders = Senders::start().await;
    senders.webhook("slow", WebhookProvider::Generic).await;
    senders.webhook("slack", WebhookProvider::Slack).await;
    senders.webhook("discord", WebhookProvider::Discord).await;
    senders.answer(|post| (*post.url != "slow").then_some(204));
    senders.user("ann").await;
    senders.pass(1).await;
    let text =
        "User `ann` created (by `hydrascale` at 2023-11-14T22:13:20Z, event 1700000000000-1)";
    assert_eq!(senders.take("slack"), [json!({ "text": text })]);
    assert_eq!(senders.take("discord")[0]["content"], text);
}

#[tokio::test(start_paused = true)]
async fn a_failing_endpoint_causes_few_writes_and_loses_old_events_with_an_alarm() {
    let senders = Senders::start().await;
    let id = senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|post| post.signature.bytes().last().map(|byte| 500 + u16::from(byte)));
    senders.user("ann").await;
    let index = senders.cluster.applied_index();
    senders.pass(1200).await;
    assert!(senders.metrics.failures.get() > 20);
    assert!(senders.cluster.applied_index() <= index + 3);

    senders.control.advance(EVENT_AGE_MAX);
    senders.pass(80).await;
    assert_eq!(senders.metrics.dropped.get(), 0, "a clock jump does not age events");

    senders.cluster.run_for(&senders.control, EVENT_AGE_MAX).await;
    senders.user("bob").await;
    senders.pass(80).await;
    assert_eq!(senders.metrics.dropped.get(), 1);
    assert_eq!(senders.alarms(), ["webhook 1", "webhooks"]);
    senders.propose(Op::DeleteWebhook(pb::DeleteWebhook { id })).await;
    senders.pass(20).await;
    assert!(senders.alarms().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_works_again_is_told_how_many_events_it_has_lost() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|_| Some(500));
    senders.user("ann").await;
    senders.user("bob").await;
    senders.cluster.run_for(&senders.control, 2 * EVENT_AGE_MAX).await;
    senders.pass(80).await;
    senders.take("a");
    senders.answer(|_| Some(204));
    senders.pass(80).await;
    let report = &senders.take("a")[0][0];
    assert_eq!((&report["type"], &report["data"]), (&json!("eventsDropped"), &json!({"count": 2})));
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_is_too_large_for_the_endpoint_is_reported_without_its_text() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|post| Some(if post.body.len() > 1000 { 413 } else { 200 }));
    for text in ["{}".to_owned(), " ".repeat(1000)] {
        let author = "ann".to_owned();
        senders.propose(Op::SetPolicy(pb::SetPolicy { text, author, ..Default::default() })).await;
        senders.pass(3).await;
    }
    let bodies = senders.take("a");
    assert_eq!(bodies[0][0]["data"]["newPolicy"], "{}");
    assert_eq!(bodies[1][0]["data"]["oldPolicy"], "{}");
    let event = json!({
        "id": "1700000003000-2", "timestamp": "2023-11-14T22:13:23Z",
        "version": 1, "type": "policyUpdate",
        "tailnet": "tail.test", "message": "Tailnet policy file updated",
        "data": { "actor": "ann", "url": "https://control.test/api/v1/policy/history/2" },
    });
    assert_eq!(bodies[2..], [json!([event])]);
}

#[tokio::test(start_paused = true)]
async fn the_webhook_of_a_suspended_admin_keeps_its_events_for_the_next_holder() {
    let senders = Senders::start().await;
    let ann = senders.user("ann").await;
    senders.propose(op::set_role(ann, pb::UserRole::Admin)).await;
    let key = senders.propose(op::api_key(1, Some(ann), &[]).into()).await;
    senders.propose(op::with_key(key, senders.creation("a", WebhookProvider::Generic))).await;
    senders.answer(|_| Some(200));
    senders.propose(op::suspend(ann, true)).await;
    senders.propose(op::set_policy("{}")).await;
    senders.pass(5).await;
    assert!(senders.take("a").is_empty());

    let secret =
        WebhookOptions::for_tests().encrypt(&senders.cluster.state(), Field::Secret, "new");
    let credential = "webhook:1".to_owned();
    senders.propose(pb::TakeOverCredential { credential, secret: secret.unwrap() }.into()).await;
    senders.pass(5).await;
    assert!(json!(senders.take("a")).to_string().contains("policyUpdate"));
}

/// Slack names the seconds in `Retry-After` (docs.slack.dev, `WebAPIRateLimitedError`).
#[tokio::test(start_paused = true)]
async fn a_rate_limited_endpoint_gets_no_request_before_the_time_that_it_names() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Slack).await;
    senders.answer(|_| Some(429));
    senders.user("ann").await;
    senders.pass(295).await;
    assert_eq!(senders.take("a").len(), 1);
    senders.answer(|_| Some(200));
    senders.pass(10).await;
    assert_eq!(senders.metrics.delivered.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_event_that_the_endpoint_refuses_does_not_hold_up_the_others() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|post| Some(if post.body.contains("User bob") { 400 } else { 200 }));
    for name in ["ann", "bob", "cid"] {
        senders.user(name).await;
    }
    senders.pass(90).await;
    let bodies = senders.take("a");
    let accepted = bodies.iter().filter(|body| !body.to_string().contains("User bob"));
    let events = accepted.flat_map(|body| body.as_array().unwrap());
    let kinds = Vec::from_iter(events.map(|event| event["type"].as_str().unwrap()));
    assert_eq!(kinds, ["userCreated", "userCreated", "eventsDropped"]);
    assert_eq!(senders.metrics.dropped.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_that_refuses_everything_for_an_hour_loses_few_events() {
    let senders = Senders::start().await;
    senders.webhook("a", WebhookProvider::Generic).await;
    senders.answer(|_| Some(400));
    for number in 0..20 {
        senders.user(&format!("u{number}")).await;
    }
    senders.pass(3600).await;
    let dropped = senders.metrics.dropped.get();
    assert!((1..=5).contains(&dropped), "{dropped}");
}

/// Function that returns the status for a request; `None` if the endpoint never answers.
type Answer = fn(&Post) -> Option<u16>;

#[derive(Default)]
struct Endpoints {
    answer: Mutex<Option<Answer>>,
    requests: Mutex<Vec<Post>>,
}

impl Transport for Endpoints {
    fn post(&self, post: Post) -> BoxFuture<'_, Result<Reply, TransportError>> {
        let status = self.answer.lock().and_then(|answer| answer(&post));
        self.requests.lock().push(post);
        match status {
            Some(status) => {
                let retry_after = (status == 429).then(|| "300".to_owned());
                ready(Ok(Reply { status: StatusCode::from_u16(status).unwrap(), retry_after }))
                    .boxed()
            }
            None => pending().boxed(),
        }
    }
}

struct Senders {
    cluster: Cluster,
    control: LocalControl,
    endpoints: Arc<Endpoints>,
    metrics: WebhookMetrics,
    replicas: Vec<JoinHandle<()>>,
}

impl Senders {
    async fn start() -> Self {
        let (cluster, control) = Tailnet::builder().start().await;
        let endpoints = Arc::<Endpoints>::default();
        let metrics = WebhookMetrics::default();
        let join = async |id| control.join(ReplicaId(id)).await.unwrap();
        let replicas = [cluster.clone(), join(2).await, join(3).await].map(|cluster| {
            let control = control.clone();
            let delivery = Delivery {
                archive: Archive::in_memory(&cluster, Arc::new(hydrascale_cluster::raw_noise_key)),
                cluster,
                options: WebhookOptions::for_tests(),
                names: Names {
                    server_url: "https://control.test".to_owned(),
                    base_domain: "tail.test".to_owned().into(),
                },
                clock: Clock::new(move || control.now()),
                transport: endpoints.clone(),
                metrics: metrics.clone(),
            };
            tokio::spawn(delivery.run())
        });
        Self { cluster, control, endpoints, metrics, replicas: replicas.into() }
    }

    async fn propose(&self, op: Op) -> u64 {
        self.cluster.ok(op).await.id
    }

    async fn webhook(&self, url: &str, provider: WebhookProvider) -> u64 {
        self.propose(self.creation(url, provider)).await
    }

    fn creation(&self, url: &str, provider: WebhookProvider) -> Op {
        let options = WebhookOptions::for_tests();
        let state = self.cluster.state();
        let webhook = pb::CreateWebhook {
            encrypted_url: options.encrypt(&state, Field::Url, url).unwrap(),
            encrypted_secret: options.encrypt(&state, Field::Secret, "secret").unwrap(),
            provider: provider.into(),
            subscriptions: vec!["categoryTailnetManagement".to_owned()],
            creator: String::new(),
        };
        Op::CreateWebhook(webhook)
    }

    async fn user(&self, name: &str) -> u64 {
        self.propose(op::create_user(name)).await
    }

    /// Kills the replica with this ID, and lets the next one lead.
    async fn replace_leader(&self, id: u8) {
        self.replicas[usize::from(id) - 1].abort();
        let next = Some(ReplicaId(u64::from(id) + 1));
        self.cluster.transfer_leadership(next).await.unwrap();
    }

    async fn pass(&self, seconds: u32) {
        for _ in 0..seconds {
            self.control.advance(Duration::from_secs(1));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    fn answer(&self, answer: Answer) {
        *self.endpoints.answer.lock() = Some(answer);
    }

    /// Returns the bodies that were sent to a URL since the last call.
    fn take(&self, url: &str) -> Vec<Value> {
        let mut requests = self.endpoints.requests.lock();
        let own = requests.extract_if(.., |post| *post.url == url);
        own.map(|post| serde_json::from_str(&post.body).unwrap()).collect()
    }

    fn alarms(&self) -> Vec<String> {
        let state = self.cluster.state();
        state.alarms().map(|alarm| alarm.0.to_owned()).collect()
    }
}
