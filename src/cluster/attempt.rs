//! Handling of a write on the local state, without a linearizable read before it.
//!
//! ```text
//! tentative ──┬─ proposes a command with a precondition ──┬─► current: the response stands
//!             └─ proposes nothing, so `confirm` reads ────┴─► outdated: handle the request again
//! ```
//!
//! Either way has taken a consensus round that began after the request. The local state is then as
//! good as that of a linearizable read, and a second attempt needs no precondition.

use std::sync::Arc;

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Caller, Done, Precondition};
use hydrascale_state::{Authority, Part, State, state_changed};
use parking_lot::Mutex;

use crate::{AuditEvent, Cluster, ProposeError, ReadError};

/// Maximum number of parts in a precondition; keeps commands small. An attempt with more depends on
/// the whole state.
const PARTS_MAX: usize = 256;
/// Number of nodes or users up to which a precondition can name all of them. Hashing more would
/// delay apply.
const HASHED_ROWS_MAX: usize = 10_000;

/// One attempt to handle a request. Its response must not be sent before [`Self::confirm`].
pub struct Attempt {
    cluster: Cluster,
    /// Log index that `state` includes.
    index: u64,
    state: Arc<State>,
    phase: Mutex<Phase>,
}

#[derive(Clone)]
enum Phase {
    /// The state may be outdated. The attempt depends on these parts; `None` for the whole state.
    Tentative(Option<Vec<Part>>),
    Current,
    Outdated,
    /// The cluster gave the command no outcome, which the response reports.
    ProposalFailed(ProposeError),
    ReadFailed(ReadError),
}

impl Cluster {
    /// Runs a write on the local state, and once more if that state turns out to be outdated.
    ///
    /// # Errors
    /// If the write needs a linearizable read, and no leader confirms it.
    pub async fn attempt<T, F: Future<Output = T>>(
        &self,
        write: impl Fn(Arc<Attempt>) -> F,
    ) -> Result<T, ReadError> {
        if let Some(attempt) = Attempt::tentative(self) {
            let response = write(Arc::clone(&attempt)).await;
            if attempt.confirm().await? {
                return Ok(response);
            }
        } else {
            self.linearizable().await?;
        }
        Ok(write(Attempt::current(self, self.state())).await)
    }
}

impl Attempt {
    /// Starts an attempt on the local state; `None` if the request must read first.
    pub fn tentative(cluster: &Cluster) -> Option<Arc<Self>> {
        (!cluster.refuses_requests()).then(|| {
            // Read before the state, so that the state is not older.
            let index = cluster.applied_index();
            let phase = Phase::Tentative(Some(Vec::new())).into();
            Arc::new(Self { cluster: cluster.clone(), index, state: cluster.state(), phase })
        })
    }

    /// Starts an attempt on a state that is recent enough for its request.
    pub fn current(cluster: &Cluster, state: Arc<State>) -> Arc<Self> {
        Arc::new(Self { cluster: cluster.clone(), index: 0, state, phase: Phase::Current.into() })
    }

    /// Returns the state of this attempt. Any log entry after it makes the attempt outdated.
    pub fn state(&self) -> Arc<State> {
        self.depend_on_everything();
        Arc::clone(&self.state)
    }

    /// Returns the state of this attempt, for a command that depends only on `parts`, on its
    /// caller, and on values that never change.
    pub fn state_for(&self, parts: impl IntoIterator<Item = Part>) -> Arc<State> {
        self.depend_on(parts);
        Arc::clone(&self.state)
    }

    /// Adds parts to the precondition of the command.
    pub fn depend_on(&self, parts: impl IntoIterator<Item = Part>) {
        let mut phase = self.phase.lock();
        let Phase::Tentative(Some(known)) = &mut *phase else { return };
        for part in parts {
            if known.contains(&part) {
                continue;
            }
            let is_table = [Part::USERS, Part::HOSTS].contains(&part);
            if known.len() == PARTS_MAX || is_table && self.is_larger_than(HASHED_ROWS_MAX) {
                *phase = Phase::Tentative(None);
                return;
            }
            known.push(part);
        }
    }

    /// Makes the command depend on the whole state of all tailnets.
    pub fn depend_on_everything(&self) {
        if let Phase::Tentative(parts) = &mut *self.phase.lock() {
            *parts = None;
        }
    }

