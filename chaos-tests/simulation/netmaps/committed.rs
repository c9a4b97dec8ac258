//! Committed states, and the netmaps that they give.

use std::collections::BTreeMap;
use std::iter;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_netmap::NetmapInput;
use hydrascale_state::{PathReport, Paths, PathsVersion, State};
use hydrascale_types::{RegionId, ReplicaId, Timestamp};
use parking_lot::Mutex;

use super::CLIENTS;
use super::netmap::{Netmap, Viewer};
use crate::cluster::{Replicas, world};

/// Number of netmap inputs that are kept: several clients ask for the same recent states.
const INPUTS_KEPT: usize = 64;

/// View of the ledger.
pub(super) struct Committed {
    replicas: Arc<Replicas>,
    /// Computed from their state alone, whereas a replica derives each from the previous one.
    inputs: Mutex<BTreeMap<u64, Arc<NetmapInput>>>,
}

impl Committed {
    pub(super) fn new(replicas: Arc<Replicas>) -> Self {
        Self { replicas, inputs: Mutex::default() }
    }

    pub(super) fn newest(&self) -> (u64, Arc<State>) {
        self.replicas.ledger.lock().newest()
    }

    /// Returns the states that a replica has while its applied index is in `range`, the newest first.
    pub(super) fn between(&self, range: RangeInclusive<u64>) -> Vec<(u64, Arc<State>)> {
        let ledger = self.replicas.ledger.lock();
        let mut states = Vec::new();
        for (index, state) in ledger.states().rev() {
            if index <= *range.end() {
                states.push((index, Arc::clone(state)));
            }
            if index <= *range.start() {
                break;
            }
        }
        states
    }

    /// Returns all states, each with the time at which the first replica applied it.
    pub(super) fn timeline(&self) -> Vec<(Duration, Arc<State>)> {
        let ledger = self.replicas.ledger.lock();
        let states = ledger.states();
        let timed = states.map(|(index, state)| (ledger.applied_at(index), Arc::clone(state)));
        timed.collect()
    }

    /// Returns the full map of a viewer; `None` if the state lacks its node or its key.
    pub(super) fn netmap(&self, index: u64, state: &Arc<State>, viewer: Viewer) -> Option<Netmap> {
        let netmap = Netmap::of(&self.netmap_input(index, state), viewer, announced(state))?;
        if let Err(wrong) = netmap.check_access(state) {
            world::violation(format!("access: at index {index}, {wrong}"));
        }
        Some(netmap)
    }

    /// Returns the full maps that a replica with one of these states may send at `now`: first those of
    /// the states, and then those after each end of access on request, which it applies by its own clock.
    pub(super) fn netmaps(
        &self,
        states: &[(u64, Arc<State>)],
        viewer: Viewer,
        now: Timestamp,
    ) -> impl Iterator<Item = Option<Netmap>> {
        let after_next_end = move |state: &Arc<State>| {
            let end = state.next_access_change().filter(|at| *at <= now)?;
            state.without_expired_access(end).map(Arc::new)
        };
        let ended = states.iter().flat_map(move |(index, state)| {
            iter::successors(after_next_end(state), after_next_end).map(move |later| {
                let input = Arc::new(NetmapInput::of(*index, later));
                Netmap::of(&input, viewer, announced(state))
            })
        });
        let committed = states.iter().map(move |(index, state)| self.netmap(*index, state, viewer));
        committed.chain(ended)
    }

    /// Returns the full maps of these states with a few consecutive reports of `homes` applied.
    /// Replicas use a home relay before it is committed, and regional routing chooses routers by it.
    pub(super) fn regional_netmaps(
        states: &[(u64, Arc<State>)],
        viewer: Viewer,
        homes: &[(Viewer, RegionId)],
    ) -> impl Iterator<Item = Option<Netmap>> {
        let regional = states.iter().filter(|(_, state)| state.routes_regionally());
        regional.flat_map(move |(index, state)| {
            (1..=CLIENTS).flat_map(|count| homes.windows(count)).map(move |pending| {
                let input = NetmapInput::of(*index, Arc::new(with_homes(state, pending)));
                Netmap::of(&Arc::new(input), viewer, announced(state))
            })
        })
    }

    fn netmap_input(&self, index: u64, state: &Arc<State>) -> Arc<NetmapInput> {
        let mut inputs = self.inputs.lock();
        if inputs.len() > INPUTS_KEPT {
            inputs.pop_first();
        }
        let compute = || Arc::new(NetmapInput::of(index, Arc::clone(state)));
        Arc::clone(inputs.entry(index).or_insert_with(compute))
    }
}

/// Returns the state with other home relays. A later report of a node replaces an earlier one.
fn with_homes(state: &State, homes: &[(Viewer, RegionId)]) -> State {
    let reports = homes.iter().zip(0..).map(|((node, home), counter)| {
        Arc::new(PathReport {
            node_id: node.id,
            node_key: node.node_key,
            replica: ReplicaId(0),
            incarnation: 0,
            version: PathsVersion { index: u64::MAX, counter },
            paths: Paths { home_derp: Some(*home), ..Paths::default() },
        })
    });
    state.with_paths(&Vec::from_iter(reports), announced(state))
}

/// Returns the time up to which the state has applied expiries.
pub(super) fn announced(state: &State) -> Timestamp {
    state.effective_now(Timestamp::default())
}
