//! Rule 5: a secret has at most the current rights of its holder.
//!
//! The *holder* of a credential is the person who has received its secret, or has chosen the URL of
//! a webhook, a log stream or an inventory. A secret that a credential obtains has the holder of that
//! credential. The limit is computed from the holder's user on each use, so lifting a suspension lifts it too.

mod apply;
pub(crate) mod operators;
#[cfg(test)]
mod tests;

use std::time::Duration;

use hydrascale_proto::state::v1::{CreatorRow, SecretHolder};
use hydrascale_types::{Timestamp, UserId};

use crate::rights::authority::role_text;
use crate::rights::{Area, Rights};
use crate::{Authority, Entity, State, UserRole};

/// Starts of the texts of the entities that can have a holder.
const KINDS: [&str; 7] =
    ["api-key:", "auth-key:", "client:", "inventory:", "join-token:", "stream:", "webhook:"];
/// Time after its last token for which an OAuth client counts as in use; it covers monthly jobs.
const IN_USE: Duration = Duration::from_hours(35 * 24);

/// Limit that a holder puts on a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    None,
    /// The holder is deleted or suspended, or is no longer an operator.
    Everything,
    /// The rights of this user's role.
    Role(UserId, UserRole),
}

impl State {
    /// Returns the holder of a credential.
    pub fn secret_holder(&self, credential: &Entity) -> Option<&SecretHolder> {
        self.creation(credential)?.holder.as_deref()
    }

    /// Returns true if a credential has more rights than its holder. An OAuth client then keeps only
    /// the holder's rights, and any other credential does not work.
    pub fn exceeds_holder(&self, credential: &Entity) -> bool {
        self.secret_holder(credential).is_some_and(|holder| self.exceeds(credential, holder))
    }

    /// Returns the valid credentials that exceed their holders, and that someone else can take over.
    pub fn stopped_secrets(&self, now: Timestamp) -> impl Iterator<Item = Entity> {
        let rows = self.credential_rows().filter_map(|row| Some((row, row.holder.as_deref()?)));
        let limited = rows.filter(|(_, holder)| self.limit_of(holder) != Limit::None);
        limited.filter_map(move |(row, holder)| {
            row.entity.parse().ok().filter(|entity| self.is_stopped_by(entity, holder, now))
        })
    }

