//! The node table for the tests of a policy. It has all nodes, so that a suspension does not prevent
//! changes of the policy. Tests read neither the Hostinfo of a node nor its rank.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::State;

use super::policy_users::PolicyUsers;
use super::{NodeTable, OutOfOrder, has_admin};

impl NodeTable {
    /// Creates the table from all nodes of a state.
    pub(crate) fn for_tests(state: &State) -> Self {
        Self::with(state, false, BTreeSet::new(), |_| true).with_test_inputs(state)
    }

    /// Like [`Self::for_tests`], but shares the unchanged nodes with this table. `own_state`, which
    /// this table describes, can be older or newer than `state`.
    pub(crate) fn reused_for_tests(&self, own_state: &State, state: &State) -> Self {
        let mut outdated = state.differing_nodes(own_state);
        let absent = self.ids.iter().enumerate().filter(|(index, _)| !self.all.contains(*index));
        outdated.extend(absent.map(|(_, id)| *id));
        // What a route carries depends on the addresses of other nodes.
        outdated.extend(state.nodes_offering_routes().map(|node| node.id));
        let mut table = self.clone();
        let mut changed_nodes = Vec::new();
        for id in outdated {
            match table.set(id, state.node(id), state) {
                Ok(changed) => changed_nodes.extend(changed),
                Err(OutOfOrder) => return Self::for_tests(state),
            }
        }
        table.users = PolicyUsers::of(state);
        table.has_admin = has_admin(&table.users);
        table.addresses = state.addresses().clone();
        table.approved_routes = Arc::new(self.approved_routes.after(&changed_nodes, &table));
        table.with_test_inputs(state)
    }

    fn with_test_inputs(self, state: &State) -> Self {
        Self {
            ipv4_prefix: state.tailnet().and_then(|tailnet| tailnet.settings.ipv4_prefix),
            services: state.services().iter().cloned().collect(),
            ..self
        }
    }
}
