//! Everything has a creator, and ends with it on request.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::CreatorRow;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Authority, Entity, State};
use hydrascale_types::UserId;

use crate::Invariant::{Bounded, References, Revocation};
use crate::operation::Operation;
use crate::violation::{Violation, require};

fn parents(row: &CreatorRow) -> impl Iterator<Item = &String> {
    let all = row.contributors.iter().chain([&row.creator]);
    all.filter(|ancestor| !ancestor.is_empty())
}

/// Returns the parents of an entity, their parents, and so on.
fn ancestors(state: &State, entity: &str) -> BTreeSet<String> {
    let mut due = vec![entity.to_owned()];
    let mut found = BTreeSet::new();
    while let Some(text) = due.pop() {
        let row = text.parse().ok().and_then(|parsed| state.creation(&parsed));
        let all = row.into_iter().flat_map(parents).cloned();
        due.extend(all.filter(|ancestor| found.insert(ancestor.clone())));
    }
    found
}

/// Checks that each credential and node has a row, that each chain is complete and has no cycle, and
/// that no row of a deleted entity stays without children.
pub(crate) fn check_rows(state: &State, found: &mut Vec<Violation>) {
    let rows = BTreeSet::from_iter(state.creations().map(|creation| &creation.entity));
    let entities = (state.nodes().map(|node| Entity::Node(node.id)))
        .chain(state.api_keys().map(|key| Entity::ApiKey(key.id)))
        .chain(state.pre_auth_keys().map(|key| Entity::AuthKey(key.id)))
        .chain(state.oauth_clients().map(|client| Entity::Client(client.id.clone())))
        .chain(state.webhooks().iter().map(|webhook| Entity::Webhook(webhook.id)))
        .chain(state.log_streams().map(|stream| Entity::Stream(stream.name.clone())))
        .chain(state.guests().filter(|user| !user.has_ended()).map(|user| Entity::Guest(user.id)))
        .chain(state.inventories().map(|row| Entity::Inventory(row.name.clone())));
    for entity in entities {
        let has_row = rows.contains(&entity.to_string());
        require!(found, References, has_row, "{entity} has no creator");
    }
    let parents = BTreeSet::from_iter(state.creations().flat_map(parents));
    for entity in rows.iter().copied() {
        let ancestors = ancestors(state, entity);
        let is_sound =
            !ancestors.contains(entity) && ancestors.iter().all(|ancestor| rows.contains(ancestor));
        require!(found, References, is_sound, "the creators of {entity} have no start");
        let exists = entity
            .parse()
            .is_ok_and(|parsed| state.name_of(&parsed).is_some() || state.is_restorable(&parsed));
        let is_needed = exists || parents.contains(entity);
        require!(found, Bounded, is_needed, "the row of the deleted {entity} stays");
    }
}

/// Checks that no token has more rights than the role of its client's holder, and that no secret of a
/// holder who has left admits anything.
pub(crate) fn check_holders(state: &State, found: &mut Vec<Violation>) {
    let own_rights = |credential: &Entity| {
        let holder =
            state.secret_holder(credential).filter(|holder| holder.operators.is_empty())?;
        let user = state.user(UserId(holder.user_id?)).filter(|user| !state.has_left(user.id));
        let own = user.map(|user| Rights::of_role(user.role));
        let former = holder.trusted_role.map(|_| Rights::of_role(holder.trusted_role()));
        let is_trusted = own.zip(former).is_some_and(|(own, former)| own.covers(former));
        Some(if is_trusted { Rights::UNLIMITED } else { own.unwrap_or(Rights::NONE) })
    };
    for token in state.oauth_tokens() {
        let client = Entity::Client(token.client_id.clone());
        let authority =
            Authority::of_caller(state, Some(&Credential::OauthToken(token.prefix.clone())));
        let is_within =
            authority.zip(own_rights(&client)).is_none_or(|(has, own)| own.covers(has.rights));
        require!(found, Revocation, is_within, "a token of {client} exceeds its holder");
    }
    for key in state.pre_auth_keys().filter(|key| key.is_tagged()) {
        let may_work = own_rights(&Entity::AuthKey(key.id))
            .is_none_or(|own| own.covers(Rights::write(Area::AuthKeys)));
        let id = key.id;
        require!(
            found,
            Revocation,
            may_work || state.is_key_stopped(key),
            "pre-auth key {id} exceeds its holder"
        );
    }
}

/// Checks that a person who gets a secret from a command becomes its holder.
pub(crate) fn check_new_holder(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Some(caller) = operation.caller else { return };
    let secrets = |state: &State| {
        let clients = state.oauth_clients().filter(|client| client.trust.is_none());
        let clients = clients.map(|one| (Entity::Client(one.id.clone()), one.secret_hash.to_vec()));
        let keys =
            state.pre_auth_keys().map(|key| (Entity::AuthKey(key.id), key.secret_hash.to_vec()));
        BTreeSet::from_iter(clients.chain(keys))
    };
    for (credential, _) in secrets(&operation.after).difference(&secrets(&operation.before)) {
        // Entries of the previous feature level record no holder.
        let holder = operation.after.secret_holder(credential);
        let is_caller = holder.is_none_or(|holder| holder.user_id == Some(caller.0));
        let is_issued = !matches!(
            operation.op,
            Op::SetSecretHash(_) | Op::ImportRows(_) | Op::CommitRestore(_)
        );
        require!(
            found,
            Revocation,
            is_caller || !is_issued,
            "user {caller} does not hold {credential}"
        );
    }
}

/// Checks what an accepted revocation or off-boarding leaves.
pub(crate) fn check_ends(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    if !matches!(operation.op, Op::RevokeStolen(_) | Op::OffboardUser(_)) {
        return;
    }
    let entities = operation.after.creations().filter_map(|row| row.entity.parse().ok());
    for entity in entities.filter(|entity| operation.after.is_active(entity, operation.now)) {
        let is_pending = matches!(&entity, Entity::Node(id) | Entity::Approval(id, _)
            if operation.after.node(*id).is_some_and(|node| node.is_pending));
        require!(
            found,
            Revocation,
            is_pending || !must_end(operation, &entity),
            "{entity} outlasts {}",
            operation.op.name()
        );
    }
}

/// Returns true if the operation is a revocation or an off-boarding that includes the entity.
pub(crate) fn must_end(operation: &Operation<'_>, entity: &Entity) -> bool {
    if let Op::RevokeStolen(op) = operation.op {
        let own = entity.to_string();
        (op.with_nodes || !entity.is_of_node())
            && (own == op.credential || ancestors(&operation.before, &own).contains(&op.credential))
    } else if let Op::OffboardUser(op) = operation.op {
        op.hand_over.is_empty() && operation.after.person_of(entity) == Some(UserId(op.user_id))
    } else {
        false
    }
}
