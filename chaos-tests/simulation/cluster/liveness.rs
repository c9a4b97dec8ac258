//! Checks that a cluster works, and tells the truth, under [faults that never end](super::lasting).

use std::time::Duration;

use futures::future::join_all;
use hydrascale_cluster::ProposeError;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{Outage, Status};
use tokio::time::{sleep, timeout};

use super::lasting::Damage;
use super::process::Running;
use super::replicas::Replicas;
use super::world::{count, violation};

/// Time after the faults in which the cluster must have adapted to them.
const BOUND: Duration = Duration::from_secs(10);

/// Time that a write may take afterwards. A slow disk may sync the writes of all replicas one by one.
const WRITE_TIMEOUT: Duration = Duration::from_secs(6);

/// Size of that write: several packets.
const WRITE_BYTES: usize = 5_000;

/// What one replica says and does once the bound has passed.
#[derive(Debug)]
struct Observation {
    id: u64,
    /// Its outage before the write, or else after it.
    outage: Option<Outage>,
    has_committed: bool,
    /// Its status before the write.
    status: Status,
}

/// Injects the lasting faults of a seed, and checks the cluster.
pub(super) async fn check(replicas: &Replicas, seed: u64) {
    let Some(before) = settled_status(replicas).await else {
        return violation("liveness: the cluster does not settle without faults".to_owned());
    };
    let voters: Vec<u64> =
        before.members.iter().filter(|member| member.voter).map(|voter| voter.id.0).collect();
    replicas.ledger.lock().begin_fault();
    let damage = Damage::inject(replicas, &voters, seed);
    check_patience(replicas, &damage).await;
    sleep(BOUND).await;
    let mut ids = replicas.ids();
    ids.retain(|id| !damage.stopped.contains(id));
    let seen: Vec<Observation> = join_all(ids.iter().map(|id| replicas.ask(*id, observe)))
        .await
        .into_iter()
        .flatten()
        .collect();
    // The promotion that ends an earlier fault may have been in flight.
    let has_other_voters = |observation: &Observation| {
        observation.status.members.iter().filter(|member| member.voter).count() != voters.len()
    };
    if seen.iter().any(has_other_voters) {
        return count("checks of liveness skipped for a change of voters");
    }
    let failures = [
        check_majority(&seen, &voters, &damage),
        check_readiness(&seen),
        check_hand_off(&seen, &damage),
        check_tolerance(&seen, &voters, &damage),
        check_calm(&seen, &before, &damage),
    ];
    if let Some(failure) = failures.into_iter().flatten().next() {
        let all: Vec<String> = seen.iter().map(describe).collect();
        violation(format!("{failure}; {damage:?}; {}", all.join("; ")));
    }
    count("checks of liveness");
}

/// Returns the status of the leader once it tolerates as many failures as its voters allow.
async fn settled_status(replicas: &Replicas) -> Option<Status> {
    let is_settled = |status: &Status| {
        let mut members = status.members.iter();
        let voters = members.clone().filter(|member| member.voter).count();
        let has_role = members.all(|member| member.voter != member.non_voting);
        status.is_leader()
            && has_role
            && !status.joint
            && status.tolerated_failures == (voters - 1) / 2
    };
    let poll = Duration::from_millis(100);
    for _ in 0..BOUND.as_millis() / poll.as_millis() {
        let all = replicas.all_running().into_iter();
        let mut statuses = all.map(|one| one.replica.status().borrow().clone());
        if let Some(status) = statuses.find(is_settled) {
            return Some(status);
        }
        sleep(poll).await;
    }
    None
}

/// Checks that no replica takes a leap of its monotonic clock for a long outage.
async fn check_patience(replicas: &Replicas, damage: &Damage) {
    for id in replicas.ids().into_iter().filter(|id| !damage.stopped.contains(id)) {
        let outage = replicas.ask(id, |one| async move { one.cluster.outage() }).await;
        if let Some(outage) = outage.flatten().filter(|current| current.should_move_clients(BOUND))
        {
            violation(format!("hand-off: replica {id} moves its clients at once: {outage:?}"));
        }
    }
}