    /// Returns true if the tailnet has more than this number of nodes or of users.
    pub fn is_larger_than(&self, rows: usize) -> bool {
        self.state.node_count() > rows || self.state.users().nth(rows).is_some()
    }

    /// Returns true once the state is known to be recent enough.
    pub fn is_current(&self) -> bool {
        matches!(*self.phase.lock(), Phase::Current)
    }

    /// Like [`Cluster::propose_for`], with the precondition of this attempt.
    ///
    /// # Errors
    /// As [`Cluster::propose`].
    pub async fn propose_for(
        &self,
        caller: Caller,
        op: Op,
        event: &AuditEvent,
    ) -> Result<Done, ProposeError> {
        let credential = caller.credential.as_ref();
        if !self.is_current() && self.owns_tags_as_user(credential).await {
            // A name in `tagOwners` stops matching when a second user has it.
            self.depend_on([Part::USERS]);
        }
        let precondition = self.precondition(credential)?;
        self.settle(self.cluster.propose_if(precondition, caller, op, event).await)
    }

    /// Like [`Cluster::propose_audited`], with the precondition of this attempt.
    ///
    /// # Errors
    /// As [`Cluster::propose`].
    pub async fn propose_audited(&self, op: Op, event: &AuditEvent) -> Result<Done, ProposeError> {
        let replica = self.cluster.replica_id();
        self.propose(|precondition| event.attach(op, replica, None, precondition)).await
    }

    /// Proposes the command that `build` makes with the precondition of this attempt.
    ///
    /// # Errors
    /// As [`Cluster::propose`].
    pub async fn propose(
        &self,
        build: impl FnOnce(Option<Precondition>) -> Op,
    ) -> Result<Done, ProposeError> {
        let op = build(self.precondition(None)?);
        self.settle(self.cluster.propose(op).await)
    }

    /// Returns true if the response of this attempt may be sent, and false if the request must be
    /// handled again. Reads linearizably unless a command or an earlier call has decided that.
    ///
    /// # Errors
    /// If no leader confirms the read in time.
    pub async fn confirm(&self) -> Result<bool, ReadError> {
        if matches!(self.phase(), Phase::Tentative(_)) {
            let phase = match self.cluster.linearizable().await {
                Ok(_) if self.cluster.applied_index() == self.index => Phase::Current,
                Ok(_) => Phase::Outdated,
                Err(error) => Phase::ReadFailed(error),
            };
            *self.phase.lock() = phase;
        }
        match self.phase() {
            Phase::Current | Phase::ProposalFailed(_) => Ok(true),
            Phase::Tentative(_) | Phase::Outdated => Ok(false),
            Phase::ReadFailed(error) => Err(error),
        }
    }

    fn phase(&self) -> Phase {
        self.phase.lock().clone()
    }

    async fn owns_tags_as_user(&self, credential: Option<&Credential>) -> bool {
        let authority = Authority::of_caller(&self.state, credential);
        let Some(authority) = authority.filter(|authority| authority.user().is_some()) else {
            return false;
        };
        let grant = self.cluster.tags_of(&self.state, &authority).await;
        grant.is_some_and(|grant| !grant.tags.is_empty())
    }

    fn precondition(
        &self,
        caller: Option<&Credential>,
    ) -> Result<Option<Precondition>, ProposeError> {
        match self.phase() {
            Phase::Tentative(parts) => Ok(Some(Precondition {
                follows_index: parts.is_none().then_some(self.index),
                ..self.state.precondition(caller, &parts.unwrap_or_default())
            })),
            Phase::Current => Ok(None),
            Phase::Outdated | Phase::ReadFailed(_) => Err(ProposeError::Refused(state_changed())),
            Phase::ProposalFailed(error) => Err(error),
        }
    }

    /// Records what the result of a proposal says about the state, and returns the result.
    fn settle(&self, result: Result<Done, ProposeError>) -> Result<Done, ProposeError> {
        let phase = match &result {
            _ if self.is_current() => return result,
            // Only apply gives a reason. This command did not reach the log.
            Err(ProposeError::Refused(refusal)) if refusal.reason.is_empty() => return result,
            Err(ProposeError::Refused(refusal)) if *refusal == state_changed() => Phase::Outdated,
            Ok(_) | Err(ProposeError::Refused(_)) => Phase::Current,
            Err(error) => Phase::ProposalFailed(error.clone()),
        };
        *self.phase.lock() = phase;
        result
    }
}
