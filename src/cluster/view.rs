//! Published state of one tailnet, and its changes. A reader has no way from here to another tailnet.

use std::sync::Arc;

use arc_swap::ArcSwap;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_state::{Change, State};
use tokio::sync::{broadcast, watch};

use crate::proposals::log_share::LogShare;

/// Number of applied batches that a slow subscriber may lag before it must start again from the
/// full state: a few seconds of a registration storm.
pub(super) const CHANGES_KEPT: usize = 1024;

/// Newly published state and its difference from the previous one.
#[derive(Debug)]
pub struct Applied {
    /// Log index up to which [`Self::state`] is applied.
    pub index: u64,
    /// Difference from the previously published state.
    pub change: AppliedChange,
    /// The state as of `index`.
    pub state: Arc<State>,
}

/// Difference between two published states.
#[derive(Debug)]
pub enum AppliedChange {
    /// These parts changed.
    Change(Change),
    /// Anything may have changed: a snapshot was installed, or the tailnet was removed or restored.
    Reset,
}

impl AppliedChange {
    /// Returns `None` if readers see no difference.
    pub(super) fn of(change: Change, is_reset: bool) -> Option<Self> {
        match is_reset {
            true => Some(Self::Reset),
            false => (!change.is_empty()).then_some(Self::Change(change)),
        }
    }
}

/// Newest state of a tailnet on this replica, and the shares that all of its handles have together.
pub(super) struct View {
    published: ArcSwap<Published>,
    changes: broadcast::Sender<Arc<Applied>>,
    /// Index up to which all tailnets are published.
    pub(super) applied: watch::Receiver<u64>,
    pub(super) cpu: CpuShare,
    pub(super) log_share: Arc<LogShare>,
}

struct Published {
    index: u64,
    /// Index of the last entry that changed the state, or at which the view was created.
    changed: u64,
    state: Arc<State>,
}

impl View {
    pub(super) fn new(state: Arc<State>, applied: watch::Receiver<u64>) -> Self {
        let index = *applied.borrow();
        Self {
            cpu: if state.is_first() { CpuShare::default() } else { CpuShare::limited() },
            log_share: Arc::new(LogShare::new(!state.is_first())),
            published: ArcSwap::from_pointee(Published { index, changed: index, state }),
            changes: broadcast::channel(CHANGES_KEPT).0,
            applied,
        }
    }

    pub(super) fn state(&self) -> Arc<State> {
        Arc::clone(&self.published.load().state)
    }

    /// Returns a log index at which the state is current.
    pub(super) fn applied_index(&self) -> u64 {
        let of_all = *self.applied.borrow();
        of_all.max(self.published.load().index)
    }

    /// Returns the index of the last change, and the state. Subscribers receive the same index.
    pub(super) fn changed(&self) -> (u64, Arc<State>) {
        let published = self.published.load();
        (published.changed, Arc::clone(&published.state))
    }

    pub(super) fn subscribe(&self) -> broadcast::Receiver<Arc<Applied>> {
        self.changes.subscribe()
    }

    pub(super) fn publish(&self, index: u64, state: Arc<State>, change: Option<AppliedChange>) {
        let before = self.published.load().changed;
        self.published.store(Arc::new(Published {
            index,
            changed: if change.is_some() { index } else { before },
            state: Arc::clone(&state),
        }));
        if let Some(change) = change {
            // Without receivers the send fails, which is fine: no map stream is open yet.
            let _ = self.changes.send(Arc::new(Applied { index, change, state }));
        }
    }
}
