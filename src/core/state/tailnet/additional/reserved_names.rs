//! Reserved names of removed tailnets. Devices, scripts and cloud providers may still trust a URL
//! with such a name.

use std::sync::Arc;

use hydrascale_proto::state::v1::{
    Refusal, RefusalCode, ReleaseTailnetName, ReservedTailnetNameRow, TailnetEntry,
};
use hydrascale_types::TailnetId;

use crate::apply::result::{OpResult, done, refuse};
use crate::apply::txn::Txn;
use crate::{State, reason};

/// Number of reserved names at which tailnets get no new names. This bounds the table, although a
/// deletion always succeeds and never evicts a name.
const RESERVED_NAMES_MAX: usize = 100_000;

/// Returns true if a command was refused because too many names are reserved.
pub fn is_tailnet_names_full(refusal: &Refusal) -> bool {
    refusal.reason == "tailnet_names_too_many"
}

impl State {
    /// Returns the reserved names of removed tailnets, in alphabetical order.
    pub fn reserved_tailnet_names(&self) -> impl Iterator<Item = &Arc<ReservedTailnetNameRow>> {
        self.reserved_tailnet_names.values()
    }

    /// Returns true if this lowercase name is reserved.
    pub fn is_tailnet_name_reserved(&self, name: &str) -> bool {
        self.reserved_tailnet_names.contains_key(name)
    }
}

impl Txn<'_> {
    /// Removes the entry of a tailnet, and reserves its current and former names.
    pub(crate) fn remove_tailnet_entry(&mut self, id: TailnetId) {
        if let Some(entry) = self.state.additional_tailnets.get(id).cloned() {
            let reserved_at_ms = self.now().unix_ms();
            for name in entry.former_names.iter().chain([&entry.name]).cloned() {
                self.put(ReservedTailnetNameRow { name, tailnet_id: id.0, reserved_at_ms });
            }
        }
        self.delete::<TailnetEntry>(id);
    }

    pub(crate) fn release_tailnet_name(&mut self, op: &ReleaseTailnetName) -> OpResult {
        let name = op.name.to_ascii_lowercase();
        if !self.state.is_tailnet_name_reserved(&name) {
            let reason = reason::tailnet_name_not_reserved(format_args!("{name:.64}"));
            return Err(refuse(RefusalCode::NotFound, reason));
        }
        self.delete::<ReservedTailnetNameRow>(name);
        Ok(done(0))
    }

    /// Refuses a new name that is reserved, or for which the table would have no room.
    pub(super) fn check_tailnet_reservations(&self, name: &str) -> Result<(), Refusal> {
        if self.state.is_tailnet_name_reserved(name) {
            return Err(refuse(RefusalCode::AlreadyExists, reason::tailnet_name_reserved(name)));
        }
        let count = self.state.reserved_tailnet_names.len();
        if count >= RESERVED_NAMES_MAX {
            let reason = reason::tailnet_names_too_many(count, RESERVED_NAMES_MAX);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        Ok(())
    }
}
