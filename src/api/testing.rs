//! Test tailnet on one in-memory replica, and requests to its API.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response};
use hydrascale_archive::Archive;
use hydrascale_cluster::testing::{Start as _, Tailnet};
use hydrascale_cluster::{Cluster, LocalControl};
use hydrascale_config::{OidcConfig, PolicyMode};
use hydrascale_delivery::{Destinations, WebhookOptions};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::clock::Clock;
use hydrascale_netmap::NetmapConfig;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateApiKey, Done, LogDestination, PreAuthKeyProof, PutLogStream, RedeemCliLogin,
    RegisterNode, StartCliLogin, StartLogin,
};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::testing::{PEPPER, login, registration_with};
use hydrascale_types::{ReplicaId, Timestamp};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::router;
use super::state::{Access, ApiState};

/// Time at which the tailnet is created.
const START_MS: i64 = 1_750_000_000_123;

/// Tailnet on one in-memory replica.
pub struct TestTailnet {
    /// Handle of the replica.
    pub cluster: Cluster,
    streams: MapStreams,
    /// Clock and faults of the replica.
    pub control: LocalControl,
    pub(crate) policy_mode: PolicyMode,
    /// Settings of single sign-on.
    pub oidc: OidcConfig,
    pub(crate) webhooks: WebhookOptions,
    /// Archive in memory, which a fork shares.
    pub archive: Archive,
    devices: u8,
}

impl TestTailnet {
    /// Creates a tailnet without users.
    pub async fn new() -> Self {
        let start = Timestamp::from_unix_ms(START_MS);
        let (cluster, control) = Tailnet::builder().at(start).ipv4_only().start().await;
        Self::on(cluster, control)
    }

    /// Returns an independent copy of the tailnet.
    pub fn fork(&self) -> Self {
        let control = self.control.fork();
        Self {
            policy_mode: self.policy_mode,
            oidc: self.oidc.clone(),
            webhooks: self.webhooks.clone(),
            archive: self.archive.clone(),
            devices: self.devices,
            ..Self::on(control.handle(ReplicaId(1)), control)
        }
    }

    /// Returns another replica, which applies entries only when it proposes or reads linearizably.
    pub async fn lagging(&self) -> Self {
        let cluster = self.control.join_lagging(ReplicaId(9)).await.unwrap();
        let replica = Self { oidc: self.oidc.clone(), ..Self::on(cluster, self.control.clone()) };
        self.control.take_rounds();
        replica
    }

    fn on(cluster: Cluster, control: LocalControl) -> Self {
        let clock = || Timestamp::from_unix_ms(START_MS);
        // Tests record map streams without a client. `MapStreams` closes such records of its own
        // replica in the background, so it gets a replica that no test uses.
        let unused = control.handle(ReplicaId(u64::MAX));
        let streams = MapStreams::new(unused, NetmapConfig::default().into(), clock);
        Self {
            archive: Archive::in_memory(&cluster, WebhookOptions::for_tests().noise_key),
            cluster,
            streams,
            control,
            policy_mode: PolicyMode::Database,
            oidc: OidcConfig::default(),
            webhooks: WebhookOptions::for_tests(),
            devices: 0,
        }
    }

    /// Lets webhooks and log streams reach receivers on this host.
    pub fn allow_loopback(&mut self) {
        self.webhooks.destinations =
            Destinations::new(vec!["127.0.0.1/32".parse().unwrap()].into());
    }

    /// Returns the routes of the API.
    pub fn router(&self, access: Access) -> Router {
        router(self.api_state(access))
    }

    /// Returns the state of the API's handlers.
    pub fn api_state(&self, access: Access) -> ApiState {
        let control = self.control.clone();
        let clock = Clock::new(move || control.now());
        ApiState {
            access,
            clock,
            archive: self.archive.clone(),
            oidc: self.oidc.clone().into(),
            ..ApiState::remote(
                &self.cluster,
                &self.streams,
                self.policy_mode.into(),
                &self.webhooks,
            )
        }
    }

    /// Sends a request with local trust; returns the status and the body, null if empty.
    pub async fn call(&self, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
        let (response, body) = self.send(Access::LocalTrust, method, path, &[], body).await;
        (response.status().as_u16(), body)
    }

