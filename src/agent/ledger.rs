//! Turns sightings of the kernel's connections into reports. Nothing here does IO or reads a clock.

mod period;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::mem;
use std::net::IpAddr;

use hydrascale_types::Timestamp;
use hydrascale_types::uploads::Report;
use serde::{Deserialize, Serialize};

use self::period::{Destination, FlowKey, Period};
use crate::view::{Target, View};

/// Maximum number of connections in memory; four times the largest default of the kernel's table.
pub(crate) const CONNECTIONS_MAX: usize = 1 << 20;
/// Number of dumps in a row that must lack a connection before it is forgotten. One is not enough:
/// its last event may still be queued, and a dump can skip entries of a table that changes.
const ABSENCES_MAX: u8 = 2;

/// Bytes from the source, and to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bytes(pub(crate) u64, pub(crate) u64);

/// Entry of the kernel's table, with the addresses of its first packet before any translation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: u32,
    pub(crate) source: IpAddr,
    pub(crate) source_port: u16,
    pub(crate) destination: IpAddr,
    pub(crate) protocol: u8,
    pub(crate) port: u16,
    /// Totals. The first event has none, nor has an entry that is older than the accounting.
    pub(crate) bytes: Option<Bytes>,
}

impl Entry {
    /// The kernel's ID is a hash of 32 bits, which alone would collide in a large table.
    fn key(&self) -> u64 {
        let source_end = match self.source {
            IpAddr::V4(address) => address.to_bits() as u16,
            IpAddr::V6(address) => address.to_bits() as u16,
        };
        u64::from(self.id) << 32 | u64::from(self.source_port) << 16 | u64::from(source_end)
    }
}

/// Occasion on which the kernel shows an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sighting {
    Created,
    Listed,
    Destroyed,
}

/// Traffic of a peer since `tailscaled` has last reset its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) node: u64,
    pub(crate) address: IpAddr,
    pub(crate) bytes: Bytes,
}

/// Connection that has been counted. The names are short, because each checkpoint has all of them.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Connection {
    #[serde(rename = "n")]
    node: Option<u64>,
    /// Totals that have been counted.
    #[serde(rename = "b")]
    bytes: Bytes,
    /// True if the destination has ever been [`Target::Named`].
    #[serde(rename = "d")]
    is_named: bool,
    /// True if only a dump has shown it, so that its first event may still come.
    #[serde(skip)]
    awaits_event: bool,
    #[serde(skip)]
    absences: u8,
}

/// What has been counted, and must not be counted again after a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counted {
    connections: HashMap<u64, Connection>,
    /// Totals by node; `None` before the first reading.
    peers: Option<BTreeMap<u64, Bytes>>,
}

/// Counts of the current period, and the reports that are ready.
#[derive(Debug)]
pub(crate) struct Ledger {
    view: View,
    names_internet: bool,
    counted: Counted,
    period: Period,
    /// Their IDs are still 0.
    ready: Vec<Report>,
}

impl Ledger {
    pub(crate) fn new(view: View, counted: Counted, from: Timestamp) -> Self {
        let period = Period::new(from, &view);
        Self { view, names_internet: false, counted, period, ready: Vec::new() }
    }

    pub(crate) const fn counted(&self) -> &Counted {
        &self.counted
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.counted.connections.len()
    }

