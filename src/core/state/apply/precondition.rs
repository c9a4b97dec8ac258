//! Preconditions, with which a replica can propose a command without a linearizable read.
//!
//! The proposer hashes the caller and the parts of its state from which it computed the command.
//! Apply hashes the same parts, and refuses the command if they differ. All replicas must compute
//! the same hash, so a change to what is hashed needs a new feature level.

mod digest;
#[cfg(test)]
mod tests;

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::dependency::Part;
use hydrascale_proto::state::v1::{Dependency, Precondition, Refusal, RefusalCode, Section};

pub(crate) use self::digest::Digest;
use super::result::refuse;
use super::txn::Txn;
use super::work::ITEM_STEPS;
use crate::{State, reason};

impl State {
    /// Returns a precondition that holds while the caller and `parts` are as in this state.
    pub fn precondition(&self, caller: Option<&Credential>, parts: &[Part]) -> Precondition {
        let dependencies = parts.iter().map(|part| Dependency { part: Some(part.clone()) });
        Precondition {
            dependencies: dependencies.collect(),
            digest: Digest::of(self, caller, parts).to_vec().into(),
            follows_index: None,
        }
    }
}

impl Txn<'_> {
    pub(crate) fn check_precondition(
        &self,
        caller: Option<&Credential>,
        precondition: Option<&Precondition>,
    ) -> Result<(), Refusal> {
        self.count_dependencies(precondition);
        let Some(Precondition { dependencies, digest, follows_index }) = precondition else {
            return Ok(());
        };
        let is_next = |index: u64| index.checked_add(1) == Some(self.index) && self.position == 0;
        let parts = dependencies.iter().filter_map(|dependency| dependency.part.as_ref());
        if follows_index.is_none_or(is_next) && digest[..] == Digest::of(&self.state, caller, parts)
        {
            return Ok(());
        }
        Err(state_changed())
    }

    fn count_dependencies(&self, precondition: Option<&Precondition>) {
        for dependency in precondition.into_iter().flat_map(|known| &known.dependencies) {
            self.work.add(match dependency.part {
                Some(Part::Section(section)) if section == i32::from(Section::Hosts) => {
                    (self.state.nodes.len() + self.state.index.nodes_by_approved_route.len())
                        * ITEM_STEPS
                }
                Some(Part::Section(section)) if section == i32::from(Section::Users) => {
                    self.state.users.rows.len() * ITEM_STEPS
                }
                Some(Part::Email(_) | Part::Account(_) | Part::ScimMembers(_)) => {
                    self.state.users.rows.len()
                }
                _ => ITEM_STEPS,
            });
        }
    }
}

/// Returns the refusal of a command whose precondition does not hold.
pub fn state_changed() -> Refusal {
    refuse(RefusalCode::Precondition, reason::state_changed())
}
