//! Search for the audit records of one object.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{AuditChange, AuditRow};

use crate::State;

/// Fields whose values identify their object.
const NAME_FIELDS: [&str; 3] = ["name", "email", "prefix"];

/// Filter for the records that changed an object, or tried to.
#[derive(Debug)]
pub struct AuditHistory {
    query: String,
    /// The query, and each object that has or had it as its name.
    objects: BTreeSet<String>,
}

impl AuditHistory {
    /// Creates the filter for an object such as `node 7` or `group:ops`, or for a current or former
    /// name. It reads the whole log.
    pub fn of(state: &State, query: &str) -> Self {
        let mut objects = BTreeSet::from([query.to_owned()]);
        objects.extend(state.node_by_given_name(query).map(|node| format!("node {}", node.id)));
        let users = state.users().filter(|user| user.name == query || user.email == query);
        objects.extend(users.map(|user| format!("user {}", user.id)));
        for change in state.audit.after(0).flat_map(|record| &record.changes) {
            if (change.before == query || change.after == query)
                && NAME_FIELDS.contains(&change.field.as_str())
            {
                objects.insert(change.object.clone());
            }
        }
        Self { query: query.to_owned(), objects }
    }

    /// Returns true if the record is about the object. Refusals and the records of version 0.1.0 have
    /// no index, and are found by their targets and their listed changes.
    pub fn contains(&self, record: &AuditRow) -> bool {
        record.objects.iter().any(|object| self.objects.contains(object))
            || record.changes.iter().any(|change| self.is_changed_by(change))
            || record.entry.as_ref().is_some_and(|entry| self.is_named_in(&entry.target))
    }

    fn is_changed_by(&self, change: &AuditChange) -> bool {
        let mut values = change.before.split(' ').chain(change.after.split(' '));
        self.objects.contains(&change.object)
            || match change.field.as_str() {
                "user" => values.any(|id| self.objects.contains(&format!("user {id}"))),
                "tags" => values.any(|tag| tag == self.query),
                setting => setting.contains('.') && setting == self.query,
            }
    }

    /// Compares whole words and pairs of them, so that `node 7` is not found in `node 70`.
    fn is_named_in(&self, target: &str) -> bool {
        let words = Vec::from_iter(target.split([' ', ',', '(', ')', '[', ']']));
        words.contains(&self.query.as_str())
            || words.windows(2).any(|pair| self.objects.contains(&pair.join(" ")))
    }
}

#[cfg(test)]
mod tests;
