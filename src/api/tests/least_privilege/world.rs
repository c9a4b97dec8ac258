//! Tailnet with the objects that the requests in `requests.txt` refer to.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::http::request::Builder;
use hydrascale_api_types::{Route, V2};
use hydrascale_archive::testing::{Senders, cast};
use hydrascale_cluster::Cluster;
use hydrascale_cluster::testing::op;
use hydrascale_config::{Config, Environment};
use hydrascale_netmap::NetmapConfig;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::secret::SecretKind;
use hydrascale_types::{ReplicaId, UserId};
use serde_json::Value;
use tokio::net::TcpListener;
use tower::ServiceExt;

use super::requests::Example;
use super::table::{Key, LINK, SIGN_IN};
use crate::credential::new_secret;
use crate::testing::{TestTailnet, session};
use crate::{Access, ApiState};

const CONFIG: &str = "server_url: https://hs.example\nprefixes: {v4: 100.64.0.0/10}\n\
    dns: {magic_dns: false, override_local_dns: false}\n\
    oidc: {issuer: 'https://id', client_id: a, client_secret: b}";
const LOGIN: &str = "hskey-authreq-000000000000000000000001";
const SSH_CHECK: &str = "hskey-authreq-000000000000000000000002";

pub(super) struct World {
    pub(super) first: TestTailnet,
    /// Tailnet to which `router` belongs.
    cluster: Cluster,
    router: Router,
    /// Secrets of the existing keys, by the name of their kind.
    secrets: BTreeMap<String, String>,
    /// Random IDs, by their placeholder in the requests.
    ids: BTreeMap<&'static str, String>,
}

