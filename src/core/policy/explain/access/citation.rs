//! Attribution of access to the rules that give it.

use std::sync::Arc;

use hydrascale_types::Meter;

use super::entries::{EFFORT_MAX, Entries, Entry};
use super::region::{Hosts, Region, Set};
use super::{AccessList, Owners};
use crate::engine::Engine;
use crate::inbound::{End, Flow};
use crate::sets::node_set::NodeSet;

impl Engine {
    /// Returns the part of each rule that lies within one of the flows.
    pub fn cite(&self, flows: impl Iterator<Item = Flow>) -> AccessList {
        let steps = Meter::new("access_steps", EFFORT_MAX as u64);
        let hosts = |end: &End| {
            steps.add(end.nodes.len() + end.networks.len());
            let nodes = NodeSet::of(end.nodes.iter().filter_map(|id| self.table.index(*id)));
            Arc::new(Hosts { nodes, addresses: end.addresses(self) })
        };
        let wanted =
            Vec::from_iter(flows.take_while(|_| !steps.is_exceeded()).map(|flow| Region {
                src: hosts(&flow.from),
                dst: hosts(&flow.to),
                services: Arc::new(flow.services),
                owners: flow.owners,
            }));
        let rules = if wanted.is_empty() {
            Entries::default()
        } else {
            Entries::of(self, self.table.all())
        };
        let mut cited = Entries::default();
        for Entry { origin, region } in &rules.list {
            for flow in wanted.iter().take_while(|_| !steps.is_exceeded()) {
                steps.add(region.ranges() + flow.ranges());
                if !cited.is_cut && region.intersects(flow) {
                    cited.push(Entry { origin: origin.clone(), region: common(region, flow) });
                }
            }
        }
        cited.is_cut |= rules.is_cut || steps.is_exceeded();
        AccessList::of(&cited, &self.table)
    }
}

/// Returns the connections of two regions that intersect.
fn common(one: &Region, other: &Region) -> Region {
    Region {
        src: Arc::new(one.src.intersection(&other.src)),
        dst: Arc::new(one.dst.intersection(&other.dst)),
        services: Arc::new(one.services.intersection(&other.services)),
        owners: if one.owners == Owners::Any { other.owners } else { one.owners },
    }
}
