//! Decides the next step of the bootstrap from the answers to the greetings. No IO, no clock.

use std::time::{Duration, Instant};

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1 as pb;

/// Result of greeting one address.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum GreetingResult {
    /// No answer that proves that there is no cluster at the address, and the reason.
    Unclear(String),
    /// A replica without a cluster.
    Waiting(pb::WaitingReplica),
    /// A cluster that accepts the replica.
    Invited(pb::Invitation),
    /// A cluster that rejects the replica.
    Refused(String),
}

/// Next step of the bootstrap.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// Join an existing cluster.
    Join(pb::Invitation),
    /// Stop: an existing cluster has no place for this replica.
    Stop(String),
    /// Send a claim to all other replicas.
    Claim,
    /// Create the cluster: all others accepted the claim.
    Create,
    /// Greet again later, for this reason.
    Wait(String),
}

/// Decides the next step of the replica `own` from the answers of all addresses.
///
/// An address that does not answer as a waiting replica may belong to a cluster: a single one
/// prevents this replica from creating one.
pub(super) fn next_step(own: &pb::UnjoinedReplica, answers: &[GreetingResult]) -> Step {
    if let Some(step) = known_cluster(answers) {
        return step;
    }
    let unclear: Vec<&str> = answers.iter().filter_map(unclear_reason).collect();
    let others = others(own, answers);
    if let Some(other) = others.iter().find(|(other, _)| other.expect != own.expect) {
        return Step::Wait(format!(
            "replica {} expects {} replicas, this one {}; set the same cluster.bootstrap_expect on \
             all of them",
            other.0.name, other.0.expect, own.expect
        ));
    }
    let found = others.len() + 1;
    let expected = usize::try_from(own.expect).unwrap_or(usize::MAX);
    if found != expected || !unclear.is_empty() {
        let why = unclear.join("; ");
        return Step::Wait(format!("{found} of {expected} replicas found; {why}"));
    }
    let mut names: Vec<&str> = others.iter().map(|(other, _)| other.name.as_str()).collect();
    names.push(&own.name);
    names.sort_unstable();
    if let Some(name) = names.windows(2).find_map(|two| match two {
        [one, other] if one == other => Some(*one),
        _ => None,
    }) {
        return Step::Wait(format!(
            "two replicas are named {name}; set a different cluster.replica_name on each"
        ));
    }
    match names.first() {
        Some(least) if *least != own.name => {
            Step::Wait(format!("waiting for {least} to create the cluster"))
        }
        Some(_) | None if others.iter().all(|(_, accepts)| *accepts) => Step::Create,
        Some(_) | None => Step::Claim,
    }
}

/// Returns the next step if one of the answers is from a cluster.
fn known_cluster(answers: &[GreetingResult]) -> Option<Step> {
    let mut found: Option<&pb::Invitation> = None;
    for answer in answers {
        match answer {
            GreetingResult::Refused(reason) => return Some(Step::Stop(reason.clone())),
            GreetingResult::Invited(other) => match found {
                Some(one) if one.cluster_id != other.cluster_id => {
                    return Some(Step::Wait(format!(
                        "the addresses in cluster.peers belong to two clusters, {} and {}",
                        one.cluster_id, other.cluster_id
                    )));
                }
                Some(_) | None => found = Some(other),
            },
            GreetingResult::Waiting(_) | GreetingResult::Unclear(_) => {}
        }
    }
    found.map(|invitation| Step::Join(invitation.clone()))
}

fn unclear_reason(answer: &GreetingResult) -> Option<&str> {
    match answer {
        GreetingResult::Unclear(reason) => Some(reason),
        GreetingResult::Waiting(_) | GreetingResult::Invited(_) | GreetingResult::Refused(_) => {
            None
        }
    }
}

/// Returns each other waiting replica once, and if it accepts the claim.
fn others<'a>(
    own: &pb::UnjoinedReplica,
    answers: &'a [GreetingResult],
) -> Vec<(&'a pb::UnjoinedReplica, bool)> {
    let mut others: Vec<(&pb::UnjoinedReplica, bool)> = Vec::new();
    for answer in answers {
        if let GreetingResult::Waiting(waiting) = answer
            && let Some(who) = &waiting.who
            && who.instance != own.instance
            && !others.iter().any(|(known, _)| known.instance == who.instance)
        {
            others.push((who, waiting.yields));
        }
    }
    others
}

