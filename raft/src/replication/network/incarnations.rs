//! Checks in every message that neither its sender nor its receiver has a data directory that went
//! back in time ([`Starts`]).
//!
//! Each message contains the progress of its sender, and the progress that the sender has seen of
//! the receiver. The receiver checks the latter against the history of its directory. A new start
//! of a replica is accepted once it has passed that check: if it responds to a request, or if its
//! request repeats the progress that it has checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hydrascale_runtime::chain;
use parking_lot::Mutex;

use crate::fatal_slot::FatalSlot;
use crate::log::starts::{Progress, Starts};
use crate::{Fatal, ReplicaId};

/// Progress of this replica and of the others. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Incarnations(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    own: u64,
    starts: Arc<Starts>,
    fatal: FatalSlot,
    went_back: AtomicBool,
    /// Progress that each other replica has seen of this one, and that this one has reached.
    checked: Mutex<BTreeMap<u64, Progress>>,
    /// Replicas whose last message came from a start that was not accepted.
    rejected: Mutex<BTreeSet<u64>>,
}

impl Incarnations {
    /// Creates the checks of the replica `own`, which reports to `fatal` if its directory went
    /// back.
    pub(crate) fn new(own: u64, starts: Arc<Starts>, fatal: FatalSlot) -> Self {
        Self(Arc::new(Inner {
            own,
            starts,
            fatal,
            went_back: AtomicBool::new(false),
            checked: Mutex::default(),
            rejected: Mutex::default(),
        }))
    }

    /// Returns the progress of this replica.
    pub(crate) fn own(&self) -> Progress {
        self.0.starts.progress()
    }

    /// Returns the furthest progress seen of `replica`.
    pub(crate) fn seen(&self, replica: u64) -> Option<Progress> {
        self.0.starts.seen(replica)
    }

    /// Returns the last progress from `replica` that passed [`Self::check_own`].
    pub(crate) fn checked(&self, replica: u64) -> Option<Progress> {
        self.0.checked.lock().get(&replica).copied()
    }

    /// Checks the progress that `witness` has seen of this replica. Returns false if this replica's
    /// directory went back in time, according to this witness or an earlier one.
    pub(crate) fn check_own(&self, witness: u64, seen: Option<Progress>) -> bool {
        match seen {
            Some(seen) if !self.0.starts.has_reached(seen) => self.refuse_own(),
            Some(seen) => drop(self.0.checked.lock().insert(witness, seen)),
            None => {}
        }
        !self.went_back()
    }

    /// Returns true if this replica's directory went back in time: it must not acknowledge
    /// anything.
    pub(crate) fn went_back(&self) -> bool {
        self.0.went_back.load(Ordering::SeqCst)
    }

    /// Stores that this replica's directory went back in time, and stops the replica. Blocks for
    /// one sync of the disk, so that no restart can come before the record.
    pub(crate) fn refuse_own(&self) {
        if self.0.went_back.swap(true, Ordering::SeqCst) {
            return;
        }
        let replica = ReplicaId(self.0.own);
        let fatal = Fatal::WentBack { replica };
        if let Err(error) = self.0.starts.refuse(&fatal.to_string()) {
            let error = chain(&error);
            tracing::error!(error, "cannot store the refusal of the data directory");
        }
        self.0.fatal.report(fatal);
    }

    /// Records the progress in a request, whose sender has `checked` that progress. Returns false
    /// if the sender's start is not accepted.
    pub(crate) fn admit(&self, from: u64, progress: Progress, checked: Option<Progress>) -> bool {
        let continues = |known| checked == Some(known);
        let is_accepted = self.0.starts.observe(from, progress, continues);
        match progress.incarnation {
            // A request of `cluster recover` says nothing about the directory.
            0 => is_accepted,
            _ => self.note(from, is_accepted),
        }
    }

    /// Records the progress in a successful response. Returns false if a later start is known.
    pub(crate) fn observe(&self, from: u64, progress: Progress) -> bool {
        self.note(from, self.0.starts.observe(from, progress, |_| true))
    }

    /// Records if the start of `replica` that sent a message was accepted, and returns that.
    pub(crate) fn note(&self, replica: u64, is_accepted: bool) -> bool {
        let mut rejected = self.0.rejected.lock();
        match is_accepted {
            true => rejected.remove(&replica),
            false => rejected.insert(replica),
        };
        is_accepted
    }

    /// Returns true if the last message of `replica` came from a start that was not accepted. After
    /// a normal restart that lasts for one round trip.
    pub(crate) fn is_rejected(&self, replica: u64) -> bool {
        self.0.rejected.lock().contains(&replica)
    }

    /// Deletes the entries of removed replicas.
    pub(crate) fn forget(&self, removed: &BTreeSet<u64>) {
        self.0.starts.forget(removed);
        self.0.checked.lock().retain(|id, _| !removed.contains(id));
        self.0.rejected.lock().retain(|id| !removed.contains(id));
    }
}
