//! Everything has a creator, and ends with it on request.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Entity, State};
use hydrascale_types::UserId;

use crate::Invariant::{Bounded, References, Revocation};
use crate::operation::Operation;
use crate::violation::{Violation, require};

/// Checks that each credential and node has a row, that each chain is complete and has no cycle, and
/// that no row of a deleted entity stays without children.
pub(crate) fn check_rows(state: &State, found: &mut Vec<Violation>) {
    let creators = BTreeMap::from_iter(state.creations().map(|it| (&it.entity, &it.creator)));
    let entities = (state.nodes().map(|it| Entity::Node(it.id)))
        .chain(state.api_keys().map(|it| Entity::ApiKey(it.id)))
        .chain(state.pre_auth_keys().map(|it| Entity::AuthKey(it.id)))
        .chain(
            state
                .oauth_clients()
                .map(|it| Entity::Client(it.id.clone())),
        )
        .chain(state.webhooks().iter().map(|it| Entity::Webhook(it.id)));
    for entity in entities {
        let has_row = creators.contains_key(&entity.to_string());
        require!(found, References, has_row, "{entity} has no creator");
    }
    let parents = BTreeSet::from_iter(creators.values().copied());
    for entity in creators.keys().copied() {
        let chain = std::iter::successors(Some(entity), |it| creators.get(it).copied());
        let has_root = chain.take(creators.len() + 1).any(String::is_empty);
        require!(
            found,
            References,
            has_root,
            "the creators of {entity} have no start"
        );
        let exists = entity.parse().is_ok_and(|it| state.name_of(&it).is_some());
        let is_needed = exists || parents.contains(entity);
        require!(
            found,
            Bounded,
            is_needed,
            "the row of the deleted {entity} stays"
        );
    }
}

/// Checks what an accepted revocation or off-boarding leaves.
pub(crate) fn check_ends(it: &Operation<'_>, found: &mut Vec<Violation>) {
    let entities = it
        .after
        .creations()
        .filter_map(|row| row.entity.parse().ok());
    for entity in entities.filter(|entity| it.after.is_active(entity, it.now)) {
        let descends_from = |text: &str| it.before.lineage(&entity).any(|row| row.entity == text);
        let must_end = if let Op::RevokeStolen(op) = it.op {
            descends_from(&op.credential) && (op.with_nodes || entity.is_credential())
        } else if let Op::OffboardUser(op) = it.op {
            let is_own = it.after.person_of(&entity) == Some(UserId(op.user_id));
            is_own && op.hand_over.is_empty()
        } else {
            return;
        };
        require!(
            found,
            Revocation,
            !must_end,
            "{entity} outlasts {}",
            it.op.name()
        );
    }
}
