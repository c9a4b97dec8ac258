//! Implementation of [`Consensus`] by the Raft layer of a real replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use hydrascale_peer_proto::raft::v1::PreflightReply;
use hydrascale_proto::state::v1::RefusalCode;
use hydrascale_raft::{
    Acknowledgements, AdminError, JoinTokenStatus, KeyId, Lineage, Outage, PreflightError,
    ProposeError as RaftProposeError, Repair, Replica, SealingKeys, Status,
};
use hydrascale_runtime::chain;
use hydrascale_telemetry::{record_failure, traceparent};
use hydrascale_types::{ReplicaId, Timestamp};
use tracing::Span;

use super::consensus::{BackupBytes, Consensus, MemberChange, SealingPlan};
use super::error::{ProposeError, ReadError};

impl Consensus for Replica {
    fn propose(&self, command: Bytes, level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        async move {
            match self.propose_traced(command, level, &traceparent()).await {
                Ok(proposed) => Ok(proposed.outcome),
                Err(error) => {
                    record_failure(&Span::current(), "the proposal failed");
                    Err(not_proposed(&error))
                }
            }
        }
        .boxed()
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Self::read_index(self)
            .map(|result| result.map_err(|e| ReadError { reason: chain(&e) }))
            .boxed()
    }

    fn status(&self) -> Status {
        let mut status = Self::status(self).borrow().clone();
        // The status is updated a few times a second; leader contact is more frequent.
        let without = self.time_without_leader().as_millis();
        status.leaderless_ms = u64::try_from(without).unwrap_or(u64::MAX);
        status
    }

    fn term_as_leader(&self) -> Option<u64> {
        let receiver = Self::status(self);
        let status = receiver.borrow();
        status.is_leader().then_some(status.term)
    }

    fn await_leader_role(&self) -> BoxFuture<'_, ()> {
        let mut status = Self::status(self);
        async move { drop(status.wait_for(Status::is_leader).await) }.boxed()
    }

    fn time_without_leader(&self) -> Duration {
        Self::time_without_leader(self)
    }

    fn outage(&self) -> Option<Outage> {
        Self::outage(self)
    }

    fn is_short_of_space(&self) -> bool {
        Self::is_short_of_space(self)
    }

    fn refusal(&self) -> Option<String> {
        Self::refusal(self)
    }

    fn now(&self) -> Timestamp {
        Self::now(self)
    }

    fn clocks(&self) -> Timestamp {
        Self::clocks(self)
    }

    fn halted(&self) -> Option<&str> {
        Self::halted(self)
    }

    fn avoid_leaders(&self, replicas: &[ReplicaId]) {
        Self::avoid_leaders(self, replicas);
    }

    fn create_join_token(
        &self,
        ttl: Duration,
        replaces: Option<ReplicaId>,
    ) -> BoxFuture<'_, Result<(String, String), ProposeError>> {
        map_admin_error(async move {
            let token = Self::create_join_token(self, ttl, replaces).await?;
            Ok((token.id().to_owned(), token.to_string()))
        })
    }

    fn create_setup_token(
        &self,
        ttl: Duration,
        replaces: Option<ReplicaId>,
    ) -> BoxFuture<'_, Result<(String, String), ProposeError>> {
        map_admin_error(async move {
            let token = Self::create_setup_token(self, ttl, replaces).await?;
            Ok((token.id().to_owned(), token.to_string()))
        })
    }

    fn join_tokens(&self) -> BoxFuture<'_, Result<Vec<JoinTokenStatus>, ProposeError>> {
        map_admin_error(Self::join_tokens(self))
    }

    fn revoke_join_token(&self, id: String) -> BoxFuture<'_, Result<(), ProposeError>> {
        map_admin_error(async move { Self::revoke_join_token(self, &id).await })
    }

    fn change_member(
        &self,
        change: MemberChange,
        expected: Option<u64>,
    ) -> BoxFuture<'_, Result<ReplicaId, ProposeError>> {
        map_admin_error(async move {
            match change {
                MemberChange::Remove(id) => self.remove_member(id, expected).await?,
                MemberChange::Promote(id) => self.set_voting(id, true, expected).await?,
                MemberChange::Demote(id) => self.set_voting(id, false, expected).await?,
                MemberChange::Spare(id) => self.set_spare(id, expected).await?,
                MemberChange::Replace { id, with } => {
                    self.replace_member(id, with, expected).await?;
                }
                MemberChange::Lead { to, avoid } => {
                    return Self::transfer_leadership(self, to, &avoid).await;
                }
            }
            let leader = Self::status(self).borrow().leader;
            Ok(leader.unwrap_or_default())
        })
    }

    fn backup(&self) -> Result<BackupBytes, ProposeError> {
        let begun = Self::backup(self).map(StreamExt::boxed);
        begun.map_err(|error| ProposeError::Unavailable { reason: chain(&error) })
    }

    fn not_admitted(&self) -> Option<Arc<String>> {
        Self::not_admitted(self)
    }

    fn relayed_bytes(&self, of: ReplicaId) -> Option<u64> {
        self.application_counter(of)
    }

    fn damage(&self) -> Option<&str> {
        Self::damage(self)
    }

    fn running_repair(&self) -> Option<Repair> {
        Self::running_repair(self)
    }

    fn preflight(
        &self,
        member: ReplicaId,
    ) -> BoxFuture<'_, Result<PreflightReply, PreflightError>> {
        Self::preflight(self, member).boxed()
    }

    fn repairs(&self) -> Vec<Repair> {
        Self::repairs(self)
    }

    fn lineage(&self) -> Lineage {
        Self::lineage(self)
    }

    fn acknowledgements(&self) -> Option<Acknowledgements> {
        Self::acknowledgements(self)
    }

    fn is_refused_by(&self, member: ReplicaId) -> BoxFuture<'_, bool> {
        Box::pin(Self::is_refused_by(self, member))
    }

    fn sealing_keys(&self) -> Arc<SealingKeys> {
        self.keyring().keys()
    }

    fn plan_sealing(&self, seal: bool) -> BoxFuture<'_, Result<SealingPlan, ProposeError>> {
        map_admin_error(async move {
            Ok(SealingPlan {
                key: Self::plan_sealing(self, seal).await?,
                keys: self.keyring().keys(),
            })
        })
    }

    fn reseal_authority(&self, key: Option<KeyId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        map_admin_error(Self::reseal_authority(self, key))
    }

    fn renew_certificates(&self, of: Option<ReplicaId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        map_admin_error(async move { Self::renew_certificates(self, of.as_slice()).await })
    }

    fn rotate_authority(&self, replaces: Vec<u8>) -> BoxFuture<'_, Result<(), ProposeError>> {
        map_admin_error(async move { Self::rotate_authority(self, &replaces).await })
    }

    fn raise_level(&self) -> BoxFuture<'_, Result<u32, ProposeError>> {
        map_admin_error(Self::raise_level(self))
    }
}

