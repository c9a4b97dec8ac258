//! Enforcement of the quota `stored_bytes`, after each operation of an additional tailnet.
//!
//! An operation that needs no room always passes. Any other must fit into the quota, unless this
//! file lists an exception for it. New tables and commands are therefore limited by default.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::{self, Quota, Refusal, RefusalCode};

use super::StoredBytes;
use super::rows::NODE_BLOCK_BYTES;
use crate::apply::result::refuse;
use crate::apply::txn::Txn;
use crate::lock::state::LockUpdate;
use crate::routes::routers::Primary;
use crate::services::ServiceRegion;
use crate::tables::difference::changed_keys;
use crate::tables::{Record, TABLE_COUNT, Table};
use crate::{MapStream, PendingLogin, PolicyVersion, SshApproval, SshCheck, State, reason};

/// Smallest distance between the quota and the hard limit.
const RESERVE_BYTES_MIN: u64 = 1 << 20;
/// Smallest share of a table that evicts rows, so that logins work under any quota.
const SHARE_BYTES_MIN: u64 = 64 << 10;
/// Number of tokens that a client can have at any usage, so that a program can delete things.
const TOKENS_MIN: usize = 4;

/// Tables whose growth causes no refusal, because revocations and sign-ins write to them.
const SELF_LIMITING: &[usize] = &[
    // These evict rows, or their rows expire.
    v1::AccessChangeRow::POSITION,
    v1::AuditRow::POSITION,
    v1::EventRow::POSITION,
    v1::JournalRow::POSITION,
    v1::StolenNodeRow::POSITION,
    v1::SignInRow::POSITION,
    v1::CliLoginRow::POSITION,
    v1::RestorePartRow::POSITION,
    PendingLogin::POSITION,
    PolicyVersion::POSITION,
    SshCheck::POSITION,
    SshApproval::POSITION,
    // These have a fixed maximum size.
    v1::AccessHistoryRow::POSITION,
    v1::AlarmRow::POSITION,
    v1::DisabledLockRow::POSITION,
    v1::PolicyReferencesRow::POSITION,
    v1::RefusedClientsRow::POSITION,
    v1::TokenKeysRow::POSITION,
    LockUpdate::POSITION,
    // It stops growing at its share.
    v1::WithdrawalsRow::POSITION,
    // Names evict each other. `check_room_for_account` limits the accounts. A stolen device takes
    // the place of a node.
    v1::ReservationRow::POSITION,
    // These have small rows about objects that the quota has admitted.
    v1::CreatorRow::POSITION,
    v1::EphemeralTimerRow::POSITION,
    v1::LogCursorRow::POSITION,
    v1::NodeMarksRow::POSITION,
    v1::PendingNodesRow::POSITION,
    v1::RefreshTokenRow::POSITION,
    v1::RouterRow::POSITION,
    MapStream::POSITION,
    Primary::POSITION,
    ServiceRegion::POSITION,
];

/// Quota and usage before an operation.
pub(crate) struct Baseline {
    quota: u64,
    stored: StoredBytes,
    objects: usize,
}

/// Returns true if a command was refused because of the quota `stored_bytes`.
pub fn is_storage_full(refusal: &Refusal) -> bool {
    matches!(refusal.reason.as_str(), "stored_bytes_exceeded" | "stored_share_exceeded")
}

impl Txn<'_> {
    /// Returns the input of [`Self::check_stored_bytes`]; `None` if no quota applies.
    pub(crate) fn storage_baseline(&self) -> Option<Baseline> {
        let quota = self.storage_quota()?;
        Some(Baseline { quota, stored: self.state.stored.clone(), objects: objects(&self.state) })
    }

    /// Refuses an operation that has taken more room than it may.
    pub(crate) fn check_stored_bytes(&self, op: &Op, before: &Baseline) -> Result<(), Refusal> {
        let after = &self.state.stored;
        let usage = after.usage();
        // No owner can exceed its share of a tailnet that is half empty.
        if usage <= before.quota / 2 {
            return Ok(());
        }
        let creates = objects(&self.state) > before.objects;
        if !creates && is_essential(op, &self.state) {
            return Ok(());
        }
        let added = refusable_bytes(after).saturating_sub(refusable_bytes(&before.stored));
        let may_use_reserve = !creates && added <= NODE_BLOCK_BYTES && is_routine(op);
        let limit = if may_use_reserve { hard_limit(before.quota) } else { before.quota };
        if added > 0 && usage > limit {
            let table = most_grown_table(&before.stored, after);
            let reason =
                reason::stored_bytes_exceeded(op.name(), table, added, usage, before.quota);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        // A full tailnet has nothing left to share, and an administrator can always reassign a node.
        let reassigns = matches!(
            op,
            Op::SetNodeTags(_) | Op::MoveNode(_) | Op::LinkUsers(_) | Op::CommitRestore(_)
        );
        if reassigns || before.stored.usage() > before.quota {
            return Ok(());
        }
        check_owners(before, after)
    }

    /// Refuses to reserve a user's former account above the hard limit. Accounts are never evicted,
    /// and one user can be linked to any number of them in turn.
    pub(crate) fn check_room_for_account(&self, account: &str) -> Result<(), Refusal> {
        let Some(quota) = self.storage_quota().filter(|_| self.exceeds_hard_limit()) else {
            return Ok(());
        };
        let table = Table::at(v1::ReservationRow::POSITION).name;
        let added = account.len() as u64;
        let usage = self.state.stored.usage() + added;
        let reason = reason::stored_bytes_exceeded("LinkUsers", table, added, usage, quota);
        Err(refuse(RefusalCode::Precondition, reason))
    }

    /// Returns the bytes above which a table of short-lived rows evicts some.
    pub(crate) fn table_share(&self) -> u64 {
        self.storage_quota().map_or(u64::MAX, |quota| (quota / 16).max(SHARE_BYTES_MIN))
    }

    /// Returns true if a table must evict a row before it gets another.
    pub(crate) fn exceeds_share<R: Record>(&self) -> bool {
        self.state.stored.of::<R>() > self.table_share()
    }

    /// Returns true if even the reserve above the quota is used up.
    pub(crate) fn exceeds_hard_limit(&self) -> bool {
        self.storage_quota().is_some_and(|quota| self.state.stored.usage() > hard_limit(quota))
    }

    fn storage_quota(&self) -> Option<u64> {
        self.state.quota(Quota::StoredBytes).filter(|_| self.work.is_limited())
    }
}

