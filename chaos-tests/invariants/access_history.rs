//! The history of access reproduces what the access report has read at the previous instant.

use hydrascale_proto::state::v1::{AccessState, HistoryTrack};
use hydrascale_state::{Node, State, User};
use hydrascale_types::Timestamp;

use crate::Invariant::AccessHistory;
use crate::violation::require;
use crate::work::is_expensive;
use crate::{Step, Violation};

/// The previous instant at which a command was applied, and the facts at its end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Past(Option<(Timestamp, Vec<String>)>);

impl Past {
    /// Checks a step. `earlier` is the time of the state before it.
    pub(crate) fn observe(
        &mut self,
        step: &Step<'_>,
        earlier: Timestamp,
        found: &mut Vec<Violation>,
    ) {
        if step.applied.set_time.is_some() || is_expensive(step.before) {
            self.0 = None;
        } else if earlier < step.ctx.now {
            self.0 = Some((earlier, facts(step.before, earlier)));
        }
        let Some((at, expected)) = &self.0 else { return };
        let history = step.after.access_history();
        let tracks = (0..).map_while(|number: i32| HistoryTrack::try_from(number).ok());
        let start =
            tracks.map(|track| history.evicted_until(track)).fold(history.since(), Ord::max);
        if start.is_none_or(|start| *at < start) {
            return;
        }
        let replayed = step.after.replay(*at, *at).map(|replay| facts(replay.state(), *at));
        let replayed = replayed.unwrap_or_default();
        let difference = expected.iter().zip(&replayed).find(|(one, other)| one != other);
        require!(found, AccessHistory, *expected == replayed, "at {at}: {difference:?}");
    }
}

fn facts(state: &State, at: Timestamp) -> Vec<String> {
    let user = |user: &User| {
        let User { id, name, email, provider_id, groups, .. } = user;
        let active = user.access.iter().filter(|request| request.state() == AccessState::Active);
        let access = Vec::from_iter(active.filter(|request| request.until_ms > at.unix_ms()));
        let (role, is_suspended) = (user.role_in_force(), state.is_suspended(Some(*id)));
        format!(
            "user {id} {name} {email} {provider_id} {groups:?} {role:?} {is_suspended} {access:?}"
        )
    };
    let node = |node: &Node| {
        let Node { id, given_name, user_id, tags, ipv4, ipv6, awaits_approval, hostinfo, .. } =
            node;
        let is_out = node.is_expired(at) || state.lock().locks_out(node);
        let routes = state.carried_subnets(node);
        let rest = (user_id, tags, ipv4, ipv6, awaits_approval, is_out, routes, &hostinfo.os);
        format!("node {id} {given_name} {rest:?}")
    };
    let services = state.services().iter();
    (state.users().map(|row| user(row)))
        .chain(state.nodes().map(|row| node(row)))
        .chain(services.map(|row| format!("{} {:?} {:?}", row.name, row.addresses, row.tags)))
        .chain([format!("policy {:?}", state.policy().map(|policy| &policy.text))])
        .collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::AccessChangeRow;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn a_change_that_the_history_lacks_is_reported() {
        let rename = || op::rename_node(1, "other");
        let mut net = Monitored::new().later();
        net.clone().apply(rename());
        let forget = |row: &mut AccessChangeRow| row.change.clear();
        let found =
            net.forge(rename(), |state, _| *state = edited(state, "access_changes", forget));
        assert_eq!(found, [AccessHistory]);
    }
}