impl World {
    pub(super) async fn new() -> Self {
        let first = tailnet().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let receiver = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(
            axum::serve(listener, Router::new().fallback(r#"{"hosts": []}"#)).into_future(),
        );
        let mut world = Self {
            cluster: first.cluster.clone(),
            router: first.router(Access::ApiKey),
            secrets: BTreeMap::from([(SIGN_IN.to_owned(), session(&first, 1).await)]),
            ids: BTreeMap::from([
                ("$login", LOGIN.to_owned()),
                ("$ssh", SSH_CHECK.to_owned()),
                ("$receiver", receiver),
            ]),
            first,
        };
        world.ids.insert("$recording", record_session(&world.first).await);
        world.run_setup().await;
        for key in Key::standard() {
            let secret = world.secret(&key).await;
            world.secrets.insert(key.name, secret);
        }
        world
    }

    async fn run_setup(&mut self) {
        let socket = self.first.router(Access::LocalTrust);
        let admin = session(&self.first, 5).await;
        for line in include_str!("setup.txt").lines().filter(|line| !line.starts_with('#')) {
            let (label, request) = line.split_once(' ').unwrap();
            let (router, secret) = match label {
                "ann" => (&self.router, self.secrets[SIGN_IN].as_str()),
                "erin" => (&self.router, admin.as_str()),
                _ => (&socket, ""),
            };
            let (status, text) = self.send_to(router, &Example::parse(request), secret).await;
            assert_eq!(status, 200, "{line}: {text}");
            if label.starts_with('$') {
                let response: Value = serde_json::from_str(&text).unwrap();
                self.ids.insert(label, response["id"].as_str().unwrap().to_owned());
            }
        }
    }

    /// Returns a copy that the requests to a route may change.
    pub(super) async fn copy_for(&self, route: &Route) -> Self {
        let first = self.first.fork();
        let mut secrets = self.secrets.clone();
        let mut api = first.api_state(Access::ApiKey);
        // Only an additional tailnet can delete itself.
        if route.prefix == V2 && route.action == "tailnet.delete" {
            let cluster = first.cluster.create_tailnet("own").await;
            let config = NetmapConfig::default().into();
            let streams = api.streams.for_tailnet(cluster.clone(), config, std::future::pending());
            let mode = api.policy_mode.clone();
            api = api.for_tailnet(ApiState::remote(&cluster, &streams, mode, &api.webhooks));
            secrets.clear();
        }
        let cluster = api.cluster.clone();
        Self { first, cluster, router: crate::router(api), secrets, ids: self.ids.clone() }
    }

    /// Creates a key now, so that later requests with it write nothing else.
    pub(super) async fn add_key(&mut self, key: &Key) {
        let secret = self.secret(key).await;
        self.secrets.insert(key.name.clone(), secret);
    }

    /// Returns the same tailnet at a replica that lags from now on, and that knows `key`.
    pub(super) async fn lagging(&mut self, key: &Key) -> Self {
        self.add_key(key).await;
        let first = self.first.lagging().await;
        Self {
            cluster: first.cluster.clone(),
            router: first.router(Access::ApiKey),
            secrets: self.secrets.clone(),
            ids: self.ids.clone(),
            first,
        }
    }

    /// Returns the status and the body of the response.
    pub(super) async fn send(&self, example: &Example, key: &Key) -> (u16, String) {
        self.send_to(&self.router, example, &self.secret(key).await).await
    }

    /// Like [`Self::send`], with the fingerprint of a dry run.
    pub(super) async fn send_if(
        &self,
        example: &Example,
        key: &Key,
        fingerprint: &str,
    ) -> (u16, String) {
        self.send_with(
            &self.router,
            example,
            &self.secret(key).await,
            Request::builder().header("if-effects", fingerprint),
        )
        .await
    }

    /// Returns the number of a route's commands that apply has accepted.
    pub(super) fn applied_commands(&self, route: &Route) -> usize {
        self.cluster
            .state()
            .audit_log()
            .before(u64::MAX)
            .filter_map(|record| record.entry.as_ref())
            .filter(|entry| entry.action == route.action && entry.refusal.is_none())
            .count()
    }

    async fn send_to(&self, router: &Router, example: &Example, secret: &str) -> (u16, String) {
        self.send_with(router, example, secret, Request::builder()).await
    }

    async fn send_with(
        &self,
        router: &Router,
        example: &Example,
        secret: &str,
        builder: Builder,
    ) -> (u16, String) {
        let fill = |text: &str| {
            self.ids.iter().fold(text.to_owned(), |text, (name, id)| text.replace(name, id))
        };
        let request = builder
            .method(example.method)
            .uri(fill(&example.uri))
            .header("authorization", format!("Bearer {secret}"))
            .body(Body::from(fill(example.body)));
        let (head, body) = router.clone().oneshot(request.unwrap()).await.unwrap().into_parts();
        let bytes = to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn secret(&self, key: &Key) -> String {
        if let Some(secret) = self.secrets.get(&key.name) {
            return secret.clone();
        }
        let (secret, secret_hash) = new_secret(SecretKind::ApiKey, &self.cluster.state()).unwrap();
        let is_link = key.name == LINK;
        let create = pb::CreateApiKey {
            prefix: secret.prefix().to_owned(),
            secret_hash,
            scopes: key.scopes.clone(),
            expires_at_ms: is_link.then(|| self.first.after(Duration::from_mins(1)).unix_ms()),
            is_link,
            ..Default::default()
        };
        self.cluster.ok(create).await;
        secret.expose().to_string()
    }
}

/// Archives a session, with node 2 as the recorder.
async fn record_session(tailnet: &TestTailnet) -> String {
    let rule = r#"{"action": "accept", "src": ["ann@"], "dst": ["tag:ci"], "users": ["root"], "recorder": ["tag:ci"]}"#;
    tailnet
        .propose(op::set_policy(&format!(r#"{{"tagOwners": {{"tag:ci": []}}, "ssh": [{rule}]}}"#)))
        .await;
    let senders = Senders::new(&tailnet.archive, &tailnet.cluster);
    senders.record(2, &senders.head(1, 2), &cast(1, "ls")).await.unwrap()
}

/// Creates the objects that come from clients, replicas and the identity provider.
async fn tailnet() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.oidc = Config::from_text(&Environment::default(), Path::new("c"), CONFIG).unwrap().oidc;
    tailnet.allow_loopback();
    tailnet.log_stream("default").await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "builder", &["tag:ci"]).await;
    tailnet.node("carol", "phone", &[]).await;
    tailnet.propose(op::change_setting("posture.collect_serial_numbers", Some(1))).await;
    let numbers = vec!["PF3X9".to_owned()];
    tailnet.propose(pb::ReportSerialNumbers { node_id: 2, numbers, is_disabled: false }).await;
    tailnet.control.advance(Duration::from_hours(48));
    for name in ["dave", "erin", "gone"] {
        tailnet.propose(op::create_user(name)).await;
    }
    tailnet.propose(op::set_role(5, pb::UserRole::Admin)).await;
    add_user_in_grace_period(&tailnet).await;
    tailnet.pending_login(LOGIN, "new").await;
    tailnet.pending_login("hskey-authreq-000000000000000000000004", "deleted").await;
    let auth_id = SSH_CHECK.to_owned();
    let local_user = "root".to_owned();
    tailnet
        .propose(pb::StartSshCheck { auth_id, src_node_id: 1, dst_node_id: 2, local_user })
        .await;
    for id in [2, 3] {
        tailnet.control.join(ReplicaId(id)).await.unwrap();
    }
    let settings = Some(pb::AcmeSettings::default());
    tailnet.propose(pb::ConfigureAcme { replica_id: 1, settings, ..Default::default() }).await;
    let scopes = vec!["api_access_tokens:read".to_owned()];
    let prefix = "aaaaaaaaaaaa".to_owned();
    tailnet.propose(pb::CreateApiKey { prefix, scopes, ..op::api_key(1, None, &[]) }).await;
    tailnet
}

async fn add_user_in_grace_period(tailnet: &TestTailnet) {
    let (id, provider_id) = ("sign-in".to_owned(), "https://id/1".to_owned());
    let start = pb::StartSignIn {
        id: id.clone(),
        provider_id: provider_id.clone(),
        details: "details".into(),
        refresh_token: "token".into(),
    };
    tailnet.propose(start).await;
    let user = Some(pb::SyncUser { provider_id, ..Default::default() });
    let user_id = tailnet.propose(pb::FinishSignIn { id, user, decision: None }).await.id;
    let read = tailnet.cluster.state().refresh_token(UserId(user_id)).cloned();
    let answer = Some(pb::refresh_user::Answer::GraceMs(60_000));
    tailnet.propose(pb::RefreshUser { read, answer }).await;
}
