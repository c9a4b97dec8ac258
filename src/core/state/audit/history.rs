//! Search for the audit records of one object.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{AuditChange, AuditRow};

use crate::{Entity, State};

/// Fields whose values identify their object.
const NAME_FIELDS: [&str; 5] = ["name", "email", "prefix", "IPv4", "IPv6"];

/// Filter for the records that changed an object, or tried to.
#[derive(Debug)]
pub struct AuditHistory {
    query: String,
    /// The query, and each object that has or had it as its name.
    objects: BTreeSet<String>,
}

impl AuditHistory {
    /// Creates the filter for an object such as `node 7` or `group:ops`, or for a current or former
    /// name or address. It reads the whole log.
    pub fn of(state: &State, query: &str) -> Self {
        if let Some(id) = query.strip_prefix("id:") {
            let objects = ["node", "user"].map(|kind| format!("{kind} {id}")).into();
            return Self { query: query.to_owned(), objects };
        }
        let query = query.strip_prefix("name:").unwrap_or(query);
        let mut objects = BTreeSet::from([query.to_owned()]);
        objects.extend(query.parse().ok().and_then(object_of));
        let name = short_name(state, query);
        let is_name =
            |text: &str| text == query || (!text.is_empty() && text.eq_ignore_ascii_case(&name));
        let by_address = query.parse().ok().and_then(|address| state.node_by_ip(address));
        let node = by_address.or_else(|| state.node_by_given_name(&name));
        objects.extend(node.map(|node| format!("node {}", node.id)));
        let users = state.users().filter(|user| is_name(&user.name) || is_name(&user.email));
        objects.extend(users.map(|user| format!("user {}", user.id)));
        for change in state.audit.after(0).flat_map(|record| &record.changes) {
            if (is_name(&change.before) || is_name(&change.after))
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
                "tags" | "approved routes" => values.any(|value| value == self.query),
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

/// Returns a name in lowercase, without the MagicDNS domain or the `@` that a policy appends.
fn short_name(state: &State, query: &str) -> String {
    let name = query.trim_end_matches(['.', '@']).to_ascii_lowercase();
    let suffix = format!(".{}", state.base_domain());
    name.strip_suffix(&suffix).filter(|label| !label.contains('@')).unwrap_or(&name).to_owned()
}

/// Returns the name that the log has for an ID such as `node:7`.
fn object_of(entity: Entity) -> Option<String> {
    Some(match entity {
        Entity::User(id) | Entity::Guest(id) => format!("user {id}"),
        Entity::Inventory(name) => format!("inventory {name}"),
        Entity::Node(id) => format!("node {id}"),
        Entity::ApiKey(id) => format!("API key {id}"),
        Entity::AuthKey(id) => format!("pre-auth key {id}"),
        Entity::Client(id) => format!("OAuth client {id}"),
        Entity::Webhook(id) => format!("webhook {id}"),
        Entity::Stream(name) => format!("log stream {name}"),
        Entity::JoinToken(_) | Entity::Approval(..) | Entity::Access(..) | Entity::Link(_) => {
            return None;
        }
    })
}

#[cfg(test)]
mod tests;
