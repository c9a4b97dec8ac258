//! One replica in this process, as its callers, its clients and an identity provider see it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use hydrascale_archive::Archive;
use hydrascale_cluster::testing::{Start as _, Tailnet, op};
use hydrascale_cluster::{
    Cluster, JOBS, JobInput, LocalControl, ProposeError, spawn_route_approval,
};
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::testing::PEPPER;
use hydrascale_state::{State, User};
use hydrascale_types::{MachineKey, NodeId, ReplicaId, Timestamp, UserId};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::ServiceExt;

use crate::netmaps::{Services, Session, WIDE_WINDOW, config};

pub(super) const START: Timestamp = Timestamp::from_unix_ms(1_700_000_000_000);
/// Lifetime of the keys of sessions, and of the administrator's key: longer than a simulation.
const KEY_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// Replica on which the map streams of all nodes are recorded. The running replica would close a
/// record of its own that has no client.
const OTHER_REPLICA: ReplicaId = ReplicaId(2);

pub(super) struct Replica {
    pub(super) cluster: Cluster,
    log: LocalControl,
    services: Services,
    /// API key of the administrator.
    administrator: String,
    _tasks: JoinSet<()>,
}

impl Replica {
    pub(super) async fn start() -> Self {
        let secret = new_api_key();
        let key = Op::CreateApiKey(pb::CreateApiKey {
            prefix: secret.prefix().to_owned(),
            secret_hash: secret.hash(&PEPPER).to_vec().into(),
            expires_at_ms: Some(START.saturating_add(KEY_LIFE).unix_ms()),
            ..Default::default()
        });
        let (cluster, log) = Tailnet::builder().at(START).with(key).start().await;
        cluster.ok(LocalControl::up(OTHER_REPLICA)).await;
        // As the leader's task for reserved names does.
        let names =
            pb::ReserveNames { base_domain: config().dns.base_domain, ..Default::default() };
        cluster.ok(Op::ReserveNames(names)).await;
        let mut tasks = JoinSet::new();
        spawn_route_approval(cluster.clone(), &mut tasks);
        Self {
            services: Services::start(&cluster, &mut tasks),
            cluster,
            log,
            administrator: secret.expose().to_string(),
            _tasks: tasks,
        }
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.cluster.state()
    }

    pub(super) const fn archive(&self) -> &Archive {
        &self.services.archive
    }

    pub(super) fn now(&self) -> Timestamp {
        self.log.now()
    }

    pub(super) fn set_feature_level(&self, level: u32) {
        self.log.set_feature_level(level);
    }

    /// Lets time pass on the clock of the log.
    pub(super) async fn pass(&self, time: Duration) {
        self.log.advance(time);
        // As the presence task of a leader does.
        if self.state().next_deadline().is_some_and(|at| at <= self.now()) {
            self.cluster.ok(Op::Tick(pb::Tick {})).await;
        }
    }

    /// Lets the tasks of the replica finish all that they have queued, also audit records.
    pub(super) async fn settle(&self) {
        tokio::time::advance(Duration::from_secs(61)).await;
        sleep(Duration::from_millis(20)).await;
    }

    /// Proposes what the leader's jobs find due.
    pub(super) async fn run_jobs(&self) {
        for job in JOBS {
            let state = self.state();
            let due = (job.due)(&JobInput {
                state: &state,
                config: None,
                leader: ReplicaId(1),
                now: self.now(),
                running_time: &state.running_time(),
            });
            for command in due {
                drop(self.cluster.propose(command).await);
            }
        }
    }

    /// Sends `METHOD PATH BODY` to the API; returns the status and the body of the response.
    pub(super) async fn call(&self, secret: &str, request: &str) -> (u16, Value) {
        let mut parts = request.splitn(3, ' ');
        let mut next = || parts.next().unwrap_or_default();
        let method = next();
        let path = next();
        let body = next();
        let kind = match body.starts_with('{') {
            true => "application/json",
            false => "application/x-www-form-urlencoded",
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("/api{path}"))
            .header("authorization", format!("Bearer {secret}"))
            .header("content-type", kind)
            .body(Body::from(body.to_owned()));
        let response = self.services.api.clone().oneshot(request.unwrap()).await;
        let (head, body) = response.unwrap().into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        let body = serde_json::from_slice(&body).unwrap_or_default();
        (head.status.as_u16(), body)
    }

    /// Sends a request as the administrator; returns the response unless it is a refusal.
    pub(super) async fn try_to(&self, request: &str) -> Option<Value> {
        let (status, body) = self.call(&self.administrator, request).await;
        (status < 300).then_some(body)
    }