/// Converts the error of an administrative request.
fn map_admin_error<'a, T: 'a>(
    request: impl Future<Output = Result<T, AdminError>> + Send + 'a,
) -> BoxFuture<'a, Result<T, ProposeError>> {
    request.map(|done| done.map_err(|error| not_administered(&error))).boxed()
}

fn not_proposed(error: &RaftProposeError) -> ProposeError {
    let reason = chain(error);
    match error {
        RaftProposeError::Unknown { .. } => ProposeError::Unknown { reason },
        RaftProposeError::TooLarge { .. } => ProposeError::refused(RefusalCode::Invalid, reason),
        RaftProposeError::Level { .. } => ProposeError::refused(RefusalCode::Precondition, reason),
        RaftProposeError::NotProposed { .. } | RaftProposeError::Stopped => {
            ProposeError::Unavailable { reason }
        }
    }
}

fn not_administered(error: &AdminError) -> ProposeError {
    let reason = chain(error);
    match error {
        AdminError::Refused { .. } => ProposeError::refused(RefusalCode::Precondition, reason),
        AdminError::Unknown { .. } => ProposeError::Unknown { reason },
        AdminError::Unavailable { .. } | AdminError::Stopped => {
            ProposeError::Unavailable { reason }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REASON: &str = "there are 256 join tokens, the maximum";

    #[test]
    fn a_refused_join_token_is_not_worth_a_retry() {
        let reason = REASON.to_owned();
        let error = not_administered(&AdminError::Refused { reason });
        assert!(!error.is_retryable());
        assert_eq!(error.to_string(), REASON);
    }

    #[test]
    fn an_unknown_outcome_is_never_told_as_certainly_not_done() {
        let reason = "the answer was lost".to_owned();
        let token = not_administered(&AdminError::Unknown { reason: reason.clone() });
        let change = not_proposed(&RaftProposeError::Unknown { reason });
        for error in [token, change] {
            assert!(matches!(error, ProposeError::Unknown { .. }), "{error}");
        }
    }

    #[test]
    fn a_command_that_no_entry_can_hold_is_invalid_and_not_unavailable() {
        let error = not_proposed(&RaftProposeError::TooLarge { bytes: 2, max: 1 });
        let ProposeError::Refused(refusal) = error else {
            panic!("{error}");
        };
        assert_eq!(refusal.code(), RefusalCode::Invalid);
    }
}
