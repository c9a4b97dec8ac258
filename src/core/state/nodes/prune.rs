//! Absence of nodes, and the rule by which they are pruned.
//!
//! The last contact of a node also looks old after an outage, a leap of the clock, a restore and an
//! import. Absence therefore counts only in *observed periods*, in which other nodes were connected.

mod apply;

use std::time::Duration;

use hydrascale_proto::state::v1::ObservedPeriod;
use hydrascale_types::Timestamp;

use crate::{Authority, Node, State};

/// Shortest absence after which a node can be pruned. A shorter one is probably a wrong unit.
pub const PRUNE_AFTER_MIN: Duration = Duration::from_hours(24);
/// Maximum number of nodes that one command prunes. Each has an audit record and webhook events.
pub const PRUNED_MAX: usize = 100;

/// Interval at which the leader extends the newest observed period.
const OBSERVATION_INTERVAL: Duration = Duration::from_hours(1);
/// Longest time between two observations of one period.
const OBSERVATION_GAP_MAX: Duration = Duration::from_hours(2);

/// Condition under which a node is pruned.
#[derive(Clone, Copy, Debug)]
pub struct PruneRule<'a> {
    /// Shortest absence.
    pub not_seen: Duration,
    /// True if all time since the last contact counts, and not only observed periods.
    pub trusts_last_seen: bool,
    /// Authority of the caller; `None` if the cluster prunes by itself.
    pub caller: Option<&'a Authority>,
}

impl State {
    /// Returns the rule by which the cluster prunes by itself, if it does.
    pub fn automatic_prune_rule(&self) -> Option<PruneRule<'static>> {
        Some(PruneRule {
            not_seen: self.settings()?.prune_after?.max(PRUNE_AFTER_MIN),
            trusts_last_seen: false,
            caller: None,
        })
    }

    /// Returns true if the rule deletes this node.
    pub fn is_prunable(&self, node: &Node, rule: &PruneRule<'_>, now: Timestamp) -> bool {
        let absence = || match rule.trusts_last_seen {
            true => now.saturating_since(node.last_contact()),
            false => self.observed_since(node.last_contact(), now),
        };
        let may_delete = || match rule.caller {
            Some(caller) if !caller.is_limited() => true,
            Some(caller) => caller.includes(node.user_id, &node.tags) && !self.is_refused(node),
            None => !self.is_refused(node),
        };
        !self.is_online(node.id) && absence() >= rule.not_seen && may_delete()
    }

    /// Returns true if an administrator has refused the node, or has refused it as the host of a
    /// service. A deleted node could return as a new one, without that decision.
    pub(crate) fn is_refused(&self, node: &Node) -> bool {
        node.approval_revoked || self.services.refusals.contains_key(&node.id)
    }

    /// Returns true if the leader must propose `ObserveNodes`.
    pub fn is_observation_due(&self, now: Timestamp) -> bool {
        let is_old = |period: &ObservedPeriod| age(period, now) >= OBSERVATION_INTERVAL;
        self.observed().last().is_none_or(is_old) && self.has_open_stream()
    }

    pub(crate) fn has_open_stream(&self) -> bool {
        self.map_streams().any(|stream| self.is_stream_open(stream))
    }

    fn observed(&self) -> &[ObservedPeriod] {
        self.tailnet().map_or(&[], |tailnet| &tailnet.observed)
    }

    /// Returns the part of the time from `since` to `now` that lies in observed periods.
    fn observed_since(&self, since: Timestamp, now: Timestamp) -> Duration {
        let length = |period: &ObservedPeriod| {
            let until = match continues(period, now) {
                true => now,
                false => Timestamp::from_unix_ms(period.until_ms),
            };
            until.saturating_since(Timestamp::from_unix_ms(period.from_ms).max(since))
        };
        self.observed().iter().map(length).sum()
    }
}

/// Returns true if an observation at this time belongs to the period.
pub(crate) fn continues(period: &ObservedPeriod, now: Timestamp) -> bool {
    age(period, now) <= OBSERVATION_GAP_MAX
}

fn age(period: &ObservedPeriod, now: Timestamp) -> Duration {
    now.saturating_since(Timestamp::from_unix_ms(period.until_ms))
}
