//! Enforcement of rule 1 for the commands of the API.
//!
//! A command first needs the scope of its kind. It then runs, and the transaction notes each entity
//! that it touches. Finally the caller's [`Authority`] is compared with each of them, before and
//! after. No command has a check of its own, so a new one cannot lack it.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Interface, Refusal, RefusalCode};
use hydrascale_types::{NodeId, UserId};

use super::decisions;
use crate::apply::commands::Right;
use crate::apply::result::{OpResult, forbidden, refuse};
use crate::apply::txn::Txn;
use crate::reason::{self, Reason};
use crate::rights::{Area, Rights};
use crate::{Authority, Entity, State};

/// Caller of the command that is being applied.
pub(crate) struct Caller {
    /// `None` for the local socket.
    pub(crate) entity: Option<Entity>,
    /// Credential in the first tailnet, if the caller has entered from there.
    pub(crate) operator: Option<Entity>,
    /// Name in the audit log.
    pub(crate) actor: String,
    pub(crate) authority: Authority,
    pub(crate) interface: Interface,
    touched: BTreeSet<Entity>,
}

impl Txn<'_> {
    /// Runs an operation within the authority of its caller.
    pub(crate) fn dispatch_as(&mut self, caller: &v1::Caller, actor: &str, op: &Op) -> OpResult {
        // The checks below must see a pending revocation as an earlier decision.
        self.finish_pending_target(op);
        let before = self.state.clone();
        let mut caller = self.identify(caller, actor)?;
        let right = Right::of(op);
        if let Err(refusal) = require(&caller.authority, right.rights()) {
            let own = caller.authority.over_own_nodes();
            caller.authority =
                own.filter(|_| matches!(right, Right::OwnNodesOr(_))).ok_or(refusal)?;
        }
        let outer = self.caller.replace(caller);
        let result =
            self.dispatch(op).and_then(|done| self.check_caller(op, &before).map(|()| done));
        self.caller = outer;
        result
    }

    /// Compares the caller's authority with everything that was touched since the last check.
    pub(crate) fn check_caller(&mut self, op: &Op, before: &State) -> Result<(), Refusal> {
        if let Some(caller) = self.caller.as_ref().filter(|caller| caller.entity.is_some()) {
            let states = (before, &*self.state);
            if let Some(reason) =
                caller.touched.iter().find_map(|entity| caller.lack(entity, op, states))
            {
                return Err(forbidden(reason));
            }
            decisions::check_services(&caller.authority, op, states).map_err(forbidden)?;
        }
        self.clear_touched();
        Ok(())
    }

    /// Forgets the touched entities, after they were checked or rolled back.
    pub(crate) fn clear_touched(&mut self) {
        if let Some(caller) = &mut self.caller {
            caller.touched.clear();
        }
    }

    pub(crate) fn identify(&self, caller: &v1::Caller, actor: &str) -> Result<Caller, Refusal> {
        let ended = || forbidden(reason::caller_ended());
        let credential = caller.credential.as_ref();
        if credential.is_some() && self.state.is_closed() {
            return Err(forbidden(reason::tailnet_closed()));
        }
        let entity = credential.map(|credential| self.entity_of(credential).ok_or_else(ended));
        let authority = Authority::of_caller(&self.state, credential).ok_or_else(ended)?;
        let version = self.state.current_policy_version();
        if caller.tags.iter().any(|owned| owned.policy_version != version) {
            return Err(refuse(RefusalCode::Precondition, reason::policy_changed()));
        }
        Ok(Caller {
            entity: entity.transpose()?,
            operator: caller.operator.parse().ok(),
            actor: actor.to_owned(),
            authority: authority.with_tags(caller.tags.as_ref()),
            interface: caller.interface(),
            touched: BTreeSet::new(),
        })
    }

    /// Returns the entity behind a credential that has not expired.
    pub(crate) fn entity_of(&self, credential: &Credential) -> Option<Entity> {
        let entity = match credential {
            Credential::UserId(id) => Entity::User(UserId(*id)),
            Credential::ApiKeyId(id) => Entity::ApiKey(*id),
            Credential::OauthToken(prefix) => {
                let token = self
                    .state
                    .oauth_token(prefix)
                    .filter(|token| token.expires_at_ms > self.now().unix_ms())?;
                Entity::Client(token.client_id.clone())
            }
        };
        self.state.is_active(&entity, self.now()).then_some(entity)
    }

    /// Notes that the command creates, changes or revokes an entity, even if it stays as it is.
    pub(crate) fn touch(&mut self, entity: impl FnOnce() -> Entity) {
        if let Some(caller) = &mut self.caller {
            caller.touched.insert(entity());
        }
    }

    /// Returns the authority of the caller. A command without one comes from the cluster itself.
    pub(crate) fn authority(&self) -> &Authority {
        static UNLIMITED: Authority = Authority::UNLIMITED;
        self.caller.as_ref().map_or(&UNLIMITED, |caller| &caller.authority)
    }

    /// Returns the credential or the person that the command comes from.
    pub(crate) fn caller_entity(&self) -> Option<&Entity> {
        self.caller.as_ref()?.entity.as_ref()
    }
}

