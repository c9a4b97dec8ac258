//! Decides which of two clusters under one URL serves, and what operators are told.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::introduction::v1::Introduction;
use hydrascale_types::{Finding, FindingCode};
use tokio::time::Instant;

/// Time for which a sighting counts. It outlasts some missed questions, and an election in the
/// other cluster.
pub(super) const SIGHTING_LIFETIME: Duration = Duration::from_secs(15);
/// Maximum number of stored sightings; the least trusted ones are dropped.
const SIGHTINGS_MAX: usize = 16;

/// Reason to believe an introduction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trust {
    /// It came from the address of a member, without a proof. It causes only a warning.
    Unproven,
    /// It came from a place that the configuration names, without a proof.
    Configured,
    /// Its sender has the tailnet's secret.
    Proven,
}

/// Introduction of a conflicting cluster.
pub(super) struct Sighting {
    pub(super) other: Introduction,
    pub(super) trust: Trust,
    /// Place as a part of a sentence; empty if the other cluster has called.
    pub(super) at: String,
    pub(super) seen: Instant,
}

/// Recent sightings, the strongest first. A replica of a conflicting cluster that lacks the quorum
/// or the proof does not hide another one that has them.
#[derive(Default)]
pub(super) struct Sightings(Vec<Sighting>);

/// Consequences of the sightings, with one finding for each conflicting cluster.
#[derive(Default)]
pub(super) struct Verdict {
    /// Reason and remedy if this cluster must not serve.
    pub(super) yields: Option<Finding>,
    pub(super) warnings: Vec<Finding>,
}

impl Verdict {
    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.yields.iter().chain(&self.warnings)
    }
}

impl Sightings {
    pub(super) fn add(&mut self, mut new: Sighting) {
        let is_same = |old: &Sighting| {
            old.other.cluster_id == new.other.cluster_id && old.strength() == new.strength()
        };
        if let Some(index) = self.0.iter().position(is_same) {
            // The first known place stays, so that the text does not change at each sighting.
            let old = self.0.remove(index);
            if !old.at.is_empty() {
                new.at = old.at;
            }
        }
        self.0.push(new);
        self.0.sort_by_cached_key(|sighting| {
            (Reverse(sighting.strength()), sighting.other.cluster_id.clone())
        });
        self.0.truncate(SIGHTINGS_MAX);
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0.retain(|sighting| now < sighting.seen + SIGHTING_LIFETIME);
    }

    pub(super) fn verdict(&self, own: &Introduction) -> Verdict {
        let winner = self.0.iter().find(|sighting| sighting.displaces(own));
        let mut named = BTreeSet::from_iter(winner.map(|sighting| &sighting.other.cluster_id));
        let others = self.0.iter().filter(|sighting| named.insert(&sighting.other.cluster_id));
        Verdict {
            yields: winner.map(|sighting| sighting.describe(own)),
            warnings: others.map(|sighting| sighting.describe(own)).collect(),
        }
    }
}

impl Sighting {
    fn strength(&self) -> (Trust, bool) {
        (self.trust, self.other.has_quorum)
    }

    /// Returns true if the cluster `own` must leave the clients to the sighted cluster.
    fn displaces(&self, own: &Introduction) -> bool {
        let is_believed = match self.trust {
            Trust::Proven => true,
            // Control of the way to the URL must not be enough to stop an established cluster.
            Trust::Configured => !own.has_nodes || own.voters <= 1,
            Trust::Unproven => false,
        };
        is_believed && self.other.has_quorum && precedes(&self.other, own)
    }

