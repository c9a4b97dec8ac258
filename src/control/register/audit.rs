//! Audit records of logouts, and of registrations that are refused. Apply records the others.

use hydrascale_cluster::AuditEvent;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{PreAuthKey, State};
use hydrascale_types::Timestamp;
use hydrascale_types::tailcfg::RegisterRequest;

use super::{Registration, step};

impl Registration {
    /// Describes this registration. Only a key that is still valid counts as the actor, so that
    /// the refusals of all other callers are aggregated.
    pub(super) fn audit_event(&self, state: &State) -> AuditEvent {
        let key = presented_key(state, &self.request);
        let valid = valid_key(state, &self.request, self.session.control.now());
        let node = state.nodes_by_machine(self.session.peer.machine_key).next();
        let mut target = vec![node.map_or_else(
            || "new device".to_owned(),
            |node| format!("node {} ({})", node.id, node.given_name),
        )];
        target.extend(key.map(|key| format!("pre-auth key {}", key.id)));
        AuditEvent {
            actor: valid.map_or_else(String::new, |key| format!("pre-auth key {}", key.id)),
            source: Some(self.session.peer.address),
            action: "node.login".to_owned(),
            target: target.join(", "),
        }
    }

    /// Describes this request as a logout.
    pub(super) fn logout_event(&self, state: &State) -> AuditEvent {
        let node = state.node_by_node_key(&self.request.node_key);
        let name =
            node.map_or_else(String::new, |node| format!("node {} ({})", node.id, node.given_name));
        AuditEvent {
            actor: name.clone(),
            source: Some(self.session.peer.address),
            action: "node.logout".to_owned(),
            target: name,
        }
    }
}

/// Returns the auth key of a request if it can admit a node.
pub(crate) fn valid_key<'a>(
    state: &'a State,
    request: &RegisterRequest,
    now: Timestamp,
) -> Option<&'a PreAuthKey> {
    let key = presented_key(state, request)?;
    (step::key_refusal(key, now).is_none() && !state.is_key_stopped(key)).then_some(key)
}

fn presented_key<'a>(state: &'a State, request: &RegisterRequest) -> Option<&'a PreAuthKey> {
    let secret = SecretText::parse(SecretKind::PreAuthKey, request.auth_key()?.expose()).ok()?;
    step::verified_key(state, &secret)
}
