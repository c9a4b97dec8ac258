//! Conclusions from the reports of the replicas: who can lead, who leads best, and how many voters
//! may fail.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// What a replica has found out about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// Reason why a write through it does not commit.
    pub(crate) fault: Option<String>,
    /// True if it cannot store or apply entries.
    pub(crate) is_stuck: bool,
    /// True if it must not lead: it is about to lose its vote, or its disk is nearly full and
    /// another voter has room.
    pub(crate) declines: bool,
    /// True if it has given up leadership recently.
    pub(crate) in_cooldown: bool,
    /// Zone in which it is configured to prefer the leader.
    pub(crate) preferred_zone: Option<String>,
    /// Round trip to each other replica whose [distance](super::Distance) is known.
    pub(crate) distances: BTreeMap<u64, Duration>,
    /// Expected duration of its next sync.
    pub(crate) sync: Duration,
    /// Median duration of its last syncs.
    pub(crate) usual_sync: Duration,
    /// Expected duration of a large message to each other replica; `None` if none arrives.
    pub(crate) links: BTreeMap<u64, Option<Duration>>,
    /// Time after which it has begun a successful check of its disk and of each working link.
    pub(crate) proven_at: Option<Instant>,
    /// Newest entry in its log.
    pub(crate) last_log_index: u64,
}

/// Respect in which another replica would lead better, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// The leader does not commit.
    Fails,
    /// The leader commits much more slowly.
    Slow,
    /// The leader is connected with fewer voters.
    FewerVoters,
}

/// The voters, and the recent reports of all replicas. A replica without one is judged by the links
/// of the others to it.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) voters: Vec<u64>,
    pub(crate) reports: BTreeMap<u64, Report>,
}

impl View {
    /// Returns the number of voters that must store an entry.
    pub(crate) fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns true if the replica reports that a write through it commits.
    pub(crate) fn commits(&self, id: u64) -> bool {
        self.reports.get(&id).is_some_and(|report| report.fault.is_none())
    }

    /// Returns true if the replica has checked all its steps after `since`. Otherwise it may share a
    /// fault that it has not noticed yet.
    pub(crate) fn has_checked(&self, id: u64, since: Instant) -> bool {
        let proven_at = self.reports.get(&id).and_then(|report| report.proven_at);
        proven_at.is_some_and(|at| at >= since)
    }

    /// Returns the expected duration of a large message; `None` if none arrives.
    pub(crate) fn link(&self, from: u64, to: u64) -> Option<Duration> {
        let reported = self.reports.get(&from).and_then(|report| report.links.get(&to));
        reported.copied().unwrap_or(Some(Duration::ZERO))
    }

    /// Returns the replicas that respond, but get no large message from `from`.
    pub(crate) fn broken_links(&self, from: u64) -> impl Iterator<Item = u64> {
        let responding = self.reports.keys().copied();
        responding.filter(move |to| self.link(from, *to).is_none())
    }

    /// Returns the time in which `voter` would store an entry of `leader`; `None` if it would not.
    pub(crate) fn store_time(&self, leader: u64, voter: u64) -> Option<Duration> {
        let report = self.reports.get(&voter);
        let link = self.link(leader, voter)?.max(self.link(voter, leader)?);
        let sync = report.map(|report| report.sync).unwrap_or_default();
        (!report.is_some_and(|report| report.is_stuck)).then(|| link.saturating_add(sync))
    }

    /// Returns the number of voters that would store the entries of `leader`.
    pub(crate) fn followers(&self, leader: u64) -> usize {
        let stores = |id: &&u64| self.store_time(leader, **id).is_some();
        self.voters.iter().filter(stores).count()
    }

    /// Returns the time in which `leader` would commit an entry; `None` if it cannot lead.
    fn commit_time(&self, leader: u64) -> Option<Duration> {
        let report = self.reports.get(&leader)?;
        if report.is_stuck || report.declines || !self.voters.contains(&leader) {
            return None;
        }
        let mut times: Vec<Duration> =
            self.voters.iter().filter_map(|id| self.store_time(leader, *id)).collect();
        times.sort_unstable();
        Some(report.sync.max(*times.get(self.voters.len() / 2)?))
    }

