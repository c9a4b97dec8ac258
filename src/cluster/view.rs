//! Published state of one tailnet, and its changes. A reader has no way from here to another tailnet.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_state::{Change, State};
use parking_lot::Mutex;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::sleep;

use crate::proposals::log_share::LogShare;

/// Number of applied batches that a slow subscriber may lag before it must start again from the
/// full state: a few seconds of a registration storm.
pub(super) const CHANGES_KEPT: usize = 1024;

/// Interval at which subscribers get routine changes while these keep coming. A delivery wakes a
/// dozen tasks on three runtimes, and map streams batch such changes for longer anyway.
const ROUTINE_INTERVAL: Duration = Duration::from_millis(20);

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

    fn followed_by(self, later: Self) -> Self {
        match (self, later) {
            (Self::Change(mut change), Self::Change(later)) => {
                change.merge(later);
                Self::Change(change)
            }
            (Self::Reset, _) | (_, Self::Reset) => Self::Reset,
        }
    }
}

/// Newest state of a tailnet on this replica, and the shares that all of its handles have together.
pub(super) struct View {
    published: ArcSwap<Published>,
    changes: broadcast::Sender<Arc<Applied>>,
    routine: Mutex<Routine>,
    /// Notified when `routine` leaves [`Routine::Quiet`].
    routine_began: Notify,
    /// Index up to which all tailnets are published.
    pub(super) applied: watch::Receiver<u64>,
    pub(super) cpu: CpuShare,
    pub(super) log_share: Arc<LogShare>,
}

/// Delivery of routine changes.
#[derive(Default)]
enum Routine {
    /// Each is sent at once, because no task would send it later.
    #[default]
    Unmerged,
    /// The next one is sent at once.
    Quiet,
    /// They wait for the end of the interval.
    Merging(Option<Box<Applied>>),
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
            routine: Mutex::default(),
            routine_began: Notify::new(),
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
            self.deliver(Applied { index, change, state });
        }
    }

    fn deliver(&self, mut applied: Applied) {
        let is_routine =
            matches!(&applied.change, AppliedChange::Change(change) if change.is_routine());
        let mut routine = self.routine.lock();
        match &mut *routine {
            Routine::Merging(waiting) => {
                if let Some(earlier) = waiting.take() {
                    applied.change = earlier.change.followed_by(applied.change);
                }
                if is_routine {
                    *waiting = Some(Box::new(applied));
                    return;
                }
            }
            Routine::Quiet if is_routine => {
                *routine = Routine::Merging(None);
                self.routine_began.notify_one();
            }
            Routine::Quiet | Routine::Unmerged => {}
        }
        self.send(applied);
    }

    fn send(&self, applied: Applied) {
        // Without receivers the send fails, which is fine: no map stream is open yet.
        let _ = self.changes.send(Arc::new(applied));
    }

    /// Merges the routine changes that follow each other closely. Never returns.
    pub(super) async fn merge_routine_changes(self: Arc<Self>) {
        *self.routine.lock() = Routine::Quiet;
        loop {
            self.routine_began.notified().await;
            loop {
                sleep(ROUTINE_INTERVAL).await;
                let mut routine = self.routine.lock();
                let Routine::Merging(Some(waiting)) =
                    std::mem::replace(&mut *routine, Routine::Quiet)
                else {
                    break;
                };
                *routine = Routine::Merging(None);
                self.send(*waiting);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::NodeChange;
    use hydrascale_types::NodeId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_routine_changes_that_follow_each_other_closely_wait() {
        let view = Arc::new(View::new(Arc::default(), watch::channel(0).1));
        let mut changes = view.subscribe();
        tokio::spawn(Arc::clone(&view).merge_routine_changes());
        tokio::task::yield_now().await;
        let publish = |index, removed| {
            let nodes =
                [(NodeId(index), NodeChange { removed, hostinfo: true, ..NodeChange::default() })]
                    .into();
            view.publish(
                index,
                Arc::default(),
                AppliedChange::of(Change { nodes, ..Change::default() }, false),
            );
        };
        let mut received = || {
            let applied = changes.try_recv().ok()?;
            let AppliedChange::Change(change) = &applied.change else { panic!("a reset") };
            Some((applied.index, change.nodes.len()))
        };
        (1..=3).for_each(|index| publish(index, false));
        assert_eq!([received(), received()], [Some((1, 1)), None]);
        assert_eq!(view.changed().0, 3, "readers see each change at once");
        sleep(ROUTINE_INTERVAL * 3 / 2).await;
        assert_eq!(received(), Some((3, 2)));
        publish(4, false);
        publish(5, true);
        assert_eq!(received(), Some((5, 2)), "a removal does not wait");
        sleep(ROUTINE_INTERVAL).await;
        publish(6, false);
        assert_eq!([received(), received()], [Some((6, 1)), None]);
    }
}
