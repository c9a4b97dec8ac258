//! Limits that the operator sets at the start, and settings that need more than one scope.

use std::time::Duration;

use hydrascale_state::testing::op::change_setting;

use super::oracle::{Change, Oracle, Violation, require};
use super::replica::Replica;

const DAY: Duration = Duration::from_hours(24);
const NODES_PER_USER_MAX: u32 = 1000;

pub(super) async fn set_limits(replica: &Replica) {
    replica.cluster.ok(change_setting("node.max_per_user", Some(NODES_PER_USER_MAX.into()))).await;
}

impl Oracle {
    pub(super) fn check_settings(&self, change: &Change<'_>) -> Result<(), Violation> {
        let [old, new] = [change.before, change.after].map(|state| state.settings().unwrap());
        let nodes = new.nodes_per_user_max;
        require!(
            (1..=NODES_PER_USER_MAX).contains(&nodes),
            "setting: a user can have {nodes} nodes"
        );
        let lifetime = new.api_v2_lifetime_max;
        require!(
            lifetime.is_some_and(|max| max <= 90 * DAY),
            "setting: keys can last {lifetime:?}"
        );
        require!(old.login_ttl == new.login_ttl, "setting: the lifetime of logins has changed");
        require!(
            old.prune_after == new.prune_after || self.given.administers("devices:core"),
            "setting: pruning has changed without the right to delete all nodes"
        );
        Ok(())
    }
}