    /// Returns true if the replica would commit as the leader.
    pub(crate) fn can_lead(&self, id: u64) -> bool {
        self.commit_time(id).is_some()
    }

    /// Returns true if the replica can lead, and has not given up leadership recently.
    pub(crate) fn should_lead(&self, id: u64) -> bool {
        self.can_lead(id) && self.reports.get(&id).is_some_and(|report| !report.in_cooldown)
    }

    /// Returns true if the replica should request votes. If no replica seems able to lead, all of
    /// them try: the checks may only be slow.
    pub(crate) fn stands(&self, id: u64) -> bool {
        self.can_lead(id) || !self.voters.iter().any(|voter| self.can_lead(*voter))
    }

    /// Returns the replica that should lead instead of `leader`, and the reason. It counts as faster
    /// if it commits in half the time and `margin` sooner than that.
    pub(crate) fn successor(&self, leader: u64, margin: Duration) -> Option<(u64, Shortfall)> {
        let others = self.voters.iter().filter(|id| **id != leader);
        let better = others.filter_map(|id| Some((*id, self.shortfall(leader, *id, margin)?)));
        better.max_by_key(|(id, _)| {
            let log = self.reports.get(id).map(|report| report.last_log_index);
            let time = self.commit_time(*id).unwrap_or_default();
            let margins = time.as_nanos().checked_div(margin.as_nanos());
            (self.should_lead(*id), self.followers(*id), Reverse(margins), log)
        })
    }

    fn shortfall(&self, leader: u64, other: u64, margin: Duration) -> Option<Shortfall> {
        let theirs = self.commit_time(other)?;
        let Some(own) = self.commit_time(leader).filter(|_| self.commits(leader)) else {
            return Some(Shortfall::Fails);
        };
        // A leader in its cooldown was given leadership back, and would only pass it on again.
        if !self.should_lead(leader) || !self.should_lead(other) {
            return None;
        }
        let own_followers = self.followers(leader);
        let followers = self.followers(other);
        // Distance alone is left to the placement, which may have chosen a distant zone.
        let distance = self.quorum_distance(leader).unwrap_or_default();
        let is_slow = own >= theirs.max(distance).saturating_mul(2).saturating_add(margin);
        if is_slow && followers >= own_followers {
            Some(Shortfall::Slow)
        } else {
            (followers > own_followers).then_some(Shortfall::FewerVoters)
        }
    }

    /// Returns true if the syncs of `id` usually take twice as long as those of `other`, and
    /// `margin` more.
    pub(crate) fn has_slower_disk(&self, id: u64, other: u64, margin: Duration) -> bool {
        let reports = self.reports.get(&id).zip(self.reports.get(&other));
        reports.is_some_and(|(own, theirs)| {
            own.usual_sync >= theirs.usual_sync.saturating_mul(2).saturating_add(margin)
        })
    }

    /// Returns the number of voters, whichever they are, that may fail while the others still commit;
    /// `None` if the cluster does not commit now.
    ///
    /// After `n` failures one of the `n + 1` best connected voters is left, and it has lost at most
    /// `n` followers.
    pub(crate) fn tolerated_failures(&self) -> Option<usize> {
        let working = || self.voters.iter().copied().filter(|id| self.commits(*id));
        let followers = |leader| {
            let stores = |id: &u64| self.store_time(leader, *id).is_some();
            working().filter(stores).count()
        };
        let mut followers: Vec<usize> = working().map(followers).collect();
        followers.sort_unstable_by_key(|count| Reverse(*count));
        let survives = |(failed, count): &(usize, usize)| *count >= self.quorum() + failed;
        let survived = followers.into_iter().enumerate().take_while(survives);
        survived.count().checked_sub(1)
    }
}
