//! Requests admission to the membership after a replica has joined.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_peer_proto::raft::v1::manage_request::Op;
use hydrascale_peer_proto::raft::v1::{AddLearner, ManageRequest};
use tokio::time::sleep;

use crate::membership::members::ManageResult;
use crate::replication::core::Core;
use crate::timing::now;

/// Number of probe intervals in which a failed request is part of a normal start, and is not logged.
const QUIET_PROBES: u32 = 10;

/// Requests admission until this replica is a member; the cluster's first replica is a member from
/// the start.
pub(crate) async fn request_admission(core: Arc<Core>) {
    let mut waited = false;
    let quiet_until = now() + core.timing.probe().saturating_mul(QUIET_PROBES);
    while !core.is_admitted() {
        // The entry that adds this replica is committed soon, or lost with the leader that wrote
        // it.
        let waits = core.member(core.id()).is_some() && !std::mem::replace(&mut waited, true);
        if !waits
            && let Err(reason) = core.ask_for_admission().await
            && now() >= quiet_until
        {
            let reason = Arc::new(reason.to_string());
            if core.not_admitted.swap(Some(Arc::clone(&reason))).as_ref() != Some(&reason) {
                tracing::warn!(reason = *reason, "replica not yet a member of the cluster");
            }
        }
        sleep(core.timing.probe()).await;
    }
    core.not_admitted.store(None);
}

impl Core {
    /// Returns true if the committed membership contains this replica.
    fn is_admitted(&self) -> bool {
        let metrics = self.metrics();
        let committed = metrics.committed_membership_config.membership();
        committed.get_node(&self.id()).is_some()
    }

    fn is_alone(&self) -> bool {
        let stored = self.effective_membership();
        let mut members = stored.membership().nodes().map(|(id, _)| *id);
        members.all(|id| id == self.id()) && self.member(self.id()).is_some()
    }

    /// Sends the request to all known replicas, following hints to the leader.
    async fn ask_for_admission(&self) -> Result<(), NotAdmitted> {
        let mut asked = BTreeSet::new();
        let mut queue = self.others();
        if self.is_alone() {
            // The first replica needs no admission.
            return Ok(());
        }
        let mut last = NotAdmitted::NoReplica;
        while let Some(target) = queue.pop() {
            if target == self.id() || !asked.insert(target) {
                continue;
            }
            let learner = AddLearner {
                replica_id: self.id(),
                name: self.config.name.clone(),
                addr: self.config.advertise_addr.clone(),
            };
            let timeout = self.timing.connect().saturating_mul(3);
            let deadline_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
            let message = ManageRequest {
                op: Some(Op::AddLearner(learner)),
                deadline_ms,
                expected_membership: None,
            };
            match self.ask_to(target, message, timeout).await {
                ManageResult::Done { .. } => return Ok(()),
                ManageResult::NotLeader { leader: Some(leader) } => queue.push(leader),
                ManageResult::NotLeader { leader: None } => {
                    last = NotAdmitted::NoLeader;
                }
                ManageResult::Refused(reason)
                | ManageResult::Unavailable(reason)
                | ManageResult::Unknown(reason) => last = NotAdmitted::Answer(reason),
            }
        }
        Err(last)
    }
}

/// Reason why a request for admission failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum NotAdmitted {
    #[error("no other replica is known")]
    NoReplica,
    #[error("the cluster has no leader")]
    NoLeader,
    /// Reason that another replica gave.
    #[error("{0}")]
    Answer(String),
}