    /// Sends a request as the administrator, which must succeed.
    pub(super) async fn must(&self, request: &str) -> Value {
        let (status, body) = self.call(&self.administrator, request).await;
        assert!(status < 300, "{request}: {status} {body}");
        body
    }

    /// Sends a request of a client; returns the body of the response if it has one.
    pub(super) async fn post(
        &self,
        machine: MachineKey,
        path: &str,
        body: &Value,
    ) -> Option<Value> {
        let session = Session::open(&self.services, machine, WIDE_WINDOW).await?;
        session.post(path, body).await?.json().await
    }

    /// Records that a node has a map stream.
    pub(super) async fn connect(&self, node: NodeId) {
        let op = op::open_stream(node.0, OTHER_REPLICA.0, 1);
        drop(self.cluster.propose(op).await);
    }

    /// Proposes the commands of a sign-in at the identity provider, which may approve a login.
    pub(super) async fn sign_in(
        &self,
        profile: pb::SyncUser,
        auth_id: Option<&str>,
    ) -> Result<pb::Done, ProposeError> {
        let id = format!("{:x}", rand::random::<u64>());
        let start = pb::StartSignIn {
            id: id.clone(),
            provider_id: profile.provider_id.clone(),
            details: b"details".to_vec().into(),
            refresh_token: b"token".to_vec().into(),
        };
        self.cluster.propose(Op::StartSignIn(start)).await?;
        let state = self.state();
        let user = state
            .user_by_provider_id(&profile.provider_id)
            .map_or_else(User::default, |user| (**user).clone());
        let decision = match auth_id {
            Some(auth_id) => Some(Decision::ApproveLogin(self.approval(&user, auth_id).await)),
            None => None,
        };
        let user = Some(profile);
        let finish = pb::FinishSignIn { id, user, decision };
        self.cluster.propose(Op::FinishSignIn(finish)).await
    }

    async fn approval(&self, user: &User, auth_id: &str) -> pb::ApproveLogin {
        let state = self.state();
        let login = state.pending_login(auth_id);
        let tags = login.map(|login| login.requested_tags()).unwrap_or_default();
        let permissions = self.cluster.policy(&state).await.permissions().unwrap();
        let owner = Owner::of(Some(user), &tags);
        pb::ApproveLogin {
            auth_id: auth_id.to_owned(),
            method: pb::RegisterMethod::Oidc.into(),
            entropy: rand::random(),
            tag_grant: Some(permissions.grant(Owner::User(user), &tags)),
            address_pools: self.cluster.address_pools(&state, owner).await,
            ..Default::default()
        }
    }

    /// Proposes the answer of the identity provider to the refresh of a user's token.
    pub(super) async fn refresh(&self, user: UserId, answer: pb::refresh_user::Answer) -> bool {
        let refresh = pb::RefreshUser {
            read: self.state().refresh_token(user).cloned(),
            answer: Some(answer),
        };
        self.cluster.propose(Op::RefreshUser(refresh)).await.is_ok()
    }

    /// Proposes the commands of `hydrascale login`; returns the key of the session.
    pub(super) async fn open_session(&self, user: UserId) -> Option<String> {
        self.redeem(&self.issue_code(user).await?).await
    }

    /// Issues the code of a sign-in. Returns the key for which it can be exchanged.
    pub(super) async fn issue_code(&self, user: UserId) -> Option<SecretText> {
        let secret = new_api_key();
        let start = pb::StartCliLogin {
            id: secret.prefix().to_owned(),
            user_id: Some(user.0),
            ..Default::default()
        };
        self.cluster.propose(Op::StartCliLogin(start)).await.ok()?;
        Some(secret)
    }

    /// Exchanges a code for a session; returns its key.
    pub(super) async fn redeem(&self, secret: &SecretText) -> Option<String> {
        let redeem = pb::RedeemCliLogin {
            id: secret.prefix().to_owned(),
            prefix: secret.prefix().to_owned(),
            secret_hash: secret.hash(&PEPPER).to_vec().into(),
            lifetime_ms: KEY_LIFE.as_secs() * 1000,
        };
        self.cluster.propose(Op::RedeemCliLogin(redeem)).await.ok()?;
        Some(secret.expose().to_string())
    }
}

fn new_api_key() -> SecretText {
    SecretText::from_random(SecretKind::ApiKey, rand::random(), &rand::random())
}
