//! Results of probes, and the election of primary routers after every change of a router.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::{RouterRow, SetRouterHealth};
use hydrascale_types::{NodeId, Timestamp};
use ipnet::IpNet;

use super::{Availability, CANDIDATES, Primary};
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::{NodeChange, Replica, State};

/// Number of routers beyond the [`CANDIDATES`] of each subnet that one election compares.
const SCANNED_MAX: usize = 32_768;

/// Results of [`State::has_failback`], which all routers of a subnet share.
type Failbacks = BTreeMap<IpNet, bool>;

impl Txn<'_> {
    /// Stores results within the work limit of the entry. The next round of probes repeats the others.
    pub(crate) fn set_router_health(&mut self, op: &SetRouterHealth) -> OpResult {
        let mut failbacks = Failbacks::new();
        for (ids, failing) in [(&op.failing, true), (&op.healthy, false)] {
            for id in ids.iter().copied().map(NodeId) {
                if self.state.is_online_router(id) && self.state.router_row(id).failing != failing {
                    self.put_router(id, failing, &mut failbacks);
                    self.announce_routes(id);
                    self.count_routes(id);
                    if self.work.is_spent() {
                        return Ok(done(0));
                    }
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
                    || node_change.attributes
            })
            .map(|(id, _)| *id)
            .collect();
        let mut subnets = BTreeSet::new();
        let mut failbacks = Failbacks::new();
        for id in changed {
            let versions = [before.node(id), self.state.node(id)];
            // The subnets of a pending node have their election when it stops being pending.
            if !matches!(versions, [Some(old), Some(new)] if new.is_pending && new.has_routes_of(old))
            {
                subnets
                    .extend(versions.into_iter().flatten().flat_map(|node| node.indexed_subnets()));
            }
            if !self.state.is_online_router(id) {
                self.reset_router(id, before, &mut failbacks);
                continue;
            }
            if !before.is_usable_router(id) && self.state.is_usable_router(id) {
                self.put_router(id, false, &mut failbacks);
            }
            self.store_priority(id);
        }
        self.elect(subnets, before);
    }

    /// Marks the routers as changed whose routes carry other prefixes than before the command.
    pub(crate) fn announce_resplit_routers(&mut self, before: &State) {
        for id in self.state.resplit_routers(before, &self.change) {
            self.announce_routes(id);
        }
    }

    /// Marks all routers as changed if one has become pending. Finding those that replace it would
    /// cost as much as the elections that have to wait.
    pub(crate) fn announce_substitute_routers(&mut self, before: &State) {
        if self.state.pending_nodes.is_empty() || self.state.primaries.is_empty() {
            return;
        }
        let routers = self.state.index.offering_routes.clone();
        let is_new = |id: &NodeId| {
            self.state.index.pending.contains(id) && !before.index.pending.contains(id)
        };
        if self.change.nodes.keys().any(|id| is_new(id) && routers.contains(id)) {
            for id in routers {
                self.announce_routes(id);
            }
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

    /// Keeps the current primary unless another router has a better health or priority.
    pub(super) fn elect(&mut self, subnets: BTreeSet<IpNet>, before: &State) {
        let mut ranks = BTreeMap::new();
        let mut scans_left = SCANNED_MAX;
        let mut best_online = None;
        let mut has_unknown_primary = false;
        for &prefix in &subnets {
            let is_partial = scans_left == 0 && self.state.is_crowded(prefix);
            let index = &self.state.index.routers_by_subnet;
            let limit = if is_partial { CANDIDATES } else { usize::MAX };
            let mut routers = Vec::from_iter(index.get(prefix).copied().take(limit));
            scans_left = scans_left.saturating_sub(routers.len().saturating_sub(CANDIDATES));
            let current = if is_partial {
                let stored = before.primaries.get(&prefix).map(|primary| primary.node_id);
                let best = best_online.get_or_insert_with(|| {
                    self.best_online_routers(subnets.range(prefix..).copied().collect())
                });
                let known = stored.into_iter().chain(best.get(&prefix).copied());
                routers.extend(known.filter(|id| index.contains(prefix, *id)));
                stored.filter(|id| !before.index.pending.contains(id))
            } else {
                before.primary_router(prefix)
            };
            self.work.add(ITEM_STEPS + routers.len());
            routers.retain(|id| !self.state.index.pending.contains(id));
            let elected = routers.iter().copied().min_by_key(|id| {
                let rank = *ranks.entry(*id).or_insert_with(|| self.state.router_rank(*id));
                (rank.health(), rank.priority, Some(*id) != current, rank, *id)
            });
            has_unknown_primary |= is_partial && (current.is_none() || elected.is_none());
            self.store_primary(prefix, elected.filter(|_| is_partial || routers.len() > 1));
            if elected != current {
                for id in current.into_iter().chain(elected) {
                    self.announce_routes(id);
                }
            }
        }
        if has_unknown_primary {
            for id in self.state.index.offering_routes.clone() {
                self.announce_routes(id);
            }
        }
    }

    /// Returns the best online router of each subnet that has one. It reads the routes of the best
    /// routers first, so it usually stops after a few, and never reads those of offline routers.
    fn best_online_routers(&self, mut subnets: BTreeSet<IpNet>) -> BTreeMap<IpNet, NodeId> {
        self.work.add(self.state.index.offering_routes.len() * ITEM_STEPS);
        let ranked: BTreeMap<_, _> = self
            .state
            .nodes_offering_routes()
            .filter(|node| node.is_authorized())
            .map(|node| ((self.state.router_rank(node.id), node.id), node))
            .collect();
        let mut best = BTreeMap::new();
        for ((rank, id), node) in ranked {
            if subnets.is_empty() || rank.availability >= Availability::Offline {
                break;
            }
            self.work.add(node.approved_routes.len());
            for route in &node.approved_routes {
                if subnets.contains(route) && node.hostinfo.advertises(route) {
                    subnets.remove(route);
                    best.insert(*route, id);
                }
            }
        }
        best
    }

    fn store_primary(&mut self, prefix: IpNet, router: Option<NodeId>) {
        let primary = router.map(|node_id| Primary { prefix, node_id });
        if self.state.primaries.get(&prefix) != primary.as_ref() {
            match primary {
                Some(primary) => self.put(primary),
                None => self.delete::<Primary>(prefix),
            }
        }
    }

    fn put_router(&mut self, id: NodeId, failing: bool, failbacks: &mut Failbacks) {
        let mut row = RouterRow { failing, ..self.state.router_row(id) };
        if failing {
            row.has_failed = self.delays_failback(id, failbacks);
        } else {
            row.returned_at_ms = self.now().unix_ms();
        }
        self.put(row);
    }

    /// Clears the row of a node that is offline or no router, except for a recent failure.
    fn reset_router(&mut self, id: NodeId, before: &State, failbacks: &mut Failbacks) {
        let Some(old) = self.state.routers.get(&id).copied() else {
            return;
        };
        // The loss of its replica is not a failure of the router.
        let has_left = before.map_stream(id).is_some_and(|stream| stream.closed_at.is_some());
        let has_failed = (old.has_failed || has_left) && self.delays_failback(id, failbacks);
        let row = RouterRow { node_id: id.0, has_failed, ..RouterRow::default() };
        if !has_failed {
            self.delete::<RouterRow>(id);
        } else if row != old {
            self.put(row);
        }
    }

    /// Copies the priority to the router's row, from which elections read it.
    fn store_priority(&mut self, id: NodeId) {
        let row = self.state.router_row(id);
        let priority = self.state.node(id).map_or(0, |node| u32::from(node.router_priority()));
        if row.priority != priority {
            self.put(RouterRow { priority, ..row });
            self.announce_routes(id);
        }
    }

    fn delays_failback(&self, id: NodeId, failbacks: &mut Failbacks) -> bool {
        let mut subnets = self.state.node(id).into_iter().flat_map(|node| node.subnets());
        subnets.any(|prefix| {
            *failbacks.entry(prefix).or_insert_with(|| self.state.has_failback(prefix))
        })
    }

    /// Forgets the failures of the routers in the region of a replica that has returned. Their site
    /// was probably cut off, and they kept working for its clients. Routers beyond the work limit of the entry
    /// wait for the usual delay.
    pub(crate) fn forgive_routers_near(&mut self, before: &Replica) {
        let is_up = self.state.replica(before.id).is_some_and(|now| now.down_since.is_none());
        if before.down_since.is_none() || !is_up || before.region_id.is_none() {
            return;
        }
        for row in self.state.routers.clone().values().filter(|row| row.has_failed) {
            if self.work.is_spent() {
                return;
            }
            let id = NodeId(row.node_id);
            let region = self.state.node(id).and_then(|node| self.state.services.region_of(node));
            if region == before.region_id {
                self.end_failback_delay(id);
            }
        }
    }

    pub(crate) fn end_failback_delay(&mut self, id: NodeId) {
        self.count_routes(id);
        self.put(RouterRow { has_failed: false, ..self.state.router_row(id) });
        self.announce_routes(id);
    }

    /// Restarts the failback delays that began after the time to which the cluster is set back.
    pub(crate) fn rewind_failback_delays(&mut self, to: Timestamp) {
        for row in self.state.routers.clone().values() {
            if row.has_failed && row.returned_at_ms > to.unix_ms() {
                self.put(RouterRow { returned_at_ms: to.unix_ms(), ..*row });
                self.announce_routes(NodeId(row.node_id));
            }
        }
    }

    pub(crate) fn announce_routes(&mut self, id: NodeId) {
        self.change.node(id, NodeChange { routes: true, ..NodeChange::default() });
    }
}
