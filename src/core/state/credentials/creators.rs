//! Rule 2: everything knows who made it, and can be revoked from there.
//!
//! Each [`Entity`] has a row that names its creator, and the other *contributors* that have given it
//! rights. These are its parents, and no entity is its own ancestor. The row of a deleted entity
//! stays while it has children, and that of a node while it can be restored.

pub(crate) mod apply;
mod chains;

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_proto::state::v1::CreatorRow;
use hydrascale_types::{NodeId, Timestamp, UserId};
use imbl::{OrdMap, OrdSet};

use crate::reason::{self, Reason};
use crate::tables::index::OrdMultimap;
use crate::{Approval, Entity, PreAuthKey, State};

/// Rows by the text of their entity.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Creators {
    pub(crate) rows: OrdMap<String, Arc<CreatorRow>>,
    children: OrdMultimap<String, String>,
    /// Credentials whose holder is an operator.
    pub(crate) of_operators: OrdSet<String>,
}

/// Returns the contributors and the creator of an entity.
pub(crate) fn parents(row: &CreatorRow) -> impl Iterator<Item = &String> {
    let creator = Some(&row.creator).filter(|creator| !creator.is_empty());
    row.contributors.iter().chain(creator)
}

impl Creators {
    pub(crate) fn has_children(&self, entity: &str) -> bool {
        self.children.contains_key(entity.to_owned())
    }

    fn children(&self, entity: &str) -> impl Iterator<Item = &CreatorRow> {
        let children = self.children.get(entity.to_owned());
        children.filter_map(|child| self.row(child))
    }

    fn row(&self, entity: &str) -> Option<&CreatorRow> {
        self.rows.get(entity).map(Arc::as_ref)
    }

    /// Returns the rows of an entity and its ancestors, the nearest first.
    fn above(&self, entity: &Entity) -> Vec<&CreatorRow> {
        self.reach(entity, |row| parents(row).filter_map(|parent| self.row(parent)))
    }

    /// Returns the rows of an entity and its descendants, the nearest first.
    fn below(&self, entity: &Entity) -> Vec<&CreatorRow> {
        self.reach(entity, |row| self.children(&row.entity))
    }

    fn reach<'a, I: Iterator<Item = &'a CreatorRow>>(
        &'a self,
        start: &Entity,
        next: impl Fn(&'a CreatorRow) -> I,
    ) -> Vec<&'a CreatorRow> {
        let mut rows = Vec::from_iter(self.row(&start.to_string()));
        let mut seen: BTreeSet<&'a String> = rows.iter().copied().map(|row| &row.entity).collect();
        let mut done = 0;
        while let Some(row) = rows.get(done).copied() {
            for found in next(row) {
                if seen.insert(&found.entity) {
                    rows.push(found);
                }
            }
            done += 1;
        }
        rows
    }
}

/// Entity that a person leaves behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The entity; it may have expired.
    pub entity: Entity,
    /// True if it acts as the person, so that nobody else can take it over.
    pub is_personal: bool,
    /// Client or other account of the person from which it descends. It needs a decision only if that
    /// is revoked.
    pub through: Option<Entity>,
}

impl State {
    /// Returns the row of an entity, also of a deleted one that has descendants.
    pub fn creation(&self, entity: &Entity) -> Option<&CreatorRow> {
        self.creators.rows.get(&entity.to_string()).map(Arc::as_ref)
    }

    /// Returns all rows, ordered by the text of their entity.
    pub fn creations(&self) -> impl Iterator<Item = &CreatorRow> {
        self.creators.rows.values().map(Arc::as_ref)
    }

    /// Returns the entities that have a row, and whose text starts with `prefix`.
    pub(crate) fn creations_with_prefix(&self, prefix: &str) -> Vec<Entity> {
        let texts = self.creators.rows.range(prefix.to_owned()..).map(|(text, _)| text);
        texts
            .take_while(|text| text.starts_with(prefix))
            .filter_map(|text| text.parse().ok())
            .collect()
    }

