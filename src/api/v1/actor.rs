//! Credential or person whose changes are listed or undone.
//!
//! The audit log and the journal name an actor as `caller.rs` does. That text still identifies a
//! credential that was deleted, and an operator's credential, which belongs to another tailnet.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_policy::explain::matching_users;
use hydrascale_proto::state::v1::CreatorRow;
use hydrascale_state::{Entity, Node, State, User};
use hydrascale_types::Timestamp;

use crate::error::{ApiError, ApiResult};
use crate::v1::apikeys::bare_prefix;

/// Start of the name of a caller from the first tailnet.
const OPERATOR: &str = "operator: ";

/// Actions whose target starts with the name of a credential whose secret the caller has received.
const CREATIONS: [&str; 4] =
    ["apikey.create", "apikey.create_link", "key.create", "session.create"];

pub(super) enum Actor {
    /// Credential or other caller, such as `API key 0123456789ab` or `local socket`.
    Named(String),
    /// User, with the API keys and sessions that act as this user. `accounts` are the names that a
    /// sign-in has before its user is known.
    Person { id: u64, name: String, accounts: Vec<String> },
}

impl Actor {
    /// Finds the actor that a request names. Credentials come first, because users choose their names.
    pub(super) fn find(state: &State, text: &str) -> ApiResult<Self> {
        let is_account = |user: &Arc<User>| accounts_of(user).any(|account| account == text);
        let signed_in = user_of(text).filter(|_| !is_lasting_key(state, text));
        if let Some(id) = signed_in {
            return Self::find_person(state, &format!("id:{id}")).or_else(|_| {
                Ok(Self::Person { id, name: format!("user {id}"), accounts: Vec::new() })
            });
        }
        if text.contains('@') && state.users().any(is_account) {
            return Self::find_person(state, text);
        }
        let entity = text.parse::<Entity>().ok();
        let stored =
            entity.filter(|entity| !matches!(entity, Entity::User(_))).and_then(|entity| {
                state.name_of(&entity).or_else(|| Some(state.creation(&entity)?.name.clone()))
            });
        let client = text.trim_start_matches("client:");
        let names = [
            format!("API key {}", bare_prefix(text.trim_start_matches("api-key:"))),
            format!("OAuth client {client}"),
            format!("federated identity {client}"),
            text.to_owned(),
        ];
        let named =
            stored.into_iter().chain(names).map(Self::Named).find(|actor| actor.has_acted(state));
        named.map_or_else(|| Self::find_person(state, text), Ok)
    }

    /// Returns the people with this display name.
    pub(super) fn with_display_name(state: &State, text: &str) -> Vec<Self> {
        let wanted = text.to_lowercase();
        let named = state.users().filter(|user| user.display_name.to_lowercase() == wanted);
        named.map(|user| Self::person(user)).collect()
    }

    fn person(user: &User) -> Self {
        let accounts = accounts_of(user).map(str::to_owned).collect();
        Self::Person { id: user.id.0, name: user.audit_name(), accounts }
    }

    fn find_person(state: &State, text: &str) -> ApiResult<Self> {
        // A mail program writes an address as `Name <address>`.
        let bracketed = text.strip_suffix('>').and_then(|rest| rest.rsplit_once('<'));
        let text = bracketed.map_or(text, |(_, address)| address);
        let reference = match text.strip_prefix("user:").or_else(|| text.strip_prefix("user ")) {
            Some(id) if id.parse::<u64>().is_ok() => format!("id:{id}"),
            Some(name) => format!("name:{name}"),
            None => text.to_owned(),
        };
        let deleted = Vec::from_iter(state.deleted_users().map(|user| Arc::new(user.row)));
        let users = matching_users(&reference, state.users().chain(&deleted));
        let mut found = users.into_iter().map(|user| Self::person(user));
        match (found.next(), found.next()) {
            (Some(only), None) => Ok(only),
            (Some(one), Some(other)) => {
                let detail = format!(
                    "the actor is ambiguous and could be {} or {}: use user:ID",
                    one.name(),
                    other.name()
                );
                Err(ApiError::bad_request(detail).at("body.actor"))
            }
            // The text is not repeated, because it may be a secret.
            (None, _) => Err(ApiError::not_found(
                "the actor is neither a user nor a credential in the audit log: give a user's name, \
                 the prefix of an API key, the id of an OAuth client, or an actor from `audit list`",
            )),
        }
    }

    fn has_acted(&self, state: &State) -> bool {
        let mut entries = state.audit_log().before(u64::MAX).filter_map(|row| row.entry.as_ref());
        entries.any(|entry| self.matches(&entry.actor))
            || state.journal().any(|change| self.matches(&change.actor))
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Named(name) | Self::Person { name, .. } => name,
        }
    }

    /// Returns true if this is the actor of a record. Only the start of the text counts, because a
    /// user can choose its end.
    pub(super) fn matches(&self, recorded: &str) -> bool {
        match self {
            Self::Named(name) if name.is_empty() => false,
            Self::Named(name) => [recorded, recorded.trim_start_matches(OPERATOR)]
                .into_iter()
                .filter_map(|text| text.strip_prefix(name.as_str()))
                .any(|rest| {
                    rest.is_empty() || rest.starts_with(" of user ") || rest.starts_with(", uid ")
                }),
            Self::Person { id, accounts, .. } => match user_of(recorded) {
                Some(user) => user == *id,
                None => account_in(recorded).is_some_and(|named| {
                    accounts.iter().any(|account| comparable(account) == comparable(named))
                }),
            },
        }
    }
}

