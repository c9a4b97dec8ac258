//! Restores across tailnets: of all of them into a new cluster, or of one into a running cluster.

use std::sync::Arc;

use hydrascale_machine::{FEATURE_LEVELS, RowWrite};
use hydrascale_proto::state::v1::{Command, RecreateTailnet, Refusal, TailnetEntry, outcome};
use hydrascale_state::{
    ApplyContext, Locator, RestorePlan, RestoreReport, State, Undelete, tailnet_not_found,
};
use hydrascale_types::{NodeKey, TailnetId, Timestamp};

use super::Tailnets;
use super::rows::in_tailnet;

impl Tailnets {
    /// Like [`State::carry_revocations`], for all tailnets. A later write replaces an earlier one.
    pub fn carry_revocations(
        &mut self,
        newer: &Self,
        undelete: &Undelete,
        now: Timestamp,
    ) -> (Vec<RowWrite>, RestoreReport) {
        let mut writes = Vec::new();
        let mut report = RestoreReport::default();
        let before = self.clone();
        for older in before.iter() {
            let id = older.id();
            let mut state = State::clone(older);
            let source = newer.get(id).unwrap_or(older);
            let (own_writes, own) = state.carry_revocations(source, &self.first, undelete, now);
            writes.extend(own_writes.into_iter().map(|write| in_tailnet(id, write)));
            let locate = |line: String| match older.entry() {
                Some(entry) => format!("tailnet {}, {line}", entry.name),
                None => line,
            };
            report.revocations.extend(own.revocations.into_iter().map(locate));
            report.undeleted.extend(own.undeleted.into_iter().map(locate));
            report.removed.extend(own.removed.into_iter().map(locate));
            report.conflicts.extend(own.conflicts.into_iter().map(locate));
            if state.is_first() {
                self.first = Arc::new(state);
            } else {
                self.set(id, Some(state));
            }
        }
        (writes, report)
    }

    /// Returns the command that must precede the restore of a tailnet that has been removed.
    pub fn recreation_of(&self, backup: &State) -> Option<RecreateTailnet> {
        let entry = backup.entry().filter(|_| self.get(backup.id()).is_none())?;
        Some(RecreateTailnet { entry: Some(TailnetEntry::clone(entry)) })
    }

    /// Returns true while the rows of a removed tailnet are being deleted.
    pub fn is_being_removed(&self, id: TailnetId) -> bool {
        self.removed.contains_key(&id)
    }

    /// Like [`State::plan_restore`], also for a tailnet that needs [`Self::recreation_of`].
    ///
    /// # Errors
    /// Also fails if another tailnet has taken the name or the base domain of a removed one.
    pub fn plan_restore(
        &self,
        backup: &State,
        changed_at: Timestamp,
        undelete: &Undelete,
        now: Timestamp,
    ) -> Result<RestorePlan, Refusal> {
        let id = backup.id();
        let mut all = self.clone();
        if let Some(op) = self.recreation_of(backup) {
            let ctx = ApplyContext { index: 0, now, level: FEATURE_LEVELS.max };
            if let Ok(applied) = all.apply(&ctx, TailnetId::FIRST, &Command { op: Some(op.into()) })
                && let Some(outcome::Result::Refusal(refusal)) = applied.outcome.result
            {
                return Err(refusal);
            }
        }
        let is_foreign =
            |key: &NodeKey| self.holders(&Locator::Node(*key)).any(|tailnet| tailnet.id() != id);
        let live = all.get(id).ok_or_else(|| tailnet_not_found(id))?;
        live.plan_restore(backup, changed_at, undelete, now, &is_foreign)
    }
}
