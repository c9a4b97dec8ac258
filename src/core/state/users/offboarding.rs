//! Commands that revoke what a stolen credential or a person has created.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{
    ConfirmSecret, DecideServiceHost, DeleteInventory, DeleteLogStream, DeleteNode,
    DeleteOauthClient, DeleteWebhook, ExpireApiKey, ExpirePreAuthKey, OffboardUser, Refusal,
    RefusalCode, RevokeNodeApproval, RevokeStolen, SetApprovedRoutes,
};
use hydrascale_types::{NodeId, UserId};

use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::{Approval, Entity, Leftover, PreAuthKey, State, reason};

/// Entry of [`OffboardUser::end`] and [`OffboardUser::hand_over`] that stands for every entity.
const ALL: &str = "all";
/// Entry that stands for the nodes without tags that belong to other users, and for the approvals
/// that gave such a node its user or its address.
const USER_NODE: &str = "user-node";

impl State {
    /// Returns the kind by which an off-boarding decides about an entity.
    pub fn kind_of_leftover(&self, entity: &Entity) -> &'static str {
        let has_user = matches!(entity, Entity::Node(id) | Entity::Approval(id, Approval::Identity)
            if self.node(*id).is_some_and(|node| !node.is_tagged())
                || self.deleted_node(*id).is_some_and(|node| !node.row.is_tagged()));
        if has_user { USER_NODE } else { entity.kind() }
    }
}

