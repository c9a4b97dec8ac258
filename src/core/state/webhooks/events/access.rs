//! Events of requests for access.

use hydrascale_proto::state::v1::{AccessRequest, AccessState, EventKind, EventRow};
use hydrascale_types::UserId;

use super::event;
use crate::State;
use crate::users::access::is_open;

/// Returns an event for each request of a user that is in a new state. A request that is deleted
/// while it is open has ended.
pub(super) fn access_events(before: &State, after: &State, id: UserId) -> Vec<EventRow> {
    let Some(user) = after.user(id).or_else(|| before.user(id)) else {
        return Vec::new();
    };
    let [old, new] =
        [before, after].map(|state| state.user(id).map_or(&[][..], |user| &user.access));
    let state_in = |all: &[AccessRequest], id| {
        all.iter().find(|request| request.id == id).map(|request| request.state)
    };
    let changed = new.iter().filter(|request| state_in(old, request.id) != Some(request.state));
    let deleted =
        old.iter().filter(|request| is_open(request) && state_in(new, request.id).is_none());
    let changed = changed.map(|request| (request, kind(request.state())));
    let events = changed.chain(deleted.map(|request| (request, EventKind::AccessEnded))).map(
        |(request, kind)| EventRow {
            name: user.login_name(),
            access: Some(Box::new(request.clone())),
            ..event(kind, request.id)
        },
    );
    events.collect()
}

const fn kind(state: AccessState) -> EventKind {
    match state {
        AccessState::Waiting => EventKind::AccessRequested,
        AccessState::Active => EventKind::AccessApproved,
        AccessState::Denied => EventKind::AccessDenied,
        AccessState::Ended => EventKind::AccessEnded,
    }
}
