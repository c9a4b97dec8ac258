//! Caller for which the current task proposes commands.

use hydrascale_proto::state::v1::Caller;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Done, TagGrant};
use hydrascale_state::{Authority, State, is_policy_changed};

use super::audit_event::AuditEvent;
use super::error::ProposeError;
use super::handle::Cluster;

/// Number of proposals of one command while the policy changes, as when Terraform sets the policy
/// and creates keys at the same time.
const ATTEMPTS_MAX: u32 = 3;

tokio::task_local! {
    static CURRENT: Caller;
}

/// Runs `work`. Apply keeps each audited command that it proposes in the same task within the
/// authority of the caller.
pub async fn with_caller<F: Future>(caller: Caller, work: F) -> F::Output {
    CURRENT.scope(caller, work).await
}

impl Cluster {
    /// Returns the tags that the policy lets an authority give; `None` if it can give all.
    pub async fn tags_of(&self, state: &State, authority: &Authority) -> Option<TagGrant> {
        authority.tags()?;
        // A policy that this version cannot parse grants no tag.
        let permissions = self.policy(state).await.permissions().unwrap_or_default();
        Some(TagGrant {
            tags: permissions.tags_of(authority),
            policy_version: state.current_policy_version(),
        })
    }

    /// Proposes a command with its audit record, for the caller of the surrounding [`with_caller`].
    pub(super) async fn propose_for_caller(
        &self,
        op: Op,
        event: &AuditEvent,
    ) -> Result<Done, ProposeError> {
        let propose = |op, caller| {
            (self.inner.proposals).propose(event.attach(op, self.replica_id(), caller))
        };
        let Ok(mut caller) = CURRENT.try_with(Caller::clone) else {
            return propose(op, None).await;
        };
        let mut attempts = 0;
        loop {
            let state = self.state();
            if let Some(authority) = Authority::of_caller(&state, caller.credential.as_ref()) {
                caller.tags = self.tags_of(&state, &authority).await;
            }
            attempts += 1;
            if caller.tags.is_none() || attempts == ATTEMPTS_MAX {
                return propose(op, Some(caller)).await;
            }
            match propose(op.clone(), Some(caller.clone())).await {
                Err(ProposeError::Refused(refusal)) if is_policy_changed(&refusal) => {}
                result => return result,
            }
        }
    }
}
