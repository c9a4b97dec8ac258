//! Authenticates and authorises the requests of other replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use tonic::{Request, Status};

use super::{AddressBook, Envelope, Incarnations, Refusal};
use crate::Levels;
use crate::counters::Counters;
use crate::log::starts::Progress;
use crate::trust::tls::PeerName;

/// Replicas that were removed and have left the membership, as known to this replica.
pub(crate) type RemovedReplicas = Arc<ArcSwap<BTreeSet<u64>>>;

/// Identity of the peer of a connection, from its certificate.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerInfo {
    name: Option<Arc<PeerName>>,
}

impl PeerInfo {
    /// Returns the identity of a certificate for `name`.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn certified(name: PeerName) -> Self {
        Self { name: Some(Arc::new(name)) }
    }

    /// Reads the identity from a certificate, if there is one.
    pub(crate) fn of(certificate: Option<&CertificateDer<'_>>) -> Self {
        Self {
            name: certificate.and_then(|certificate| PeerName::of(certificate).ok()).map(Arc::new),
        }
    }

    /// Returns the replica in the certificate; `None` without a certificate.
    pub(crate) fn name(&self) -> Option<&PeerName> {
        self.name.as_deref()
    }
}

/// Checks the certificate and the envelope of every request before consensus receives it.
pub(crate) struct Guard {
    own: PeerName,
    removed_replicas: RemovedReplicas,
    addresses: AddressBook,
    incarnations: Incarnations,
    counters: Arc<Counters>,
    levels: Levels,
    last_admitted: Mutex<BTreeMap<u64, Admitted>>,
}

/// Origin of an admitted request.
struct Admitted {
    start: Progress,
    /// Name in the [`PeerInfo`] of the connection, which is dropped with the connection.
    connection: Weak<PeerName>,
}

/// An authenticated replica of this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    /// Id of the replica.
    pub(crate) replica_id: u64,
}

impl Guard {
    /// Creates a guard for the replica `own`.
    pub(crate) fn new(
        own: PeerName,
        removed_replicas: RemovedReplicas,
        addresses: AddressBook,
        incarnations: Incarnations,
        counters: Arc<Counters>,
        levels: Levels,
    ) -> Self {
        let last_admitted = Mutex::default();
        Self { own, removed_replicas, addresses, incarnations, counters, levels, last_admitted }
    }

