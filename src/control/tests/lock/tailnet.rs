//! Tailnet for tests of Tailnet Lock. The client with seed N has lock key N.

use axum::http::{Method, StatusCode};
use data_encoding::BASE64;
use hydrascale_proto::state::v1::{self as pb};
use hydrascale_state::lock::testing::{direct, genesis, key};
use hydrascale_state::lock::{KeySignature, Update};
use hydrascale_state::testing::op;
use hydrascale_types::UserId;
use serde_json::{Value, json};

use crate::testing::{TestClient, TestFrames, TestServer, TestSession};

pub(super) struct LockDevices {
    pub(super) server: TestServer,
    /// Node 1, of an administrator.
    pub(super) admin: Device,
    /// Node 2, of `user`.
    pub(super) member: Device,
    pub(super) user: UserId,
    pub(super) auth_key: Value,
}

pub(super) struct Device {
    pub(super) client: TestClient,
    pub(super) session: TestSession,
    seed: u8,
}

impl LockDevices {
    /// Registers two nodes that report no lock keys, like imported ones.
    pub(super) async fn start() -> Self {
        let server = TestServer::start().await;
        let join = async |seed, name: &str| {
            let user = server.create_user(name).await;
            let key = server.create_key(user, |key| key.reusable = true).await;
            let auth_key = json!({ "AuthKey": key });
            let device = Device::dial(&server, seed).await;
            let request = device.client.register_request(json!({ "Auth": auth_key }));
            device.session.register(&request).await;
            (device, user, auth_key)
        };
        let (admin, ann, _) = join(1, "ann").await;
        let (member, user, auth_key) = join(2, "bob").await;
        server.cluster.ok(op::set_role(ann.0, pb::UserRole::Admin)).await;
        Self { server, admin, member, user, auth_key }
    }

    pub(super) async fn locked() -> (Self, Update) {
        let tailnet = Self::start().await;
        let first = tailnet.lock([7; 32]).await;
        (tailnet, first)
    }

    /// Enables a lock that trusts the keys 1 and 5; key 1 signs both nodes.
    pub(super) async fn lock(&self, disablement_value: [u8; 32]) -> Update {
        let first = genesis(&[1, 5], disablement_value);
        let request = json!({ "GenesisAUM": text(first.bytes()) });
        self.admin.ok("init/begin", request).await;
        let request = json!({ "Signatures": { "1": signed(1, 1), "2": signed(1, 2) } });
        self.admin.ok("init/finish", request).await;
        first
    }

    /// Logs the member in with the node key of this signature; returns true if it stays signed.
    pub(super) async fn rotate(&mut self, signature: &KeySignature) -> bool {
        self.member.client.node_key = signature.node_key();
        let request = json!({ "Auth": self.auth_key, "NodeKeySignature": text(signature.bytes()) });
        self.member.register(request).await;
        !self.locks_out(&self.member)
    }

    pub(super) fn locks_out(&self, device: &Device) -> bool {
        let state = self.server.cluster.state();
        let node = state.node_by_node_key(&device.client.node_key).unwrap();
        state.lock().locks_out(node)
    }
}

impl Device {
    pub(super) async fn dial(server: &TestServer, seed: u8) -> Self {
        let client = TestClient::new(seed);
        let session = client.dial(server).await;
        Self { client, session, seed }
    }

    pub(super) async fn register(&self, mut edit: Value) -> Value {
        edit["NLKey"] = json!(key(self.seed));
        let request = self.client.register_request(edit);
        self.session.register(&request).await
    }

    pub(super) async fn map(&self, head: Option<&Update>) -> TestFrames {
        let edit = json!({ "TKAHead": head.map(hash) });
        self.session.map(&self.client.map_request(edit)).await
    }

    pub(super) async fn ask(&self, path: &str, mut request: Value) -> (StatusCode, String) {
        request["NodeKey"] = json!(self.client.node_key);
        let path = format!("/machine/tka/{path}");
        let body = request.to_string();
        self.session.exchange(Method::GET, &path, body).await
    }

    pub(super) async fn ok(&self, path: &str, request: Value) -> Value {
        let (status, body) = self.ask(path, request).await;
        assert_eq!(status, StatusCode::OK, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }
}

/// Returns the next message that has this member.
pub(super) async fn next_with(frames: &mut TestFrames, member: &str) -> Value {
    loop {
        let message = frames.next().await.unwrap();
        if message.get(member).is_some() {
            return message;
        }
    }
}

/// Returns a direct signature for the client with this seed.
pub(super) fn signed(signer: u8, seed: u8) -> String {
    text(direct(signer, TestClient::node_key(seed), seed).bytes())
}

/// Returns the request that submits an update.
pub(super) fn submission(update: &Update) -> Value {
    json!({ "Head": hash(update), "MissingAUMs": [text(update.bytes())] })
}

pub(super) fn hash(update: &Update) -> String {
    update.hash().to_string()
}

pub(super) fn text(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}
