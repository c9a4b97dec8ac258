//! Sums of one report.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::net::IpAddr;
use std::time::Duration;

use hydrascale_types::Timestamp;
use hydrascale_types::uploads::{FLOWS_MAX, Flow, Report, VIEW_ITEMS_MAX};
use ipnet::IpNet;

use super::Bytes;
use crate::view::View;

/// No period is empty, so that each missing report leaves a gap.
const LENGTH_MIN: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Destination {
    pub(super) address: IpAddr,
    pub(super) protocol: u8,
    pub(super) port: u16,
    pub(super) is_internet: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FlowKey {
    pub(super) source: IpAddr,
    pub(super) node: Option<u64>,
    pub(super) destination: Option<Destination>,
}

#[derive(Clone, Copy, Debug)]
struct Sums {
    first: Timestamp,
    last: Timestamp,
    connections: u64,
    bytes: Bytes,
}

#[derive(Debug)]
pub(super) struct Period {
    pub(super) from: Timestamp,
    pub(super) has_losses: bool,
    is_per_peer: bool,
    /// Ports that were hidden at any time of the period.
    hidden_ports: BTreeSet<u16>,
    /// Routes that were advertised all the time.
    routes: BTreeSet<IpNet>,
    flows: BTreeMap<FlowKey, Sums>,
}

impl Period {
    pub(super) fn new(from: Timestamp, view: &View) -> Self {
        Self {
            from,
            has_losses: false,
            is_per_peer: !view.has_tun,
            hidden_ports: view.hidden_ports.clone(),
            routes: if view.has_tun { view.routes.clone() } else { BTreeSet::new() },
            flows: BTreeMap::new(),
        }
    }

    /// Limits the claims of the report to what was also visible in `view`.
    pub(super) fn restrict(&mut self, view: &View) {
        self.hidden_ports.extend(&view.hidden_ports);
        self.routes.retain(|route| view.routes.contains(route));
    }

    pub(super) fn has_room_for(&self, key: &FlowKey) -> bool {
        self.flows.len() < FLOWS_MAX || self.flows.contains_key(key)
    }

    pub(super) fn add(&mut self, key: FlowKey, connections: u64, bytes: Bytes, now: Timestamp) {
        let now = now.max(self.from);
        self.merge(key, Sums { first: now, last: now, connections, bytes });
    }

    fn merge(&mut self, key: FlowKey, more: Sums) {
        let merge = |sums: &mut Sums| {
            sums.first = sums.first.min(more.first);
            sums.last = sums.last.max(more.last);
            sums.connections += more.connections;
            sums.bytes.0 = sums.bytes.0.saturating_add(more.bytes.0);
            sums.bytes.1 = sums.bytes.1.saturating_add(more.bytes.1);
        };
        self.flows.entry(key).and_modify(merge).or_insert(more);
    }

    /// Sums the flows to the internet for each source.
    pub(super) fn hide_internet(&mut self) {
        for (key, sums) in mem::take(&mut self.flows) {
            let destination = key.destination.filter(|destination| !destination.is_internet);
            self.merge(FlowKey { destination, ..key }, sums);
        }
    }

    pub(super) fn report(&self, now: Timestamp) -> Report {
        let until = now.max(self.from.saturating_add(LENGTH_MIN));
        let flow = |(key, sums): (&FlowKey, &Sums)| Flow {
            source: key.source,
            source_node: key.node,
            destination: key.destination.map(|destination| destination.address),
            protocol: key.destination.map_or(0, |destination| destination.protocol),
            port: key.destination.map_or(0, |destination| destination.port),
            // The clock may have been set back a little.
            first: sums.first.min(until),
            last: sums.last.min(until),
            connections: sums.connections,
            sent: sums.bytes.0,
            received: sums.bytes.1,
        };
        Report {
            id: 0,
            from: self.from,
            until,
            has_losses: self.has_losses || self.hidden_ports.len() > VIEW_ITEMS_MAX,
            is_per_peer: self.is_per_peer,
            hidden_ports: self.hidden_ports.iter().copied().take(VIEW_ITEMS_MAX).collect(),
            routes: self.routes.iter().copied().take(VIEW_ITEMS_MAX).collect(),
            flows: self.flows.iter().map(flow).collect(),
        }
    }
}