pub(crate) fn require(authority: &Authority, needed: Rights) -> Result<(), Refusal> {
    lack_of_rights(authority, needed).map_or(Ok(()), |reason| Err(forbidden(reason)))
}

fn lack_of_rights(authority: &Authority, needed: Rights) -> Option<Reason> {
    let missing = needed.without(authority.rights);
    (missing != Rights::NONE).then(|| reason::caller_lacks_scope(missing))
}

/// States before and after an operation.
pub(crate) type States<'a> = (&'a State, &'a State);

impl Caller {
    /// Returns what the caller lacks for the effect of an operation on an entity.
    fn lack(&self, entity: &Entity, op: &Op, states: States<'_>) -> Option<Reason> {
        let (before, after) = states;
        // Who may remove a person may revoke what that person has, except the clients of the
        // tailnet.
        let removes_person = matches!(op, Op::DestroyUser(_) | Op::OffboardUser(_));
        // These keep the rights of each key as they are.
        let keeps_rights = matches!(op, Op::RedeemSignInLink(_) | Op::ResetTime(_));
        // After these, off-boarding would no longer find what the person has created.
        let leaves_behind = matches!(op, Op::DestroyUser(_))
            || matches!(op, Op::OffboardUser(op) if !op.hand_over.is_empty());
        match entity {
            _ if keeps_rights => None,
            Entity::User(id) if leaves_behind && self.comes_from(*id, before) => {
                Some(reason::caller_leaves_itself())
            }
            Entity::User(id) if before.has_left(*id) && self.comes_from(*id, before) => {
                Some(reason::caller_from_leaver(id))
            }
            Entity::User(id) => {
                let mut versions = [before, after].into_iter().filter_map(|state| state.user(*id));
                versions.find_map(|user| self.authority.lack_of_role(user.role))
            }
            Entity::Client(_) => self.lack_for_credential(entity, states),
            _ if removes_person => None,
            Entity::Node(id) if matches!(op, Op::RevokeStolen(_)) && after.awaits_deletion(*id) => {
                self.lack_for_node(*id, states).or_else(|| self.lack_for_deletion(*id, before))
            }
            Entity::Node(id) => {
                self.lack_for_node(*id, states).or_else(|| self.lack_for_approval(*id, states))
            }
            Entity::ApiKey(_) if self.entity.as_ref() == Some(entity) => None,
            // Whoever may revoke an approver's session may revoke the access that it gave.
            Entity::Access(..) if self.authority.rights.covers(Rights::write(Area::ApiKeys)) => {
                None
            }
            Entity::ApiKey(_)
            | Entity::AuthKey(_)
            | Entity::Webhook(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::JoinToken(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => self.lack_for_credential(entity, states),
        }
    }

    /// Returns true if a user is the caller, is responsible for it or one of its creators, or knows
    /// its secret. The other accounts of the same person count as that user.
    pub(crate) fn comes_from(&self, user: UserId, state: &State) -> bool {
        let rows = self.entity.iter().flat_map(|entity| state.lineage(entity));
        let people = rows.flat_map(|row| [row.seen_by_id, row.person_id]).flatten().map(UserId);
        let person = state.user(user);
        people.chain(self.authority.user()).any(|id| {
            id == user
                || person.zip(state.user(id)).is_some_and(|(one, other)| one.is_same_person(other))
        })
    }

    /// Returns true if the caller's user has the e-mail address of `user`, who may be a local user.
    pub(crate) fn has_address_of(&self, user: UserId, state: &State) -> bool {
        let own = self.authority.user().and_then(|id| state.user(id));
        own.zip(state.user(user)).is_some_and(|(own, other)| own.has_address_of(other))
    }

    /// The caller needs all that a credential has and all that it had, but the scope `all` can
    /// revoke every credential.
    fn lack_for_credential(&self, entity: &Entity, (before, after): States<'_>) -> Option<Reason> {
        let [old, new] = [before, after].map(|state| Authority::of_entity(state, entity));
        let has_all = self.authority.rights.covers(Rights::ALL);
        let is_new = old.is_none();
        // A client is the only credential that can change without being revoked.
        let new = new.filter(|_| is_new || matches!(entity, Entity::Client(_)));
        let area = entity.area(if is_new { after } else { before });
        lack_of_rights(&self.authority, Rights::write(area)).or_else(|| {
            let mut versions = old.iter().filter(|_| !has_all).chain(&new);
            versions.find_map(|user| self.authority.lack(user, after))
        })
    }

    /// The caller needs the user and the tags that a node gains, and all of them for a new login.
    fn lack_for_node(&self, id: NodeId, states: States<'_>) -> Option<Reason> {
        let (old, new) = (states.0.node(id), states.1.node(id));
        let owner = old.and_then(|node| node.user_id).map(Entity::User);
        let only_follows_user = old.zip(new).is_some_and(|(old, new)| new.has_owner_of(old));
        if only_follows_user && owner.is_some_and(|owner| self.touched.contains(&owner)) {
            return None;
        }
        if let Some(old) = old.filter(|old| !self.authority.includes(old.user_id, &old.tags)) {
            let node = format!("node {}", old.id);
            let limit = self.authority.limit_text();
            return Some(reason::limit_excludes(node, limit));
        }
        let gained = match new {
            None => lack_of_rights(&self.authority, Rights::write(Area::Devices)),
            Some(new) => {
                let kept = old.filter(|old| old.node_key == new.node_key);
                let user =
                    new.user_id.filter(|_| kept.is_none_or(|kept| kept.user_id != new.user_id));
                let tags =
                    new.tags.iter().filter(|tag| kept.is_none_or(|kept| !kept.tags.contains(tag)));
                self.authority.lack(&Authority::of_owner(user, tags.cloned()), states.1)
            }
        };
        gained.or_else(|| decisions::undone_for_node(&self.authority, id, states))
    }

    /// Approving a node that `hold_nodes_beyond_creators` holds back gives it the role of its user.
    fn lack_for_approval(&self, id: NodeId, (before, after): States<'_>) -> Option<Reason> {
        let old = before.node(id).filter(|node| node.awaits_approval)?;
        let new = after.node(id).filter(|node| !node.awaits_approval)?;
        let role = after.user(new.user_id?).filter(|user| user.is_linked)?.role;
        self.authority.lack_of_role(role).filter(|_| !Authority::givers_cover(before, old, role))
    }

    /// Checks a deletion that a later entry carries out, which the states do not show yet.
    fn lack_for_deletion(&self, id: NodeId, before: &State) -> Option<Reason> {
        let undoes_refusal = self.authority.is_limited() && before.is_refused(before.node(id)?);
        lack_of_rights(&self.authority, Rights::write(Area::Devices))
            .or_else(|| undoes_refusal.then(|| reason::limit_keeps_revocation(id)))
    }
}

#[cfg(test)]
mod tests;
