//! Writers that propose generated commands on any replica, and check the responses of the
//! cluster's handle, which combines commands into batches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hydrascale_cluster::{AuditEvent, Consensus, ProposeError};
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::outcome;
use hydrascale_state::required_level;
use hydrascale_types::Timestamp;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{sleep, timeout};

use super::ledger::{WRITE, actor_of};
use super::process::Running;
use super::replicas::Replicas;
use super::world::{chance, choose, count, millis, random, violation};

/// Time after which a writer goes on without the response, which is still checked.
const PATIENCE: Duration = Duration::from_millis(700);

/// State of all writers.
pub(super) struct Writers {
    replicas: Arc<Replicas>,
    pub(super) is_paused: AtomicBool,
    /// Number of commands that have been sent.
    sent: AtomicU64,
    /// Actors of the audited commands that have certainly not been applied.
    failed: Mutex<Vec<String>>,
}

impl Writers {
    /// Starts the writers of the plan.
    pub(super) fn spawn(replicas: &Arc<Replicas>) -> Arc<Self> {
        let writers = Arc::new(Self {
            replicas: Arc::clone(replicas),
            is_paused: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            failed: Mutex::default(),
        });
        for _ in 0..replicas.plan.writers {
            tokio::spawn(Arc::clone(&writers).run());
        }
        writers
    }

    /// Checks that no command was applied after a definite failure.
    pub(super) fn check_failed(&self) {
        let ledger = self.replicas.ledger.lock();
        for actor in self.failed.lock().iter().filter(|actor| ledger.has_actor(actor)) {
            violation(format!("definite failure: {actor} failed, but was applied"));
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            sleep(millis(1..self.replicas.plan.pause_ms)).await;
            let id = choose(&self.replicas.ids()).unwrap_or_default();
            if self.is_paused.load(Ordering::Relaxed) {
                continue;
            }
            let writers = Arc::clone(&self);
            let asking = self.replicas.ask(id, |one| writers.operate(one));
            let _ = timeout(PATIENCE, asking).await;
        }
    }

    /// Reads, or sends one command or several at once.
    async fn operate(self: Arc<Self>, on: Running) {
        if chance(25) {
            // The observed consensus checks the read.
            return drop(on.cluster.linearizable().await);
        }
        let commands = if chance(25) { random(2..8) } else { 1 };
        futures::future::join_all((0..commands).map(|_| self.write(&on))).await;
    }

    async fn write(&self, on: &Running) {
        let number = self.sent.fetch_add(1, Ordering::Relaxed);
        if number >= self.replicas.plan.commands_max {
            return;
        }
        let (since, _) = self.replicas.ledger.lock().newest();
        let op = self.generate(on.cluster.now());
        if matches!(op, Op::Batch(_) | Op::Audited(_)) {
            let level = required_level(&op);
            let command = pb::Command { op: Some(op) }.encode_to_vec();
            return drop(on.consensus.propose(command.into(), level).await);
        }
        if chance(70) {
            let response = on.cluster.propose(op.clone()).await;
            return self.check(since, op.name(), response, |applied| *applied == op);
        }
        let actor = format!("{WRITE}{number}");
        let name = op.name();
        let event = AuditEvent {
            actor: actor.clone(),
            source: None,
            action: "simulation.write".to_owned(),
            target: name.to_owned(),
        };
        let response = on.cluster.propose_audited(op, event).await;
        if let Err(ProposeError::Unavailable { .. }) = response {
            self.failed.lock().push(actor.clone());
        }
        self.check(since, name, response, |op| actor_of(op) == Some(&actor));
    }

    /// Returns a command of the seed's mix, or sometimes one that this seed has not covered yet.
    fn generate(&self, now: Timestamp) -> Op {
        let ledger = self.replicas.ledger.lock();
        let generator = &mut self.replicas.generator.lock();
        let (_, state) = ledger.newest();
        if chance(20)
            && let Some(name) =
                choose(&ledger.coverage.never(|counts| counts.applied.min(counts.in_flight)))
        {
            return generator.next_of(name, &state, now);
        }
        generator.next(&state, now)
    }

    /// Checks that a response is the outcome of a matching operation after index `since`.
    fn check(
        &self,
        since: u64,
        name: &str,
        response: Result<pb::Done, ProposeError>,
        is_meant: impl Fn(&Op) -> bool,
    ) {
        let result = match response {
            Ok(done) => outcome::Result::Done(done),
            // Refusals without a reason come from the handle, before the log.
            Err(ProposeError::Refused(refusal)) if !refusal.reason.is_empty() => {
                outcome::Result::Refusal(refusal)
            }
            Err(_) => return,
        };
        count("responses compared");
        let outcomes = self.replicas.ledger.lock().outcomes(since, is_meant);
        let is_given = |one: &pb::Outcome| one.result.as_ref() == Some(&result);
        if !outcomes.iter().any(is_given) {
            violation(format!(
                "response: {name} returned {result:?}, but the log has {outcomes:?} after {since}"
            ));
        }
    }
}
