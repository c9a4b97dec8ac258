//! Users and hosts of services whose results may differ between two engines.

use super::comparison::EngineComparison;
use crate::engine::Engine;
use crate::recorders::tags_of_capabilities;
use crate::services::{PlannedService, ServiceRule};
use crate::sets::node_set::NodeSet;

impl EngineComparison<'_> {
    /// Returns the nodes that may use or host other services, or services with other definitions.
    pub(super) fn service_attributes(&self) -> NodeSet {
        let mut nodes = NodeSet::default();
        for (old, new) in self.service_pairs() {
            let both = old.zip(new);
            let is_same = both.is_some_and(|(old, new)| old.hosted.service == new.hosted.service);
            for (earlier, later) in [
                (users(self.before, old), users(self.after, new)),
                (hosts(self.before, old), hosts(self.after, new)),
            ] {
                nodes.add_difference(&earlier, &later);
                if !is_same {
                    nodes.add(&later);
                }
            }
        }
        nodes
    }

    /// Returns the hosts whose filters may open their services differently.
    pub(super) fn service_filters(&self) -> NodeSet {
        let mut nodes = NodeSet::default();
        for (old, new) in self.service_pairs() {
            let later = hosts(self.after, new);
            nodes.add_difference(&hosts(self.before, old), &later);
            if !old.zip(new).is_some_and(|(old, new)| self.open_alike(&old.rules, &new.rules)) {
                nodes.add(&later);
            }
        }
        nodes
    }

    /// Returns true if filters certainly write two lists of rules alike.
    fn open_alike(&self, old: &[ServiceRule], new: &[ServiceRule]) -> bool {
        let is_same = |(old, new): (&ServiceRule, &ServiceRule)| {
            self.is_same_list(old.source, new.source)
                && self.writes_same_source(old.source)
                && tags_of_capabilities(&old.caps).next().is_none()
                && (self.has_same_plan()
                    || *old == ServiceRule { source: old.source, ..new.clone() })
        };
        old.len() == new.len() && old.iter().zip(new).all(is_same)
    }

    /// Returns each service as the earlier and the later engine have it.
    fn service_pairs(&self) -> Vec<(Option<&PlannedService>, Option<&PlannedService>)> {
        let (before, after) = (&self.before.plan, &self.after.plan);
        let earlier =
            before.services.iter().map(|old| (Some(old), after.service(&old.hosted.service.name)));
        let added =
            after.services.iter().filter(|new| before.service(&new.hosted.service.name).is_none());
        earlier.chain(added.map(|new| (None, Some(new)))).collect()
    }
}

fn users(engine: &Engine, service: Option<&PlannedService>) -> NodeSet {
    let sources = service.and_then(|service| engine.plan.links.get(service.term));
    sources.map(|terms| engine.terms.concerned_nodes(terms)).unwrap_or_default()
}

fn hosts(engine: &Engine, service: Option<&PlannedService>) -> NodeSet {
    engine.terms.concerned_nodes(service.map(|service| service.term).as_slice())
}
