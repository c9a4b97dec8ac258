//! What the operator has done, and what users were told.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hydrascale_types::{NodeId, ReplicaId};

use super::view::View;
use crate::cluster::world::{has_violation, passed};

thread_local! {
    static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Adds a line to the history that a failed seed prints.
pub(super) fn log(event: impl AsRef<str>) {
    if !has_violation() {
        let line = format!("{:7.2} s  {}", passed().as_secs_f64(), event.as_ref());
        tracing::info!("{line}");
        LINES.with_borrow_mut(|lines| lines.push(line));
    }
}

/// Returns the history up to the first violation.
pub(super) fn lines() -> Vec<String> {
    LINES.with_borrow(Clone::clone)
}

/// Facts from which the invariants derive the expected behaviour.
#[derive(Default)]
pub(super) struct History {
    pub(super) clusters: BTreeMap<String, ClusterHistory>,
    pub(super) revocations: Vec<Revocation>,
    /// Clusters that the operator has picked as the survivor.
    pub(super) survivors: Vec<String>,
}

/// Facts about one cluster ID.
#[derive(Default)]
pub(super) struct ClusterHistory {
    pub(super) created_at: Duration,
    /// Cluster from which this one was recovered or restored.
    pub(super) origin: Option<String>,
    pub(super) is_drill: bool,
    /// Last time at which a replica was ready.
    pub(super) ready_at: Duration,
    /// Last time before its first yield at which a replica was unready, or none was running.
    pub(super) interrupted_at: Duration,
    /// Last time at which no replica had been ready for much longer than an election takes.
    pub(super) down_at: Duration,
    /// First time at which a replica yielded.
    pub(super) yielded_at: Option<Duration>,
    /// True if an old directory has run while no majority of original ones did. It may then have been
    /// part of a quorum, and no protocol can keep all writes.
    pub(super) has_lost_majority: bool,
    /// For each replica, the replicas whose copy could reach it while the original could not.
    pub(super) impersonated: BTreeMap<ReplicaId, BTreeSet<ReplicaId>>,
}

/// A user's attempt to delete a node. Each attempt is for another node.
pub(super) struct Revocation {
    pub(super) node: NodeId,
    pub(super) cluster: String,
    pub(super) sent_at: Duration,
    /// Time at which production confirmed it.
    pub(super) acknowledged_at: Option<Duration>,
    /// Replicas that had it and still served together some seconds later.
    pub(super) witnesses: Option<BTreeSet<ReplicaId>>,
    /// True if a directory from before it has run while no original could know of the rollback.
    pub(super) may_be_lost: bool,
}

impl History {
    /// Records the copies that could pass for their originals, and adds all such cases to the views.
    pub(super) fn note_impersonations(&mut self, views: &mut [View]) {
        for index in 0..views.len() {
            let view = &views[index];
            if view.is_original()
                && let Some(cluster) = self.clusters.get_mut(&view.cluster)
            {
                let ids = cluster.impersonated.entry(view.status.replica_id).or_default();
                let copies = views.iter().filter(|other| view.meets_only_copy(other, views));
                ids.extend(copies.map(|copy| copy.status.replica_id));
                views[index].impersonated = ids.iter().copied().collect();
            }
        }
    }

    /// Returns the revocations that were sent to a cluster.
    pub(super) fn sent_to(&self, cluster: &str) -> Vec<&Revocation> {
        self.revocations.iter().filter(|revocation| revocation.cluster == cluster).collect()
    }

    /// Returns true if the cluster has acknowledged a revocation that was sent after `since`.
    pub(super) fn has_served(&self, cluster: &str, since: Duration, until: Duration) -> bool {
        self.sent_to(cluster).iter().any(|revocation| {
            revocation.sent_at >= since && revocation.acknowledged_at.is_some_and(|at| at < until)
        })
    }

    /// Returns true if `copy` has served users in place of `origin`, which has served none since.
    pub(super) fn supersedes(&self, copy: &View, origin: &View) -> bool {
        let created = &self.clusters[&copy.cluster];
        let was_down = self.clusters[&origin.cluster].down_at > created.created_at;
        let is_idle = self.sent_to(&origin.cluster).iter().all(|revocation| {
            let is_earlier = revocation.acknowledged_at.is_some_and(|at| at < created.created_at);
            copy.has(revocation) || (was_down && is_earlier)
        });
        self.is_undecided_copy(copy, origin)
            && !created.is_drill
            && is_idle
            && self.has_served(&copy.cluster, Duration::ZERO, passed())
    }

    /// Returns true if `copy` has served no user, while `origin` has served one since the copy exists.
    pub(super) fn is_unused_copy(&self, copy: &View, origin: &View) -> bool {
        let created_at = self.clusters[&copy.cluster].created_at;
        self.is_undecided_copy(copy, origin)
            && self.sent_to(&copy.cluster).is_empty()
            && self.has_served(&origin.cluster, created_at, passed())
    }

    fn is_undecided_copy(&self, copy: &View, origin: &View) -> bool {
        self.survivors.is_empty()
            && self.clusters[&copy.cluster].origin.as_ref() == Some(&origin.cluster)
            && self.is_intact(copy)
            && self.is_intact(origin)
    }

    /// Returns true unless the operator has destroyed a majority of the replica's cluster.
    pub(super) fn is_intact(&self, view: &View) -> bool {
        !self.clusters[&view.cluster].has_lost_majority
    }
}
