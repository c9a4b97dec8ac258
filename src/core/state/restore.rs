//! Restores that keep revocations.
//!
//! Each table has a rule that merges a row of a backup with the same row of a newer state. A new
//! cluster applies the merged rows to the backup, and a running cluster to its live state.
//! Decisions: `restore/DESIGN.md`.

mod apply;
mod configuration;
mod credentials;
mod lock;
pub(crate) mod merge;
mod nodes;
mod policy;
mod revivals;
mod rules;
mod settings;
#[cfg(test)]
mod tests;
pub(crate) mod undelete;
mod users;

use hydrascale_machine::RowWrite;
use hydrascale_proto::state::v1::{CommitRestore, Refusal, RefusalCode, RestoreStep, StageRestore};
use hydrascale_types::{NodeKey, Timestamp};

use self::apply::PART_STEPS_MAX;
use self::merge::{Merge, Target};
use crate::apply::result::refuse;
use crate::apply::txn::Txn;
use crate::tables::{Record, Storage};
use crate::{QUOTAS, State, Tailnet, Undelete, reason};

/// Size of the rows in a part. A larger row gets a part of its own.
const PART_BYTES_MAX: usize = 256 << 10;

/// Effects of a restore that an operator should review, with one line for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreReport {
    /// Revocations since the backup that stay in force.
    pub revocations: Vec<String>,
    /// Deleted objects that come back on request.
    pub undeleted: Vec<String>,
    /// Objects and rights that are removed because they were created after the backup.
    pub removed: Vec<String>,
    /// Objects that are not fully restored, because another has their name, address or key.
    pub conflicts: Vec<String>,
}

/// Changes that restore a tailnet in a running cluster.
pub struct RestorePlan {
    /// Expected effects.
    pub report: RestoreReport,
    steps: Vec<RestoreStep>,
}

impl RestorePlan {
    /// Returns the commands to propose in order. `restore_id` must be random.
    pub fn commands(&self, restore_id: u64) -> (Vec<StageRestore>, CommitRestore) {
        let mut parts = Vec::new();
        let mut steps = Vec::new();
        let mut bytes = 0;
        for step in &self.steps {
            bytes += step.value.len();
            if steps.len() == PART_STEPS_MAX || bytes > PART_BYTES_MAX && !steps.is_empty() {
                parts.push(std::mem::take(&mut steps));
                bytes = step.value.len();
            }
            steps.push(step.clone());
        }
        parts.push(steps);
        let commit = CommitRestore { restore_id, parts: parts.len() as u64 };
        let stage = |(number, steps)| StageRestore { restore_id, number, steps };
        ((0_u64..).zip(parts).map(stage).collect(), commit)
    }
}

impl State {
    /// Returns true if both states are versions of one tailnet, possibly in different clusters.
    pub fn is_same_tailnet(&self, other: &Self) -> bool {
        self.id() == other.id() && self.secret_pepper() == other.secret_pepper()
    }

    /// Applies the revocations of `newer` to this state, and continues its IDs. `now` must not be
    /// earlier than the time of `newer`. An additional tailnet also follows its entry in `first`.
    pub fn carry_revocations(
        &mut self,
        newer: &Self,
        first: &Self,
        undelete: &Undelete,
        now: Timestamp,
    ) -> (Vec<RowWrite>, RestoreReport) {
        let mut txn = Txn::outside_log(self.clone(), now);
        txn.continue_pending_nodes();
        if let Some(entry) = first.additional_tailnets().get(self.id()) {
            txn.state.point_to(first, entry);
        }
        if txn.state.is_closed() != self.is_closed() {
            txn.follow_suspension(self.nodes.keys().copied().collect());
        }
        let older = Self::clone(&txn.state);
        let settled = newer.with_pending_changes(now);
        let plan = Merge::new(&older, &settled, undelete, now).run(&mut txn, Target::Backup);
        txn.keep_stricter_limits(&settled);
        txn.elect_primaries(self);
        txn.record_access_changes(self);
        let (state, writes, _) = txn.finish();
        *self = state;
        (writes, plan.report)
    }

    /// Plans the return of this live state to `backup`, whose last change was at `changed_at`.
    /// `is_foreign` is true for the node keys of other tailnets.
    ///
    /// # Errors
    /// The backup is of another tailnet, or the result would exceed a quota.
    pub fn plan_restore(
        &self,
        backup: &Self,
        changed_at: Timestamp,
        undelete: &Undelete,
        now: Timestamp,
        is_foreign: &dyn Fn(&NodeKey) -> bool,
    ) -> Result<RestorePlan, Refusal> {
        if !self.is_same_tailnet(backup) {
            return Err(refuse(RefusalCode::Precondition, reason::restore_of_other_tailnet()));
        }
        let mut older = backup.with_pending_changes(now);
        if self.awaits_restore() {
            older.skip_lost_ids(now.unix_ms().abs_diff(changed_at.unix_ms()));
        }
        let mut txn = Txn::outside_log(self.clone(), now);
        txn.is_foreign = is_foreign;
        let plan = Merge::new(&older, self, undelete, now).run(&mut txn, Target::Live);
        for (quota, name, _) in QUOTAS {
            if let Some(max) = self.quota(quota)
                && txn.state.usage(quota) > self.usage(quota).max(Some(max))
            {
                return Err(refuse(RefusalCode::Precondition, reason::quota_exceeded(name, max)));
            }
        }
        Ok(plan)
    }

    /// Returns true for a removed tailnet that was created again and is still empty. It knows
    /// nothing about revocations.
    pub fn awaits_restore(&self) -> bool {
        self.entry().is_some_and(|entry| entry.is_recreated)
            && self.last_ids().node == self.id().object_ids().start
    }

    /// Skips the IDs and addresses that a removed tailnet may have assigned after its backup.
    fn skip_lost_ids(&mut self, lost_ms: u64) {
        for write in self.skip_ahead(std::time::Duration::from_millis(lost_ms)) {
            if let RowWrite::Put(row) = write
                && let Ok(tailnet) = Tailnet::from_row(&row)
            {
                Tailnet::store(self, (), Some(tailnet));
            }
        }
    }
}

/// Returns true if a command was refused because a restore has staged too many bytes.
pub fn is_restore_too_large(refusal: &Refusal) -> bool {
    refusal.reason == "restore_too_large"
}