impl Txn<'_> {
    pub(crate) fn revoke_stolen(&mut self, op: &RevokeStolen) -> OpResult {
        let stolen = self.known_credential(&op.credential)?;
        let mut entities = self.state.descendants(&stolen);
        self.work.add(entities.len() * ITEM_STEPS);
        entities.retain(|entity| op.with_nodes || !entity.is_of_node());
        if op.with_nodes && !self.state.journal.rows.is_empty() {
            for entity in self.state.recorded_descendants(&stolen) {
                self.check_may_revoke_deleted(&entity)?;
                self.revoke_deleted(&entity);
            }
        }
        // The rows of the descendants keep that of the credential.
        self.revoke_entities(std::iter::once(&stolen).chain(&entities))?;
        Ok(done(0))
    }

    /// Only replicas of version 0.2.0 propose this. It resumes no secret that has a holder.
    pub(crate) fn confirm_secret(&mut self, op: &ConfirmSecret) -> OpResult {
        let entity = self.known_credential(&op.credential)?;
        self.work.add(self.state.creators.rows.len());
        if !self.state.exposed_secrets(self.now()).any(|secret| secret.0 == entity) {
            let reason = reason::secret_not_exposed(&entity);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        if (self.caller_entity()).is_some_and(|caller| self.state.descends_from(caller, &entity)) {
            return Err(forbidden(reason::secret_confirms_itself(&entity)));
        }
        self.touch(|| entity.clone());
        self.edit_creation(&entity, |row| row.seen_by_id = None);
        Ok(done(0))
    }

    pub(crate) fn known_credential(&self, text: &str) -> Result<Entity, Refusal> {
        let entity = text
            .parse()
            .ok()
            .filter(Entity::is_credential)
            .ok_or_else(|| invalid(reason::entity_invalid()))?;
        match self.state.creation(&entity) {
            Some(_) => Ok(entity),
            None => Err(refuse(RefusalCode::NotFound, reason::credential_not_found(entity.kind()))),
        }
    }

    pub(crate) fn offboard_user(&mut self, op: &OffboardUser) -> OpResult {
        let user = self.existing_user(UserId(op.user_id))?;
        self.work.add(self.state.creators.rows.len() * ITEM_STEPS);
        let choices = Choices::of(op);
        let mut accounts = self.state.accounts_of(&user);
        let listed = self.state.leftovers_of_person(user.id, &accounts);
        // Another account stays only if it is named: handing over a kind must not leave a way back in.
        accounts.retain(|id| {
            *id == user.id || !choices.hand_over.contains(Entity::User(*id).to_string().as_str())
        });
        self.check_offboarding(op, &accounts, &listed)?;
        let leftovers = self.state.leftovers_of_all(&accounts);
        for account in &accounts {
            self.suspend_as_admin(*account)?;
        }
        let mut kept = BTreeSet::new();
        let mut revoked = Vec::new();
        for leftover in leftovers {
            let entity = leftover.entity;
            let is_covered = leftover.through.is_some_and(|client| kept.contains(&client));
            let has_choice = !leftover.is_personal && self.state.is_revocable(&entity, self.now());
            let is_named = choices.end.contains(entity.to_string().as_str());
            match is_kept(&choices, &entity, self.state.kind_of_leftover(&entity)) {
                _ if is_covered && !is_named && !leftover.is_personal => {}
                Some(true) if has_choice => {
                    self.hand_over(&entity, op.successor_id);
                    kept.insert(entity);
                }
                None if has_choice => {
                    let reason =
                        reason::leftover_undecided(&entity, self.state.kind_of_leftover(&entity));
                    return Err(refuse(RefusalCode::Precondition, reason));
                }
                Some(_) | None => revoked.push(entity),
            }
        }
        accounts.iter().for_each(|account| self.revoke_deleted_nodes_of(*account));
        revoked.iter().for_each(|entity| self.revoke_deleted(entity));
        self.revoke_entities(&revoked)?;
        Ok(done(op.user_id))
    }

    /// Refuses a successor who cannot take over, and decisions that are mistyped or contradictory.
    fn check_offboarding(
        &self,
        op: &OffboardUser,
        accounts: &BTreeSet<UserId>,
        leftovers: &[Leftover],
    ) -> Result<(), Refusal> {
        if let Some(id) = op.successor_id.map(UserId)
            && (self.existing_user(id)?.is_suspended() || accounts.contains(&id))
        {
            return Err(invalid(reason::successor_invalid(id)));
        }
        let personal = |leftover: &Leftover| (leftover.entity.to_string(), leftover.is_personal);
        let known: std::collections::BTreeMap<_, _> = leftovers.iter().map(personal).collect();
        let revoked: BTreeSet<&String> = op.end.iter().collect();
        for text in op.end.iter().chain(&op.hand_over) {
            let is_kind = Entity::KINDS.contains(&text.as_str());
            if ![ALL, USER_NODE].contains(&text.as_str()) && !is_kind && !known.contains_key(text) {
                return Err(invalid(reason::leftover_unknown(format_args!("{text:.24}"))));
            }
        }
        let is_wrong = |text: &&String| revoked.contains(text) || known.get(*text) == Some(&true);
        match op.hand_over.iter().find(is_wrong) {
            Some(text) => Err(invalid(reason::leftover_must_end(text))),
            None => Ok(()),
        }
    }

    pub(crate) fn hand_over(&mut self, entity: &Entity, successor: Option<u64>) {
        self.touch(|| entity.clone());
        self.edit_creation(entity, |row| (row.person_id, row.handed_over) = (successor, true));
        // The user of a tagged key is its creator, with whom it would stop.
        if let Entity::AuthKey(id) = entity
            && let Some(key) = self.state.pre_auth_key(*id).filter(|key| key.is_tagged())
        {
            let key = PreAuthKey::clone(key);
            self.put(PreAuthKey { user_id: None, ..key });
        }
    }

    /// Revokes an entity for good, unless it is gone. Keys stay in their lists, as revoked.
    pub(crate) fn revoke_entity(&mut self, entity: &Entity) -> Result<(), Refusal> {
        if self.state.name_of(entity).is_none() {
            return Ok(());
        }
        self.touch(|| entity.clone());
        let revoked = match entity.clone() {
            Entity::ApiKey(key_id) => self.expire_api_key(&ExpireApiKey { key_id }),
            Entity::AuthKey(key_id) => {
                self.expire_pre_auth_key(&ExpirePreAuthKey { key_id, revoke: true })
            }
            Entity::Client(id) => self.delete_oauth_client(&DeleteOauthClient { id }),
            Entity::Webhook(id) => self.delete_webhook(&DeleteWebhook { id }),
            Entity::Stream(name) => self.delete_log_stream(&DeleteLogStream { name }),
            Entity::Inventory(name) => self.delete_inventory(&DeleteInventory { name }),
            Entity::Guest(user) => self.end_guest_access(user),
            Entity::JoinToken(_) => {
                self.edit_creation(entity, |row| row.ended = true);
                Ok(done(0))
            }
            Entity::Node(id) => self.delete_node(&DeleteNode { node_id: id.0 }),
            Entity::Approval(id, approval) => self.withdraw(id.0, approval),
            Entity::Access(user, id) => self.withdraw_access(user, id),
            Entity::Link(user) => self.revoke_link(user),
            Entity::User(_) => Ok(done(0)),
        };
        revoked.map(drop)
    }

    fn withdraw(&mut self, node_id: u64, approval: Approval) -> OpResult {
        match approval {
            Approval::Attributes => {
                let mut node = self.existing_node(NodeId(node_id))?;
                node.attributes = node.attributes.reported();
                self.withdraw_confirmation(&mut node);
                self.put_node(node);
                Ok(done(node_id))
            }
            Approval::Device => self.revoke_node_approval(&RevokeNodeApproval { node_id }),
            // What the node had before is not stored, so an administrator must look at it.
            Approval::Identity => {
                let identity = Entity::Approval(NodeId(node_id), Approval::Identity);
                self.edit_creation(&identity, |row| row.ended = true);
                self.forget(identity);
                self.revoke_node_approval(&RevokeNodeApproval { node_id })
            }
            Approval::Routes => self.set_approved_routes(&SetApprovedRoutes {
                node_id,
                routes: Vec::new(),
                keep: None,
            }),
            Approval::Host(name) => {
                self.decide_service_host(&DecideServiceHost { name, node_id, approved: None })
            }
        }
    }
}

/// Lists of an [`OffboardUser`], as sets.
struct Choices<'a> {
    end: BTreeSet<&'a str>,
    hand_over: BTreeSet<&'a str>,
}

impl<'a> Choices<'a> {
    fn of(op: &'a OffboardUser) -> Self {
        Self {
            end: op.end.iter().map(String::as_str).collect(),
            hand_over: op.hand_over.iter().map(String::as_str).collect(),
        }
    }
}

/// Returns true if the entity is handed over, and false if it is revoked; `None` without a
/// decision.
///
/// A node of another user can be the off-boarded user's own machine, or that user's laptop. If
/// other nodes or approvals are handed over by their kind, it needs a decision of its own.
fn is_kept(choices: &Choices<'_>, entity: &Entity, kind: &str) -> Option<bool> {
    let mut texts = vec![entity.to_string(), kind.to_owned()];
    let needs_own = kind == USER_NODE && choices.hand_over.contains(entity.kind());
    if !needs_own {
        texts.extend([entity.kind().to_owned(), ALL.to_owned()]);
    }
    texts.iter().find_map(|text| {
        let is_kept = choices.hand_over.contains(text.as_str());
        (is_kept || choices.end.contains(text.as_str())).then_some(is_kept)
    })
}

#[cfg(test)]
mod tests;
