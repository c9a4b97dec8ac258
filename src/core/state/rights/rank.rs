//! Ranks of those who cause records. The audit log, the queues of webhooks and the journal are
//! shared and limited, and in none of them does a record displace one of a higher rank.

use hydrascale_proto::state::v1::Rank;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::{Timestamp, UserId};

use super::{Area, Rights};
use crate::tailnet::isolation::inner;
use crate::{Authority, State, UserRole, is_cluster_command};

impl State {
    /// Returns the rank of a caller. Without a credential, it is the local socket or an operator.
    pub fn rank_of_caller(&self, credential: Option<&Credential>) -> Rank {
        let rights = Authority::of_caller(self, credential).map_or(Rights::NONE, |own| own.rights);
        let has_secrets = self.is_first() && rights.covers(Rights::write(Area::Secrets));
        if credential.is_none() || has_secrets { Rank::Operator } else { rank_of_rights(rights) }
    }

    /// Returns the rank of whoever has caused an operation that is about to run.
    pub(crate) fn rank_of_operation(&self, op: &Op, now: Timestamp) -> Rank {
        if let Op::Audited(audited) = op
            && let Some(caller) = &audited.caller
        {
            return self.rank_of_caller(caller.credential.as_ref());
        }
        self.rank_without_caller(inner(op), now)
    }

    /// The server proposes these operations for someone who has no credential of the API.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a new command has the lowest rank")]
    fn rank_without_caller(&self, op: &Op, now: Timestamp) -> Rank {
        let role = |user_id: Option<u64>| Some(self.user(UserId(user_id?))?.role);
        let of_role =
            |role: Option<UserRole>| rank_of_rights(role.map_or(Rights::NONE, Rights::of_role));
        match op {
            _ if is_cluster_command(op) => Rank::Operator,
            Op::CommitRestore(_) | Op::ImportRows(_) | Op::SetPolicy(_) | Op::StageRestore(_) => {
                Rank::Operator
            }
            // Identity providers, OAuth clients, signing nodes, and jobs that administrators set up.
            Op::BeginLock(_)
            | Op::CreateOauthToken(_)
            | Op::DeleteScimGroup(_)
            | Op::DisableLock(_)
            | Op::EnableLock(_)
            | Op::PruneNodes(_)
            | Op::PutScimGroup(_)
            | Op::PutScimUser(_)
            | Op::SyncInventory(_)
            | Op::RefreshUser(_)
            | Op::UpdateLock(_) => Rank::Scoped,
            Op::FinishSignIn(sign_in) => sign_in.user.as_ref().map_or(Rank::Member, |account| {
                let known = self.user_by_provider_id(&account.provider_id).map(|user| user.role);
                let given = account.role.and_then(|role| UserRole::try_from(role).ok());
                of_role(known).max(of_role(given))
            }),
            Op::DecideCliLogin(decision) => of_role(role(decision.user_id)),
            Op::RedeemCliLogin(redeem) => {
                of_role(role(self.cli_login(&redeem.id, now).and_then(|login| login.user_id)))
            }
            _ => Rank::Member,
        }
    }
}

fn rank_of_rights(rights: Rights) -> Rank {
    if rights.covers(Rights::ALL) {
        Rank::Admin
    } else if rights == Rights::NONE {
        Rank::Member
    } else {
        Rank::Scoped
    }
}

/// Returns the rank in an event or a change of the journal. A row without one may be anyone's:
/// members cannot displace it, and it cannot keep out the rows of administrators.
pub(crate) fn rank_of_row(stored: Option<i32>) -> Rank {
    stored.and_then(|rank| Rank::try_from(rank).ok()).unwrap_or(Rank::Scoped)
}

#[cfg(test)]
mod tests;
