//! Tailnet Lock in a registration: the lock key of the node, and the signature of a new node key.
//!
//! A response with `NodeKeySignature` makes the client extend that signature and repeat its request,
//! once. It generates another node key for it, unless it waits for a web login. The signature is
//! therefore sent before an admission by auth key, but after the approval of a web login.

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb};
use hydrascale_state::State;
use hydrascale_state::lock::KeySignature;
use hydrascale_types::LockKey;
use hydrascale_types::tailcfg::{Base64, RegisterResponse};
use tokio::time::timeout;

use super::Registration;
use crate::limits::LOCK_KEY_WAIT;
use crate::metrics::Limit;
use crate::reply::Reply;

impl Registration {
    /// Returns the values to store; `None` without any.
    pub(super) fn node_lock(&self) -> Option<pb::NodeLock> {
        self.lock_values(self.verified_signature().as_ref())
    }

    /// Returns the response that requests a signature before a new node key is admitted.
    pub(super) async fn resign_before_admission(&self) -> Result<Option<RegisterResponse>, Reply> {
        if !self.can_resign() {
            return Ok(None);
        }
        let state = self
            .session
            .control
            .cluster()
            .linearizable()
            .await
            .map_err(|error| Reply::unavailable(error.to_string()))?;
        let is_new = state.node_by_node_key(&self.request.node_key).is_none();
        Ok(self.resign(&state).filter(|_| is_new))
    }

    /// Stores the values of an admitted node that are still missing, or requests its signature.
    pub(super) async fn complete_lock(
        &self,
        response: RegisterResponse,
    ) -> Result<RegisterResponse, Reply> {
        let control = &self.session.control;
        let state = control.cluster().state();
        let is_logout = self.request.expiry.is_some_and(|at| at <= control.now());
        if response.node_key_expired && !is_logout {
            // The request with the new key is already the one repetition.
            return Ok(RegisterResponse {
                node_key_expired: true,
                ..self.resign(&state).unwrap_or(response)
            });
        }
        let node = state.node_by_node_key(&self.request.node_key);
        // A node that waits for approval does not register again when it is approved.
        let is_logged_in = response.login.id != 0;
        let Some(node) = node.filter(|_| is_logged_in) else {
            return Ok(response);
        };
        let op = |lock| Op::SetNodeLock(pb::SetNodeLock { node_id: node.id.0, lock });
        if state.lock().locks_out(node) {
            let signature = self.verified_signature();
            if let Some(signature) =
                signature.filter(|signature| state.lock().is_admitted_by(node, signature))
            {
                let op = op(self.lock_values(Some(&signature)));
                let stored = control.cluster().propose(op).await;
                stored.map_err(|error| Reply::unavailable(error.to_string()))?;
                return Ok(response);
            }
            if self.can_resign()
                && !self.request.followup.is_empty()
                && let Some(resign) = self.resign(&state)
            {
                return Ok(resign);
            }
            tracing::info!(node.id = node.id.0, "node is locked out until it is signed");
        }
        if self.lock_key() != state.lock().key_of(node.id)
            && let Some(values) = self.lock_values(None)
            && control.lock_limiter().take_request(node.id).is_ok()
        {
            // After a failure, the next registration stores the key.
            let storing = control.cluster().propose(op(Some(values)));
            if timeout(LOCK_KEY_WAIT, storing).await.is_err() {
                control.metrics().limit_hit(Limit::LockKeyWait);
            }
        }
        Ok(response)
    }

    fn lock_key(&self) -> Option<LockKey> {
        let key = self.request.nl_key.parse::<LockKey>().ok();
        key.filter(|key| !key.is_zero())
    }

    fn lock_values(&self, signature: Option<&KeySignature>) -> Option<pb::NodeLock> {
        let key = self.lock_key().map(|key| key.as_bytes().to_vec());
        let values = pb::NodeLock {
            key: key.unwrap_or_default().into(),
            signature: signature.map(|signature| signature.bytes().clone()).unwrap_or_default(),
        };
        (values != pb::NodeLock::default()).then_some(values)
    }

    /// Returns the signature of the request if it is authentic and adds no node key of another
    /// machine: clients drop the peers whose keys a signature replaces.
    fn verified_signature(&self) -> Option<KeySignature> {
        let signature = KeySignature::decode(&self.request.node_key_signature.as_ref()?.0).ok()?;
        let state = self.session.control.cluster().state();
        let machine = self.session.peer.machine_key;
        // Any machine can register with a public key that this one has replaced.
        let earlier: Vec<_> = state
            .nodes_by_machine(machine)
            .filter_map(|node| state.lock().last_signature(node.id))
            .flat_map(KeySignature::node_keys)
            .collect();
        let is_own = signature
            .node_keys()
            .filter(|key| !earlier.contains(key))
            .filter_map(|key| state.node_by_node_key(&key))
            .all(|node| node.machine_key == machine);
        (is_own && is_authentic(&signature)).then_some(signature)
    }

    /// Returns true if the client replaces a node key and has not sent a signature yet.
    fn can_resign(&self) -> bool {
        let signature = self.request.node_key_signature.as_ref();
        self.request.old_node_key.is_some()
            && self.lock_key().is_some()
            && signature.is_none_or(Base64::is_empty)
    }

    /// Returns the response with the newest signature that this client can extend. It is not found
    /// by `OldNodeKey`: after a lost response, the node has a key that the client has discarded.
    fn resign(&self, state: &State) -> Option<RegisterResponse> {
        let key = self.lock_key()?;
        let newest = state
            .nodes_by_machine(self.session.peer.machine_key)
            .filter_map(|node| state.lock().last_signature(node.id))
            .filter(|signature| signature.rotation_key() == Some(key))
            .max_by_key(|signature| signature.node_keys().count())?;
        Some(RegisterResponse {
            node_key_signature: Some(Base64(newest.bytes().to_vec())),
            ..RegisterResponse::default()
        })
    }
}

/// Verifies a signature as clients do: their check of rotations has no cofactor, and is stricter than
/// the check in the core (ZIP 215). One signature that they refuse would make `lock remove` fail.
fn is_authentic(signature: &KeySignature) -> bool {
    signature.verify().is_ok()
        && signature.rotations().all(|(key, digest, signature)| {
            let key = UnparsedPublicKey::new(&ED25519, key.as_bytes());
            key.verify(&digest, &signature).is_ok()
        })
}
