//! Everything has a creator, and ends with it on request.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::CreatorRow;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Entity, State};
use hydrascale_types::UserId;

use crate::Invariant::{Bounded, References, Revocation};
use crate::operation::Operation;
use crate::violation::{Violation, require};

fn parents(row: &CreatorRow) -> impl Iterator<Item = &String> {
    let all = row.contributors.iter().chain([&row.creator]);
    all.filter(|it| !it.is_empty())
}

/// Returns the parents of an entity, their parents, and so on.
fn ancestors(state: &State, entity: &str) -> BTreeSet<String> {
    let (mut due, mut found) = (vec![entity.to_owned()], BTreeSet::new());
    while let Some(text) = due.pop() {
        let row = text.parse().ok().and_then(|it| state.creation(&it));
        let all = row.into_iter().flat_map(parents).cloned();
        due.extend(all.filter(|it| found.insert(it.clone())));
    }
    found
}

/// Checks that each credential and node has a row, that each chain is complete and has no cycle, and
/// that no row of a deleted entity stays without children.
pub(crate) fn check_rows(state: &State, found: &mut Vec<Violation>) {
    let rows = BTreeSet::from_iter(state.creations().map(|it| &it.entity));
    let entities = (state.nodes().map(|it| Entity::Node(it.id)))
        .chain(state.api_keys().map(|it| Entity::ApiKey(it.id)))
        .chain(state.pre_auth_keys().map(|it| Entity::AuthKey(it.id)))
        .chain(state.oauth_clients().map(|it| Entity::Client(it.id.clone())))
        .chain(state.webhooks().iter().map(|it| Entity::Webhook(it.id)));
    for entity in entities {
        let has_row = rows.contains(&entity.to_string());
        require!(found, References, has_row, "{entity} has no creator");
    }
    let parents = BTreeSet::from_iter(state.creations().flat_map(parents));
    for entity in rows.iter().copied() {
        let ancestors = ancestors(state, entity);
        let is_sound = !ancestors.contains(entity) && ancestors.iter().all(|it| rows.contains(it));
        require!(found, References, is_sound, "the creators of {entity} have no start");
        let exists = entity.parse().is_ok_and(|it| state.name_of(&it).is_some());
        let is_needed = exists || parents.contains(entity);
        require!(found, Bounded, is_needed, "the row of the deleted {entity} stays");
    }
}

/// Checks what an accepted revocation or off-boarding leaves.
pub(crate) fn check_ends(it: &Operation<'_>, found: &mut Vec<Violation>) {
    let entities = it.after.creations().filter_map(|row| row.entity.parse().ok());
    for entity in entities.filter(|entity| it.after.is_active(entity, it.now)) {
        let descends_from = |text: &str| {
            let own = entity.to_string();
            own == text || ancestors(&it.before, &own).contains(text)
        };
        let must_end = if let Op::RevokeStolen(op) = it.op {
            descends_from(&op.credential) && (op.with_nodes || entity.is_credential())
        } else if let Op::OffboardUser(op) = it.op {
            let is_own = it.after.person_of(&entity) == Some(UserId(op.user_id));
            is_own && op.hand_over.is_empty()
        } else {
            return;
        };
        require!(found, Revocation, !must_end, "{entity} outlasts {}", it.op.name());
    }
}