fn hard_limit(quota: u64) -> u64 {
    quota.saturating_add((quota / 4).max(RESERVE_BYTES_MIN))
}

/// An owner can use half of what everything else leaves, so the next owner always finds room.
fn check_owners(before: &Baseline, after: &StoredBytes) -> Result<(), Refusal> {
    for owner in changed_keys(&before.stored.by_owner, &after.by_owner) {
        let bytes = after.of_owner(&owner);
        let share = before.quota.saturating_sub(after.usage().saturating_sub(bytes)) / 2;
        if bytes > share.max(before.stored.of_owner(&owner)) {
            let reason = reason::stored_share_exceeded(owner, bytes, share);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
    }
    Ok(())
}

fn refusable_bytes(stored: &StoredBytes) -> u64 {
    stored.total() - SELF_LIMITING.iter().map(|position| stored.by_table[*position]).sum::<u64>()
}

fn most_grown_table(before: &StoredBytes, after: &StoredBytes) -> &'static str {
    let growth =
        |position: &usize| after.by_table[*position].saturating_sub(before.by_table[*position]);
    let refusable = (0..TABLE_COUNT).filter(|position| !SELF_LIMITING.contains(position));
    Table::at(refusable.max_by_key(growth).unwrap_or(0)).name
}

/// Counts the objects that an essential or routine operation can create instead of updating one.
fn objects(state: &State) -> usize {
    let scim =
        state.scim.iter().map(|(_, directory)| directory.users.len() + directory.groups.len());
    state.nodes.len() + state.users.rows.len() + scim.sum::<usize>()
}

/// Returns true for the operations that can need room to take access away, to sign someone in or
/// to keep nodes connected. Repeating one does not add up, so they pass at any usage.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new command is limited by default")]
fn is_essential(op: &Op, after: &State) -> bool {
    match op {
        Op::ChangeSettings(_)
        | Op::DecideAccess(_)
        | Op::DeleteScimGroup(_)
        | Op::OffboardUser(_)
        | Op::OverrideSettings(_)
        | Op::RedeemSignInLink(_)
        | Op::RefreshUser(_)
        | Op::ReserveNames(_)
        | Op::RevokeOperator(_)
        | Op::RevokeStolen(_)
        | Op::SetEndDate(_)
        | Op::SetUserSuspended(_)
        | Op::StorePaths(_)
        | Op::SyncUser(_)
        | Op::Tick(_) => true,
        Op::CreateOauthToken(token) => after
            .index
            .oauth_tokens_by_client
            .get(token.client_id.clone())
            .nth(TOKENS_MIN)
            .is_none(),
        Op::DecideServiceHost(decision) => decision.approved != Some(true),
        Op::FinishSignIn(sign_in) => !matches!(sign_in.decision, Some(Decision::ApproveLogin(_))),
        Op::PutScimUser(put) => put.user.as_ref().is_some_and(|user| user.deleted || !user.active),
        Op::SetNodeTags(set) => set.tags.len() == 1 && set.keep.is_none(),
        _ => false,
    }
}

/// Returns true for the everyday operations on existing objects. They can add a little at a time
/// above the quota, up to the hard limit.
fn is_routine(op: &Op) -> bool {
    matches!(
        op,
        Op::AddDnsChallenge(_)
            | Op::ApproveLogin(_)
            | Op::ApproveRoutes(_)
            | Op::CreateApiKey(v1::CreateApiKey { is_link: true, .. })
            | Op::CreateOauthToken(_)
            | Op::EnableLock(_)
            | Op::FinishSignIn(_)
            | Op::PutScimGroup(_)
            | Op::PutScimUser(_)
            | Op::RegisterNode(_)
            | Op::ReportSerialNumbers(_)
            | Op::ReportServices(_)
            | Op::SyncInventory(_)
            | Op::SetFunnelRecords(_)
            | Op::SetLearnedRoutes(_)
            | Op::SetNodeAttributes(_)
            | Op::SetNodeLock(_)
            | Op::SetNodeTags(_)
            | Op::SignNodes(_)
            | Op::UpdateNode(_)
            | Op::UpdateOauthClient(_)
    )
}
