//! Context of an authenticated request, and its refusals.

use std::sync::Arc;

use axum::http::StatusCode;
use hydrascale_cluster::{AuditEvent, ProposeError};
use hydrascale_policy::Engine;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::lock::{Authority, LOCK_ATTRIBUTE};
use hydrascale_state::{Node, State};

use crate::context::Control;
use crate::reply::Reply;

/// Request of a node. Its state is linearizable unless the client only fetches updates.
pub(super) struct Call<'a> {
    pub(super) control: &'a Control,
    pub(super) state: Arc<State>,
    pub(super) node: Arc<Node>,
}

impl Call<'_> {
    pub(super) fn authority(&self) -> Result<&Authority, Reply> {
        self.state.lock().enabled().ok_or_else(not_enabled)
    }

    /// Returns the policy engine for the state of the request, or a later one.
    pub(super) async fn engine(&self) -> Result<Arc<Engine>, Reply> {
        let (index, _) = self.control.cluster().changed();
        let input = self
            .control
            .streams()
            .netmap_input_at(index)
            .await
            .ok_or_else(|| Reply::unavailable("this replica is shutting down"))?;
        Ok(Arc::clone(&input.engine))
    }

    /// Checks that the node has the lock attribute by its owner's role or by the policy.
    pub(super) async fn require_administrator(&self) -> Result<(), Reply> {
        let attributes = self.engine().await?.attributes(self.node.id);
        if attributes.contains_key(LOCK_ATTRIBUTE) {
            return Ok(());
        }
        Err(Reply::forbidden(format!(
            "this node may not administer Tailnet Lock: run `hydrascale users role set USER \
             admin`, or give the node the attribute {LOCK_ATTRIBUTE} in the policy"
        )))
    }

    /// Proposes a command, unless it would be refused: invalid requests must cost no log entry.
    /// `action` names it in the audit log.
    pub(super) async fn propose(&self, action: &str, op: Op) -> Result<(), Reply> {
        let state = self.control.cluster().state();
        let now = self.control.now();
        let check = move || match state.would_refuse(&op, now) {
            Some(refusal) => Err(conflict(refusal.message)),
            None => Ok(op),
        };
        let op = self.control.lock_limiter().compute(check).await?;
        let event = AuditEvent {
            actor: format!("node {} ({})", self.node.id, self.node.given_name),
            source: None,
            action: action.to_owned(),
            target: "Tailnet Lock".to_owned(),
        };
        match self.control.cluster().propose_audited(op, event).await {
            Ok(_) => Ok(()),
            Err(ProposeError::Refused(refusal)) => Err(conflict(refusal.message)),
            Err(error) => Err(Reply::unavailable(error)),
        }
    }
}

pub(super) async fn current_state(control: &Control) -> Result<Arc<State>, Reply> {
    control.cluster().linearizable().await.map_err(Reply::unavailable)
}

/// Returns the response to a request that does not fit the state of the lock.
pub(super) fn conflict(text: impl Into<String>) -> Reply {
    Reply::text(StatusCode::CONFLICT, text)
}

pub(super) fn not_enabled() -> Reply {
    conflict("Tailnet Lock is not enabled")
}