    /// Sends a request that must succeed.
    pub async fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = self.call(method, path, Some(body)).await;
        assert_eq!(status, 200, "{method} {path}: {response}");
        response
    }

    /// Sends a request; returns the head of the response and its body.
    pub async fn send(
        &self,
        access: Access,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Value>,
    ) -> (Response<()>, Value) {
        let prefix = if path.starts_with("/api/") { "" } else { "/api/v1" };
        let mut request = Request::builder()
            .method(Method::from_bytes(method.as_bytes()).unwrap())
            .uri(format!("{prefix}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let body = body.map_or_else(Body::empty, |body| Body::from(body.to_string()));
        let response = self.router(access).oneshot(request.body(body).unwrap()).await.unwrap();
        let (parts, body) = response.into_parts();
        let bytes = to_bytes(body, 1 << 20).await.unwrap();
        let json = serde_json::from_slice(&bytes).unwrap_or(Value::Null);
        (Response::from_parts(parts, ()), json)
    }

    /// Proposes an operation that must succeed.
    pub async fn propose(&self, op: impl Into<Op>) -> Done {
        self.cluster.ok(op).await
    }

    /// Returns the time after `by` on the log's clock.
    pub fn after(&self, by: Duration) -> Timestamp {
        self.control.now().saturating_add(by)
    }

    /// Creates a user.
    pub async fn user(&self, name: &str) {
        self.ok("POST", "/user", json!({ "name": name })).await;
    }

    /// Creates a user with a node, which is registered with a new pre-auth key.
    pub async fn node(&mut self, user: &str, hostname: &str, tags: &[&str]) {
        let created = self.ok("POST", "/user", json!({ "name": user })).await;
        let user_id = created["user"]["id"].as_str().unwrap().parse().unwrap();
        let registration = self.registration(user_id, tags).await;
        self.devices += 1;
        let hostinfo_json = json!({ "Hostname": hostname }).to_string().into();
        self.cluster.ok(RegisterNode { hostinfo_json, ..registration }).await;
    }

    /// Returns the registration of the next device, with a new pre-auth key of a user.
    pub async fn registration(&self, user_id: u64, tags: &[&str]) -> RegisterNode {
        let body = json!({
            "user": user_id.to_string(), "aclTags": tags,
            "expiration": self.after(Duration::from_secs(3600)),
        });
        let key = self.ok("POST", "/preauthkey", body).await;
        let text = key["preAuthKey"]["key"].as_str().unwrap();
        let secret = SecretText::parse(SecretKind::PreAuthKey, text).unwrap();
        let proof = PreAuthKeyProof {
            prefix: secret.prefix().to_owned(),
            secret_hash: secret.hash(&PEPPER).to_vec().into(),
        };
        registration_with(self.devices + 1, self.devices + 101, proof)
    }

    /// Starts the interactive login of a new device.
    pub async fn pending_login(&mut self, auth_id: &str, hostname: &str) {
        self.devices += 1;
        self.cluster
            .ok(StartLogin {
                hostinfo_json: json!({ "Hostname": hostname }).to_string().into(),
                ..login(auth_id, self.devices, self.devices + 100)
            })
            .await;
    }

    /// Stores a log stream that has no receiver.
    pub async fn log_stream(&self, name: &str) {
        let destination = LogDestination { format: "json".to_owned(), ..Default::default() };
        let encrypted = self.webhooks.encrypt_destination(&self.cluster.state(), &destination);
        let (name, encrypted_destination) = (name.to_owned(), encrypted.unwrap());
        self.propose(PutLogStream { name, encrypted_destination, ..Default::default() }).await;
    }

    /// Stores an API key and returns its text.
    pub async fn api_key(&self, seed: u8, expires_at: Option<Timestamp>) -> String {
        let secret = SecretText::from_random(SecretKind::ApiKey, [seed; 6], &[seed; 32]);
        self.propose(Op::CreateApiKey(CreateApiKey {
            prefix: secret.prefix().to_owned(),
            secret_hash: secret.hash(&PEPPER).to_vec().into(),
            expires_at_ms: expires_at.map(Timestamp::unix_ms),
            ..Default::default()
        }))
        .await;
        secret.expose().to_string()
    }
}

/// Signs a user in, and returns the key of the session.
pub async fn session(tailnet: &TestTailnet, user: u8) -> String {
    sign_in(tailnet, user, user).await
}

/// Like [`session`], with a key that is made from `seed`.
pub async fn sign_in(tailnet: &TestTailnet, user: u8, seed: u8) -> String {
    let secret = SecretText::from_random(SecretKind::ApiKey, [seed; 6], &[seed; 32]);
    let id = secret.prefix().to_owned();
    let start = StartCliLogin { id: id.clone(), user_id: Some(user.into()), ..Default::default() };
    tailnet.propose(start).await;
    let secret_hash = secret.hash(&PEPPER).to_vec().into();
    let redeem = RedeemCliLogin { prefix: id.clone(), id, secret_hash, lifetime_ms: 86_400_000 };
    tailnet.propose(redeem).await;
    secret.expose().to_string()
}
