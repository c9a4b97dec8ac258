//! Private copy of the state, on which commands and the leader's follow-up work run as they would in
//! the cluster. It has no handle to the cluster, so nothing that happens in it has an effect.

use std::sync::Arc;

use hydrascale_netmap::NetmapInput;
use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Caller, Command, Done, Refusal, RefusalCode, Tick, outcome};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{ApplyContext, Authority, State, required_level};
use hydrascale_tailnets::{Changes, Tailnets};
use hydrascale_types::{ReplicaId, TailnetId, Timestamp};

use crate::caller::tag_grant;
use crate::route_approval::{candidates, next_update};
use crate::{AuditEvent, Cluster, JOBS, Job, JobInput};

/// Maximum number of passes over all kinds of follow-up work. One kind rarely causes another.
const PASSES_MAX: usize = 4;
/// Maximum number of batches of one kind in a pass. The smallest batches have 100 nodes.
const BATCHES_MAX: usize = 128;
/// Proposer of the commands, which appears only in their audit records.
const NO_REPLICA: ReplicaId = ReplicaId(0);

/// Copy of a cluster's state, seen from one tailnet. Cloning is cheap. Applying and settling can
/// take long, and belong on a blocking thread.
#[derive(Clone)]
pub struct Sandbox {
    tailnets: Tailnets,
    id: TailnetId,
    /// Context of the last command.
    context: ApplyContext,
    /// Policy that was parsed last.
    policy: Option<ParsedPolicy>,
    /// Number of rows that commands have written.
    writes: usize,
    /// Changes since the copy was made.
    changes: Changes,
}

impl Cluster {
    /// Returns a copy of the newest state of this replica.
    pub async fn sandbox(&self) -> Sandbox {
        let state = self.state();
        let policy = Some(self.policy(&state).await);
        let tailnets = Tailnets::clone(&self.inner.replica.machine.tailnets());
        let level = self.status().feature_level.unwrap_or(FEATURE_LEVELS.min);
        let context = ApplyContext { index: self.applied_index(), now: self.now(), level };
        // The handle of a removed tailnet has an empty state, which has the first tailnet's ID.
        let is_removed = state.is_first() && !self.is_first();
        let copy = if is_removed { Tailnets::default() } else { tailnets };
        Sandbox { policy, ..Sandbox::new(copy, state.id(), context) }
    }
}

impl Sandbox {
    /// Creates a sandbox for the tailnet `id`. `context` has the index of the last applied entry.
    pub fn new(tailnets: Tailnets, id: TailnetId, context: ApplyContext) -> Self {
        Self { tailnets, id, context, policy: None, writes: 0, changes: Changes::default() }
    }

    /// Returns the state of the tailnet; an empty one if the tailnet does not exist.
    pub fn state(&self) -> Arc<State> {
        self.tailnets.get(self.id).cloned().unwrap_or_default()
    }

    /// Returns the states of all tailnets; in an additional tailnet, an empty cluster.
    pub fn tailnets(&self) -> Tailnets {
        if self.id == TailnetId::FIRST { self.tailnets.clone() } else { Tailnets::default() }
    }

    /// Returns the additional tailnet that a command of the first one has created, changed or deleted.
    pub fn administered(&self) -> Option<TailnetId> {
        self.changes.first.tailnets.first().copied()
    }

    /// Returns the input of the tailnet's netmaps. `origin` is the input of the state that was copied.
    pub fn netmap_input(&self, origin: &NetmapInput) -> NetmapInput {
        let change = match self.id {
            TailnetId::FIRST => self.changes.first.clone(),
            id => self.changes.additional.get(&id).cloned().unwrap_or_default(),
        };
        origin.follow(self.context.index, self.state(), change).0
    }

    /// Continues in another tailnet.
    pub const fn enter(&mut self, id: TailnetId) {
        self.id = id;
    }

    /// Moves the time forward to `now`.
    pub fn advance(&mut self, now: Timestamp) {
        self.context.now = self.context.now.max(now);
    }

