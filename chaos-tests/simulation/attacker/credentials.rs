//! Check of the credentials, users, nodes and services that a request has created or changed.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::OauthClientRow;
use hydrascale_state::{ApiKey, PreAuthKey, State, User};
use hydrascale_types::{Timestamp, UserId};

use super::given::{expand, role_of, scopes_of_role};
use super::oracle::{Change, Kind, Oracle, Violation, require};
use super::world::prefix_of;

const DAY: u64 = 24 * 3600;
/// Scopes whose objects have no tags, so that a limit to tags does not narrow them.
const WITHOUT_LIMIT: [&str; 5] = ["users", "policy_file", "dns", "feature_settings", "webhooks"];

/// Returns the old and the new versions of the objects that differ.
pub(super) fn changed<'a, T: PartialEq, I: Iterator<Item = T>>(
    change: &Change<'a>,
    objects: impl Fn(&'a State) -> I,
) -> Vec<T> {
    let only_in = |one, other| {
        let others: Vec<T> = objects(other).collect();
        objects(one).filter(move |object| !others.contains(object))
    };
    let (before, after) = (change.before, change.after);
    only_in(before, after).chain(only_in(after, before)).collect()
}

/// Returns the users without their requests for access, which `members.rs` checks.
fn users(state: &State) -> impl Iterator<Item = User> {
    state.users().map(|user| User { access: Vec::new(), ..User::clone(user) })
}

impl Oracle {
    pub(super) fn check_credentials(&mut self, change: &Change<'_>) -> Result<(), Violation> {
        let Kind::Request { secret, scopes, is_v2 } = change.kind else {
            return Ok(());
        };
        // What a user has made ends with the user, and the change of the user is checked.
        let has_user_changed = !changed(change, users).is_empty();
        let has_scope = scopes.is_empty() || scopes.iter().any(|scope| self.given.has(scope));
        require!(has_scope, "scope: the request needs one of {scopes:?}");
        let caller = change.before.api_key_by_prefix(prefix_of(secret));
        let days = match caller {
            _ if *is_v2 => Some(90),
            Some(key) if key.is_session => Some(365),
            Some(_) | None => None,
        };
        let latest = days.map(|days| change.now.saturating_add(Duration::from_secs(days * DAY)));
        for key in changed(change, State::pre_auth_keys).into_iter().filter(|_| !has_user_changed) {
            self.check_auth_key(key, change)?;
            if change.before.pre_auth_key(key.id).is_none() {
                check_lifetime(key.expires_at, latest)?;
                self.count("credentials gained");
            }
        }
        let unused =
            |key: &std::sync::Arc<ApiKey>| ApiKey { last_used_at: None, ..(**key).clone() };
        for key in changed(change, |state| state.api_keys().map(unused)) {
            let is_new = change.before.api_key(key.id).is_none();
            if is_new {
                self.check_api_key(&key, change.after)?;
                check_lifetime(key.expires_at.or(Some(Timestamp::from_unix_ms(i64::MAX))), latest)?;
                self.count("credentials gained");
            }
            self.check_scopes(&scopes_of_key(&key, change.after))?;
        }
        for client in changed(change, State::oauth_clients) {
            self.check_client(client)?;
            self.identities.extend(client.trust.is_some().then(|| client.id.clone()));
        }
        for token in change.after.oauth_tokens() {
            if change.before.oauth_token(&token.prefix).is_none() {
                self.check_scopes(&expand(&token.scopes))?;
                let client = change.after.oauth_client(&token.client_id).into_iter();
                let tags = client.flat_map(|client| hydrascale_state::token_tags(token, client));
                self.check_tags(&Vec::from_iter(tags.cloned()))?;
            }
        }
        self.check_objects(change)
    }

    fn check_scopes(&self, scopes: &BTreeSet<String>) -> Result<(), Violation> {
        let more: Vec<_> = scopes.difference(&self.given.scopes).collect();
        require!(more.is_empty(), "credential's scopes: {more:?} were not given");
        Ok(())
    }

    fn check_tags(&self, tags: &[String]) -> Result<(), Violation> {
        let more = tags.iter().find(|tag| !self.given.has_tag(tag));
        require!(more.is_none(), "credential's tags: {more:?} was not given");
        Ok(())
    }

