//! Proposals that are recorded in the audit log.

pub(crate) mod event;
pub(crate) mod queue;
pub(crate) mod spool;

use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::Rank;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::FEATURE_LEVELS;
use tokio::time::timeout;

use self::event::AuditEvent;
use super::error::ProposeError;
use super::handle::Cluster;
use crate::proposals::change_rate::Proposer;

/// Maximum time for which a request waits for its record, well below the timeout of the CLI.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(1);

impl Cluster {
    /// Proposes a change as the system, with its audit record: both are applied, or neither.
    ///
    /// # Errors
    /// As [`Self::propose`]. A refused change is not recorded; see [`Self::audit_refusal`].
    pub async fn propose_audited(
        &self,
        op: Op,
        event: AuditEvent,
    ) -> Result<pb::Done, ProposeError> {
        let op = self.admit(op, Proposer::System(&event.actor)).await?;
        self.inner.proposals.propose(event.attach(op, self.replica_id(), None, None)).await
    }

    /// Records an operator's request whose effect is not a command, before it is executed. The request
    /// may repair the cluster, so if the log does not answer, the record waits on this replica's
    /// disk, or else in memory. Returns true if it is durable.
    pub async fn audit_request(&self, event: &AuditEvent) -> bool {
        let entry = pb::AuditEntry { requested: true, ..event.entry(self.replica_id(), None) };
        let recorded = timeout(REQUEST_WAIT_MAX, self.record(entry.clone())).await;
        if matches!(recorded, Ok(Ok(()))) || self.spool(&entry).await {
            return true;
        }
        self.inner.audit_queues.push(entry);
        false
    }

    /// Like [`Self::audit_request`], for a caller whose request is refused without a record.
    ///
    /// # Errors
    /// The record is not known to be in the log.
    pub async fn audit_request_of(
        &self,
        rank: Rank,
        event: &AuditEvent,
    ) -> Result<(), ProposeError> {
        self.record(self.ranked_entry(event, rank, None)).await
    }

    /// Records something that has happened outside the log.
    ///
    /// # Errors
    /// The record is not known to be in the log.
    pub async fn audit_fact(&self, event: &AuditEvent) -> Result<(), ProposeError> {
        self.record(event.entry(self.replica_id(), None)).await
    }

    async fn record(&self, entry: pb::AuditEntry) -> Result<(), ProposeError> {
        self.propose(Op::RecordAudit(pb::RecordAudit { entries: vec![entry] })).await.map(drop)
    }

    /// Records a refused attempt in the background, within a minute. Frequent attempts are
    /// summarised, so this can be called for requests of any host.
    pub fn audit_refusal(&self, event: AuditEvent, reason: &str) {
        let entry = event.entry(self.replica_id(), Some(reason));
        self.inner.audit_queues.push(entry);
    }

    /// Like [`Self::audit_refusal`], for a caller of the API.
    pub fn audit_refusal_of(&self, rank: Rank, event: &AuditEvent, reason: &str) {
        self.inner.audit_queues.push(self.ranked_entry(event, rank, Some(reason)));
    }

    /// Returns the entry of a refusal, or else of a request. It is recorded also during an upgrade,
    /// when it cannot have a rank yet.
    fn ranked_entry(
        &self,
        event: &AuditEvent,
        rank: Rank,
        refusal: Option<&str>,
    ) -> pb::AuditEntry {
        let has_ranks = self.status().feature_level >= Some(FEATURE_LEVELS.max);
        pb::AuditEntry {
            requested: refusal.is_none(),
            rank: has_ranks.then_some(rank.into()),
            ..event.entry(self.replica_id(), refusal)
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};

    fn event(action: &str, target: &str) -> AuditEvent {
        AuditEvent {
            actor: "ann".to_owned(),
            source: None,
            action: action.to_owned(),
            target: target.to_owned(),
        }
    }

    fn entries(cluster: &Cluster) -> Vec<pb::AuditEntry> {
        let state = cluster.state();
        let records = state.audit_log().before(u64::MAX);
        records.filter_map(|record| record.entry.clone()).collect()
    }

    #[tokio::test]
    async fn a_change_and_its_record_are_one_log_entry() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let create = |name: &str| {
            let op = op::create_user(name);
            cluster.propose_audited(op, event("user.create", name))
        };
        let index = cluster.applied_index();
        assert_eq!(create("bob").await.unwrap().id, 1);
        assert_eq!(cluster.applied_index(), index + 1);
        create("bob").await.unwrap_err();
        let targets = entries(&cluster).into_iter().map(|entry| entry.target);
        assert_eq!(targets.collect::<Vec<_>>(), ["bob"]);
    }

    #[tokio::test(start_paused = true)]
    async fn strangers_cause_one_log_entry_per_minute() {
        let (cluster, _control) = Tailnet::builder().start().await;
        let index = cluster.applied_index();
        for number in 0..170 {
            let stranger =
                AuditEvent { actor: String::new(), ..event("login", &number.to_string()) };
            cluster.audit_refusal(stranger, "forged");
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(cluster.applied_index(), index + 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_without_a_leader_becomes_one_log_entry_and_hides_no_other_action() {
        let (cluster, control) = Tailnet::builder().start().await;
        let index = cluster.applied_index();
        control.set_available(false);
        for number in 0..1000 {
            cluster.audit_refusal(event("login", &number.to_string()), "forged");
        }
        cluster.audit_refusal(event("backup", "all"), "forbidden");
        sleep(Duration::from_secs(60)).await;
        control.set_available(true);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(cluster.applied_index(), index + 1);
        let entries = entries(&cluster);
        assert_eq!((entries.len(), entries[0].target.as_str()), (18, "all"));
        assert_eq!(entries.iter().map(|entry| entry.count).sum::<u64>(), 1001);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_refusals_hides_no_refusal_of_a_higher_rank() {
        let (cluster, _control) = Tailnet::builder().start().await;
        for number in 0..100 {
            cluster.audit_refusal_of(Rank::Member, &event("backup", &number.to_string()), "no");
        }
        cluster.audit_refusal_of(Rank::Admin, &event("backup", "all"), "no");
        sleep(Duration::from_secs(60)).await;
        let entries = entries(&cluster);
        let of_admin = entries.iter().find(|entry| entry.rank() == Rank::Admin).unwrap();
        assert_eq!((of_admin.actor.as_str(), of_admin.target.as_str()), ("ann", "all"));
    }
}