    /// Returns the credentials in use that the next feature level stops, with the reasons. `first` is
    /// the first tailnet, if this is another one.
    pub fn secrets_stopped_by_upgrade<'a>(
        &'a self,
        first: Option<&'a Self>,
        now: Timestamp,
    ) -> impl Iterator<Item = (Entity, String)> {
        self.credentials_without_holder().filter_map(move |entity| {
            let holder = self.recorded_holder(&entity, first);
            let is_due = self.is_stopped_by(&entity, &holder, now) && self.is_in_use(&entity, now);
            is_due.then(|| (entity, self.describe_limit(&holder)))
        })
    }

    /// Says why a credential exceeds its holder, and how to resolve that.
    pub fn describe_stop(&self, credential: &Entity) -> (String, String) {
        let name = self.name_of(credential).unwrap_or_else(|| credential.to_string());
        let cause = self.secret_holder(credential).map(|holder| self.describe_limit(holder));
        let keeps_rights = matches!(credential, Entity::Client(id)
        if self.oauth_client(id).is_some_and(|client| {
            Authority::of_client_now(self, client).rights != Rights::NONE
        }));
        let effect = match credential {
            Entity::Webhook(_) | Entity::Stream(_) | Entity::Inventory(_) => "is paused",
            Entity::Client(_) if keeps_rights => "has lost some of its rights",
            Entity::Client(_)
            | Entity::ApiKey(_)
            | Entity::AuthKey(_)
            | Entity::JoinToken(_)
            | Entity::User(_)
            | Entity::Node(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => "does not work",
        };
        let remedy = match matches!(credential, Entity::JoinToken(_)) {
            true => "create another token".to_owned(),
            false => format!("run `credentials take-over {credential}`, or delete it"),
        };
        (format!("{name} {effect}, because {}", cause.unwrap_or_default()), remedy)
    }

    pub(crate) fn limit_of(&self, holder: &SecretHolder) -> Limit {
        let Some(id) = holder.user_id.map(UserId) else {
            return Limit::None;
        };
        if !holder.operators.is_empty() {
            return if holder.has_lapsed { Limit::Everything } else { Limit::None };
        }
        match self.user(id).filter(|_| !self.has_left(id)) {
            None => Limit::Everything,
            Some(user) if is_still_trusted(holder, user.role) => Limit::None,
            // A user who only has to log in again keeps the role.
            Some(user) => Limit::Role(id, user.role),
        }
    }

    fn exceeds(&self, credential: &Entity, holder: &SecretHolder) -> bool {
        let user = match self.limit_of(holder) {
            Limit::None => return false,
            Limit::Everything => return true,
            Limit::Role(user, _) => user,
        };
        let only_acts_as_holder = matches!(credential, Entity::AuthKey(id)
            if self.user_of(credential) == Some(user)
                && self.pre_auth_key(*id).is_some_and(|key| !key.preapproved));
        let needed = self.needed_for(credential).filter(|_| !only_acts_as_holder);
        needed.is_some_and(|needed| {
            Authority::of_holder(self, holder, &needed).lack(&needed, self).is_some()
        })
    }

    /// Returns the authority that the holder of a credential must have.
    pub(crate) fn needed_for(&self, credential: &Entity) -> Option<Authority> {
        let mut needed = Authority::of_entity(self, credential)?;
        // These have no scopes, so their holder must be able to create them.
        if matches!(
            credential,
            Entity::AuthKey(_) | Entity::Webhook(_) | Entity::Stream(_) | Entity::Inventory(_)
        ) {
            needed.rights = Rights::write(credential.area(self));
        } else if matches!(credential, Entity::JoinToken(_)) {
            needed.rights = Rights::write(Area::Secrets);
        }
        Some(needed)
    }

    /// A key that acts as a user who has left stops with that user, whoever holds it.
    fn is_stopped_by(&self, credential: &Entity, holder: &SecretHolder, now: Timestamp) -> bool {
        self.is_active(credential, now)
            && self.user_of(credential).is_none_or(|user| !self.has_left(user))
            && self.exceeds(credential, holder)
    }

    fn is_in_use(&self, credential: &Entity, now: Timestamp) -> bool {
        if let Entity::Client(id) = credential {
            return self.oauth_client(id).is_some_and(|client| {
                let used_ms = client.last_used_at_ms.unwrap_or(client.created_at_ms);
                now.saturating_since(Timestamp::from_unix_ms(used_ms)) < IN_USE
            });
        }
        !matches!(credential, Entity::AuthKey(id)
            if self.pre_auth_key(*id).is_some_and(|key| self.is_key_stopped(key)))
    }

    fn describe_limit(&self, holder: &SecretHolder) -> String {
        let id = UserId(holder.user_id.unwrap_or_default());
        let name = self.user(id).map_or_else(|| format!("user {id}"), |user| user.audit_name());
        match self.limit_of(holder) {
            _ if !holder.operators.is_empty() => "its holder is no longer an operator".to_owned(),
            Limit::Role(_, role) => {
                format!("its holder, {name}, now has the role {}", role_text(role))
            }
            _ if self.user(id).is_none() => format!("its holder, {name}, was deleted"),
            Limit::None | Limit::Everything => format!("its holder, {name}, is suspended"),
        }
    }

    fn credential_rows(&self) -> impl Iterator<Item = &CreatorRow> {
        KINDS.into_iter().flat_map(|kind| {
            let rows = self.creators.rows.range(kind.to_owned()..).map(|(_, row)| &**row);
            rows.take_while(move |row| row.entity.starts_with(kind))
        })
    }

    /// Returns the credentials from an import or an earlier feature level.
    fn credentials_without_holder(&self) -> impl Iterator<Item = Entity> {
        let rows = self.credential_rows().filter(|row| row.holder.is_none());
        rows.filter_map(|row| row.entity.parse().ok())
            .filter(|entity| self.needs_holder(entity) && self.name_of(entity).is_some())
    }

    /// The API key of a user has that user's rights anyway, and an imported inventory has no secret.
    fn needs_holder(&self, credential: &Entity) -> bool {
        if let Entity::Inventory(name) = credential {
            return self.inventory(name).is_some_and(|row| !row.encrypted_source.is_empty());
        }
        !matches!(credential, Entity::ApiKey(_)) || self.user_of(credential).is_none()
    }

    /// Returns the holder of a secret that this person or credential obtains.
    fn holder_behind(&self, caller: &Entity) -> SecretHolder {
        let user = if let Entity::User(id) = caller { Some(*id) } else { self.user_of(caller) };
        let inherited = || self.secret_holder(caller).cloned().unwrap_or_default();
        user.map_or_else(inherited, |user| self.as_holder(user))
    }

    fn as_holder(&self, user: UserId) -> SecretHolder {
        let role = self.user(user).map(|user| user.role);
        SecretHolder {
            user_id: Some(user.0),
            has_tags_by_policy: role == Some(UserRole::ItAdmin),
            ..SecretHolder::default()
        }
    }

    /// Derives the holder of a credential from the rows of its creators.
    fn recorded_holder(&self, credential: &Entity, first: Option<&Self>) -> SecretHolder {
        let is_webhook = matches!(credential, Entity::Webhook(_));
        let mut holder = SecretHolder::default();
        for (depth, row) in self.lineage(credential).enumerate() {
            if let Some(operator) = first.and_then(|first| first.operator_named(&row.actor)) {
                holder = operator;
                break;
            }
            // A new secret does not change the URL of a webhook.
            let user = if is_webhook && depth == 0 { row.person_id } else { row.seen_by_id };
            if let Some(user) = user {
                holder = self.as_holder(UserId(user));
                let creator = self.creators.rows.get(&row.creator);
                let is_own_work = row.entity.starts_with("api-key:")
                    || creator.is_some_and(|creator| creator.seen_by_id == Some(user));
                // Someone else has named this user, whose role need not have had these rights.
                if !is_own_work && self.exceeds(credential, &holder) {
                    holder.trusted_role = self.user(UserId(user)).map(|user| user.role.into());
                }
                break;
            }
            // An administrator has answered for the secret, or it is a federated identity.
            if row.handed_over || row.person_id.is_some() {
                break;
            }
        }
        self.without_person_if_federated(credential, holder)
    }

    /// A federated identity has no secret that a person could keep.
    fn without_person_if_federated(
        &self,
        credential: &Entity,
        holder: SecretHolder,
    ) -> SecretHolder {
        match matches!(credential, Entity::Client(id) if self.is_federated(id)) {
            true => SecretHolder { operators: holder.operators, ..SecretHolder::default() },
            false => holder,
        }
    }
}

fn is_still_trusted(holder: &SecretHolder, role: UserRole) -> bool {
    let former = holder.trusted_role.map(|_| Rights::of_role(holder.trusted_role()));
    former.is_some_and(|former| Rights::of_role(role).covers(former))
}
