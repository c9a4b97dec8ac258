//! The tailnet as one user sees it: nothing here is beyond the netmaps of the user's nodes.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_policy::Difference;
use hydrascale_state::{Change, Node, Service, State};
use hydrascale_types::{Meter, Timestamp, UserId};

use crate::NetmapInput;

/// Maximum size of the packet filters that are compared for one access request.
const COMPARED_BYTES_MAX: u64 = 256 << 20;

impl NetmapInput {
    /// Returns the nodes to which a node of a user may connect, without the user's own, by name.
    pub fn nodes_reached_by(&self, user: UserId, now: Timestamp) -> Vec<&Node> {
        let ids = self.engine.destinations(self.sources(user, now).map(|source| source.id));
        let nodes = ids.into_iter().filter_map(|id| self.state.node(id));
        let lock = self.state.lock();
        let others = nodes.filter(|node| node.user_id != Some(user) && !lock.locks_out(node));
        let by_name = BTreeMap::from_iter(others.map(|node| (&node.given_name, &**node)));
        by_name.into_values().collect()
    }

    /// Returns the services that a node of a user may use, by name.
    pub fn services_reached_by(&self, user: UserId, now: Timestamp) -> Vec<&Service> {
        let services =
            self.sources(user, now).flat_map(|source| self.engine.services_known_to(source.id));
        // Unlike `collect`, `extend` does not hold all duplicates in memory.
        let mut by_name = BTreeMap::new();
        by_name.extend(services.map(|service| (&service.name, service)));
        by_name.into_values().collect()
    }

    /// Returns the nodes of a user that get peers.
    fn sources(&self, user: UserId, now: Timestamp) -> impl Iterator<Item = &Node> {
        let nodes = self.state.nodes_by_user(user).map(|node| &**node);
        nodes.filter(move |node| node.has_access(now) && !self.state.lock().locks_out(node))
    }

    /// Returns false if all connections that need the access of a request end with it. A client checks
    /// its filter only when a TCP connection opens, so one to a node that stays a peer can last.
    pub fn connections_can_outlast(&self, request: u64) -> bool {
        self.can_outlast_within(request, &Meter::new("compared_bytes", COMPARED_BYTES_MAX))
    }

    /// Beyond the work limit, filters are assumed to differ, so that no warning is lost.
    fn can_outlast_within(&self, request: u64, meter: &Meter) -> bool {
        let Some((user, _)) = self.state.access_request(request) else {
            return false;
        };
        let change = Change { users: [user.id].into(), ..Change::default() };
        let follow = |state: State| self.engine.follow(&state, &change);
        let [with, without] =
            [true, false].map(|has_access| follow(self.state.assuming_access(request, has_access)));
        let own = BTreeSet::from_iter(self.state.nodes_by_user(user.id).map(|node| node.id));
        let difference = Difference::of(&without, &with);
        let mut staying = BTreeSet::from_iter(without.viewers(&own)).into_iter();
        let may_differ = |peer| {
            meter.add(with.filter_bytes_max(peer).saturating_add(with.rule_count()));
            meter.is_exceeded() || with.filter(peer) != without.filter(peer)
        };
        // Nothing is known about a node that the user adds later.
        own.is_empty()
            || staying.any(|peer| {
                !own.contains(&peer)
                    && difference.may_change_filter(&with, peer)
                    && may_differ(peer)
            })
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::Netmaps;

    const POLICY: &str = r#"{"groups": {"group:db": [], "group:leads": ["bob@"]},
        "grants": [{"src": ["alice@", "group:db"], "dst": ["bob@"], "ip": ["22"]}]}"#;

    #[test]
    fn filters_that_are_too_large_to_compare_cause_a_warning() {
        let mut net = Netmaps::new();
        net.join(1, 11, "alice").unwrap();
        net.join(2, 12, "bob").unwrap();
        net.set_policy(POLICY);
        net.ok(op::requestable("group:db"));
        net.ok(op::grant_access(1, "group:db", 60_000));
        net.take_delta();
        let request = net.state.user(UserId(1)).unwrap().access[0].id;
        let input = net.netmap_input();
        assert!(!input.connections_can_outlast(request));
        assert!(input.can_outlast_within(request, &Meter::new("compared_bytes", 0)));
    }
}