    /// Like [`Cluster::policy`], with a cache of its own.
    pub fn policy(&mut self, state: &State) -> ParsedPolicy {
        let policy = ParsedPolicy::of(state, self.policy.as_ref());
        self.policy.insert(policy).clone()
    }

    /// Applies a command as the system, like [`Cluster::propose`].
    ///
    /// # Errors
    /// If the cluster would refuse the command.
    pub fn apply(&mut self, op: Op) -> Result<Done, Refusal> {
        let (needed, active) = (required_level(&op), self.context.level);
        if needed > active {
            return Err(refusal(format!(
                "this needs feature level {needed} and the cluster has {active}; \
                 `cluster upgrade status` shows the operator the remaining steps"
            )));
        }
        self.context.index += 1;
        let applied = self
            .tailnets
            .apply(&self.context, self.id, &Command { op: Some(op) })
            .map_err(|error| refusal(error.to_string()))?;
        self.writes += applied.writes.len();
        self.changes.merge(applied.changes);
        match applied.outcome.result {
            Some(outcome::Result::Done(done)) => Ok(done),
            Some(outcome::Result::Refusal(refusal)) => Err(refusal),
            Some(outcome::Result::Batch(_)) | None => Ok(Done::default()),
        }
    }

    /// Applies a command within the authority of a caller, like [`Cluster::propose_for`].
    ///
    /// # Errors
    /// If the cluster would refuse the command.
    pub fn apply_for(
        &mut self,
        mut caller: Caller,
        op: Op,
        event: &AuditEvent,
    ) -> Result<Done, Refusal> {
        let state = self.state();
        caller.tags = Authority::of_caller(&state, caller.credential.as_ref())
            .filter(|authority| authority.tags().is_some())
            .map(|authority| tag_grant(&self.policy(&state), &state, &authority));
        self.apply(event.attach(op, NO_REPLICA, Some(caller), None))
    }

    /// Does what the leader would do next: deadlines and pending nodes, route approvals, and the
    /// [jobs](JOBS). Returns false if it has stopped at its limits before the work ended.
    pub fn settle(&mut self) -> bool {
        for _ in 0..PASSES_MAX {
            let writes = self.writes;
            self.drain(|sandbox| sandbox.due_tick());
            self.drain(Self::due_route_updates);
            for job in JOBS {
                self.drain(|sandbox| sandbox.due_commands(job));
            }
            if self.writes == writes {
                return true;
            }
        }
        false
    }

    /// Applies the commands that are due until they change nothing.
    fn drain(&mut self, due: impl Fn(&mut Self) -> Vec<Op>) {
        for _ in 0..BATCHES_MAX {
            let writes = self.writes;
            for op in due(self) {
                // The leader also continues after a refusal.
                let _ = self.apply(op);
            }
            if self.writes == writes {
                return;
            }
        }
    }

    fn due_tick(&self) -> Vec<Op> {
        let is_due = self.state().next_deadline().is_some_and(|at| at <= self.context.now);
        Vec::from_iter(is_due.then_some(Op::Tick(Tick {})))
    }

    fn due_route_updates(&mut self) -> Vec<Op> {
        let state = self.state();
        let permissions = self.policy(&state).permissions().unwrap_or_default();
        candidates(&state)
            .filter_map(|node| next_update(&state, &permissions, node))
            .map(|update| match update.event {
                Some(event) => event.attach(update.op, NO_REPLICA, None, None),
                None => update.op,
            })
            .collect()
    }

    fn due_commands(&self, job: &Job) -> Vec<Op> {
        (job.due)(&JobInput {
            state: &self.state(),
            config: None,
            leader: NO_REPLICA,
            now: self.context.now,
            running_time: &self.tailnets.first().running_time(),
        })
    }
}

fn refusal(message: String) -> Refusal {
    Refusal { code: RefusalCode::Precondition.into(), message, ..Refusal::default() }
}
