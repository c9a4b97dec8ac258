//! Checks in every message that neither its sender nor its receiver has a data directory that went
//! back in time ([`Starts`]).
//!
//! Each message contains the progress of its sender, and the progress that the sender has seen of
//! the receiver. The receiver checks the latter against the history of its directory. A new start
//! of a replica is accepted once it has passed that check: if it responds to a request, or if its
//! request repeats the progress that it has checked.
//!
//! A failed check shows that two histories exist, but not which one is the copy. So it only rejects
//! the message. [`Incarnations::check_refusal`] has the one case in which the replica stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hydrascale_runtime::chain;
use parking_lot::Mutex;

use super::Envelope;
use super::disputes::Disputes;
use crate::fatal_slot::FatalSlot;
use crate::log::starts::{Progress, Starts};
use crate::timing::{is_within, now};
use crate::{Fatal, ReplicaId};

/// Time within which running replicas connect to one that has restarted, also over a long link.
const RECONNECT_WITHIN: Duration = Duration::from_secs(10);

/// Progress of this replica and of the others. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Incarnations(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    own: u64,
    starts: Arc<Starts>,
    fatal: FatalSlot,
    went_back: AtomicBool,
    /// True once this start has followed a leader or has led a quorum.
    is_established: AtomicBool,
    disputes: Disputes,
    /// Progress that each other replica has seen of this one, and that this one has reached.
    checked: Mutex<BTreeMap<u64, Progress>>,
    /// Replicas whose last start has shown that its directory went back in time.
    rejected: Mutex<BTreeSet<u64>>,
    /// Start of each replica that its accepted start has replaced. Its messages can arrive late.
    replaced: Mutex<BTreeMap<u64, Progress>>,
    started_at: Instant,
    /// Replicas that an earlier start has seen, and that no call has found missing or restarted.
    presumed_running: Mutex<BTreeSet<u64>>,
}

