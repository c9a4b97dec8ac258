//! Invariants of the choice among the routers of a subnet.

use hydrascale_state::{Availability, State};

use crate::Invariant::Routers;
use crate::Violation;
use crate::violation::require;

/// Checks that a subnet with a healthy router has a primary that is at least as healthy, so that no
/// priority overrides a failure or the failback delay.
pub(crate) fn check_primaries(state: &State, found: &mut Vec<Violation>) {
    let health = |id| state.router_rank(id).health();
    for node in state.nodes().filter(|node| state.availability(node.id) == Availability::Healthy) {
        for route in node.active_routes().filter(|route| route.prefix_len() > 0) {
            let primary = state.primary_router(route);
            require!(
                found,
                Routers,
                primary.is_some_and(|primary| health(primary) <= health(node.id)),
                "node {} is healthier than the primary of {route}",
                node.id
            );
        }
    }
}
