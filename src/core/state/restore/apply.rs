//! Commands that restore a tailnet in a running cluster: parts are staged, and then committed.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{
    CommitRestore, Refusal, RefusalCode, RestorePartRow, RestoreRow, StageRestore,
};
use hydrascale_types::Timestamp;

use super::merge::Target;
use super::rules::handler_of;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::{OPERATION_STEPS_MAX, Work};
use crate::deadline::Deadline;
use crate::{State, reason};

/// Maximum number of rows in a part, which keeps its log entry as cheap as an ordinary one.
pub(super) const PART_STEPS_MAX: usize = 256;
/// Maximum memory of the staged parts on each replica; enough for about 300,000 nodes.
const STAGED_BYTES_MAX: u64 = 1 << 30;
/// Time after its last part at which an unfinished upload is discarded.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// Work of the commit itself: about 5,000 nodes. The following entries write the rest.
const COMMIT_STEPS: u64 = OPERATION_STEPS_MAX / 2;

impl State {
    /// Returns the restore that is being staged or applied.
    pub fn restore_in_progress(&self) -> Option<&RestoreRow> {
        self.restore.as_deref()
    }

    pub(crate) fn index_restore(
        &mut self,
        _key: &(),
        _old: Option<&RestoreRow>,
        new: Option<&RestoreRow>,
    ) {
        let due = new.map(|row| Timestamp::from_unix_ms(row.expires_at_ms.unwrap_or(0)));
        self.index.deadlines.set(Deadline::Restore, due);
    }
}

impl Txn<'_> {
    pub(crate) fn stage_restore(&mut self, op: &StageRestore) -> OpResult {
        if op.number > 0 {
            self.check_staged(op.restore_id, op.number)?;
        } else if self.state.restore_in_progress().is_some_and(|row| row.expires_at_ms.is_none()) {
            return Err(refuse(RefusalCode::Precondition, reason::restore_in_progress()));
        }
        if op.steps.len() > PART_STEPS_MAX
            || op.steps.iter().any(|step| handler_of(step, Target::Live).is_none())
        {
            return Err(invalid(reason::restore_part_invalid(op.number)));
        }
        self.put(RestorePartRow { number: op.number, steps: op.steps.clone() });
        if self.state.stored.of::<RestorePartRow>() > STAGED_BYTES_MAX {
            return Err(invalid(reason::restore_too_large(STAGED_BYTES_MAX)));
        }
        let expires_at_ms = Some(self.now().saturating_add(UPLOAD_TIMEOUT).unix_ms());
        self.put(RestoreRow { restore_id: op.restore_id, parts: op.number + 1, expires_at_ms });
        Ok(done(0))
    }

    pub(crate) fn commit_restore(&mut self, op: &CommitRestore) -> OpResult {
        self.check_staged(op.restore_id, op.parts)?;
        self.put(RestoreRow { restore_id: op.restore_id, parts: op.parts, expires_at_ms: None });
        self.apply_parts(op.parts, |work| work.usage() > COMMIT_STEPS);
        Ok(done(0))
    }

    /// Continues a committed restore, or discards an expired one, within the work limit of the entry.
    pub(crate) fn continue_restore(&mut self) {
        let Some(mut restore) = self.state.restore_in_progress().copied() else { return };
        if restore.expires_at_ms.take().is_some() {
            restore.parts = 0;
            self.put(restore);
        }
        self.apply_parts(restore.parts, Work::is_spent);
    }

    fn check_staged(&self, restore_id: u64, parts: u64) -> Result<(), Refusal> {
        let upload = self.state.restore_in_progress().filter(|row| row.expires_at_ms.is_some());
        if upload.is_none_or(|row| row.restore_id != restore_id || row.parts != parts) {
            return Err(refuse(RefusalCode::Precondition, reason::restore_replaced()));
        }
        Ok(())
    }

    /// Applies and deletes the first `count` parts, and deletes any others.
    fn apply_parts(&mut self, count: u64, must_pause: fn(&Work) -> bool) {
        while let Some(part) = self.state.restore_parts.get_min().map(|(_, part)| Arc::clone(part))
        {
            if must_pause(&self.work) {
                return;
            }
            self.delete::<RestorePartRow>(part.number);
            if part.number < count {
                self.apply_part(&part, must_pause);
            }
        }
        self.delete::<RestoreRow>(());
    }

    fn apply_part(&mut self, part: &RestorePartRow, must_pause: fn(&Work) -> bool) {
        for (position, step) in part.steps.iter().enumerate() {
            if must_pause(&self.work) {
                let steps = part.steps[position..].to_vec();
                self.put(RestorePartRow { number: part.number, steps });
                return;
            }
            self.work.add_row(step.value.len());
            if let Some(handler) = handler_of(step, Target::Live) {
                (handler.apply)(self, step);
            }
        }
    }
}