impl Incarnations {
    /// Creates the checks of the replica `own`, which reports to `fatal` if its directory went
    /// back.
    pub(crate) fn new(own: u64, starts: Arc<Starts>, fatal: FatalSlot) -> Self {
        Self(Arc::new(Inner {
            own,
            started_at: now(),
            presumed_running: Mutex::new(starts.seen_replicas()),
            starts,
            fatal,
            went_back: AtomicBool::new(false),
            is_established: AtomicBool::new(false),
            disputes: Disputes::default(),
            checked: Mutex::default(),
            rejected: Mutex::default(),
            replaced: Mutex::default(),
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

    /// Returns the disputes with other processes.
    pub(crate) fn disputes(&self) -> &Disputes {
        &self.0.disputes
    }

    /// Records that this start follows a leader or leads a quorum.
    pub(crate) fn establish(&self) {
        self.0.is_established.store(true, Ordering::SeqCst);
    }

    /// Returns true once [`Self::establish`] was called.
    pub(crate) fn is_established(&self) -> bool {
        self.0.is_established.load(Ordering::SeqCst)
    }

    /// Returns true if this replica must stay out of elections, because it may have lost votes.
    pub(crate) fn is_doubted(&self) -> bool {
        !self.is_established() && self.0.disputes.has_doubt()
    }

    /// Returns false if the sender of a request has seen another history of this replica.
    pub(crate) fn check_request(&self, envelope: &Envelope) -> bool {
        let from = envelope.from;
        let Err(claim) = self.check_own(from, envelope.seen) else {
            return true;
        };
        self.0.disputes.note_caller(from, &envelope.from_addr);
        let is_continued = |known: Progress| {
            known.is_same_start(envelope.progress) || envelope.checked == Some(known)
        };
        if !self.overrules(from, claim) && self.seen(from).is_some_and(is_continued) {
            self.0.disputes.note_doubt(from);
        }
        false
    }

    /// Returns false if the sender of a successful response has seen another history of this replica.
    pub(crate) fn check_response(&self, from: u64, seen: Option<Progress>) -> bool {
        let agrees = self.check_own(from, seen).is_ok();
        match agrees {
            true => self.0.disputes.settle(from),
            false => self.0.disputes.note_responder(from),
        }
        agrees
    }

    /// Like [`Self::check_response`], for a refusal. `is_witness` is true if the directory of the
    /// member contains all that this replica has seen of it, which a clone's does not. The claim of
    /// such a member stops this replica, unless a quorum has accepted it.
    pub(crate) fn check_refusal(
        &self,
        from: u64,
        seen: Option<Progress>,
        is_witness: bool,
    ) -> bool {
        let Err(claim) = self.check_own(from, seen) else {
            return true;
        };
        if !self.overrules(from, claim) && is_witness {
            self.refuse_own();
        } else {
            self.0.disputes.note_responder(from);
        }
        false
    }

    /// Returns the progress that `from` has seen as the error if this directory has not reached it.
    fn check_own(&self, from: u64, seen: Option<Progress>) -> Result<(), Progress> {
        let Some(seen) = seen else {
            return Ok(());
        };
        if !self.0.starts.has_reached(seen) {
            return Err(seen);
        }
        self.0.checked.lock().insert(from, seen);
        Ok(())
    }

    /// Returns true if a quorum has accepted this directory despite the claim, and records that for
    /// later starts.
    fn overrules(&self, from: u64, claim: Progress) -> bool {
        if self.is_established() {
            self.0.starts.overrule(from, claim);
        }
        self.0.starts.is_overruled(claim)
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
        self.judge(from, progress, |known| checked == Some(known))
    }

    /// Returns true if a start is accepted, and records whether it has shown that it went back.
    fn judge(
        &self,
        from: u64,
        progress: Progress,
        continues: impl FnOnce(Progress) -> bool,
    ) -> bool {
        // The lock keeps a concurrent message from replacing the known start meanwhile.
        let mut replaced = self.0.replaced.lock();
        let known = self.seen(from).filter(|known| !known.is_same_start(progress));
        let is_accepted = self.0.starts.observe(from, progress, continues);
        replaced.extend(known.filter(|_| is_accepted).map(|known| (from, known)));
        // The first request of every start is refused, which proves nothing unless it is behind.
        let is_behind = known.is_some_and(|known| {
            progress.incarnation <= known.incarnation || progress.synced < known.synced
        });
        let is_late = replaced.get(&from).is_some_and(|earlier| earlier.is_same_start(progress));
        // A request of `cluster recover` says nothing about the directory.
        if progress.incarnation != 0 && (is_accepted || is_behind && !is_late) {
            self.note(from, is_accepted);
        }
        is_accepted
    }

    /// Returns true if the accepted start of `replica` may be running, and has had no time to
    /// connect to this start.
    pub(crate) fn may_reconnect(&self, replica: u64) -> bool {
        is_within(Some(self.0.started_at), RECONNECT_WITHIN)
            && self.0.presumed_running.lock().contains(&replica)
    }

    /// Records a failed call to `replica`, with the progress of the process that responded, if any.
    pub(crate) fn note_failed_call(&self, replica: u64, responder: Option<Progress>) {
        let starts = responder.zip(self.seen(replica));
        if !starts.is_some_and(|(responder, accepted)| responder.is_same_start(accepted)) {
            self.0.presumed_running.lock().remove(&replica);
        }
    }

    /// Records the progress in a successful response. Returns false if a later start is known.
    pub(crate) fn observe(&self, from: u64, progress: Progress) -> bool {
        self.judge(from, progress, |_| true)
    }

    /// Records if the start of `replica` that sent a message was accepted.
    pub(crate) fn note(&self, replica: u64, is_accepted: bool) {
        let mut rejected = self.0.rejected.lock();
        match is_accepted {
            true => rejected.remove(&replica),
            false => rejected.insert(replica),
        };
    }

    /// Returns true if the last start of `replica` has shown that its directory went back in time.
    pub(crate) fn is_rejected(&self, replica: u64) -> bool {
        self.0.rejected.lock().contains(&replica)
    }

    /// Deletes the entries of removed replicas.
    pub(crate) fn forget(&self, removed: &BTreeSet<u64>) {
        self.0.starts.forget(removed);
        self.0.disputes.forget(removed);
        self.0.checked.lock().retain(|id, _| !removed.contains(id));
        self.0.replaced.lock().retain(|id, _| !removed.contains(id));
        self.0.rejected.lock().retain(|id| !removed.contains(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::engine::sim::SimEngine;
    use crate::log::engine::{Engine, WriteBatch};

    /// Progress of a start that replica 1 has never made.
    const CLAIM: Option<Progress> = Some(Progress { incarnation: 9, nonce: 9, synced: 9 });
    /// Progress that replica 1 has seen of replica 2.
    const KNOWN: Progress = Progress { incarnation: 1, nonce: 1, synced: 1 };

    #[test]
    fn a_witness_stops_a_starting_replica_and_a_clone_does_not() {
        let disk = disk();
        let own = start(&disk);
        assert!(!own.check_refusal(2, CLAIM, false));
        assert_eq!(own.0.fatal.reported(), None);
        assert!(!own.check_refusal(2, CLAIM, true));
        assert_eq!(own.0.fatal.reported(), Some(Fatal::WentBack { replica: ReplicaId(1) }));
    }

    #[test]
    fn a_claim_that_a_quorum_has_overruled_does_not_stop_the_next_start() {
        let disk = disk();
        let own = start(&disk);
        own.establish();
        own.check_refusal(2, CLAIM, true);
        assert!(!own.went_back());
        let mut batch = WriteBatch::new();
        own.0.starts.flush(&mut batch);
        disk.write(batch).unwrap();

        let next = start(&disk);
        next.check_refusal(2, CLAIM, true);
        next.check_refusal(3, CLAIM, true);
        assert!(!next.went_back());
        next.check_refusal(3, CLAIM.map(|claim| Progress { nonce: 8, ..claim }), true);
        assert!(next.went_back());
    }

    #[test]
    fn a_caller_only_suspends_the_vote_and_only_until_the_member_contradicts_it() {
        let disk = disk();
        let own = start(&disk);
        own.observe(2, KNOWN);
        assert!(!own.check_request(&request(None)));
        assert!(!own.is_doubted(), "a clone suspends the vote");
        own.check_request(&request(Some(KNOWN)));
        assert!(own.is_doubted() && !own.went_back());
        assert!(own.check_response(2, None));
        own.check_request(&request(Some(KNOWN)));
        assert!(!own.is_doubted());
    }

    #[test]
    fn only_a_start_that_is_behind_is_reported_as_rolled_back() {
        let is_reported = |incarnation, synced| {
            let disk = disk();
            let own = start(&disk);
            own.observe(2, Progress { incarnation: 5, nonce: 5, synced: 50 });
            assert!(!own.admit(2, Progress { incarnation, nonce: 6, synced }, None));
            own.is_rejected(2)
        };
        assert!(!is_reported(6, 53), "a normal restart");
        assert!(is_reported(5, 53) && is_reported(6, 40));
    }

    #[test]
    fn a_late_message_of_the_previous_start_is_refused_but_not_reported() {
        let disk = disk();
        let own = start(&disk);
        own.observe(2, KNOWN);
        own.observe(2, Progress { incarnation: 2, nonce: 2, synced: 2 });
        assert!(!own.admit(2, KNOWN, None) && !own.observe(2, KNOWN));
        assert!(!own.is_rejected(2));
        assert!(!own.observe(2, Progress { nonce: 7, ..KNOWN }) && own.is_rejected(2));
    }

    fn disk() -> Arc<dyn Engine> {
        Arc::new(SimEngine::default())
    }

    fn start(disk: &Arc<dyn Engine>) -> Incarnations {
        Incarnations::new(1, Arc::new(Starts::begin(disk, 0).unwrap()), FatalSlot::new())
    }

    fn request(checked: Option<Progress>) -> Envelope {
        Envelope {
            cluster_id: "c".to_owned(),
            from: 2,
            to: 1,
            progress: Progress { incarnation: 2, nonce: 2, synced: 2 },
            seen: CLAIM,
            checked,
            level: 1,
            from_addr: "b:1".to_owned(),
        }
    }
}
