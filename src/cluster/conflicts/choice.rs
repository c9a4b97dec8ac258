//! The operator's part in a conflict: listing the changes, and choosing the cluster that serves.

use std::cmp::Reverse;

use hydrascale_api_types::cluster::{ClusterConflicts, ConflictingCluster, UnsharedChange};
use hydrascale_peer_proto::introduction::v1::{
    Choice, Concession, ConcessionReason, Introduction, Resolution,
};
use hydrascale_proto::state::v1::RefusalCode;
use hydrascale_state::is_user_change;
use hydrascale_types::Timestamp;

use super::knowledge::{CLUSTERS_MAX, Knowledge};
use super::rules::{self, Trust};
use crate::error::ProposeError;
use crate::handle::Cluster;

/// Maximum number of listed changes. The audit log has the others.
const CHANGES_MAX: usize = 200;

impl Cluster {
    /// Returns the conflicting clusters, and the changes of this cluster that they lack.
    pub fn conflicts(&self) -> ClusterConflicts {
        let (mut report, parted_at_ms) = self.with_knowledge(|knowledge, own| {
            let concession = knowledge.concession(own);
            let times = knowledge.sightings().map(|seen| rules::parted_at_ms(own, &seen.other));
            let parted_at_ms = times.chain(concession.as_ref().map(|made| made.parted_at_ms)).min();
            let others = knowledge.sightings().map(|seen| ConflictingCluster {
                cluster_id: seen.other.cluster_id.clone(),
                serving: seen.other.has_quorum && rules::concession(&seen.other).is_none(),
                last_change: seen.other.changed_at_ms.map(Timestamp::from_unix_ms),
            });
            let report = ClusterConflicts {
                cluster_id: own.cluster_id.clone(),
                yields_to: concession.map(|made| made.winner),
                others: others.collect(),
                changes: Vec::new(),
                has_more_changes: false,
            };
            (report, parted_at_ms)
        });
        report.changes = parted_at_ms.map(|at_ms| self.changes_since(at_ms)).unwrap_or_default();
        report.has_more_changes = report.changes.len() > CHANGES_MAX;
        report.changes.truncate(CHANGES_MAX);
        report
    }

    /// Chooses the cluster that serves the URL: `survivor`, or else this one. The other replicas of
    /// both clusters follow within seconds.
    ///
    /// # Errors
    /// The survivor could not serve, or the choice cannot be stored.
    pub async fn keep_cluster(&self, survivor: Option<&str>) -> Result<(), ProposeError> {
        self.with_knowledge(|knowledge, own| {
            knowledge.resolution = match survivor.filter(|id| *id != own.cluster_id) {
                Some(id) => keep_other(knowledge, own, id)?,
                None => keep_own(knowledge, own),
            };
            Ok::<_, ProposeError>(())
        })?;
        self.inner.replica.conflicts.alert();
        self.store_knowledge().await.map_err(|error| ProposeError::Unknown {
            reason: format!("cannot store the choice in the data directory: {error}"),
        })
    }

    /// Returns the newest changes of all tailnets, and one more than are listed.
    fn changes_since(&self, at_ms: i64) -> Vec<UnsharedChange> {
        let mut changes = Vec::new();
        for state in self.tailnets().iter() {
            let records =
                state.audit_log().before(u64::MAX).take_while(|record| record.at_ms > at_ms);
            for record in records.filter(|record| is_user_change(record)).take(CHANGES_MAX + 1) {
                let entry = record.entry.clone().unwrap_or_default();
                changes.push(UnsharedChange {
                    time: Timestamp::from_unix_ms(record.at_ms),
                    tailnet_id: state.id().to_string(),
                    actor: entry.actor,
                    action: entry.action,
                    target: entry.target,
                });
            }
            changes.sort_by_key(|change| Reverse(change.time));
            changes.truncate(CHANGES_MAX + 1);
        }
        changes
    }
}

fn keep_own(knowledge: &Knowledge, own: &Introduction) -> Resolution {
    let winner = knowledge.concession(own).map(|concession| concession.winner);
    let sighted = knowledge.sightings().map(|sighting| &sighting.other.cluster_id);
    let earlier = rules::choice(own).into_iter().flat_map(|choice| &choice.rejected);
    let mut rejected: Vec<String> = Vec::new();
    for id in winner.iter().chain(sighted).chain(earlier) {
        if *id != own.cluster_id && !rejected.contains(id) && rejected.len() < CLUSTERS_MAX {
            rejected.push(id.clone());
        }
    }
    let choice = Choice {
        at_ms: choice_time_ms(knowledge, own),
        survivor: own.cluster_id.clone(),
        rejected,
    };
    Resolution { choice: Some(choice), concession: None, revision: 0 }
}

fn keep_other(
    knowledge: &Knowledge,
    own: &Introduction,
    id: &str,
) -> Result<Resolution, ProposeError> {
    let refused = |reason: &str| {
        ProposeError::refused(
            RefusalCode::Precondition,
            format!("cannot keep cluster {id:.36}: {reason}"),
        )
    };
    let Some(sighting) = knowledge.sighting(id).filter(|sighting| sighting.other.has_quorum) else {
        return Err(refused(
            "it does not answer with a quorum; `cluster conflicts` lists the known clusters",
        ));
    };
    if rules::concession(&sighting.other)
        .is_some_and(|made| made.winner != own.cluster_id || !sighting.is_proven())
    {
        return Err(refused("it has stopped serving; run `cluster keep` on it first"));
    }
    let choice = Choice {
        at_ms: choice_time_ms(knowledge, own),
        survivor: id.to_owned(),
        rejected: vec![own.cluster_id.clone()],
    };
    let concession = Concession {
        winner: id.to_owned(),
        reason: ConcessionReason::Chosen.into(),
        parted_at_ms: rules::parted_at_ms(own, &sighting.other),
    };
    Ok(Resolution { choice: Some(choice), concession: Some(concession), revision: 0 })
}

/// Returns a time after every known choice, whatever the clocks of the other clusters were.
fn choice_time_ms(knowledge: &Knowledge, own: &Introduction) -> i64 {
    let reached = knowledge.sightings().filter(|sighting| sighting.trust == Trust::Reached);
    let choices = reached.map(|sighting| &sighting.other).chain([own]).filter_map(rules::choice);
    choices.map(|choice| choice.at_ms.saturating_add(1)).fold(own.now_ms, i64::max)
}
