//! Proposals on behalf of a caller.

use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Caller, Done, Precondition, TagGrant};
use hydrascale_state::{Authority, State, is_policy_changed};

use super::error::ProposeError;
use super::handle::Cluster;
use crate::audit::event::AuditEvent;
use crate::proposals::change_rate::Proposer;

/// Number of proposals of one command while the policy changes, as when Terraform sets the policy
/// and creates keys at the same time.
const ATTEMPTS_MAX: u32 = 3;

impl Cluster {
    /// Returns the tags that the policy lets an authority give; `None` if it can give all.
    pub async fn tags_of(&self, state: &State, authority: &Authority) -> Option<TagGrant> {
        authority.tags()?;
        Some(tag_grant(&self.policy(state).await, state, authority))
    }

    /// Proposes a command with its audit record. Apply keeps it within the caller's authority.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn propose_for(
        &self,
        caller: Caller,
        op: Op,
        event: &AuditEvent,
    ) -> Result<Done, ProposeError> {
        self.propose_if(None, caller, op, event).await
    }

    pub(super) async fn propose_if(
        &self,
        precondition: Option<Precondition>,
        mut caller: Caller,
        op: Op,
        event: &AuditEvent,
    ) -> Result<Done, ProposeError> {
        let propose = |op, caller| {
            let audited = event.attach(op, self.replica_id(), Some(caller), precondition.clone());
            self.inner.proposals.propose(audited)
        };
        let proposer = caller.credential.as_ref().map_or(Proposer::Operator, Proposer::Credential);
        let op = self.admit(op, proposer).await?;
        let mut attempts = 0;
        loop {
            let state = self.state();
            if let Some(authority) = Authority::of_caller(&state, caller.credential.as_ref()) {
                caller.tags = self.tags_of(&state, &authority).await;
            }
            attempts += 1;
            if caller.tags.is_none() || attempts == ATTEMPTS_MAX {
                return propose(op, caller).await;
            }
            match propose(op.clone(), caller.clone()).await {
                Err(ProposeError::Refused(refusal)) if is_policy_changed(&refusal) => {}
                result => return result,
            }
        }
    }
}

/// Returns the tags that `policy`, which is in force in `state`, lets a limited authority give.
pub(crate) fn tag_grant(policy: &ParsedPolicy, state: &State, authority: &Authority) -> TagGrant {
    // A policy that this version cannot parse grants no tag.
    let permissions = policy.permissions().unwrap_or_default();
    TagGrant {
        tags: permissions.tags_of(authority),
        policy_version: state.current_policy_version(),
    }
}