    /// Returns the row of an entity, the row of its creator, and so on up to a person or a caller
    /// without a credential.
    pub fn lineage(&self, entity: &Entity) -> impl Iterator<Item = &CreatorRow> + use<'_> {
        let rows = &self.creators.rows;
        let parent = |row: &&CreatorRow| rows.get(&row.creator).map(Arc::as_ref);
        // Apply creates no cycle, but a damaged row could.
        std::iter::successors(self.creation(entity), parent).take(rows.len())
    }

    /// Returns true if `entity` is `ancestor` or descends from it.
    pub(crate) fn descends_from(&self, entity: &Entity, ancestor: &Entity) -> bool {
        let text = ancestor.to_string();
        entity == ancestor || (self.creators.above(entity).iter()).any(|row| row.entity == text)
    }

    /// Returns the entities from which one descends, the nearest first.
    pub(crate) fn ancestors(&self, entity: &Entity) -> Vec<Entity> {
        let rows = self.creators.above(entity).into_iter().skip(1);
        rows.filter_map(|row| row.entity.parse().ok()).collect()
    }

    /// Returns the people, API keys and clients that have added a node or given it its identity, also
    /// through other credentials.
    pub(crate) fn givers_of(&self, node: NodeId) -> Vec<Entity> {
        [Entity::Node(node), Entity::Approval(node, Approval::Identity)]
            .iter()
            .flat_map(|entity| self.creators.above(entity))
            .filter_map(|row| row.entity.parse::<Entity>().ok())
            .filter(|giver| {
                matches!(giver, Entity::User(_) | Entity::ApiKey(_) | Entity::Client(_))
            })
            .collect()
    }

    /// Returns the contributors that a change by `caller` adds to an entity, the nearest last. A
    /// descendant of the entity cannot be one, so those who have given it rights take its place.
    pub(crate) fn contributors_through(&self, caller: &Entity, entity: &Entity) -> Vec<String> {
        if !self.descends_from(caller, entity) {
            return vec![caller.to_string()];
        }
        let related = [self.creators.above(entity), self.creators.below(entity)].concat();
        let related = BTreeSet::from_iter(related.iter().map(|row| &row.entity));
        let rows = self.creators.above(caller).into_iter().rev();
        let outside = rows.filter(|row| !related.contains(&row.entity));
        outside.map(|row| row.entity.clone()).collect()
    }

    /// Returns the entities that exist and descend from this one, the nearest first.
    pub fn descendants(&self, entity: &Entity) -> Vec<Entity> {
        let mut entities = self.recorded_descendants(entity);
        entities.retain(|candidate| self.name_of(candidate).is_some());
        entities
    }

    /// Like [`Self::descendants`], including the deleted entities that still have a row.
    pub fn recorded_descendants(&self, entity: &Entity) -> Vec<Entity> {
        let rows = self.creators.below(entity).into_iter().skip(1);
        rows.filter_map(|row| row.entity.parse().ok()).collect()
    }

    /// Returns all that a user has, has created, or has taken over, and that is not handed over to
    /// someone else. A client comes before what descends from it.
    pub fn leftovers(&self, user: UserId) -> Vec<Leftover> {
        let mut found = self.leftovers_with_deleted(user);
        found.retain(|leftover| !self.is_restorable(&leftover.entity));
        found
    }

    /// Like [`Self::leftovers`], including the deleted nodes that can be restored.
    pub fn leftovers_with_deleted(&self, user: UserId) -> Vec<Leftover> {
        self.leftovers_of_all(&BTreeSet::from([user]))
    }

    /// Like [`Self::leftovers_with_deleted`], for several users.
    pub(crate) fn leftovers_of_all(&self, users: &BTreeSet<UserId>) -> Vec<Leftover> {
        let is_meant = |user: Option<UserId>| user.is_some_and(|id| users.contains(&id));
        let is_own = |row: &CreatorRow| {
            let owner = row.entity.parse().ok().and_then(|entity| self.user_of(&entity));
            let has_seen = is_meant(row.seen_by_id.map(UserId))
                && !row.handed_over
                && row.entity.starts_with("client:");
            is_meant(row.person_id.map(UserId)) || is_meant(owner) || has_seen
        };
        let mut due: Vec<&CreatorRow> = Vec::new();
        for user in users {
            due.extend(self.creators.children(&Entity::User(*user).to_string()));
        }
        due.extend(self.creations().filter(|row| is_own(row)));
        let mut due = Vec::from_iter(due.into_iter().map(|row| (row, None::<Entity>)));
        let mut next = 0;
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        while let Some((row, through)) = due.get(next).cloned() {
            next += 1;
            let is_of_successor = row.handed_over && !is_own(row);
            let entity = row.entity.parse::<Entity>().ok();
            let Some(entity) =
                entity.filter(|entity| !is_of_successor && seen.insert(entity.clone()))
            else {
                continue;
            };
            let exists = self.name_of(&entity).is_some();
            let client = Some(entity.clone())
                .filter(|candidate| exists && matches!(candidate, Entity::Client(_)));
            let children = self.creators.children(&row.entity);
            due.extend(children.map(|child| (child, through.clone().or_else(|| client.clone()))));
            if exists || self.is_restorable(&entity) {
                found.push(Leftover {
                    is_personal: is_meant(self.user_of(&entity)),
                    entity,
                    through,
                });
            }
        }
        found
    }

    /// Returns the sessions, API keys and pre-auth keys that still work, and act as a user.
    pub fn keys_acting_as(&self, user: UserId, now: Timestamp) -> Vec<Entity> {
        let api_keys = self.index.api_keys_by_user.get(user).copied().map(Entity::ApiKey);
        let auth_keys = self.index.pre_auth_keys_by_user.get(user).copied().map(Entity::AuthKey);
        api_keys
            .chain(auth_keys)
            .filter(|entity| self.user_of(entity).is_some() && self.is_active(entity, now))
            .collect()
    }

    /// Returns the user as whom an entity acts.
    pub(crate) fn user_of(&self, entity: &Entity) -> Option<UserId> {
        match entity {
            Entity::ApiKey(id) => self.api_key(*id)?.user_id,
            Entity::AuthKey(id) => self.pre_auth_key(*id).filter(|key| !key.is_tagged())?.user_id,
            Entity::Node(id) | Entity::Approval(id, _) => match self.node(*id) {
                Some(node) => node.user_id,
                None => self.deleted_node(*id)?.row.user_id,
            },
            Entity::Access(user, _) => Some(*user),
            Entity::User(_)
            | Entity::Client(_)
            | Entity::Webhook(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::JoinToken(_)
            | Entity::Guest(_)
            | Entity::Link(_) => None,
        }
    }

    /// Returns the user who is responsible for an entity: its creator, the user of the key that
    /// created it, or a successor. Nobody is responsible for what a client creates.
    pub fn person_of(&self, entity: &Entity) -> Option<UserId> {
        self.creation(entity)?.person_id.map(UserId)
    }

    /// Returns true if a user is deleted, or is suspended for more than a lapsed session.
    pub fn has_left(&self, user: UserId) -> bool {
        self.user(user).is_none_or(|user| user.is_suspended() && !user.is_signed_out())
    }

    /// Returns true if a pre-auth key admits no node at present because of a user. A key without
    /// tags acts as its user, so it also stops while the identity provider does not confirm the user.
    pub fn is_key_stopped(&self, key: &PreAuthKey) -> bool {
        let entity = Entity::AuthKey(key.id);
        let person = self.person_of(&entity);
        let user = key.user_id.filter(|_| !key.is_tagged()).and_then(|id| self.user(id));
        user.is_some_and(|user| !user.is_confirmed())
            || person.into_iter().chain(key.user_id).any(|user_id| self.has_left(user_id))
            || self.exceeds_holder(&entity)
    }

    /// Returns the message for a client whose key is stopped.
    pub(crate) fn reason_of_stop(&self, key: &PreAuthKey) -> Reason {
        let user = key.user_id.and_then(|id| self.user(id));
        match user.filter(|user| !user.is_confirmed()) {
            Some(_) => reason::user_suspended(),
            None => reason::auth_key_stopped(),
        }
    }

    /// Returns true if a join token was revoked with its creator, or its creator could no longer
    /// create it.
    pub fn is_join_token_stopped(&self, id: &str) -> bool {
        let token = Entity::JoinToken(id.to_owned());
        self.creation(&token).is_some_and(|row| {
            row.ended || row.person_id.is_some_and(|user| self.has_left(UserId(user)))
        }) || self.exceeds_holder(&token)
    }

    /// Returns the problem and the remedy for one of [`Self::exposed_secrets`].
    pub fn describe_exposure(&self, entity: &Entity, user: UserId) -> (String, String) {
        let name = |entity: &Entity| {
            let former = || self.creation(entity).map(|row| row.name.clone());
            (self.name_of(entity).or_else(former)).unwrap_or_else(|| entity.to_string())
        };
        let rotation = match entity {
            Entity::Client(id) => format!("run `oauth-clients rotate {id}`"),
            Entity::Webhook(id) => format!("run `webhooks rotate {id}`"),
            Entity::User(_)
            | Entity::ApiKey(_)
            | Entity::AuthKey(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::JoinToken(_)
            | Entity::Node(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => "replace it".to_owned(),
        };
        let problem = format!(
            "{} has left but knows the secret of {}",
            name(&Entity::User(user)),
            name(entity)
        );
        (problem, rotation)
    }

    /// Returns the valid credentials whose secrets a user who has left has seen, each with that user.
    /// Those for which [`Self::exceeds_holder`] is false still work.
    pub fn exposed_secrets(&self, now: Timestamp) -> impl Iterator<Item = (Entity, UserId)> {
        self.creations().filter_map(move |row| {
            let user = row.seen_by_id.map(UserId).filter(|user| self.has_left(*user))?;
            let entity: Entity = row.entity.parse().ok()?;
            let is_stopped = match &entity {
                Entity::AuthKey(id) => self.is_key_stopped(self.pre_auth_key(*id)?),
                Entity::JoinToken(id) => self.is_join_token_stopped(id),
                Entity::Client(_) | Entity::Webhook(_) => false,
                // The API key of a user has no rights without the user.
                Entity::ApiKey(_)
                | Entity::Stream(_)
                | Entity::Inventory(_)
                | Entity::User(_)
                | Entity::Node(_)
                | Entity::Approval(..)
                | Entity::Access(..)
                | Entity::Guest(_)
                | Entity::Link(_) => true,
            };
            (!is_stopped && self.is_active(&entity, now)).then_some((entity, user))
        })
    }

    pub(crate) fn index_creator(
        &mut self,
        entity: &str,
        old: Option<&CreatorRow>,
        new: Option<&CreatorRow>,
    ) {
        if new.and_then(|row| row.holder.as_ref()).is_some_and(|by| !by.operators.is_empty()) {
            self.creators.of_operators.insert(entity.to_owned());
        } else if !self.creators.of_operators.is_empty() {
            self.creators.of_operators.remove(entity);
        }
        if let Some(old) = old {
            for parent in parents(old) {
                self.creators.children.remove(parent.clone(), entity.to_owned());
            }
        }
        if let Some(new) = new {
            for parent in parents(new) {
                self.creators.children.insert(parent.clone(), entity.to_owned());
            }
        }
    }
}
