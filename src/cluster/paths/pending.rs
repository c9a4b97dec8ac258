//! Newest uncommitted report of each node.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_state::{Node, PathReport, Paths, PathsVersion, State};
use hydrascale_types::NodeId;
use tokio::time::Instant;

/// Maximum number of reports and their endpoints in one batch: a few hundred nodes, and at most
/// about 200 kB.
const BATCH_ITEMS_MAX: usize = 2048;
/// Number of reports beyond the number of nodes. A lagging replica gets reports of nodes whose
/// registration it has not applied.
const UNKNOWN_NODES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Pending(BTreeMap<NodeId, Entry>);

struct Entry {
    report: Arc<PathReport>,
    /// Time from which this replica proposes the report.
    due: Instant,
}

impl Pending {
    pub(super) fn reports(&self) -> impl Iterator<Item = &Arc<PathReport>> {
        self.0.values().map(|entry| &entry.report)
    }

    /// Returns the node's report if it applies in this state.
    pub(super) fn valid(&self, state: &State, node: NodeId) -> Option<&PathReport> {
        let report = &*self.0.get(&node)?.report;
        report.target(state).map(|_| report)
    }

    /// Returns the newest paths of a node, whether committed or not.
    pub(super) fn paths(&self, state: &State, node: &Node) -> Paths {
        let stored = Paths::of(node);
        self.valid(state, node.id).map(|report| report.paths.or(&stored)).unwrap_or(stored)
    }

    /// Returns the greatest known version of a node's paths.
    pub(super) fn version(&self, node: &Node) -> PathsVersion {
        let pending = self.0.get(&node.id).map(|entry| entry.report.version);
        pending.unwrap_or_default().max(node.paths_version)
    }

    pub(super) fn has_room(&self, state: &State, node: NodeId) -> bool {
        state.node(node).is_some() || self.0.len() < state.node_count() + UNKNOWN_NODES_MAX
    }

    /// Adds a report; returns false if it is not the newest one.
    pub(super) fn insert(&mut self, state: &State, report: &Arc<PathReport>, due: Instant) -> bool {
        let current = self.0.get(&report.node_id).filter(|entry| !entry.report.is_outdated(state));
        let is_newest = !report.is_outdated(state)
            && current.is_none_or(|entry| entry.report.version < report.version);
        if is_newest {
            // A node that keeps reporting keeps its place in the queue.
            let same_source = current.filter(|entry| entry.report.replica == report.replica);
            let due = same_source.map_or(due, |entry| entry.due);
            self.0.insert(report.node_id, Entry { report: Arc::clone(report), due });
        }
        is_newest
    }

    /// Returns the oldest reports that are due.
    pub(super) fn batch(&self, now: Instant) -> Vec<Arc<PathReport>> {
        let mut due: Vec<_> = self.0.values().filter(|entry| entry.due <= now).collect();
        due.sort_by_key(|entry| entry.due);
        let mut items = 0;
        let fitting = due.into_iter().take_while(|entry| {
            items += 1 + entry.report.paths.endpoints.as_ref().map_or(0, |list| list.len());
            items <= BATCH_ITEMS_MAX
        });
        fitting.map(|entry| Arc::clone(&entry.report)).collect()
    }

    /// Removes a report that the log has stored or skipped. A newer report of its node is due at
    /// `next`. Returns true if netmaps may contain paths that were not stored.
    pub(super) fn finish(&mut self, state: &State, report: &PathReport, next: Instant) -> bool {
        match self.0.get_mut(&report.node_id) {
            Some(entry) if *entry.report == *report => {
                self.0.remove(&report.node_id);
                !is_stored(state, report)
            }
            Some(entry) => {
                entry.due = next;
                false
            }
            None => false,
        }
    }

    /// Removes outdated reports. Returns true if netmaps may contain paths that were not stored.
    pub(super) fn prune(&mut self, state: &State) -> bool {
        let mut has_withdrawn = false;
        self.0.retain(|_, entry| {
            let is_outdated = entry.report.is_outdated(state);
            has_withdrawn |= is_outdated && !is_stored(state, &entry.report);
            !is_outdated
        });
        has_withdrawn
    }
}

fn is_stored(state: &State, report: &PathReport) -> bool {
    state.node(report.node_id).is_some_and(|node| !report.paths.changes(&Paths::of(node)))
}
