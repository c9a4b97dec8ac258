//! What a restore does with each table. A new table does not compile until it is listed here.

use std::collections::BTreeMap;

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{self, RestoreStep};

use super::merge::{Candidate, Merge, Restorable, Target};
use crate::apply::txn::Txn;
use crate::cluster::derp_sources::DerpSources;
use crate::dns::funnel_records::FunnelRecords;
use crate::lock::state::{LockUpdate, NodeLock};
use crate::routes::routers::Primary;
use crate::services::ServiceRegion;
use crate::tables::{Record, TABLE_COUNT};
use crate::{
    ApiKey, ExtraRecords, MapStream, Node, PendingLogin, PolicyVersion, PreAuthKey, Replica,
    Service, SshApproval, SshCheck, State, Tailnet, Undelete, User,
};

/// Rows are written in this order, and removed in the reverse order.
pub(super) static RULES: [Rule; TABLE_COUNT] = [
    Rule::merged::<Tailnet>(),
    Rule::merged::<PolicyVersion>(),
    Rule::merged::<v1::OverridesRow>(),
    Rule::merged::<User>(),
    Rule::merged::<v1::RefreshTokenRow>(),
    Rule::merged::<v1::ScimUserRow>(),
    Rule::merged::<v1::ScimGroupRow>(),
    Rule::merged::<v1::ScimMemberRow>(),
    Rule::merged::<v1::ScimLoginRow>(),
    Rule::merged::<Node>(),
    Rule::merged::<v1::WithdrawalsRow>(),
    Rule::merged::<Service>(),
    Rule::merged::<LockUpdate>(),
    Rule::merged::<v1::PendingLockRow>(),
    Rule::merged::<v1::DisabledLockRow>(),
    Rule::merged::<NodeLock>(),
    Rule::merged::<PreAuthKey>(),
    Rule::merged::<ApiKey>(),
    Rule::merged::<v1::OauthClientRow>(),
    Rule::merged::<v1::TokenKeysRow>(),
    Rule::merged::<v1::WebhookCountersRow>(),
    Rule::merged::<v1::WebhookRow>(),
    Rule::merged::<v1::CreatorRow>(),
    Rule::merged::<v1::ReservationRow>(),
    Rule::merged::<ExtraRecords>(),
    Rule::merged::<v1::OriginRow>(),
    Rule::merged::<v1::StolenNodeRow>(),
    Rule::merged::<v1::SerialOwnerRow>(),
    Rule::revocable::<v1::JournalRow>(),
    Rule::revocable::<v1::StoredProviderRow>(),
    Rule::revocable::<v1::LogStreamRow>(),
    Rule::revocable::<v1::InventoryRow>(),
    // Other tailnets, and short-lived credentials.
    Rule::revocable::<v1::TailnetEntry>(),
    Rule::revocable::<v1::OauthTokenRow>(),
    Rule::revocable::<v1::SignInRow>(),
    Rule::revocable::<v1::CliLoginRow>(),
    Rule::revocable::<PendingLogin>(),
    Rule::revocable::<SshCheck>(),
    Rule::revocable::<SshApproval>(),
    // The cluster's own rows. Join tokens are in no backup.
    Rule::local::<Replica>(),
    Rule::local::<DerpSources>(),
    Rule::local::<v1::RunningTimeRow>(),
    Rule::local::<v1::AcmeRow>(),
    Rule::local::<v1::ReservedTailnetNameRow>(),
    // History, and work in progress.
    Rule::local::<v1::AuditRow>(),
    Rule::local::<v1::LogCursorRow>(),
    Rule::local::<v1::ManagedSectionRow>(),
    Rule::local::<v1::AccessHistoryRow>(),
    Rule::local::<v1::AccessChangeRow>(),
    Rule::local::<v1::ReviewRow>(),
    Rule::local::<v1::ReviewItemRow>(),
    Rule::local::<v1::AlarmRow>(),
    Rule::local::<v1::EventRow>(),
    Rule::local::<v1::RefusedClientsRow>(),
    Rule::local::<v1::PendingNodesRow>(),
    Rule::local::<v1::DnsChallengesRow>(),
    Rule::local::<v1::RestoreRow>(),
    Rule::local::<v1::RestorePartRow>(),
    // Rows that follow from other rows, or from connected clients.
    Rule::local::<v1::PolicyReferencesRow>(),
    Rule::local::<MapStream>(),
    Rule::local::<v1::EphemeralTimerRow>(),
    Rule::local::<v1::NodeMarksRow>(),
    Rule::local::<v1::RouterRow>(),
    Rule::local::<Primary>(),
    Rule::local::<v1::ReportServices>(),
    Rule::local::<ServiceRegion>(),
    Rule::local::<FunnelRecords>(),
];

/// Treatment of one table.
pub(super) struct Rule {
    /// Tag of the table, and whether it has a single row.
    pub(super) table: (u8, bool),
    handler: Option<Handler>,
    changes_live_state: bool,
}

