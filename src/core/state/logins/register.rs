//! Registration with a pre-auth key, and repeated registration of a known node.

use std::sync::Arc;

use hydrascale_proto::state::v1::{
    PreAuthKeyProof, Refusal, RefusalCode, RegisterMethod, RegisterNode,
};
use hydrascale_types::NodeId;

use super::admit::{Credential, Registration, machine_mismatch, read_keys};
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::secret::same_hash;
use crate::tables::convert::timestamp;
use crate::{Node, PreAuthKey, reason};

impl Txn<'_> {
    pub(crate) fn register_node(&mut self, op: &RegisterNode) -> OpResult {
        let (machine_key, node_key, capver) = read_keys(&op.machine_key, &op.node_key, op.capver)?;
        let registration = Registration {
            machine_key,
            node_key,
            hostinfo_json: &op.hostinfo_json,
            capver,
            ephemeral: op.ephemeral,
            requested_expiry: timestamp(op.requested_expiry_ms),
            entropy: op.entropy,
            tag_grant: op.tag_grant.as_ref(),
            address_pools: op.address_pools.as_ref(),
        };
        if registration.requested_expiry.is_some_and(|at| at <= self.now()) {
            return Err(invalid(reason::requested_expiry_in_past()));
        }
        let before = Vec::from_iter(self.state.nodes_by_machine(machine_key).cloned());
        self.work.add(before.len() * ITEM_STEPS);
        let node = match op.auth_key.as_ref().map(|proof| self.proven_key(proof)) {
            Some(Ok(key)) => self.register_with_key(&registration, &key),
            Some(Err(refusal)) if !self.is_known(&registration) => Err(refusal),
            Some(Err(_)) | None => self.refresh(&registration),
        }?;
        let id = NodeId(node.id);
        let old = before.iter().find(|old| old.id == id);
        self.audit_node(id, old.map(AsRef::as_ref), &op.source, op.replica_id)?;
        self.store_node_lock(node.id, op.lock.as_ref())
    }

    /// Returns the pre-auth key whose secret the client proved.
    fn proven_key(&self, proof: &PreAuthKeyProof) -> Result<Arc<PreAuthKey>, Refusal> {
        let key = self.state.pre_auth_key_by_prefix(&proof.prefix);
        key.filter(|key| same_hash(&key.secret_hash, &proof.secret_hash))
            .cloned()
            .ok_or_else(|| refuse(RefusalCode::AuthKeyInvalid, reason::auth_key_invalid()))
    }

    /// Returns true if a valid node with this machine key and node key exists. It needs no pre-auth
    /// key, so that a container can restart with a key that was deleted.
    fn is_known(&self, registration: &Registration<'_>) -> bool {
        self.state.node_by_node_key(&registration.node_key).is_some_and(|node| {
            node.machine_key == registration.machine_key && !node.is_expired(self.now())
        })
    }

    fn register_with_key(&mut self, registration: &Registration<'_>, key: &PreAuthKey) -> OpResult {
        let credential = Credential {
            user: key.user_id,
            key: Some(key),
            method: RegisterMethod::AuthKey,
            expires_at: None,
        };
        Ok(done(self.admit(registration, &credential)?.0))
    }

    /// Updates a known node with the same, valid node key. The client proves nothing new, so it can
    /// only update its Hostinfo and capability version, and request an earlier expiry.
    fn refresh(&mut self, registration: &Registration<'_>) -> OpResult {
        let missing = || refuse(RefusalCode::NotFound, reason::node_not_registered());
        let node = self.state.node_by_node_key(&registration.node_key).ok_or_else(missing)?.clone();
        if node.machine_key != registration.machine_key {
            return Err(machine_mismatch());
        }
        if node.is_expired(self.now()) {
            return Err(refuse(RefusalCode::NodeExpired, reason::node_key_expired()));
        }
        let wanted = registration.requested_expiry;
        if wanted.is_some_and(|wanted| node.expires_at.is_some_and(|at| wanted > at)) {
            return Err(invalid(reason::node_key_extended()));
        }
        Ok(done(self.update_known((*node).clone(), registration)?.0))
    }

    pub(crate) fn update_known(
        &mut self,
        node: Node,
        registration: &Registration<'_>,
    ) -> Result<NodeId, Refusal> {
        let sooner = registration.requested_expiry.filter(|_| !node.is_tagged());
        let expires_at = match (node.expires_at, sooner) {
            (Some(at), Some(sooner)) => Some(at.min(sooner)),
            (at, sooner) => at.or(sooner),
        };
        let mut node = Node { expires_at, capver: registration.capver, ..node };
        if !registration.hostinfo_json.is_empty() {
            self.replace_hostinfo(&mut node, registration.hostinfo_json)?;
        }
        Ok(self.put_registered(node))
    }
}

#[cfg(test)]
mod tests;