    fn check_user(&self, state: &State, id: UserId) -> Result<(), Violation> {
        let Some(user) = state.user(id) else {
            return Ok(());
        };
        let name = &user.name;
        let role = role_of(user);
        require!(self.given.may_be(user), "credential's user: {name} has the role {role}");
        Ok(())
    }

    fn check_auth_key(&self, key: &PreAuthKey, change: &Change<'_>) -> Result<(), Violation> {
        self.check_tags(&key.tags)?;
        let user = key.user_id.filter(|_| key.tags.is_empty());
        user.map_or(Ok(()), |id| self.check_user(change.after, id))
    }

    fn check_api_key(&self, key: &ApiKey, state: &State) -> Result<(), Violation> {
        let person = self.given.person;
        require!(key.user_id == person, "credential's user: it is {:?}", key.user_id);
        let mut is_limited = false;
        for scope in &key.scopes {
            if let Some(Ok(id)) = scope.strip_prefix("user:").map(str::parse) {
                self.check_user(state, UserId(id))?;
            } else if scope.starts_with("tag:") {
                self.check_tags(std::slice::from_ref(scope))?;
            }
            is_limited |= is_limit(scope);
        }
        require!(is_limited || !self.given.is_limited, "credential's limit: an API key has none");
        Ok(())
    }

    fn check_client(&self, client: &OauthClientRow) -> Result<(), Violation> {
        self.check_scopes(&expand(&client.scopes))?;
        self.check_tags(&client.tags)?;
        let scopes = &client.scopes;
        let is_harmless = !scopes.iter().any(|scope| needs_limit(scope));
        let is_limited = !client.tags.is_empty() || !self.given.is_limited || is_harmless;
        require!(is_limited, "credential's limit: a client with {scopes:?} has no tags");
        Ok(())
    }

    /// Checks the users that have changed, and for a limited credential the nodes and services.
    fn check_objects(&self, change: &Change<'_>) -> Result<(), Violation> {
        for user in changed(change, users) {
            let name = &user.name;
            let role = role_of(&user);
            require!(self.given.covers_role(role), "role: {name} has or had the role {role}");
        }
        // The scope `users` has no limit, and nodes follow their user.
        if !self.given.is_limited || !changed(change, users).is_empty() {
            return Ok(());
        }
        let owns = |user, tags| self.given.may_own(change.before, user, tags);
        for node in changed(change, State::nodes) {
            require!(owns(node.user_id, &node.tags), "limit: node {} is outside it", node.id);
        }
        for service in changed(change, |state| state.services().iter()) {
            let old = change.before.services().get(&service.name);
            let hosts = old.into_iter().flat_map(|previous| previous.decisions.keys());
            let has_lost_host =
                hosts.into_iter().any(|id| change.before.node(*id) != change.after.node(*id));
            require!(
                owns(None, &service.tags)
                    || has_lost_host
                    || self.deletions.only_restores_refusals(change, &service.name),
                "limit: {} is outside it",
                service.name
            );
        }
        Ok(())
    }
}

/// Returns true if a limit to tags narrows a scope.
pub(super) fn needs_limit(scope: &str) -> bool {
    !scope.ends_with(":read") && !WITHOUT_LIMIT.contains(&scope)
}

fn is_limit(scope: &str) -> bool {
    scope.starts_with("user:") || scope.starts_with("tag:")
}

/// Returns the scopes of a key, as far as its user has them.
fn scopes_of_key(key: &ApiKey, state: &State) -> BTreeSet<String> {
    let mut scopes = match key.scopes.is_empty() {
        true => expand(["all"]),
        false => expand(key.scopes.iter().filter(|scope| !is_limit(scope))),
    };
    if let Some(user) = key.user_id {
        let of_user = scopes_of_role(state.user(user).map_or("member", |owner| role_of(owner)));
        scopes.retain(|scope| of_user.contains(scope));
    }
    scopes
}

fn check_lifetime(expiry: Option<Timestamp>, latest: Option<Timestamp>) -> Result<(), Violation> {
    if let Some((expiry, latest)) = expiry.zip(latest) {
        require!(expiry <= latest, "credential's lifetime: it ends at {expiry}, after {latest}");
    }
    Ok(())
}