    /// Accepts or rejects a request.
    ///
    /// # Errors
    /// FAILED_PRECONDITION with the reason.
    pub(crate) fn admit<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let peer = request.extensions().get::<PeerInfo>().and_then(|info| info.name.as_ref());
        let certified = peer.map(|name| &**name);
        let checked = Envelope::read(request.metadata()).and_then(|envelope| {
            let caller = self.check(certified, &envelope)?;
            self.addresses.set_reported(caller.replica_id, &envelope.from_addr);
            let connection = peer.map(Arc::downgrade).unwrap_or_default();
            let admitted = Admitted { start: envelope.progress, connection };
            self.last_admitted.lock().insert(caller.replica_id, admitted);
            Ok(caller)
        });
        checked.map_err(|refusal| {
            // The first request of every start gets `OtherStart`. The other two are logged once.
            if !matches!(refusal, Refusal::OtherStart | Refusal::WentBack | Refusal::Disputed) {
                self.counters.requests_refused.add_one();
                tracing::warn!(
                    replica.id = certified.map(|name| name.replica_id),
                    reason = %refusal,
                    "replica request rejected"
                );
            }
            refusal.into_status()
        })
    }

    fn check(&self, certified: Option<&PeerName>, envelope: &Envelope) -> Result<Caller, Refusal> {
        let certified = certified.ok_or(Refusal::NoCertificate)?;
        for theirs in [&certified.cluster_id, &envelope.cluster_id] {
            if *theirs != self.own.cluster_id {
                let ours = self.own.cluster_id.clone();
                return Err(Refusal::WrongCluster { ours, theirs: theirs.clone() });
            }
        }
        let replica_id = certified.replica_id;
        if replica_id != envelope.from {
            return Err(Refusal::WrongSender { certified: replica_id, claimed: envelope.from });
        }
        if envelope.to != self.own.replica_id {
            let ours = self.own.replica_id;
            return Err(Refusal::WrongAddressee { ours, meant: envelope.to });
        }
        if replica_id == self.own.replica_id {
            return Err(Refusal::OwnCall);
        }
        if !self.levels.includes(envelope.level) {
            return Err(Refusal::Level { level: envelope.level, supported: self.levels });
        }
        self.check_history(envelope).map(|()| Caller { replica_id })
    }

    /// The last two refusals can stop the sender, so a replica that may be a copy never gives them.
    fn check_history(&self, envelope: &Envelope) -> Result<(), Refusal> {
        let &Envelope { from, progress, checked, .. } = envelope;
        if self.incarnations.went_back() {
            return Err(Refusal::WentBack);
        }
        if !self.incarnations.check_request(envelope) {
            return Err(Refusal::Disputed);
        }
        if self.removed_replicas.load().contains(&from) {
            return Err(Refusal::Removed { replica: from });
        }
        let continued = checked.filter(|_| !self.may_be_running(from));
        if self.incarnations.admit(from, progress, continued) {
            return Ok(());
        }
        if continued != checked {
            self.incarnations.disputes().note_copy();
        }
        Err(Refusal::OtherStart)
    }

    /// Returns true if the accepted start of `replica` has a connection, or may be about to open
    /// its first. The copy of an idle replica lacks nothing, so only this keeps it from taking the
    /// place of the original.
    fn may_be_running(&self, replica: u64) -> bool {
        let accepted = self.incarnations.seen(replica);
        match self.last_admitted.lock().get(&replica) {
            Some(last) => {
                last.connection.strong_count() > 0
                    && accepted.is_some_and(|known| known.is_same_start(last.start))
            }
            None => self.incarnations.may_reconnect(replica),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fatal_slot::FatalSlot;
    use crate::log::starts::Starts;

    const LEVELS: Levels = Levels { min: 1, max: 2 };

    #[test]
    fn only_requests_that_match_their_certificate_and_receiver_are_admitted() {
        let guard = guard(&[]);
        let name = PeerName::new("c", 2);
        assert_eq!(guard.check(Some(&name), &envelope()), Ok(Caller { replica_id: 2 }));
        let refused =
            |name: Option<&PeerName>, envelope: &Envelope| guard.check(name, envelope).unwrap_err();
        assert_eq!(refused(None, &envelope()), Refusal::NoCertificate);
        let foreign = PeerName::new("d", 2);
        assert!(matches!(refused(Some(&foreign), &envelope()), Refusal::WrongCluster { .. }));
        let other_cluster = Envelope { cluster_id: "d".to_owned(), ..envelope() };
        assert!(matches!(refused(Some(&name), &other_cluster), Refusal::WrongCluster { .. }));
        let pretender = Envelope { from: 3, ..envelope() };
        let wrong_sender = Refusal::WrongSender { certified: 2, claimed: 3 };
        assert_eq!(refused(Some(&name), &pretender), wrong_sender);
        let misdirected = Envelope { to: 3, ..envelope() };
        let wrong_addressee = Refusal::WrongAddressee { ours: 1, meant: 3 };
        assert_eq!(refused(Some(&name), &misdirected), wrong_addressee);
        let newer = Envelope { level: 3, ..envelope() };
        assert_eq!(refused(Some(&name), &newer), Refusal::Level { level: 3, supported: LEVELS });
        let own = Envelope { from: 1, ..envelope() };
        assert_eq!(refused(Some(&PeerName::new("c", 1)), &own), Refusal::OwnCall);
    }

    #[test]
    fn only_the_latest_start_that_has_checked_its_history_is_accepted() {
        let guard = guard(&[]);
        let name = PeerName::new("c", 2);
        let check = |progress: &str, checked: &str| {
            let envelope = Envelope {
                progress: progress.parse().unwrap(),
                checked: checked.parse().ok(),
                ..envelope()
            };
            guard.check(Some(&name), &envelope).map(drop)
        };
        assert_eq!(check("5.1.10", ""), Ok(()));
        assert_eq!(check("6.2.20", ""), Err(Refusal::OtherStart));
        assert_eq!(check("5.1.11", ""), Ok(()), "a copy does not displace it");
        assert_eq!(check("6.2.20", "5.1.10"), Err(Refusal::OtherStart));
        assert_eq!(check("6.2.20", "5.1.11"), Ok(()));
        assert_eq!(check("5.1.12", "6.2.20"), Err(Refusal::OtherStart));
    }

    #[test]
    fn an_exact_copy_does_not_displace_a_replica_that_is_connected() {
        let guard = guard(&[]);
        let admits = |connection: &PeerInfo, progress: &str| {
            let mut request = Request::new(());
            request.extensions_mut().insert(connection.clone());
            let checked = "5.1.10".parse().ok();
            let sent = Envelope { progress: progress.parse().unwrap(), checked, ..envelope() };
            sent.write(request.metadata_mut());
            guard.admit(&request).is_ok()
        };
        let original = PeerInfo::certified(PeerName::new("c", 2));
        let copy = PeerInfo::certified(PeerName::new("c", 2));
        assert!(admits(&original, "5.1.10"));
        assert!(!guard.incarnations.disputes().has_met_copy());
        assert!(!admits(&copy, "6.2.20"));
        assert!(guard.incarnations.disputes().has_met_copy());
        assert!(admits(&original, "5.1.10"));
        drop(original);
        assert!(admits(&copy, "6.2.20"));
    }

    #[test]
    fn an_exact_copy_that_calls_a_restarted_replica_first_does_not_displace_the_original() {
        let original = "5.1.10".parse().unwrap();
        let starts = Starts::default();
        starts.observe(2, original, |_| true);
        let incarnations = Incarnations::new(1, Arc::new(starts), FatalSlot::new());
        let guard = Guard { incarnations, ..guard(&[]) };
        let progress = "6.2.20".parse().unwrap();
        let sent = Envelope { progress, checked: Some(original), ..envelope() };
        assert_eq!(guard.check_history(&sent), Err(Refusal::OtherStart));
        guard.incarnations.note_failed_call(2, Some(original));
        assert_eq!(guard.check_history(&sent), Err(Refusal::OtherStart));
        guard.incarnations.note_failed_call(2, None);
        assert_eq!(guard.check_history(&sent), Ok(()), "a replica that has moved is refused");
    }

    #[test]
    fn a_removed_replica_is_told_so() {
        let guard = guard(&[2]);
        let name = PeerName::new("c", 2);
        let removed = Refusal::Removed { replica: 2 };
        assert_eq!(guard.check(Some(&name), &envelope()), Err(removed));
    }

    fn guard(removed_replicas: &[u64]) -> Guard {
        let removed_replicas =
            Arc::new(ArcSwap::from_pointee(removed_replicas.iter().copied().collect()));
        Guard::new(
            PeerName::new("c", 1),
            removed_replicas,
            AddressBook::default(),
            Incarnations::new(1, Arc::default(), FatalSlot::new()),
            Arc::default(),
            LEVELS,
        )
    }

    fn envelope() -> Envelope {
        Envelope {
            cluster_id: "c".to_owned(),
            from: 2,
            to: 1,
            progress: Default::default(),
            seen: None,
            checked: None,
            level: 1,
            from_addr: "b:1".to_owned(),
        }
    }
}