async fn observe(one: Running) -> Observation {
    let outage = one.cluster.outage();
    let status = one.cluster.status();
    let write =
        Op::SetAlarm(pb::SetAlarm { subject: "x".repeat(WRITE_BYTES), ..Default::default() });
    let written = timeout(WRITE_TIMEOUT, one.cluster.propose(write)).await;
    Observation {
        id: status.replica_id.0,
        outage: outage.or_else(|| one.cluster.outage()),
        has_committed: matches!(written, Ok(Ok(_) | Err(ProposeError::Refused(_)))),
        status,
    }
}

fn describe(observation: &Observation) -> String {
    let Status { leader, term, .. } = observation.status;
    let (id, commits, outage) = (observation.id, observation.has_committed, &observation.outage);
    format!("{id}: leader {leader:?}, term {term}, commits {commits}, {outage:?}")
}

fn check_majority(seen: &[Observation], voters: &[u64], damage: &Damage) -> Option<String> {
    let works =
        |observation: &&Observation| observation.has_committed && observation.outage.is_none();
    let working = seen.iter().filter(works).filter(|observation| voters.contains(&observation.id));
    let fails = can_commit(voters, voters, damage) && working.count() <= voters.len() / 2;
    fails.then(|| "liveness: a sound majority exists, but none is ready and commits".to_owned())
}

fn check_readiness(seen: &[Observation]) -> Option<String> {
    let mut ready = seen.iter().filter(|observation| observation.outage.is_none());
    let id = ready.find(|observation| !observation.has_committed)?.id;
    Some(format!("readiness: replica {id} is ready, but does not commit"))
}

/// A replica that hears of a ready one gives up its clients. If none is ready, all keep theirs.
fn check_hand_off(seen: &[Observation], damage: &Damage) -> Option<String> {
    let ready = || seen.iter().filter(|observation| observation.outage.is_none());
    seen.iter().find_map(|observation| {
        let outage = observation.outage.as_ref()?;
        let moves = outage.should_move_clients(Duration::MAX);
        let hears = |other: &Observation| {
            damage.reaches(observation.id, other.id) || damage.reaches(other.id, observation.id)
        };
        // An outage may also begin later, when leadership moves.
        let is_due = outage.duration > BOUND / 2 && ready().any(hears);
        let is_like_all = damage.is_shared && !damage.slower.contains(&observation.id);
        let is_wrong = if moves { is_like_all } else { is_due };
        is_wrong.then(|| format!("hand-off: replica {} moves its clients: {moves}", observation.id))
    })
}

fn check_tolerance(seen: &[Observation], voters: &[u64], damage: &Damage) -> Option<String> {
    let survives = |failures: usize| {
        let sets = (0..1_u32 << voters.len()).filter(|set| set.count_ones() as usize == failures);
        sets.into_iter().all(|failed| {
            let places = voters.iter().enumerate();
            let left = places.filter(|(place, _)| failed & 1 << place == 0);
            can_commit(&left.map(|(_, id)| *id).collect::<Vec<_>>(), voters, damage)
        })
    };
    let mut claims = seen.iter().filter(|observation| observation.status.quorum);
    let wrong = claims.find(|observation| !survives(observation.status.tolerated_failures))?;
    Some(format!(
        "tolerance: replica {} says that {} failures are tolerated",
        wrong.id, wrong.status.tolerated_failures
    ))
}

/// Returns true if one of the voters `left` is connected with a majority that stores entries.
fn can_commit(left: &[u64], voters: &[u64], damage: &Damage) -> bool {
    let storing = || left.iter().filter(|id| !damage.stuck.contains(id));
    storing().any(|leader| {
        let followers = storing().filter(|id| damage.connects(*leader, **id));
        followers.count() > voters.len() / 2
    })
}

fn check_calm(seen: &[Observation], before: &Status, damage: &Damage) -> Option<String> {
    let term = seen.iter().map(|observation| observation.status.term).max()?;
    // A wrong clock of an earlier fault may still move leadership once.
    let is_restless = damage.is_shared && term > before.term + 1;
    is_restless.then(|| "calm: replicas with the same fault take turns at leading".to_owned())
}