/// All that an actor has done since a time, also through the credentials that it has created since.
pub(super) struct Activity {
    actor: Actor,
    since: Timestamp,
    credentials: BTreeSet<String>,
}

impl Activity {
    /// Finds the credentials in the audit log, because a deleted one has no other record.
    pub(super) fn of(state: &State, actor: Actor, since: Timestamp) -> Self {
        let mut activity = Self { actor, since, credentials: BTreeSet::new() };
        for row in state.audit_log().after(0) {
            if let Some(entry) = &row.entry
                && entry.refusal.is_none()
                && CREATIONS.contains(&entry.action.as_str())
                && activity.includes(row.at_ms, &entry.actor)
            {
                activity.credentials.extend(entry.target.split(',').next().map(str::to_owned));
            }
        }
        activity
    }

    /// Returns true for the time and the actor of a record or a change that belongs to it.
    pub(super) fn includes(&self, at_ms: i64, recorded: &str) -> bool {
        at_ms >= self.since.unix_ms() && self.is_by(recorded)
    }

    fn is_by(&self, recorded: &str) -> bool {
        let credential = recorded.split_once(" of user ").map_or(recorded, |(key, _)| key);
        self.actor.matches(recorded) || self.credentials.contains(credential)
    }

    /// Returns true if it has added a node, directly or with a new pre-auth key.
    pub(super) fn has_added(&self, state: &State, node: &Node) -> bool {
        let key = node.pre_auth_key_id.and_then(|id| state.pre_auth_key(id));
        if node.created_at < self.since || key.is_some_and(|key| key.created_at < self.since) {
            return false;
        }
        let mut lineage = state.lineage(&Entity::Node(node.id));
        let Some(created) = lineage.find(|row| !row.creator.starts_with("auth-key:")) else {
            return false;
        };
        match lineage.next() {
            Some(creator) => self.is_by(&creator.name) || self.is_own_key(creator),
            // The local socket does not count, because all operators share it.
            None => created.actor.starts_with(OPERATOR) && self.is_by(&created.actor),
        }
    }

    fn is_own_key(&self, row: &CreatorRow) -> bool {
        row.entity.starts_with("api-key:")
            && matches!(self.actor, Actor::Person { id, .. } if row.person_id == Some(id))
    }
}

/// Returns the verified address and the subject of a user's account at an identity provider.
pub(super) fn accounts_of(user: &User) -> impl Iterator<Item = &str> {
    let subject = user.issuer().and_then(|issuer| user.provider_id.strip_prefix(issuer));
    let names = subject.map(|subject| [user.email.as_str(), subject.trim_start_matches('/')]);
    names.into_iter().flatten().filter(|name| !name.is_empty())
}

/// Returns the address or the subject in the actor of a sign-in, such as `SUBJECT (ann)`. A plain
/// word is a part of the server, such as `policy`, even if a provider has it as a subject.
pub(super) fn account_in(actor: &str) -> Option<&str> {
    let bare = || actor.contains(|c: char| c == '@' || c.is_ascii_digit()).then_some(actor);
    actor.split_once(" (").map(|(subject, _)| subject).or_else(bare)
}

/// Providers send an email address in varying case, but never a subject.
pub(super) fn comparable(account: &str) -> String {
    if account.contains('@') { account.to_ascii_lowercase() } else { account.to_owned() }
}

/// Returns true if an actor is an API key that was created as such, and not by a sign-in.
fn is_lasting_key(state: &State, actor: &str) -> bool {
    let Some((key, _)) = actor.split_once(" of user ") else { return false };
    let mut entries = state.audit_log().before(u64::MAX).filter_map(|row| row.entry.as_ref());
    state.api_keys().any(|own| !own.is_session && key.strip_prefix("API key ") == Some(&own.prefix))
        || entries.any(|entry| {
            ["apikey.create", "key.create"].contains(&entry.action.as_str())
                && entry.target.split(',').next() == Some(key)
        })
}

/// Returns the ID in `user 7 (ann)` or in `API key PREFIX of user 7 (ann)`.
pub(super) fn user_of(actor: &str) -> Option<u64> {
    let user = match actor.strip_prefix("API key ") {
        Some(key) => key.split_once(" of ")?.1,
        None => actor,
    };
    user.strip_prefix("user ")?.split_once(' ')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_not_confused_with_an_operator_or_with_a_chosen_name() {
        let ann = Actor::Person { id: 1, name: String::new(), accounts: vec!["policy".to_owned()] };
        assert!(ann.matches("policy (ann)") && !ann.matches("policy"));
        assert!(ann.matches("API key abc of user 1 (ann)") && ann.matches("user 1 (ann)"));
        for other in [
            "API key abc of user 12 (bob)",
            "operator: API key abc of user 1 (root)",
            "API key abc of user 2 (x of user 1 (ann))",
        ] {
            assert!(!ann.matches(other), "{other}");
        }
    }

    #[test]
    fn a_key_matches_by_its_whole_prefix() {
        let key = Actor::Named("API key abc".to_owned());
        assert!(key.matches("API key abc") && key.matches("operator: API key abc of user 1 (ann)"));
        assert!(!key.matches("API key abcd") && !key.matches("user 2 (API key abc)"));
    }
}
