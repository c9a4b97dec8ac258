//! Undo of policy changes. The journal has hashes and version numbers; the history has the texts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use hydrascale_proto::state::v1::{FieldKind, JournalRow, Refusal, SetPolicy, Undo};

use super::fields::Field;
use crate::State;
use crate::apply::txn::Txn;

/// Policy with the same effect as none.
const EMPTY_POLICY: &str = "{}";
/// Maximum number of versions that the history keeps for an undo in place of newer ones.
const UNDO_TARGETS_MAX: usize = 20;

impl State {
    /// Returns the policy that an undo of these changes sets, so that the proposer can validate it.
    pub fn undo_policy(&self, changes: &[u64]) -> Option<&str> {
        text_of(self, revertible(self, changes).last()?.object_id)
    }

    /// Returns the stored versions that an undo is most likely to need, the likeliest first.
    ///
    /// A version ranks high if another actor replaced it, or if it was in force for an hour.
    /// Neither is true of the versions that a runaway script creates.
    pub(crate) fn policy_undo_targets(&self) -> Vec<u64> {
        let replacement = |id: u64| {
            let field = Field { kind: FieldKind::Policy, id, name: String::new() };
            self.journal.changes_of(field).next()
        };
        let ranked = BTreeSet::from_iter(self.policy_versions().filter_map(|policy| {
            let end = replacement(policy.version)?;
            let start = replacement(policy.version.saturating_sub(1));
            let minutes = end.at_ms.saturating_sub(policy.created_at.unix_ms()) / 60_000;
            let is_transient =
                minutes < 60 && start.is_some_and(|change| change.actor == end.actor);
            Some((is_transient, Reverse(minutes), policy.version))
        }));
        ranked.into_iter().take(UNDO_TARGETS_MAX).map(|(.., version)| version).collect()
    }
}

impl Txn<'_> {
    /// Reverts the changes of the policy in one step, and returns their IDs.
    pub(super) fn revert_policy(&mut self, op: &Undo) -> Result<BTreeSet<u64>, Refusal> {
        let changes = revertible(&self.state, &op.changes);
        let ids = BTreeSet::from_iter(changes.iter().map(|change| change.id));
        if let Some(version) = changes.last().map(|change| change.object_id)
            && let Some(text) = text_of(&self.state, version).map(str::to_owned)
        {
            self.run_for_caller(SetPolicy {
                text,
                author: self.caller.as_ref().map(|caller| caller.actor.clone()).unwrap_or_default(),
                comment: format!("undo of version {}", version + 1),
                references: op.policy_references.clone(),
                restores: Some(version),
                ..SetPolicy::default()
            })?;
        }
        ids.iter().for_each(|id| self.delete_change(*id));
        Ok(ids)
    }
}

/// Returns the changes that lead back from the current policy to a stored one, the newest first.
pub(super) fn revertible<'a>(state: &'a State, ids: &[u64]) -> Vec<&'a JournalRow> {
    let selected =
        BTreeSet::from_iter(ids).into_iter().rev().filter_map(|id| state.journal.rows.get(id));
    let mut chain: Vec<&JournalRow> = Vec::new();
    for change in selected.filter(|change| change.kind() == FieldKind::Policy) {
        let expected =
            chain.last().map_or_else(|| Some(current_hash(state)), |newer| newer.before.clone());
        if change.after != expected {
            break;
        }
        chain.push(change);
    }
    while chain.pop_if(|change| text_of(state, change.object_id).is_none()).is_some() {}
    chain
}

pub(super) fn current_hash(state: &State) -> Bytes {
    let text = state.policy().map_or(EMPTY_POLICY, |policy| &policy.text);
    let mut hasher = blake3::Hasher::new();
    hasher.update(text.as_bytes());
    // The same text has another meaning once it is set again.
    if !state.ignores_email_case() {
        hasher.update(b"\0exact e-mail addresses");
    }
    Bytes::copy_from_slice(hasher.finalize().as_bytes())
}

pub(super) fn text_of(state: &State, version: u64) -> Option<&str> {
    if version == 0 { Some(EMPTY_POLICY) } else { Some(&state.policy_version(version)?.text) }
}
