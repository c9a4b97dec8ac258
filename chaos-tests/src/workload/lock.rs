//! Client of Tailnet Lock, for the workload `lock`. Its credentials are trusted keys.

use anyhow::{Context as _, Result, bail, ensure};
use data_encoding::BASE64;
use hydrascale_kit::noise::Identity;
use hydrascale_state::lock::{Update, testing as signing};
use serde_json::{Map, Value, json};

use super::{
    api::ApiRequest,
    client::Client,
    machine::{Machine, MachineRequest},
    nodes::{auth_key, register, user},
};

/// Key that signs all updates, and is never removed.
const FIRST_KEY: u8 = 0;
/// Number of updates in each request. A replica skips those that it has.
const UPDATES_SENT: usize = 32;
/// Attempts of a request before the first fault.
const ATTEMPTS_MAX: usize = 50;

/// Change of the trusted keys. A key is named by the byte from which it is derived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyChange {
    Add(u8),
    Remove(u8),
}

/// Node of an administrator with the updates that it has signed.
pub(super) struct Chain {
    node: Machine,
    head: Update,
    /// Updates after the first one, encoded.
    updates: Vec<(KeyChange, String)>,
}

impl Chain {
    /// Registers the node and enables the lock, as `tailscale lock init` does.
    pub(super) async fn start(client: &mut Client, server_key: [u8; 32]) -> Result<Self> {
        let user = user(client, "signer").await?;
        let promote = ApiRequest::of("POST", format!("/user/{user}/role/admin"), None);
        client.retry_request(promote).await?;
        let node = Machine {
            identity: Identity::generate(&mut client.random),
            hostname: "signer".to_owned(),
            server_key,
        };
        let key = auth_key(client, &user, false).await?;
        let joined = register(client, &server_key, &key, &node.identity, "signer", &[]).await?;
        ensure!(joined, "the registration of the signing node was refused");
        let head = signing::genesis(&[FIRST_KEY], [1; 32]);
        let begin = json!({ "GenesisAUM": BASE64.encode(head.bytes()) });
        let begun = retry(client, node.lock_request("init/begin", begin)).await?;
        let mut signatures = Map::new();
        for one in begun["NeedSignatures"].as_array().into_iter().flatten() {
            let key = one["NodePublic"].as_str().context("a node has no key")?;
            signatures.insert(one["NodeID"].to_string(), signature(FIRST_KEY, key).into());
        }
        let finish = json!({ "Signatures": signatures });
        retry(client, node.lock_request("init/finish", finish)).await?;
        Ok(Self { node, head, updates: Vec::new() })
    }

    /// Returns the node, and the key with this number if there is one.
    pub(super) fn key(&self, number: usize) -> Option<(Machine, u8)> {
        Some((self.node.clone(), u8::try_from(number + 1).ok()?))
    }

    /// Signs an update, unless it is the last one, and returns the request that sends it.
    pub(super) fn request(&mut self, change: KeyChange) -> MachineRequest {
        if self.updates.last().is_none_or(|(last, _)| *last != change) {
            self.head = match change {
                KeyChange::Add(key) => signing::add(&self.head, key, &[FIRST_KEY]),
                KeyChange::Remove(key) => signing::remove(&self.head, key, &[FIRST_KEY]),
            };
            self.updates.push((change, BASE64.encode(self.head.bytes())));
        }
        let known = self.updates.len().saturating_sub(UPDATES_SENT);
        let updates: Vec<_> = self.updates.iter().skip(known).map(|update| &update.1).collect();
        let head = self.head.hash().to_string();
        let fields = json!({ "Head": head, "MissingAUMs": updates, "Interactive": true });
        self.node.lock_request("sync/send", fields)
    }
}

/// Returns the request with which a node signs its own node key.
pub(super) fn sign(node: &Machine, key: u8) -> MachineRequest {
    let signature = signature(key, &node.identity.node_key());
    node.lock_request("sign", json!({ "Signature": signature }))
}

fn signature(key: u8, node_key: &str) -> Option<String> {
    let signature = signing::direct(key, node_key.parse().ok()?, FIRST_KEY);
    Some(BASE64.encode(signature.bytes()))
}

async fn retry(client: &mut Client, request: MachineRequest) -> Result<Value> {
    for _ in 0..ATTEMPTS_MAX {
        match request.send(client.address()?).await {
            Ok(reply) if reply.status == 200 => return Ok(reply.body),
            Ok(reply) if reply.status < 500 => bail!("the lock was refused: {}", reply.detail()),
            Ok(_) | Err(_) => client.pause().await,
        }
    }
    bail!("no replica answered a request of Tailnet Lock")
}
