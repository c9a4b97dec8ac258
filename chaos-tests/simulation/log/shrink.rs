//! Reduction of a failing log: fewer entries, then simpler commands.

use hydrascale_generator::{inner, reflect};
use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{LastIds, State};
use prost_reflect::{FieldDescriptor, Value};

use super::{Entry, machine};

/// Number of commands that the attempts may apply together: about a minute.
const COMMANDS_MAX: usize = 300_000;

/// Returns a log that is as short and simple as possible, and for which `fails` is still true.
pub(super) fn shrink(log: Vec<Entry>, fails: impl Fn(&[Entry]) -> bool) -> Vec<Entry> {
    let mut shrinker = Shrinker { log, fails: &fails, budget: COMMANDS_MAX };
    loop {
        let before = shrinker.log.clone();
        shrinker.remove_entries();
        shrinker.unwrap_commands();
        // Fields are many, so they wait until the log is short.
        if shrinker.log == before {
            shrinker.clear_fields();
        }
        if shrinker.log == before {
            return before;
        }
    }
}

struct Shrinker<'a> {
    log: Vec<Entry>,
    fails: &'a dyn Fn(&[Entry]) -> bool,
    budget: usize,
}

impl Shrinker<'_> {
    /// Keeps the candidate if it still fails.
    fn attempt(&mut self, candidate: Vec<Entry>) -> bool {
        self.budget = self.budget.saturating_sub(candidate.len());
        let is_kept = self.budget > 0 && candidate != self.log && (self.fails)(&candidate);
        if is_kept {
            self.log = candidate;
        }
        is_kept
    }

    fn attempt_op(&mut self, position: usize, op: Op) -> bool {
        let mut candidate = self.log.clone();
        candidate[position].op = op;
        self.attempt(candidate)
    }

    /// Removes halves, then quarters, and so on, each from the end of the log to its start.
    fn remove_entries(&mut self) {
        let mut size = self.log.len().next_power_of_two() / 2;
        while size > 0 && self.budget > 0 {
            // Removals change nothing before their position.
            let ids = last_ids(&self.log);
            for start in (0..self.log.len()).step_by(size).rev() {
                let end = self.log.len().min(start + size);
                let head = self.log[..start].to_vec();
                let tail = self.log[end..].to_vec();
                let renumbered = || tail.iter().map(|entry| renumber(entry, ids[start], ids[end]));
                if !self.attempt([&head[..], &tail].concat()) && ids[start] != ids[end] {
                    self.attempt(head.into_iter().chain(renumbered()).collect());
                }
            }
            size /= 2;
        }
    }

    /// Replaces a `Batch` or an `Audited` by a command inside it, or removes one from a batch.
    fn unwrap_commands(&mut self) {
        for position in 0..self.log.len() {
            let op = self.log[position].op.clone();
            if inner(&op).any(|inner| self.attempt_op(position, inner.clone())) {
                continue;
            }
            let Op::Batch(mut batch) = op else { continue };
            for removed in (0..batch.commands.len()).rev() {
                let mut shorter = batch.clone();
                shorter.commands.remove(removed);
                if self.attempt_op(position, Op::Batch(shorter.clone())) {
                    batch = shorter;
                }
            }
        }
    }

    fn clear_fields(&mut self) {
        for position in 0..self.log.len() {
            for field in (0..reflect::field_count(&self.log[position].op)).rev() {
                let op = &self.log[position].op;
                let cleared =
                    reflect::edit_field(op, field, |message, field| message.clear_field(field));
                self.attempt_op(position, cleared);
            }
        }
    }
}

/// Returns the greatest IDs before each entry, and after the last one.
fn last_ids(log: &[Entry]) -> Vec<LastIds> {
    let mut state = State::default();
    let after = log.iter().map(|Entry { ctx, op }| {
        let op = Some(op.clone());
        // A command that panics assigns no ID.
        let _ = machine::apply(&mut state, ctx, &Command { op });
        state.last_ids()
    });
    std::iter::once(LastIds::default()).chain(after).collect()
}

/// Lowers the IDs in an entry as they become if those between `from` and `to` are not assigned.
/// Otherwise a failure of node 17 would need all 16 registrations before it.
fn renumber(entry: &Entry, from: LastIds, to: LastIds) -> Entry {
    let op = reflect::edit(&entry.op, |message, field| {
        if let Some(last) = counter(field).filter(|_| message.has_field(field))
            && let Value::U64(id) = message.get_field_mut(field)
            && *id > last(to)
        {
            *id -= last(to) - last(from);
        }
    });
    Entry { op, ..*entry }
}

/// Returns the counter from which the IDs in a field come.
fn counter(field: &FieldDescriptor) -> Option<fn(LastIds) -> u64> {
    let is_of_api_key = field.parent_message().name().ends_with("ApiKey");
    Some(match field.name() {
        "node_id" | "src_node_id" | "dst_node_id" | "delete_node" => |ids| ids.node,
        "user_id" | "delete_user" => |ids| ids.user,
        "key_id" if is_of_api_key => |ids| ids.api_key,
        "key_id" => |ids| ids.pre_auth_key,
        _ => return None,
    })
}
