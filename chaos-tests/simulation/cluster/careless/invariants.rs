//! Invariants that hold at every moment, whatever the operator is doing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hydrascale_raft::simulation::host::address;

use super::fleet::Zone;
use super::history::{History, log};
use super::view::View;
use crate::cluster::world::{count, passed, violation};

/// Time for which a replica with a connected majority may be unready, as after a partition.
const UNREADY_MAX: Duration = Duration::from_secs(30);
/// Time in which a replica learns of a change in its cluster, or notices that it is cut off.
const STALE_MAX: Duration = Duration::from_secs(10);
/// Time after which replicas have stored what they have seen of each other.
pub(super) const WITNESS_DELAY: Duration = Duration::from_secs(6);
/// Time without a ready replica after which a cluster has clearly stopped serving.
const DOWN_AFTER: Duration = Duration::from_secs(20);

/// Condition of a process whose duration matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Ready,
    UnreadyInMajority,
    YieldsWithQuorum,
}

/// Compares the replicas with the history.
#[derive(Default)]
pub(super) struct Observer {
    pub(super) history: History,
    /// Newest observations.
    pub(super) views: Vec<View>,
    /// Last time at which a partition began or ended.
    pub(super) partitioned_at: Duration,
    /// Start of each condition that holds now, by host.
    since: BTreeMap<(u64, Condition), Duration>,
    /// Hosts whose process was part of a ready majority when it was last observed.
    serving: BTreeMap<u64, bool>,
}

impl Observer {
    pub(super) fn view(&self, host: u64) -> Option<&View> {
        self.views.iter().find(|view| view.host == host)
    }

    /// Records new observations, and checks them.
    pub(super) fn observe(&mut self, mut views: Vec<View>) {
        self.history.note_impersonations(&mut views);
        for view in &views {
            self.log_change(view);
            self.track(view, &views);
        }
        self.views = views;
        // This check comes first, because an accepted rollback excuses its cluster from then on.
        for view in &self.views {
            self.check_rollback(view);
        }
        self.update_clusters();
        self.update_witnesses();
        self.note_unwitnessed_rollbacks();
        for view in self.views.iter().filter(|view| view.is_original()) {
            self.check_serving(view);
            self.check_yield(view);
            self.check_revocations(view);
            self.check_boot(view);
        }
    }

    /// Forgets the process of a host.
    pub(super) fn forget(&mut self, host: u64) {
        self.views.retain(|view| view.host != host);
        self.since.retain(|(other, _), _| *other != host);
        self.serving.remove(&host);
    }

    /// Checks a process that has ended by itself.
    pub(super) fn check_exit(&self, host: u64) {
        if self.serving.get(&host) == Some(&true) {
            violation(format!(
                "serving quorum: host {host} exits although it had a ready majority"
            ));
        }
    }

    fn log_change(&self, view: &View) {
        let summary = |view: &View| (view.is_ready(), view.yields.is_some(), view.conflicts);
        if self.view(view.host).map(summary) != Some(summary(view)) {
            let conflicts = view.conflicts;
            log(match &view.unready {
                None => format!("    {view} is ready, with {conflicts} conflicts"),
                Some(reason) => format!("    {view} is not ready: {reason:.160}"),
            });
        }
    }

    fn track(&mut self, view: &View, all: &[View]) {
        let yields = view.yields.is_some();
        let has_majority = view.is_in_majority(all, |voter| voter.was_ready);
        for (condition, holds) in [
            (Condition::Ready, view.is_ready()),
            (Condition::UnreadyInMajority, has_majority && !view.is_ready() && !yields),
            (Condition::YieldsWithQuorum, yields && view.status.quorum),
        ] {
            if holds {
                self.since.entry((view.host, condition)).or_insert_with(passed);
            } else {
                self.since.remove(&(view.host, condition));
            }
        }
        self.serving.insert(view.host, view.is_in_majority(all, View::is_ready));
    }

    fn duration(&self, view: &View, condition: Condition) -> Duration {
        self.since.get(&(view.host, condition)).map_or(Duration::ZERO, |since| passed() - *since)
    }

    fn update_clusters(&mut self) {
        let all = &self.views;
        let now = passed();
        for (id, cluster) in &mut self.history.clusters {
            let own = || {
                all.iter().filter(|view| view.cluster == *id && Zone::of(view.host) != Zone::Fenced)
            };
            if cluster.yielded_at.is_none() && own().any(|view| view.yields.is_some()) {
                count("clusters that yielded");
                cluster.yielded_at = Some(now);
            }
            if own().any(View::is_ready) {
                cluster.ready_at = now;
            } else if now > cluster.ready_at + DOWN_AFTER {
                cluster.down_at = now;
            }
            if cluster.yielded_at.is_none()
                && (cluster.ready_at < now || !own().all(View::is_ready))
            {
                cluster.interrupted_at = now;
            }
            let is_unchecked = |copy: &View| {
                !copy.is_original()
                    && copy.is_ready()
                    && !copy.originals(all).iter().any(|view| view.is_in_majority(all, |_| true))
            };
            if !cluster.has_lost_majority && own().any(is_unchecked) {
                log(format!("    cluster {id:.8} relies on an old directory, and may lose writes"));
                count("majorities destroyed");
                cluster.has_lost_majority = true;
            }
        }
    }

