//! Tries credentials on all replicas, above all revoked ones that a replica still has.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use hydrascale_runtime::tasks::joined;
use hydrascale_state::State;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_types::tailcfg::CURRENT_CAPVER;
use hydrascale_types::{MachineKey, NodeKey};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::ServiceExt;

use super::client::open_stream;
use super::credentials::Credential;
use super::netmap::Viewer;
use super::session::{Session, WIDE_WINDOW};
use super::{Shared, pick};
use crate::cluster::world;

/// Number of nodes from which valid pre-auth keys are no longer tried: each use adds a node.
const NODES_MAX: usize = 12;
/// Maximum size of a response of the API, in bytes.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Secrets of the tokens that the replicas have issued.
type Tokens = Arc<Mutex<Vec<SecretText>>>;

/// Starts probes; none waits for an earlier one, whose replica may be frozen.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut probes = JoinSet::new();
    let tokens = Tokens::default();
    loop {
        sleep(world::millis(50..300)).await;
        while let Some(ended) = probes.try_join_next() {
            joined(ended);
        }
        if shared.is_quiet() {
            continue;
        }
        let probe = Probe {
            shared: Arc::clone(&shared),
            tokens: Arc::clone(&tokens),
            replica: choose_replica(&shared),
        };
        if let Some(credential) = probe.choose() {
            probes.spawn(async move { probe.run(credential).await });
        }
    }
}

/// Returns the replica with the oldest state in half of the cases, and else any replica.
fn choose_replica(shared: &Shared) -> u64 {
    let applied = |id: u64| Some((shared.replicas.running(id)?.cluster.applied_index(), id));
    let oldest =
        shared.replicas.ids().into_iter().filter_map(applied).min().filter(|_| world::chance(50));
    oldest.map_or_else(|| shared.any_replica(), |(_, id)| id)
}

struct Probe {
    shared: Arc<Shared>,
    tokens: Tokens,
    replica: u64,
}

impl Probe {
    fn choose(&self) -> Option<Credential> {
        let local = self.shared.replicas.running(self.replica)?.cluster.state();
        let (_, newest) = self.shared.committed.newest();
        let mut secrets = self.shared.replicas.generator.lock().secrets().to_vec();
        secrets.extend_from_slice(&self.tokens.lock());
        let any = pick(&secrets).cloned().map(Credential::Secret);
        let secrets = secrets.into_iter().map(Credential::Secret);
        let nodes = local.nodes().map(|node| Credential::Node(Viewer::of(node)));
        let known = secrets.chain(nodes).filter(|credential| credential.is_valid(&local));
        let (mut valid, revoked): (Vec<_>, Vec<_>) =
            known.partition(|credential| credential.is_valid(&newest));
        if !revoked.is_empty() {
            world::count("revoked credentials tried where they are still stored");
            // Each kind is equally likely, because revoked nodes outnumber the others.
            let kind = pick(revoked.iter().map(Credential::kind).collect::<BTreeSet<_>>())?;
            return pick(revoked.into_iter().filter(|credential| credential.kind() == kind));
        }
        valid.retain(|credential| is_worth_a_try(credential, &newest));
        pick(valid).filter(|_| world::chance(70)).or(any)
    }

    async fn run(&self, credential: Credential) -> Option<()> {
        let secret = match &credential {
            Credential::Secret(secret) => secret,
            Credential::Node(viewer) => {
                let session = self.session(viewer.machine_key).await?;
                let stream = open_stream(&self.shared, &session, self.replica, *viewer);
                return stream.await.map(drop);
            }
            Credential::User(_) => return None,
        };
        let started = world::passed();
        let mut stale = false;
        match secret.kind() {
            SecretKind::ApiKey | SecretKind::OauthToken => {
                stale = world::chance(70);
                self.read_users(secret, stale).await?;
            }
            SecretKind::OauthClient => self.get_token(secret).await?,
            SecretKind::PreAuthKey => self.register(secret).await?,
        }
        let name = format!("accepted credentials: {:?}", credential.kind());
        world::count(&name);
        self.shared.uses.lock().add(credential, started, stale);
        Some(())
    }

    /// Succeeds if the API accepts the credential, even without the right to the request.
    async fn read_users(&self, secret: &SecretText, stale: bool) -> Option<()> {
        let started = world::passed();
        let (_, state) = self.shared.committed.newest();
        let query = if stale { "?consistency=stale" } else { "" };
        let bearer = format!("Bearer {}", secret.expose().as_str());
        let request = Request::get(format!("/api/v2/tailnet/-/users{query}"))
            .header(header::AUTHORIZATION, bearer);
        let (status, _) = self.call(request.body(Body::empty()).ok()?).await?;
        let key = state
            .api_key_by_prefix(secret.prefix())
            .filter(|_| secret.kind() == SecretKind::ApiKey && state.has_secret(secret));
        if let Some(user) = key.and_then(|key| key.user_id).filter(|_| status == StatusCode::OK) {
            let user = Credential::User(user);
            self.shared.uses.lock().add(user, started, stale);
        }
        matches!(status, StatusCode::OK | StatusCode::FORBIDDEN).then_some(())
    }

    async fn get_token(&self, secret: &SecretText) -> Option<()> {
        let form = Body::from(format!("client_secret={}", secret.expose().as_str()));
        let request = Request::post("/api/v2/oauth/token")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        let (_, answer) = self.call(request.body(form).ok()?).await?;
        let token = SecretText::parse(SecretKind::OauthToken, answer["access_token"].as_str()?);
        self.tokens.lock().push(token.ok()?);
        Some(())
    }

    /// Succeeds if the key admits a new device.
    async fn register(&self, key: &SecretText) -> Option<()> {
        let mut bytes = [0xee; 32];
        bytes[..8].copy_from_slice(&world::random(0..u64::MAX).to_be_bytes());
        let session = self.session(MachineKey::from_bytes(bytes)).await?;
        let request = json!({
            "Version": CURRENT_CAPVER,
            "NodeKey": NodeKey::from_bytes(bytes),
            "Auth": { "AuthKey": key.expose().as_str() },
            "Hostinfo": { "OS": "linux", "Hostname": "probe" },
        });
        let answer = session.post("/machine/register", &request).await?;
        let user = answer.json().await?["User"]["ID"].as_u64()?;
        (user != 0).then_some(())
    }

    async fn session(&self, machine_key: MachineKey) -> Option<Session> {
        let services = self.shared.replicas.running(self.replica)?.services;
        Session::open(&services, machine_key, WIDE_WINDOW).await
    }

    async fn call(&self, request: Request<Body>) -> Option<(StatusCode, Value)> {
        let replicas = &self.shared.replicas;
        let calling = replicas.ask(self.replica, move |running| async move {
            let Ok(response) = running.services.api.oneshot(request).await;
            let status = response.status();
            let body = to_bytes(response.into_body(), BODY_BYTES_MAX).await.ok()?;
            Some((status, serde_json::from_slice(&body).unwrap_or_default()))
        });
        calling.await?
    }
}

/// Returns false for valid credentials whose use would disturb the clients with map streams.
fn is_worth_a_try(credential: &Credential, state: &State) -> bool {
    match credential {
        Credential::Secret(secret) => {
            secret.kind() != SecretKind::PreAuthKey || state.node_count() < NODES_MAX
        }
        Credential::Node(_) | Credential::User(_) => false,
    }
}
