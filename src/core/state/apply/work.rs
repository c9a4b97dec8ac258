//! Work limit of a log entry.
//!
//! Every replica applies every entry, and all tailnets wait meanwhile. Apply therefore counts its
//! work in steps; a step is about one lookup in a small map. Commands and written rows are counted
//! here. A handler that scans a table counts that with [`Work::add`].
//!
//! The counts decide where an entry stops, so changing one needs a new feature level.

#[cfg(test)]
mod tests;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{OverridesRow, PolicyReferencesRow, Refusal, RefusalCode};
use hydrascale_types::{Meter, NodeId};
use prost::Message;

use super::result::{OpResult, refuse};
use super::txn::Txn;
use crate::tables::Record;
use crate::{ExtraRecords, Node, reason};

/// Steps after which an entry starts no more work: about 1,500 ordinary rows. The deadlines that are
/// due before the command get the same number.
const ENTRY_STEPS: u64 = 400_000;
/// Steps at which one operation is refused. A SCIM group with 20,000 new members fits.
pub(crate) const OPERATION_STEPS_MAX: u64 = 10_000_000;
/// Cost of writing a row, with its indexes and its storage.
pub(crate) const ROW_STEPS: usize = 200;
/// Cost of an item that is parsed, formatted or indexed.
pub(crate) const ITEM_STEPS: usize = 10;
/// Bytes that one step copies or encodes.
pub(crate) const BYTES_PER_STEP: usize = 8;

/// Work done so far. Rolling an operation back does not undo it.
pub(crate) struct Work {
    entry: Meter,
    /// False if nothing is delayed or refused for its cost or its size.
    is_limited: bool,
    /// Name and meter of the operation in progress, if it can be refused for its cost.
    operation: Option<(&'static str, Meter)>,
}

impl Work {
    /// Starts with the whole limit of an entry.
    pub(crate) const fn new() -> Self {
        Self::with_steps(ENTRY_STEPS)
    }

    pub(crate) const fn unlimited() -> Self {
        Self { is_limited: false, ..Self::with_steps(u64::MAX) }
    }

    const fn with_steps(steps: u64) -> Self {
        Self { entry: Meter::new("entry_steps", steps), is_limited: true, operation: None }
    }

    /// Starts again with an equal share for each of the `tailnets` that an entry changes, so that the
    /// result in one tailnet does not depend on the contents of another.
    pub(crate) fn restart(&mut self, tailnets: usize) {
        if self.is_limited {
            *self = Self::with_steps(ENTRY_STEPS / tailnets.max(1) as u64);
        }
    }

    pub(crate) const fn is_limited(&self) -> bool {
        self.is_limited
    }

    /// Leaves all further work that can wait to later entries.
    pub(crate) fn spend_all(&self) {
        self.entry.add(ENTRY_STEPS as usize + 1);
    }

    pub(crate) fn add(&self, steps: usize) {
        self.entry.add(steps);
        if let Some((_, meter)) = &self.operation {
            meter.add(steps);
        }
    }

    /// Counts a row that is written or deleted.
    pub(crate) fn add_row(&self, bytes: usize) {
        self.add(ROW_STEPS + bytes / BYTES_PER_STEP);
    }

    pub(crate) fn usage(&self) -> u64 {
        self.entry.usage()
    }

    /// Returns true if work that can wait must be left to a later entry.
    pub(crate) fn is_spent(&self) -> bool {
        self.entry.is_exceeded()
    }

    /// Fails if the operation in progress will be refused for its cost, so that it can stop early.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let Some((name, meter)) = &self.operation else { return Ok(()) };
        meter.charge(0, name).map_err(|over| {
            let reason =
                reason::operation_too_large(over.responsible, over.name, over.usage, over.limit);
            refuse(RefusalCode::Precondition, reason)
        })
    }
}

impl Txn<'_> {
    /// Calls the handler of an operation, and refuses the operation if it costs too much.
    pub(super) fn call_metered(&mut self, op: &Op) -> OpResult {
        if matches!(op, Op::Audited(_)) {
            return self.call_handler(op);
        }
        if self.work.is_limited && !must_succeed(op) {
            self.work.operation =
                Some((op.name(), Meter::new("operation_steps", OPERATION_STEPS_MAX)));
        }
        self.work.add(op.encoded_len() / BYTES_PER_STEP);
        let result = self.call_handler(op);
        let verdict = self.work.check();
        self.work.operation = None;
        verdict.and(result)
    }

    /// Counts the indexes that a write to this table rebuilds as a whole.
    pub(super) fn count_rebuilt_indexes(&self, tag: u8) {
        if [OverridesRow::TAG, ExtraRecords::TAG, PolicyReferencesRow::TAG].contains(&tag) {
            self.work.add(self.state.registry.policy.encoded_len() / 2);
        }
        if tag == OverridesRow::TAG {
            self.count_node_pass();
        }
    }

    /// Counts a pass that recomputes something for every node, such as its deadlines.
    pub(crate) fn count_node_pass(&self) {
        self.work.add(self.state.nodes.len() * ITEM_STEPS);
    }

    /// Counts the index entries and the elections that follow from a change of this node.
    pub(crate) fn count_routes(&self, id: NodeId) {
        self.work.add(self.state.node(id).map_or(0, |node| node.route_steps()));
    }
}

impl Node {
    pub(crate) const fn route_steps(&self) -> usize {
        self.approved_routes.len() * 3 * ITEM_STEPS
    }

    /// Returns true if the lists of the node cost more to write than a few plain rows.
    pub(crate) fn is_large(&self) -> bool {
        let bytes = self.hostinfo_json.len() + self.tags.iter().map(String::len).sum::<usize>();
        let withdrawn = self.withdrawn_routes.len() + self.declined_routes.len();
        self.route_steps() + withdrawn * ITEM_STEPS + bytes / BYTES_PER_STEP > 4 * ROW_STEPS
    }
}

/// Returns true for the operations that are never refused for their cost: those that can take access
/// away, and the repairs that an operator cannot split.
fn must_succeed(op: &Op) -> bool {
    if let Op::PutScimGroup(group) = op {
        return group.add.is_empty() || group.remove_others || !group.remove.is_empty();
    }
    // Even a small deletion can rewrite large rows, or free a long chain of creators.
    if ["Delete", "Expire", "Revoke"].iter().any(|verb| op.name().starts_with(*verb)) {
        return true;
    }
    matches!(
        op,
        Op::BackfillAddresses(_)
            | Op::CommitRestore(_)
            | Op::DecideGrace(_)
            | Op::DestroyUser(_)
            | Op::DisableLock(_)
            | Op::LogoutNode(_)
            | Op::OffboardUser(_)
            | Op::PruneNodes(_)
            | Op::PutScimUser(_)
            | Op::RefreshUser(_)
            | Op::ResetTime(_)
            | Op::SetEndDate(_)
            | Op::SetNodeExpiry(_)
            | Op::SetUserSuspended(_)
            | Op::Tick(_)
    )
}

/// Creates the refusal of an operation that its batch had no room for.
pub(super) fn entry_full() -> Refusal {
    refuse(RefusalCode::Precondition, reason::entry_full())
}

/// Returns true if the operation has not run, and must be proposed again in another entry.
pub fn is_entry_full(refusal: &Refusal) -> bool {
    refusal.reason == "entry_full"
}

/// Returns true if the operation was refused for its cost.
pub fn is_operation_too_large(refusal: &Refusal) -> bool {
    refusal.reason == "operation_too_large"
}