/// Claim that this replica has accepted.
#[derive(Debug, Default)]
pub(super) struct ClaimState {
    to: Option<(Bytes, Instant)>,
    /// Value that the next claim must repeat; prevents replays of old claims.
    challenge: Bytes,
    claims: bool,
    settled: bool,
}

impl ClaimState {
    /// Creates the state without an accepted claim.
    pub(super) fn new(challenge: Bytes) -> Self {
        Self { challenge, ..Self::default() }
    }

    /// Returns the value that a claim must repeat now.
    pub(super) fn challenge(&self) -> Bytes {
        self.challenge.clone()
    }

    /// Returns true if `own` accepts that `claimant` creates the cluster. It then accepts no other
    /// claimant for [`CLAIM_TIME`]. The next claim, also of the same claimant, must repeat `next`.
    pub(super) fn accept_claim(
        &mut self,
        own: &pb::UnjoinedReplica,
        claimant: &pb::UnjoinedReplica,
        claim: &Bytes,
        next: Bytes,
        now: Instant,
    ) -> bool {
        let taken = self.holder(now).is_some_and(|to| *to != claimant.instance);
        if self.claims
            || self.settled
            || taken
            || claimant.name >= own.name
            || *claim != self.challenge
        {
            return false;
        }
        self.to = Some((claimant.instance.clone(), now));
        self.challenge = next;
        true
    }

    /// Starts a claim of this replica and returns true, unless it has accepted another one. It
    /// accepts no claims until [`Self::resume_waiting`].
    pub(super) fn begin_claim(&mut self, now: Instant) -> bool {
        self.claims = self.holder(now).is_none();
        self.claims
    }

    /// Records that this replica joins or creates a cluster and no longer waits.
    pub(super) fn settle(&mut self) {
        self.settled = true;
    }

    /// Returns true if this replica no longer waits.
    pub(super) fn is_settled(&self) -> bool {
        self.settled
    }

    /// Records that this replica waits again.
    pub(super) fn resume_waiting(&mut self) {
        self.claims = false;
        self.settled = false;
    }

    fn holder(&self, now: Instant) -> Option<&Bytes> {
        let (to, since) = self.to.as_ref()?;
        (now.saturating_duration_since(*since) < CLAIM_TIME).then_some(to)
    }
}