    /// Returns true if a report has been closed early.
    pub(crate) const fn has_ready_reports(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the start of the current period.
    pub(crate) const fn from(&self) -> Timestamp {
        self.period.from
    }

    /// The mode of `view` must be that of the previous one.
    pub(crate) fn set_view(&mut self, view: View) {
        self.period.restrict(&view);
        self.view = view;
    }

    /// Turning it off also removes the destinations that the current period has named.
    pub(crate) fn set_names_internet(&mut self, names_internet: bool) {
        if mem::replace(&mut self.names_internet, names_internet) && !names_internet {
            self.period.hide_internet();
        }
    }

    pub(crate) const fn has_losses(&self) -> bool {
        self.period.has_losses
    }

    /// Notes that connections of the current period may be missing.
    pub(crate) const fn lose(&mut self) {
        self.period.has_losses = true;
    }

    /// Returns true if [`Self::observe`] would count a connection, and so needs its source node.
    pub(crate) fn is_new(&self, sighting: Sighting, entry: &Entry) -> bool {
        // The kernel reuses an ID for the same addresses, after a last event that we may have lost.
        let is_known = (self.counted.connections.get(&entry.key()))
            .is_some_and(|known| sighting != Sighting::Created || known.awaits_event);
        !is_known && self.view.target(entry.source, entry.destination).is_some()
    }

    /// Counts what is new about an entry. `node` matters only if [`Self::is_new`] is true.
    pub(crate) fn observe(
        &mut self,
        sighting: Sighting,
        entry: &Entry,
        node: Option<u64>,
        now: Timestamp,
    ) {
        let is_new = self.is_new(sighting, entry);
        if is_new {
            self.remember(entry, node, Bytes::default());
        }
        let Some(connection) = self.counted.connections.get_mut(&entry.key()) else { return };
        let before = connection.bytes;
        let totals = entry.bytes.unwrap_or_default();
        connection.bytes = Bytes(totals.0.max(before.0), totals.1.max(before.1));
        connection.absences = 0;
        connection.awaits_event &= sighting == Sighting::Listed;
        connection.is_named = connection.is_named
            || self.view.target(entry.source, entry.destination) == Some(Target::Named);
        let Connection { node, bytes, is_named, .. } = *connection;
        if sighting == Sighting::Destroyed {
            self.counted.connections.remove(&entry.key());
        }
        // Without counters, an open connection has to count as active.
        let may_be_active = sighting == Sighting::Listed && entry.bytes.is_none();
        if is_new || bytes != before || may_be_active {
            let &Entry { source, destination: address, protocol, port, .. } = entry;
            let destination = Destination { address, protocol, port, is_internet: !is_named };
            let destination = (is_named || self.names_internet).then_some(destination);
            let added = Bytes(bytes.0 - before.0, bytes.1 - before.1);
            self.add(FlowKey { source, node, destination }, is_new.into(), added, now);
        }
    }

    /// Remembers a connection from before the logs were on, so that only its later bytes count.
    pub(crate) fn adopt(&mut self, entry: &Entry, node: Option<u64>) {
        if self.is_new(Sighting::Listed, entry) {
            self.remember(entry, node, entry.bytes.unwrap_or_default());
        }
    }

    fn remember(&mut self, entry: &Entry, node: Option<u64>, bytes: Bytes) {
        if self.connection_count() >= CONNECTIONS_MAX {
            return self.lose();
        }
        let connection =
            Connection { node, bytes, is_named: false, awaits_event: true, absences: 0 };
        self.counted.connections.insert(entry.key(), connection);
    }

    /// Forgets the connections that have ended without an event. To be called after each dump.
    pub(crate) fn end_dump(&mut self) {
        self.counted.connections.retain(|_, connection| {
            connection.absences += 1;
            connection.absences <= ABSENCES_MAX
        });
    }

    /// Counts the traffic of each peer since the previous call.
    pub(crate) fn observe_peers(&mut self, peers: &[Peer], now: Timestamp) {
        let totals = peers.iter().map(|peer| (peer.node, peer.bytes)).collect();
        let Some(previous) = self.counted.peers.replace(totals) else { return };
        for &Peer { node, address, bytes } in peers {
            let before = (previous.get(&node).copied())
                // A lower total follows a reset.
                .filter(|before| before.0 <= bytes.0 && before.1 <= bytes.1)
                .unwrap_or_default();
            if bytes != before {
                let key = FlowKey { source: address, node: Some(node), destination: None };
                self.add(key, 0, Bytes(bytes.0 - before.0, bytes.1 - before.1), now);
            }
        }
    }

    fn add(&mut self, key: FlowKey, connections: u64, bytes: Bytes, now: Timestamp) {
        if !self.period.has_room_for(&key) {
            self.end_period(now);
        }
        self.period.add(key, connections, bytes, now);
    }

    /// Ends the period at `before` and starts the next at `after`, for a step of the clock.
    pub(crate) fn skip(&mut self, before: Timestamp, after: Timestamp) {
        self.end_period(before);
        self.period.from = after;
    }

    /// Ends the period, and returns all reports since the previous call, the oldest first.
    pub(crate) fn close(&mut self, now: Timestamp) -> Vec<Report> {
        self.end_period(now);
        mem::take(&mut self.ready)
    }

    fn end_period(&mut self, now: Timestamp) {
        let report = self.period.report(now);
        self.period = Period::new(report.until, &self.view);
        self.ready.push(report);
    }
}