    /// Returns the warning. It never advises deleting data: either cluster may have the only copy
    /// of a change.
    fn describe(&self, own: &Introduction) -> Finding {
        let Self { other, at, .. } = self;
        let relation = if own.origins.contains(&other.cluster_id) {
            "; this cluster was restored or recovered from it"
        } else if other.origins.contains(&own.cluster_id) {
            "; it was restored or recovered from this cluster"
        } else {
            ""
        };
        let subject = format!("cluster {}", other.cluster_id);
        let sighting = format!(
            "another cluster, {}, answers{at} and also serves {}{relation}",
            other.cluster_id, own.server_url
        );
        if self.displaces(own) {
            let effect = "this replica serves no clients while that cluster has a quorum";
            Finding::new(FindingCode::ClusterDisplaced, subject, format!("{sighting}; {effect}"))
        } else if !own.has_quorum && other.has_quorum {
            let problem = format!("{sighting}; only that cluster has a quorum");
            let remedy =
                "if it is the one to keep, stop this replica, and join its host to that cluster";
            Finding::new(FindingCode::ClusterConflict, subject, problem).with_remedy(remedy)
        } else {
            Finding::new(FindingCode::ClusterConflict, subject, sighting)
        }
    }
}

/// Returns true if `one` has the better claim to the URL. Clocks may be wrong, so the time of the
/// creation decides only if nothing else does.
fn precedes(one: &Introduction, other: &Introduction) -> bool {
    let rank = |cluster: &Introduction, compared: &Introduction| {
        let is_origin = compared.origins.contains(&cluster.cluster_id);
        let age = Reverse((cluster.created_at_ms, cluster.cluster_id.clone()));
        (is_origin, cluster.has_nodes, cluster.voters, age)
    };
    rank(one, other) > rank(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(id: &str, created_at_ms: i64, origins: &[&str]) -> Introduction {
        Introduction {
            cluster_id: id.to_owned(),
            origins: origins.iter().map(|origin| (*origin).to_owned()).collect(),
            created_at_ms,
            voters: 1,
            has_nodes: true,
            has_quorum: true,
            ..Introduction::default()
        }
    }

    fn sighting(other: &Introduction, trust: Trust) -> Sighting {
        Sighting { other: other.clone(), trust, at: String::new(), seen: Instant::now() }
    }

    fn yields(own: &Introduction, other: &Introduction, trust: Trust) -> bool {
        sighting(other, trust).displaces(own)
    }

    #[test]
    fn exactly_the_copy_or_the_empty_tailnet_yields_whatever_the_clock_of_the_origin_was() {
        let origin = cluster("origin", 9000, &[]);
        let mut grown_copy = cluster("copy", 1, &["between", "origin"]);
        grown_copy.voters = 3;
        let mut empty = cluster("empty", 1, &[]);
        (empty.has_nodes, empty.voters) = (false, 3);
        let [first, second] = [("b", 1), ("a", 2)].map(|(id, at)| cluster(id, at, &["origin"]));
        let mut grown_second = second.clone();
        grown_second.voters = 2;
        let simultaneous = cluster("c", 1, &["origin"]);
        for (serving, yielding) in [
            (&origin, &grown_copy),
            (&origin, &empty),
            (&first, &second),
            (&grown_second, &first),
            (&first, &simultaneous),
        ] {
            assert!(yields(yielding, serving, Trust::Proven), "{yielding:?}");
            assert!(!yields(serving, yielding, Trust::Proven), "{serving:?}");
        }
    }

    #[test]
    fn a_leftover_without_a_quorum_stops_no_copy_and_hides_no_quorum() {
        let origin = cluster("origin", 1, &[]);
        let copy = cluster("copy", 2, &["origin"]);
        let mut leftover = origin.clone();
        leftover.has_quorum = false;
        let mut sightings = Sightings::default();
        for (other, yields) in [(&leftover, false), (&origin, true), (&leftover, true)] {
            sightings.add(sighting(other, Trust::Proven));
            let verdict = sightings.verdict(&copy);
            assert_eq!(verdict.yields.is_some(), yields);
            assert_eq!(verdict.findings().count(), 1);
        }
    }

    #[test]
    fn a_claim_without_proof_stops_no_established_cluster() {
        let (mut own, mut claim) = (cluster("own", 2, &[]), cluster("claim", 1, &[]));
        claim.voters = 9;
        assert!(yields(&own, &claim, Trust::Configured));
        assert!(!yields(&own, &claim, Trust::Unproven));
        own.voters = 3;
        assert!(!yields(&own, &claim, Trust::Configured));
    }
}
