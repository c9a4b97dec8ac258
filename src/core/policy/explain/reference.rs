//! Users and nodes as people type them: in a question, in a report, and on the command line.

use std::sync::Arc;

use hydrascale_state::{Node, State, User};
use hydrascale_types::NodeId;

use super::question::ExplainErrorReason;

/// Text that selects an object. `id:1` and `name:1` have one meaning; a bare `1` has both.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// The text as an ID.
    pub id: Option<&'a str>,
    /// The text as a name.
    pub name: Option<&'a str>,
}

impl<'a> Reference<'a> {
    /// Reads the prefix of a text.
    pub fn of(text: &'a str) -> Self {
        let (id, name) = match (text.strip_prefix("id:"), text.strip_prefix("name:")) {
            (None, None) => (Some(text), Some(text)),
            marked => marked,
        };
        // An empty name must not match the objects that have none.
        Self { id, name: name.filter(|name| !name.is_empty()) }
    }

    /// Returns the ID, for objects whose IDs are numbers.
    pub fn number(self) -> Option<u64> {
        self.id?.parse().ok()
    }
}

/// User who can be looked up.
pub trait Named {
    /// Returns the ID.
    fn id(&self) -> u64;
    /// Returns the name and the email address; either can be empty.
    fn names(&self) -> [&str; 2];
}

impl Named for Arc<User> {
    fn id(&self) -> u64 {
        self.id.0
    }

    fn names(&self) -> [&str; 2] {
        [&self.name, &self.email]
    }
}

/// Returns the users that a text can mean. Other spellings count only if no user has the exact one:
/// first a policy's `name@`, then another case.
pub fn matching_users<'a, U: Named>(
    text: &str,
    users: impl IntoIterator<Item = &'a U>,
) -> Vec<&'a U> {
    let reference = Reference::of(text);
    let id = reference.number();
    let bare = reference.name.map(|name| name.strip_suffix('@').unwrap_or(name));
    let bare = bare.filter(|bare| !bare.is_empty());
    let folded = bare.map(str::to_lowercase);
    let mut spellings = [const { Vec::new() }; 3];
    for user in users {
        let has = |name: Option<&str>| name.is_some_and(|name| user.names().contains(&name));
        if Some(user.id()) == id || has(reference.name) {
            spellings[0].push(user);
        } else if has(bare) {
            spellings[1].push(user);
        } else if user.names().iter().any(|own| Some(own.to_lowercase()) == folded) {
            spellings[2].push(user);
        }
    }
    spellings.into_iter().find(|found| !found.is_empty()).unwrap_or_default()
}

/// Returns the user that a text means, if there is one.
///
/// # Errors
/// The text can mean several users.
pub fn only_user<'a, U: Named>(
    text: &str,
    users: impl IntoIterator<Item = &'a U>,
) -> Result<Option<&'a U>, ExplainErrorReason> {
    let mut found = matching_users(text, users);
    if found.len() <= 1 {
        return Ok(found.pop());
    }
    let reference = Reference::of(text);
    if let Some(number) = reference.number().filter(|id| found.iter().any(|user| user.id() == *id))
    {
        return Err(ExplainErrorReason::IdAndName { noun: "user", number });
    }
    let ids = Vec::from_iter(found.iter().map(|user| format!("id:{}", user.id())));
    let name = reference.name.unwrap_or(text).to_owned();
    Err(ExplainErrorReason::SharedName { name, remedies: ids.join(" or ") })
}

/// Returns the node with this ID or name.
///
/// # Errors
/// The text is the ID of one node and the name of another.
pub fn only_node<'a>(
    text: &str,
    state: &'a State,
) -> Result<Option<&'a Arc<Node>>, ExplainErrorReason> {
    let reference = Reference::of(text);
    let by_id = reference.number().and_then(|id| state.node(NodeId(id)));
    match (by_id, reference.name.and_then(|name| state.node_by_given_name(name))) {
        (Some(one), Some(other)) if one.id != other.id => {
            Err(ExplainErrorReason::IdAndName { noun: "node", number: one.id.0 })
        }
        (by_id, by_name) => Ok(by_id.or(by_name)),
    }
}
