//! A cheap test for netmaps that a change cannot affect, with the comparison that map streams use.

use std::collections::BTreeSet;

use hydrascale_policy::{Difference, PeerChange};
use hydrascale_types::{Meter, NodeId};

use crate::effects::side::Side;

/// Nodes that certainly keep their peers, routes, filter and SSH policy, and whose routers keep
/// their filters.
pub(super) struct Unaffected<'a> {
    sides: &'a [Side; 2],
    difference: Difference,
    /// Carriers with another filter.
    refiltered: BTreeSet<NodeId>,
    /// These, and the carriers whose routes can change for reasons that `difference` does not cover.
    uncertain: BTreeSet<NodeId>,
}

impl<'a> Unaffected<'a> {
    pub(super) fn new(sides: &'a [Side; 2], refiltered: BTreeSet<NodeId>) -> Self {
        let [before, after] = sides;
        let mut uncertain = &before.carriers | &after.carriers;
        uncertain.retain(|id| {
            refiltered.contains(id)
                || before.input.primary(*id) != after.input.primary(*id)
                || sides.iter().any(|side| {
                    !side.carriers.contains(id)
                        || side.input.services.has_host(*id)
                        || side.input.regional().has_router(*id)
                })
        });
        let difference = Difference::of(&before.input.engine, &after.input.engine);
        Self { sides, difference, refiltered, uncertain }
    }

    pub(super) fn contains(&self, id: NodeId, meter: &Meter) -> bool {
        let [before, after] = self.sides.each_ref().map(|side| &side.input);
        let may_differ = self.difference.may_change_filter(&after.engine, id)
            || self.difference.may_change_ssh_policy(&after.engine, id)
            || self.difference.may_change_routes(&after.engine, id)
            || before.runs_ssh(id) != after.runs_ssh(id)
            || self
                .sides
                .iter()
                .any(|side| !side.is_served(id) || side.input.connectors.contains(id))
            || PeerChange::of(&before.engine, &after.engine, id) != PeerChange::default();
        if may_differ {
            return false;
        }
        meter.add(self.sides[1].devices.len() / 64);
        let [old, new] = self.sides.each_ref().map(|side| side.routes(id, &self.uncertain, meter));
        let mut used = old.subnets.keys().chain(old.services.keys());
        old == new && !used.any(|carrier| self.refiltered.contains(carrier))
    }
}