/// Functions of this module for one type of row.
#[derive(Clone, Copy)]
pub(super) struct Handler {
    pub(super) compare: fn(&mut Merge<'_>) -> Vec<Candidate>,
    pub(super) attempt: fn(&mut Txn<'_>, &RestoreStep) -> Attempt,
    pub(super) apply: fn(&mut Txn<'_>, &RestoreStep),
}

/// Result of trying a step.
#[derive(Default)]
pub(super) struct Attempt {
    /// The step with its precondition, if it changed the row.
    pub(super) effective: Option<RestoreStep>,
    pub(super) is_complete: bool,
}

impl Rule {
    /// The rows give no access. A new cluster keeps those of the backup, and a running one its own.
    const fn local<R: Record>() -> Self {
        Self { table: (R::TAG, size_of::<R::Key>() == 0), handler: None, changes_live_state: false }
    }

    /// A new cluster gets the merged rows, and a running one keeps its own.
    const fn revocable<R: Restorable>() -> Self {
        let handler = Handler { compare: compare::<R>, attempt: attempt::<R>, apply: apply::<R> };
        Self { handler: Some(handler), ..Self::local::<R>() }
    }

    /// Every restore writes the merged rows.
    const fn merged<R: Restorable>() -> Self {
        Self { changes_live_state: true, ..Self::revocable::<R>() }
    }

    pub(super) fn handler(&self, target: Target) -> Option<Handler> {
        self.handler.filter(|_| self.changes_live_state || target == Target::Backup)
    }
}

/// Returns the handler of a step; `None` if a restore must not write to its table.
pub(super) fn handler_of(step: &RestoreStep, target: Target) -> Option<Handler> {
    let (tag, rest) = step.key.split_first()?;
    RULES.iter().find(|rule| rule.table == (*tag, rest.is_empty()))?.handler(target)
}

/// Merges the rows that differ between the two states.
fn compare<R: Restorable>(merge: &mut Merge<'_>) -> Vec<Candidate> {
    let mut differing = BTreeMap::<Bytes, Bytes>::new();
    for Row { key, value } in [merge.older, merge.newer].into_iter().flat_map(R::compared_rows) {
        if differing.remove(&key).is_none_or(|other| other != value || R::MERGES_EQUAL_ROWS) {
            differing.insert(key, value);
        }
    }
    let rows = differing.into_iter().map(|(key, value)| Row { key, value });
    rows.filter_map(|row| R::from_row(&row).ok()).map(|row| candidate(row, merge)).collect()
}

fn candidate<R: Restorable>(any_version: R, merge: &mut Merge<'_>) -> Candidate {
    let [older, newer] = [merge.older, merge.newer].map(|state| R::find(state, &any_version.key()));
    let is_new = older.is_none();
    let merged = if merge.newer.awaits_restore() { older } else { R::merged(older, newer, merge) };
    let is_removal = merged.is_none();
    let row = merged.unwrap_or(any_version);
    if is_new && is_removal {
        merge.report.removed.extend(row.title());
    }
    let Row { key, value } = row.to_row();
    let step = RestoreStep { key, value, is_removal, ..RestoreStep::default() };
    Candidate { step, title: row.title() }
}

/// Writes a step while the restore is planned.
fn attempt<R: Restorable>(txn: &mut Txn<'_>, step: &RestoreStep) -> Attempt {
    let Some(row) = decode::<R>(step) else { return Attempt::default() };
    let key = row.key();
    let current = R::find(&txn.state, &key);
    let replaces = digest(current.as_ref());
    let revives = Some(digest(R::find_deleted(&txn.state, &key).as_ref()));
    let is_complete = write(txn, current, (!step.is_removal).then_some(row));
    let has_effect = digest(R::find(&txn.state, &key).as_ref()) != replaces;
    let effective = has_effect.then(|| RestoreStep { replaces, revives, ..step.clone() });
    Attempt { effective, is_complete }
}

/// Writes a committed step. A row that has changed since the plan is merged again, and one
/// that was revoked while it was deleted does not return.
fn apply<R: Restorable>(txn: &mut Txn<'_>, step: &RestoreStep) {
    let Some(row) = decode::<R>(step) else { return };
    let key = row.key();
    let current = R::find(&txn.state, &key);
    if let Some(expected) = step.revives.as_ref().filter(|_| current.is_none())
        && digest(R::find_deleted(&txn.state, &key).as_ref()) != *expected
    {
        return;
    }
    let mut wanted = (!step.is_removal).then_some(row);
    if digest(current.as_ref()) != step.replaces {
        let live: &State = &txn.state;
        let nothing = Undelete::default();
        let mut merge = Merge::new(live, live, &nothing, txn.now());
        let old_merge = R::OLD_MERGE.filter(|_| step.revives.is_none());
        wanted = match (old_merge, wanted, R::find(live, &key)) {
            (Some(old_merge), Some(planned), Some(changed)) => Some(old_merge(planned, changed)),
            (_, planned, changed) => R::merged_again(planned, changed, &mut merge),
        };
    }
    write(txn, current, wanted);
}

fn write<R: Restorable>(txn: &mut Txn<'_>, current: Option<R>, wanted: Option<R>) -> bool {
    match (current, wanted) {
        (None, None) => true,
        (Some(current), Some(wanted)) if current.to_bytes() == wanted.to_bytes() => true,
        (_, Some(wanted)) => wanted.restore(txn),
        (Some(current), None) => current.remove(txn),
    }
}

fn decode<R: Record>(step: &RestoreStep) -> Option<R> {
    R::from_row(&Row { key: step.key.clone(), value: step.value.clone() }).ok()
}

fn digest<R: Record>(row: Option<&R>) -> Bytes {
    let hash = row.map(|row| blake3::hash(&row.to_bytes()));
    hash.map(|hash| Bytes::copy_from_slice(hash.as_bytes())).unwrap_or_default()
}
