//! What an outside observer sees of a replica, and what the operator knows about its directory.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_raft::Status;
use hydrascale_state::State;
use hydrascale_types::ReplicaId;

use super::fleet::Zone;
use super::history::Revocation;

/// A running replica at one moment.
#[derive(Clone)]
pub(super) struct View {
    pub(super) host: u64,
    pub(super) started_at: Duration,
    /// Time at which its directory was copied or unmounted, if it runs on an old one.
    pub(super) copied_at: Option<Duration>,
    /// Side of the network partition.
    pub(super) is_isolated: bool,
    pub(super) cluster: String,
    pub(super) status: Status,
    pub(super) state: Arc<State>,
    /// Reason for which it is not ready.
    pub(super) unready: Option<String>,
    /// True if this process has ever been ready.
    pub(super) was_ready: bool,
    /// Message with which it leaves its clients to another cluster.
    pub(super) yields: Option<String>,
    /// Number of other clusters that it reports.
    pub(super) conflicts: usize,
    /// Replicas whose copy could reach it while the original could not. Set by the observer.
    pub(super) impersonated: Vec<ReplicaId>,
}

impl View {
    pub(super) const fn is_ready(&self) -> bool {
        self.unready.is_none()
    }

    /// Returns true if it runs in production, on a directory that has never been replaced by a copy.
    pub(super) fn is_original(&self) -> bool {
        self.copied_at.is_none() && Zone::of(self.host) == Zone::Production
    }

    pub(super) fn has(&self, revocation: &Revocation) -> bool {
        self.state.node(revocation.node).is_none()
    }

    /// Returns true if its message names `cluster` as the one that serves instead.
    pub(super) fn yields_to(&self, cluster: &str) -> bool {
        self.cluster != cluster && self.yields.as_ref().is_some_and(|text| text.contains(cluster))
    }

    /// Returns the original replicas of its cluster that it can reach, which may include itself.
    pub(super) fn originals<'a>(&self, all: &'a [Self]) -> Vec<&'a Self> {
        all.iter()
            .filter(|other| other.is_original() && other.cluster == self.cluster)
            .filter(|other| other.is_isolated == self.is_isolated)
            .collect()
    }

    /// Returns true if `other` is a copy that can reach it while the original cannot.
    pub(super) fn meets_only_copy(&self, other: &Self, all: &[Self]) -> bool {
        let id = other.status.replica_id;
        other.cluster == self.cluster
            && other.is_isolated == self.is_isolated
            && Zone::of(other.host) != Zone::Fenced
            && self.originals(all).iter().all(|original| original.status.replica_id != id)
    }

    /// Returns true if it took a copy for a restart of `other`, and now reports `other` as rolled back.
    fn has_displaced(&self, other: &Self) -> bool {
        let id = other.status.replica_id;
        self.impersonated.contains(&id)
            && self.status.member(id).is_some_and(|member| member.went_back)
    }

    /// Returns true if it is one of a connected majority of original voters that meet `condition`.
    pub(super) fn is_in_majority(&self, all: &[Self], condition: fn(&Self) -> bool) -> bool {
        let is_voter = |view: &Self| {
            condition(view)
                && !self.has_displaced(view)
                && !view.has_displaced(self)
                && view.status.membership_index == self.status.membership_index
                && self.status.member(view.status.replica_id).is_some_and(|member| member.voter)
        };
        let present = self.originals(all).into_iter().filter(|view| is_voter(view)).count();
        self.is_original() && is_voter(self) && !self.status.joint && present > self.voters() / 2
    }

    pub(super) fn voters(&self) -> usize {
        self.status.members.iter().filter(|member| member.voter).count()
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "host {} (replica {} of {:.8})", self.host, self.status.replica_id, self.cluster)
    }
}