    fn update_witnesses(&mut self) {
        for revocation in &mut self.history.revocations {
            let is_due =
                revocation.acknowledged_at.is_some_and(|at| at + WITNESS_DELAY <= passed());
            if is_due && revocation.witnesses.is_none() {
                let witnesses = self
                    .views
                    .iter()
                    .filter(|view| view.cluster == revocation.cluster && view.is_original())
                    .filter(|view| view.started_at.max(self.partitioned_at) < revocation.sent_at)
                    .filter(|view| view.is_ready() && view.has(revocation))
                    .map(|view| view.status.replica_id)
                    .collect();
                revocation.witnesses = Some(witnesses);
            }
        }
    }

    /// Marks the revocations that a copy lacks, if all originals lost power before they had stored
    /// what they saw of its directory. The copy can then elect a leader that lacks them too.
    fn note_unwitnessed_rollbacks(&mut self) {
        let all = &self.views;
        for revocation in &mut self.history.revocations {
            let Some(at) = revocation.acknowledged_at else { continue };
            let is_unwitnessed = revocation.witnesses.as_ref().is_none_or(BTreeSet::is_empty);
            let is_undetectable = |copy: &View| {
                copy.cluster == revocation.cluster
                    && Zone::of(copy.host) == Zone::Production
                    && copy.copied_at.is_some_and(|copied_at| copied_at < at)
                    && copy.originals(all).iter().all(|original| original.started_at >= at)
            };
            revocation.may_be_lost |= is_unwitnessed && all.iter().any(is_undetectable);
        }
    }

    fn check_serving(&self, view: &View) {
        if self.history.is_intact(view)
            && self.duration(view, Condition::UnreadyInMajority) > UNREADY_MAX
        {
            violation(format!("serving quorum: {view} stays unready: {:?}", view.unready));
        }
    }

    /// Checks that a cluster yields only if the operator wants it, or if no user loses by it.
    fn check_yield(&self, view: &View) {
        let history = &self.history;
        let own = &history.clusters[&view.cluster];
        let Some(yielded_at) = own.yielded_at else { return };
        if self.duration(view, Condition::YieldsWithQuorum) < STALE_MAX
            || !history.is_intact(view)
            || history.survivors.iter().any(|survivor| *survivor != view.cluster)
        {
            return;
        }
        for (id, other) in history.clusters.iter().filter(|(id, _)| view.yields_to(id)) {
            if history.has_served(&view.cluster, other.created_at, yielded_at) {
                violation(format!(
                    "needless yield: {view} has served users, but yields to {id:.8}"
                ));
            }
            let is_unused = history.sent_to(id).is_empty() && own.interrupted_at < other.created_at;
            if other.origin.as_ref() == Some(&view.cluster) && (other.is_drill || is_unused) {
                violation(format!("needless yield: {view} yields to its test copy {id:.8}"));
            }
        }
    }

    fn check_revocations(&self, view: &View) {
        if !view.is_ready() || !self.history.is_intact(view) {
            return;
        }
        for revocation in self.history.sent_to(&view.cluster) {
            let is_due = |at: Duration| at < view.started_at || at + STALE_MAX < passed();
            let is_kept = view.has(revocation) || revocation.may_be_lost;
            if revocation.acknowledged_at.is_some_and(is_due) && !is_kept {
                violation(format!(
                    "lost write: {view} serves the revoked node {}",
                    revocation.node
                ));
            }
        }
    }

    /// Checks that a superseded replica is never ready if it could ask its successor at boot.
    fn check_boot(&self, view: &View) {
        let could_ask = |other: &View| {
            other.is_original()
                && other.is_isolated == view.is_isolated
                && self.partitioned_at < view.started_at
                && self.duration(other, Condition::Ready) > passed() - view.started_at
                && view.status.members.iter().any(|member| member.addr == address(other.host))
        };
        for copy in self.views.iter().filter(|other| other.cluster != view.cluster) {
            if view.is_ready() && could_ask(copy) && self.history.supersedes(copy, view) {
                violation(format!("idle origin: {view} serves nodes that {copy} has revoked"));
            }
        }
    }

    /// Checks that a directory is not accepted by replicas that have all seen it later.
    fn check_rollback(&self, view: &View) {
        let Some(copied_at) = view.copied_at else { return };
        if !view.is_ready()
            || Zone::of(view.host) != Zone::Production
            || !self.history.is_intact(view)
        {
            return;
        }
        let originals = view.originals(&self.views);
        let is_accepted = originals.iter().any(|other| {
            other.is_ready()
                && other.status.leader == view.status.leader
                && other.status.term == view.status.term
        });
        for revocation in self.history.sent_to(&view.cluster) {
            let is_witness = |replica: &View| {
                revocation
                    .witnesses
                    .as_ref()
                    .is_some_and(|ids| ids.contains(&replica.status.replica_id))
            };
            if is_accepted
                && revocation.sent_at > copied_at
                && is_witness(view)
                && originals.iter().copied().all(is_witness)
            {
                violation(format!("rollback: {view} is ready on a directory of {copied_at:?}"));
            }
        }
    }
}