/// Validity of an accepted claim, several times the duration of a claim: by then the claimant has
/// created the cluster or given up.
pub(super) const CLAIM_TIME: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn unjoined(name: &str, expect: u32) -> pb::UnjoinedReplica {
        pb::UnjoinedReplica {
            instance: Bytes::copy_from_slice(name.as_bytes()),
            name: name.to_owned(),
            expect,
        }
    }

    fn waits(who: pb::UnjoinedReplica, yields: bool) -> GreetingResult {
        GreetingResult::Waiting(pb::WaitingReplica {
            who: Some(who),
            yields,
            challenge: Bytes::new(),
        })
    }

    fn waiting(name: &str, yields: bool) -> GreetingResult {
        waits(unjoined(name, 3), yields)
    }

    fn invited(cluster_id: &str) -> GreetingResult {
        GreetingResult::Invited(pb::Invitation {
            cluster_id: cluster_id.to_owned(),
            ..pb::Invitation::default()
        })
    }

    fn step(own: &str, answers: &[GreetingResult]) -> Step {
        next_step(&unjoined(own, 3), answers)
    }

    fn reason(own: &str, answers: &[GreetingResult]) -> String {
        let step = step(own, answers);
        let Step::Wait(reason) = step else {
            panic!("expected a reason to wait, got {step:?}");
        };
        reason
    }

    #[test]
    fn the_lowest_name_of_exactly_the_expected_replicas_creates_the_cluster_once_all_accept() {
        let all = [waiting("a", false), waiting("b", false), waiting("c", false)];
        assert_eq!(step("a", &all), Step::Claim);
        assert!(reason("b", &all).contains("for a to create"));
        let accepted = [waiting("a", false), waiting("b", true), waiting("c", true)];
        assert_eq!(step("a", &accepted), Step::Create);
        let half = [waiting("a", false), waiting("b", true), waiting("c", false)];
        assert_eq!(step("a", &half), Step::Claim);
    }

    #[test]
    fn too_few_and_too_many_replicas_create_no_cluster() {
        let few = [waiting("a", false), waiting("b", true)];
        assert!(reason("a", &few).contains("2 of 3"));
        let many = ["a", "b", "c", "d"].map(|name| waiting(name, true));
        assert!(reason("a", &many).contains("4 of 3"));
        // One replica with two addresses counts once.
        let twice = [waiting("a", false), waiting("b", true), waiting("b", true)];
        assert!(reason("a", &twice).contains("2 of 3"));
    }

    #[test]
    fn an_address_that_may_belong_to_a_cluster_prevents_creating_one() {
        let answers = [
            waiting("b", true),
            waiting("c", true),
            GreetingResult::Unclear("d:1: no leader".to_owned()),
        ];
        assert!(reason("a", &answers).contains("d:1: no leader"));
    }

    #[test]
    fn replicas_with_different_settings_create_no_cluster() {
        let answers = [waits(unjoined("b", 5), true), waiting("c", true)];
        assert!(reason("a", &answers).contains("bootstrap_expect"));
        let mut namesake = unjoined("c", 3);
        namesake.instance = Bytes::from_static(b"another");
        let answers = [waits(namesake, true), waiting("c", true)];
        assert!(reason("a", &answers).contains("replica_name"));
    }

    #[test]
    fn a_replica_that_finds_a_cluster_creates_none() {
        let met = [waiting("b", true), waiting("c", true), invited("x")];
        assert!(matches!(step("a", &met), Step::Join(_)));
        let refused = [waiting("b", true), GreetingResult::Refused("full".to_owned())];
        assert_eq!(step("a", &refused), Step::Stop("full".to_owned()));
        assert!(reason("a", &[invited("x"), invited("y")]).contains("two clusters"));
    }

    #[test]
    fn a_single_expected_replica_creates_the_cluster() {
        assert_eq!(next_step(&unjoined("a", 1), &[]), Step::Create);
    }

    const FIRST: Bytes = Bytes::from_static(b"first");
    const SECOND: Bytes = Bytes::from_static(b"second");

    #[test]
    fn a_replica_accepts_one_claim_at_a_time() {
        let begin = Instant::now();
        let (a, b, c) = (unjoined("a", 3), unjoined("b", 3), unjoined("c", 3));
        let mut claims = ClaimState::new(FIRST);
        assert!(claims.accept_claim(&c, &b, &FIRST, SECOND, begin));
        assert!(!claims.accept_claim(&c, &a, &SECOND, FIRST, begin));
        assert!(!claims.begin_claim(begin));
        let later = begin + CLAIM_TIME;
        assert!(claims.accept_claim(&c, &a, &SECOND, FIRST, later));
        assert!(
            !claims.accept_claim(&a, &b, &FIRST, SECOND, later + CLAIM_TIME),
            "b is greater than a"
        );
    }

    #[test]
    fn a_repeated_claim_is_rejected() {
        let begin = Instant::now();
        let (a, b) = (unjoined("a", 3), unjoined("b", 3));
        let mut claims = ClaimState::new(FIRST);
        assert!(claims.accept_claim(&b, &a, &FIRST, SECOND, begin));
        assert!(!claims.accept_claim(&b, &a, &FIRST, SECOND, begin + CLAIM_TIME));
    }

    #[test]
    fn a_replica_that_claims_or_joins_accepts_no_claim() {
        let begin = Instant::now();
        let (a, b) = (unjoined("a", 3), unjoined("b", 3));
        let mut claims = ClaimState::new(FIRST);
        assert!(claims.begin_claim(begin));
        assert!(!claims.accept_claim(&b, &a, &FIRST, SECOND, begin));
        claims.resume_waiting();
        assert!(claims.accept_claim(&b, &a, &FIRST, SECOND, begin));
        claims.settle();
        assert!(!claims.accept_claim(&b, &a, &SECOND, FIRST, begin));
    }
}
