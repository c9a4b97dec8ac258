//! Invariants that hold once the network is connected and the operator waits.

use std::collections::BTreeMap;
use std::time::Duration;

use super::history::log;
use super::invariants::Observer;
use super::mistakes::index_below;
use super::operator::Operator;
use super::process::Running;
use super::view::View;
use crate::cluster::world::{chance, count, has_violation, violation};

/// Time in which clusters find each other. An undisturbed replica looks once a minute.
const SETTLE_MAX: Duration = Duration::from_secs(150);
/// Time in which a process that has just started accepts clients.
const START_MAX: Duration = Duration::from_secs(3);

/// Result of a check; the error is a violation if it persists.
type Check = Result<(), String>;

impl Operator {
    /// Waits until the clusters agree which of them serve. If there are several, picks a survivor,
    /// and may then change its mind.
    pub(super) fn settle(&mut self) {
        log("== wait until the clusters have settled");
        self.heal();
        self.wait(START_MAX);
        self.eventually(Observer::check_settled);
        let mut candidates: Vec<View> =
            self.observer.live_clusters().into_iter().cloned().collect();
        if candidates.iter().filter(|view| view.is_ready()).count() > 1 {
            count("conflicts left to the operator");
        }
        let has_choice = candidates.len() > 1 || candidates.iter().any(|view| !view.is_ready());
        while has_choice && !candidates.is_empty() && chance(60) {
            let survivor = candidates.swap_remove(index_below(candidates.len()));
            self.keep(&survivor);
        }
    }

    /// Ends the partition, if there is one.
    pub(super) fn heal(&mut self) {
        if self.hosts().into_iter().any(|host| self.fleet.is_isolated(host)) {
            self.partition(&[]);
        }
    }

    /// Runs `cluster keep` on a replica.
    fn keep(&mut self, survivor: &View) {
        log(format!("keep the cluster of {survivor}"));
        self.observer.history.survivors.push(survivor.cluster.clone());
        let response = self.call(survivor.host, |Running { cluster, .. }| async move {
            cluster.keep_cluster(None).await.map(drop).map_err(|error| error.to_string())
        });
        if response != Some(Ok(())) {
            return violation(format!("survivor: the command fails on {survivor}: {response:?}"));
        }
        count("survivors picked");
        self.eventually(|observer| observer.check_survivor(&survivor.cluster));
    }

    fn eventually(&mut self, check: impl Fn(&Observer) -> Check) {
        self.wait_until(SETTLE_MAX, |operator| check(&operator.observer).is_ok());
        if let Err(problem) = check(&self.observer)
            && !has_violation()
        {
            violation(problem);
        }
    }
}

impl Observer {
    /// Returns the replicas that have all that they need for a quorum.
    fn live(&self) -> impl Iterator<Item = &View> {
        self.views.iter().filter(|view| {
            self.history.is_intact(view) && view.is_in_majority(&self.views, |_| true)
        })
    }

    /// Returns one live replica of each cluster.
    fn live_clusters(&self) -> Vec<&View> {
        let by_cluster: BTreeMap<_, _> = self.live().map(|view| (&view.cluster, view)).collect();
        by_cluster.into_values().collect()
    }

    fn check_settled(&self) -> Check {
        for view in self.live() {
            if !view.status.quorum || (!view.is_ready() && view.yields.is_none()) {
                return Err(format!("serving quorum: {view} has no quorum: {:?}", view.unready));
            }
            for other in self.live().filter(|_| view.is_ready()) {
                self.check_pair(view, other)?;
            }
        }
        let yields_to_live = |view: &View| self.live().any(|other| view.yields_to(&other.cluster));
        if self.live().next().is_some() && self.live().all(yields_to_live) {
            return Err("mutual yield: each cluster yields to another one".to_owned());
        }
        Ok(())
    }

    fn check_pair(&self, ready: &View, other: &View) -> Check {
        if ready.cluster == other.cluster {
            return match other.yields {
                Some(_) => Err(format!("split cluster: {ready} serves, and {other} yields")),
                None => Ok(()),
            };
        }
        if !other.is_ready() {
            Ok(())
        } else if self.history.supersedes(other, ready) {
            Err(format!("idle origin: {ready} serves nodes that {other} has revoked"))
        } else if self.history.is_unused_copy(ready, other) {
            Err(format!("unused copy: {ready} serves nodes that {other} has revoked"))
        } else if ready.conflicts == 0 {
            Err(format!("silent conflict: {ready} serves beside {other} without a warning"))
        } else {
            Ok(())
        }
    }

    fn check_survivor(&self, survivor: &str) -> Check {
        let is_right = |view: &View| match view.cluster == survivor {
            true => view.is_ready(),
            false => view.yields.is_some(),
        };
        self.live().find(|view| !is_right(view)).map_or(Ok(()), |view| {
            Err(format!("survivor: {view} ignores the choice of {survivor:.8}: {:?}", view.unready))
        })
    }
}
