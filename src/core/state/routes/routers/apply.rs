//! Results of probes, and the election of primary routers after every change of a router.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{RouterRow, SetRouterHealth};
use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::Primary;
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::{NodeChange, State};

impl Txn<'_> {
    pub(crate) fn set_router_health(&mut self, op: &SetRouterHealth) -> OpResult {
        for (ids, failing) in [(&op.failing, true), (&op.healthy, false)] {
            for id in ids.iter().copied().map(NodeId) {
                if self.state.is_online_router(id) && self.state.router_row(id).failing != failing {
                    self.put_router(id, failing);
                    self.announce_routes(id);
                }
            }
        }
        Ok(done(0))
    }

    /// Updates the rows of the changed routers and elects the primaries of their subnets. `before`
    /// is the state without the change.
    pub(crate) fn elect_primaries(&mut self, before: &State) {
        self.announce_locked_out(before);
        let changed: Vec<NodeId> = self
            .change
            .nodes
            .iter()
            .filter(|(id, node_change)| {
                // A node that advertises services is a router only while it has tags.
                let is_retagged = node_change.full && self.state.services.reports.contains_key(*id);
                node_change.added
                    || node_change.removed
                    || node_change.routes
                    || node_change.online
                    || node_change.expiry
                    || is_retagged
            })
            .map(|(id, _)| *id)
            .collect();
        let mut subnets = BTreeSet::new();
        for id in changed {
            let versions = before.node(id).into_iter().chain(self.state.node(id));
            subnets.extend(versions.flat_map(|node| node.subnets()));
            if !self.state.is_online_router(id) {
                self.delete_router(id);
            } else if !before.is_usable_router(id) && self.state.is_usable_router(id) {
                self.put_router(id, false);
            }
        }
        for prefix in subnets {
            self.elect(prefix, before.primary_router(prefix));
        }
    }

    /// Marks the routers as changed whose routes carry other prefixes than before the command.
    pub(crate) fn announce_resplit_routers(&mut self, before: &State) {
        for id in self.state.resplit_routers(before, &self.change) {
            self.announce_routes(id);
        }
    }

    /// Marks the routers that Tailnet Lock has locked out or admitted as changed.
    fn announce_locked_out(&mut self, before: &State) {
        let mut ids: Vec<NodeId> = match self.change.signatures {
            true => self.state.nodes.keys().copied().collect(),
            false => self.change.nodes.keys().copied().collect(),
        };
        ids.retain(|id| {
            before.is_locked_out(*id) != self.state.is_locked_out(*id)
                && self.state.is_online_router(*id)
        });
        for id in ids {
            self.announce_routes(id);
        }
    }

    /// Keeps the current primary unless another router has a better availability.
    fn elect(&mut self, prefix: IpNet, current: Option<NodeId>) {
        let state = &self.state;
        let elected = state.routers_of(prefix).min_by_key(|id| {
            let rank = state.router_rank(*id);
            (rank.availability, Some(*id) != current, rank, *id)
        });
        let is_shared = state.routers_of(prefix).nth(1).is_some();
        let primary = elected.filter(|_| is_shared).map(|node_id| Primary { prefix, node_id });
        if state.primaries.get(&prefix) != primary.as_ref() {
            match primary {
                Some(primary) => self.put(primary),
                None => self.delete::<Primary>(prefix),
            }
        }
        if elected != current {
            for id in current.into_iter().chain(elected) {
                self.announce_routes(id);
            }
        }
    }

    fn put_router(&mut self, id: NodeId, failing: bool) {
        let mut row = RouterRow { failing, ..self.state.router_row(id) };
        if !failing {
            row.returned_at_ms = self.now().unix_ms();
        }
        self.put(row);
    }

    fn delete_router(&mut self, id: NodeId) {
        if self.state.routers.contains_key(&id) {
            self.delete::<RouterRow>(id);
        }
    }

    pub(crate) fn announce_routes(&mut self, id: NodeId) {
        self.change.node(id, NodeChange { routes: true, ..NodeChange::default() });
    }
}
