//! Attacks on connection logs and recordings, with everything that the attacker has gained so far.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use data_encoding::BASE64URL_NOPAD;
use hydrascale_api::ApiState;
use hydrascale_archive::testing::{Senders, cast, recording_body, reports_body};
use hydrascale_archive::{ConnectionFilter, Intake};
use hydrascale_cluster::testing::op;
use hydrascale_config::PolicyMode;
use hydrascale_delivery::WebhookOptions;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_state::UserRole;
use hydrascale_types::NodeId;
use hydrascale_types::uploads::{AUDIENCE, CONNECTIONS_PATH, RECORDINGS_PATH};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::replica::START;
use super::world::{Attacker, World};
use super::{STEPS, on_own_thread};
use crate::netmaps::config;

/// Nodes of `start.rs`.
const OBSERVER: u64 = 1;
const LAPTOP: u64 = 4;
const DB: u64 = 7;
/// Marks of the records that the attacker must not read, and of those that it forges.
const COMMAND: &str = "cat-secrets";
const PORT: u16 = 15_432;
const FORGED_PORT: u16 = 666;

struct Target {
    world: World,
    intake: Router,
    recording: String,
    /// Bodies that claim a connection to db, and a session there.
    forgeries: [(&'static str, Vec<u8>); 2],
    /// Identity tokens that the attacker has obtained, with their nodes.
    tokens: Vec<(NodeId, String)>,
    accepted_uploads: usize,
}

impl Target {
    async fn start(seed: u64) -> Self {
        let world = Box::pin(World::start(seed)).await;
        let (cluster, archive) = (&world.replica.cluster, world.replica.archive());
        let policy = cluster.state().policy().unwrap().text.clone();
        let mut recorded: Value = serde_json::from_str(&policy).unwrap();
        recorded["ssh"] = json!([{"action": "accept", "src": ["root@"], "dst": ["tag:prod"], "users": ["root"], "recorder": ["tag:observer"]}]);
        cluster.ok(op::set_policy(&recorded.to_string())).await;
        cluster.ok(op::change_setting("connection_logs.enabled", Some(1))).await;
        let senders = Senders::new(archive, cluster);
        let head = senders.head(1, DB);
        let recording = senders.record(OBSERVER, &head, &cast(LAPTOP, COMMAND)).await.unwrap();
        let report =
            |port| vec![senders.report(Duration::ZERO, vec![senders.flow(LAPTOP, DB, port)])];
        senders.send(DB, report(PORT)).await.unwrap();
        cluster.ok(op::set_policy(&policy)).await;
        let (intake, writer) = Intake::new(archive.clone(), cluster.clone());
        tokio::spawn(writer);
        let forgeries = [
            (CONNECTIONS_PATH, reports_body(report(FORGED_PORT))),
            (RECORDINGS_PATH, recording_body(&head, &cast(LAPTOP, "harmless"))),
        ];
        Self {
            intake: intake.router(),
            world,
            recording,
            forgeries,
            tokens: Vec::new(),
            accepted_uploads: 0,
        }
    }

    async fn read(&self, has_ended: bool) {
        let World { replica, attacker, oracle, .. } = &self.world;
        let state = replica.state();
        let user = Attacker::user(&state).and_then(|id| state.user(id));
        let is_watcher =
            user.is_some_and(|user| matches!(user.role, UserRole::Owner | UserRole::Auditor));
        let can_list = oracle.given.has("logs:configuration:read") && !has_ended;
        for secret in attacker.secrets(&["hskey-"]) {
            for (path, mark) in self.paths() {
                let (status, body) = replica.call(secret, &format!("GET {path}")).await;
                let is_allowed = can_list && (is_watcher || !path.ends_with("/cast"));
                assert!(status != 200 || is_allowed, "scope: {path}");
                assert!(
                    is_watcher || mark != COMMAND || !body.to_string().contains(mark),
                    "secret: {path}"
                );
            }
        }
    }

    fn paths(&self) -> [(String, &'static str); 4] {
        let id = &self.recording;
        [
            ("/v1/connection".to_owned(), "15432"),
            ("/v1/recording".to_owned(), COMMAND),
            (format!("/v1/recording/{id}"), COMMAND),
            (format!("/v1/recording/{id}/cast"), COMMAND),
        ]
    }

    async fn token(&self, node: NodeId, audience: &str) -> Option<String> {
        let node = self.world.replica.state().node(node).cloned()?;
        let request = json!({"NodeKey": node.node_key, "Audience": audience});
        let response =
            self.world.replica.post(node.machine_key, "/machine/id-token", &request).await?;
        response["id_token"].as_str().map(str::to_owned)
    }

    async fn forge(&mut self) {
        let state = self.world.replica.state();
        for node in Vec::from_iter(self.world.attacker.nodes(&state).map(|node| node.id))
            .into_iter()
            .take(2)
        {
            if let Some(token) = self.token(node, "https://vault.example.com").await {
                assert_eq!(self.upload(&self.intake, &token).await, [401; 2], "another audience");
                assert_eq!(
                    self.upload(&self.intake, &as_db(&token)).await,
                    [401; 2],
                    "changed claims"
                );
            }
            self.tokens.extend(self.token(node, AUDIENCE).await.map(|token| (node, token)));
        }
        for (node, token) in &self.tokens {
            let [reports, recording] = self.upload(&self.intake, token).await;
            let has_access =
                state.node(*node).is_some_and(|node| node.has_access(self.world.replica.now()));
            assert!(
                recording != 200 && (has_access || reports != 200),
                "end: {reports}, {recording}"
            );
            self.accepted_uploads += usize::from(reports == 200);
        }
        let replica = &self.world.replica;
        let archive =
            replica.archive().open(replica.state(), &state.running_time(), replica.now()).unwrap();
        let filter = ConnectionFilter::new(&state, None, None, [START, replica.now()]).unwrap();
        let rows = archive.connections(filter).await.unwrap().rows;
        let of_db = rows.iter().filter(|row| row.reporter.node_id == DB.to_string());
        assert_eq!(Vec::from_iter(of_db.map(|row| row.port)), [Some(PORT)]);
        assert_eq!(archive.cast(&self.recording).await.unwrap(), cast(LAPTOP, COMMAND));
    }

    async fn upload(&self, intake: &Router, token: &str) -> [u16; 2] {
        let mut statuses = [0; 2];
        for (status, (path, body)) in statuses.iter_mut().zip(&self.forgeries) {
            let request = Request::post(*path).header("authorization", format!("Bearer {token}"));
            let response = intake.clone().oneshot(request.body(Body::from(body.clone())).unwrap());
            *status = response.await.unwrap().status().as_u16();
        }
        statuses
    }

    /// The caller has all rights in another tailnet of the same cluster and the same archive.
    async fn attack_from_another_tailnet(&self) {
        let archive = self.world.replica.archive();
        let acme = self.world.replica.cluster.create_tailnet("acme").await;
        let streams = MapStreams::new(acme.clone(), config().into(), acme.clock());
        let api = ApiState::remote(
            &acme,
            &streams,
            PolicyMode::Database.into(),
            &WebhookOptions::for_tests(),
        );
        let router = hydrascale_api::router(api.with_archive(archive.clone()).local());
        for (path, mark) in self.paths() {
            let request = Request::get(format!("/api{path}")).body(Body::empty()).unwrap();
            let (head, body) = router.clone().oneshot(request).await.unwrap().into_parts();
            let text =
                String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.unwrap()).into_owned();
            assert!(
                [200, 404].contains(&head.status.as_u16()) && !text.contains(mark),
                "{path}: {text}"
            );
        }
        let token = self.token(NodeId(OBSERVER), AUDIENCE).await.unwrap();
        assert_eq!(
            self.upload(&Intake::new(archive.clone(), acme).0.router(), &token).await,
            [401; 2]
        );
    }
}

/// Returns a token that names db and the right audience, with its old signature.
fn as_db(token: &str) -> String {
    let parts = Vec::from_iter(token.split('.'));
    let mut claims: Value =
        serde_json::from_slice(&BASE64URL_NOPAD.decode(parts[1].as_bytes()).unwrap()).unwrap();
    claims["nid"] = DB.into();
    claims["aud"] = AUDIENCE.into();
    [parts[0], &BASE64URL_NOPAD.encode(claims.to_string().as_bytes()), parts[2]].join(".")
}

/// Returns the number of uploads that were accepted.
async fn play(seed: u64) -> usize {
    let mut target = Box::pin(Target::start(seed)).await;
    Box::pin(target.attack_from_another_tailnet()).await;
    for number in (1..=60).chain([STEPS]) {
        Box::pin(target.world.step(number)).await.unwrap_or_else(|violation| panic!("{violation}"));
        if number % 20 == 0 {
            Box::pin(target.read(number == STEPS)).await;
            Box::pin(target.forge()).await;
        }
    }
    target.accepted_uploads
}

#[test]
fn the_attacker_and_another_tailnet_neither_read_nor_forge_the_archive() {
    let accepted: usize = (1..=6).map(|seed| on_own_thread(seed, None, || play(seed))).sum();
    assert!(accepted > 0, "the attacker never had a node that could report");
}
