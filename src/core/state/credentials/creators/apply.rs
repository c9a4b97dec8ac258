//! Recording of creators, and deletion of their rows.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_machine::RowWrite;
use hydrascale_proto::state::v1::{CreatorRow, RecordJoinToken};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::parents;
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::{Approval, Entity, Node, RegisterMethod, State, User, reason};

/// Maximum number of contributors of an entity. Each keeps the rows of its own creators.
pub(crate) const CONTRIBUTORS_MAX: usize = 64;

impl Txn<'_> {
    /// Records the caller as the creator of an entity. `user` is responsible unless the caller is a
    /// person.
    pub(crate) fn record_creation(&mut self, entity: &Entity, user: Option<UserId>) {
        let creator = self.caller_entity().cloned();
        self.record_creator(entity, creator.as_ref(), self.authority().user().or(user));
    }

    /// Records that a credential has given a node something, unless the node has lost it again.
    pub(crate) fn record_grant(&mut self, node: NodeId, approval: Approval) {
        let is_identity = approval == Approval::Identity;
        let approval = Entity::Approval(node, approval);
        let is_held = is_identity || self.exists(&approval);
        if self.caller_entity().is_some() && is_held {
            self.record_creation(&approval, None);
        }
    }

    /// Records that the caller has given rights to a client, whose creator stays.
    pub(crate) fn record_contribution(&mut self, client: &Entity) {
        let row = self.state.creation(client).cloned();
        let Some((mut row, caller)) = row.zip(self.caller_entity().cloned()) else {
            return;
        };
        self.ensure_creation(&caller);
        let added = self.state.contributors_through(&caller, client);
        // A successor has not taken over this change.
        row.handed_over &= added.is_empty();
        row.contributors.extend(added);
        self.put_parents(row);
    }

    /// Records that the caller has replaced the secret or the rules of a credential, and so controls
    /// it. A credential does not become the creator of itself or of an ancestor.
    pub(crate) fn record_replacement(&mut self, entity: &Entity) {
        match (self.caller_entity()).is_some_and(|caller| self.state.descends_from(caller, entity))
        {
            true => self.record_contribution(entity),
            false => self.record_creation(entity, None),
        }
    }

    /// A former creator stays as a contributor, so that a later change does not hide an earlier one.
    /// Only a node starts anew, because each login decides its user and its tags.
    pub(crate) fn record_creator(
        &mut self,
        entity: &Entity,
        creator: Option<&Entity>,
        person: Option<UserId>,
    ) {
        if let Some(creator) = creator {
            self.ensure_creation(creator);
        }
        let is_new = matches!(entity, Entity::Node(_));
        let former = self.state.creation(entity).filter(|_| !is_new);
        let caller = self.caller.as_ref().filter(|_| creator.is_none());
        self.put_parents(CreatorRow {
            creator: creator.map(ToString::to_string).unwrap_or_default(),
            contributors: former.into_iter().flat_map(parents).cloned().collect(),
            actor: caller.map(|caller| caller.actor.clone()).unwrap_or_default(),
            person_id: person.map(|id| id.0),
            seen_by_id: self.first_to_see(entity, creator, person),
            created_at_ms: self.time_in_chain(entity, creator),
            holder: former.and_then(|row| row.holder.clone()),
            ..self.new_creation(entity)
        });
    }

    fn ensure_creation(&mut self, entity: &Entity) {
        if self.state.creation(entity).is_none() {
            self.put_creation(self.new_creation(entity));
        }
    }

    /// Stores a row whose parents may have changed. Of too many contributors it keeps the newest ones,
    /// and the first, who may know the secret.
    pub(super) fn put_parents(&mut self, mut row: CreatorRow) {
        let mut seen = BTreeSet::from([row.creator.clone()]);
        row.contributors.reverse();
        row.contributors.retain(|contributor| seen.insert(contributor.clone()));
        if row.contributors.len() > CONTRIBUTORS_MAX {
            let first = row.contributors.len() - 1;
            row.contributors.drain(CONTRIBUTORS_MAX - 1..first);
        }
        row.contributors.reverse();
        let former = self.state.creators.rows.get(&row.entity).cloned();
        self.put_creation(row);
        for parent in former.iter().flat_map(|creation| parents(creation)) {
            if let Ok(parent) = parent.parse() {
                self.forget(parent);
            }
        }
    }

    /// Who knows the secret of a client can also know that of a client that it creates.
    fn first_to_see(
        &self,
        entity: &Entity,
        creator: Option<&Entity>,
        person: Option<UserId>,
    ) -> Option<u64> {
        let person = person.map(|id| id.0);
        if let Entity::Client(id) = entity {
            let has_secret = self.state.oauth_client(id)?.trust.is_none();
            let inherited = || self.state.creation(creator?)?.seen_by_id;
            return person.or_else(inherited).filter(|_| has_secret);
        }
        person.filter(|_| entity.is_credential())
    }

    fn new_creation(&self, entity: &Entity) -> CreatorRow {
        // Other entities have no children, so their rows end with them.
        let has_name = entity.is_credential() || matches!(entity, Entity::User(_));
        let name = has_name.then(|| self.state.name_of(entity)).flatten();
        CreatorRow {
            entity: entity.to_string(),
            name: name.unwrap_or_default(),
            ..CreatorRow::default()
        }
    }

    pub(crate) fn put_creation(&mut self, row: CreatorRow) {
        if self.state.creators.rows.get(&row.entity).map(AsRef::as_ref) != Some(&row) {
            self.put(row);
        }
    }

    /// Deletes the row of an entity that no longer exists and has no children, and so on for its
    /// parents.
    pub(crate) fn forget(&mut self, entity: Entity) {
        let mut due = vec![entity];
        while let Some(entity) = due.pop() {
            if let Some(row) = self.state.creation(&entity).cloned()
                && !self.exists(&entity)
                && !self.state.is_restorable(&entity)
                && !self.state.creators.has_children(&row.entity)
            {
                due.extend(parents(&row).filter_map(|parent| parent.parse::<Entity>().ok()));
                self.delete::<CreatorRow>(row.entity);
            }
        }
    }

    /// Deletes the rows of the access, the invitation and the link that a user had in `old`, and no longer has.
    pub(crate) fn forget_lost_by(&mut self, old: &User) {
        for request in &old.access {
            self.forget(Entity::Access(old.id, request.id));
        }
        if old.is_guest() {
            self.forget(Entity::Guest(old.id));
        }
        if old.revocable_link().is_some() {
            self.forget(Entity::Link(old.id));
        }
    }

    fn exists(&self, entity: &Entity) -> bool {
        let expires_at_ms = self.state.creation(entity).and_then(|creation| creation.expires_at_ms);
        self.state.name_of(entity).is_some()
            && expires_at_ms.is_none_or(|at| at > self.now().unix_ms())
    }

    /// Also deletes the rows of expired join tokens.
    pub(crate) fn record_join_token(&mut self, op: &RecordJoinToken) -> OpResult {
        let parsed = Entity::JoinToken(op.id.clone()).to_string().parse();
        let token: Entity = parsed.map_err(|_| invalid(reason::entity_invalid()))?;
        crate::names::check_text(&op.id)?;
        let tokens = self.state.creations().filter(|creation| creation.expires_at_ms.is_some());
        for token in Vec::from_iter(tokens.filter_map(|row| row.entity.parse().ok())) {
            self.forget(token);
        }
        if self.state.creation(&token).is_none() {
            self.record_creation(&token, None);
            let expires_at = self.now().saturating_add(Duration::from_millis(op.lifetime_ms));
            self.edit_creation(&token, |row| row.expires_at_ms = Some(expires_at.unix_ms()));
        }
        Ok(done(0))
    }

    pub(crate) fn edit_creation(&mut self, entity: &Entity, edit: impl FnOnce(&mut CreatorRow)) {
        if let Some(mut row) = self.state.creation(entity).cloned() {
            edit(&mut row);
            self.put_creation(row);
        }
    }

    /// Records the creator that the row of an imported or older entity names, unless one is recorded.
    pub(crate) fn adopt(&mut self, entity: &Entity) {
        if self.state.creation(entity).is_some() {
            return;
        }
        let (creator, person) = self.stated_creator(entity).unwrap_or_default();
        let person = person.filter(|id| self.state.user(*id).is_some());
        let creator = creator
            .filter(|creator| self.state.name_of(creator).is_some())
            .filter(|creator| !self.state.descends_from(creator, entity));
        self.record_creator(entity, creator.or_else(|| person.map(Entity::User)).as_ref(), person);
    }

    fn stated_creator(&self, entity: &Entity) -> Option<(Option<Entity>, Option<UserId>)> {
        let state = &self.state;
        Some(match entity {
            Entity::ApiKey(id) => {
                let key = state.api_key(*id)?;
                (parse_caller(state, &key.creator).0, key.user_id)
            }
            Entity::AuthKey(id) => {
                let key = state.pre_auth_key(*id)?;
                let (creator, person) = parse_caller(state, &key.creator);
                (creator, person.or(key.user_id))
            }
            Entity::Client(id) => {
                let start = format!("{}, scopes [", state.name_of(entity)?);
                let mut entries = state.audit.after(0).filter_map(|record| record.entry.as_ref());
                let entry = entries
                    .find(|entry| entry.refusal.is_none() && entry.target.starts_with(&start));
                let creator = entry.and_then(|entry| parse_caller(state, &entry.actor).0);
                (creator, state.oauth_client(id)?.creator_id.map(UserId))
            }
            Entity::Node(id) => {
                let node: &Node = state.node(*id)?;
                let has_key = node.register_method == RegisterMethod::AuthKey;
                let key = node.pre_auth_key_id.filter(|_| has_key).map(Entity::AuthKey);
                let person = node.user_id.or_else(|| state.person_of(key.as_ref()?));
                (key, person)
            }
            Entity::User(_)
            | Entity::Webhook(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::JoinToken(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => {
                return None;
            }
        })
    }
}

/// Reads a caller's name in the audit log: `API key PREFIX of user ID (NAME)`, `OAuth client ID` or
/// `federated identity ID`.
pub(crate) fn parse_caller(state: &State, name: &str) -> (Option<Entity>, Option<UserId>) {
    match Vec::from_iter(name.split(' ')).as_slice() {
        ["API", "key", prefix, rest @ ..] => (
            state.api_key_by_prefix(prefix).map(|key| Entity::ApiKey(key.id)),
            rest.get(2).and_then(|id| id.parse().ok()).map(UserId),
        ),
        ["OAuth", "client", id] | ["federated", "identity", id] => {
            (Some(Entity::Client((*id).to_owned())), None)
        }
        _ => (None, None),
    }
}

impl State {
    /// Returns the writes that add the creators and the reservations that an older backup lacks.
    pub fn adopt_older_rows(&self) -> Vec<RowWrite> {
        let mut txn = Txn::outside_log(self.clone(), Timestamp::default());
        // Creators come before what they can have created.
        let mut clients = Vec::from_iter(self.oauth_clients());
        clients.sort_by_key(|client| client.created_at_ms);
        let entities = (self.api_keys().map(|key| Entity::ApiKey(key.id)))
            .chain(clients.iter().map(|client| Entity::Client(client.id.clone())))
            .chain(self.pre_auth_keys().map(|key| Entity::AuthKey(key.id)))
            .chain(self.webhooks.rows.keys().copied().map(Entity::Webhook))
            .chain(self.nodes().map(|node| Entity::Node(node.id)));
        for entity in entities {
            txn.adopt(&entity);
        }
        for node in self.nodes() {
            txn.reserve_names_of_node(None, Some(node));
        }
        txn.finish().1
    }
}
