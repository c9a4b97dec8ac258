//! Deletion of nodes that have been absent for long, and the periods in which absence counts.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    AuditEntry, AuditRow, ObserveNodes, ObservedPeriod, PruneNodes, Refusal,
};
use hydrascale_types::{NodeId, Timestamp};

use super::continues;
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::audit::describe_deletion;
use crate::{Entity, PRUNE_AFTER_MIN, PRUNED_MAX, PruneRule, reason};

/// Maximum number of observed periods. Without the oldest, nodes are only pruned later.
const PERIODS_MAX: usize = 128;
/// Actor of the records of deletions that the cluster makes by itself.
const AUTOMATIC_ACTOR: &str = "node.prune_after";

impl Txn<'_> {
    pub(crate) fn prune_nodes(&mut self, op: &PruneNodes) -> OpResult {
        if op.node_ids.len() > PRUNED_MAX {
            return Err(invalid(reason::too_many_pruned_nodes(PRUNED_MAX)));
        }
        let authority = self.authority().clone();
        let rule = match op.not_seen_ms.map(Duration::from_millis) {
            Some(not_seen) if not_seen < PRUNE_AFTER_MIN => {
                return Err(invalid(reason::prune_too_soon()));
            }
            Some(not_seen) => Some(PruneRule {
                not_seen,
                trusts_last_seen: op.trusts_last_seen,
                caller: Some(&authority),
            }),
            None => self.state.automatic_prune_rule(),
        };
        let Some(rule) = rule else {
            return Ok(done(0));
        };
        let actor = self.caller.as_ref().map_or(AUTOMATIC_ACTOR, |caller| &caller.actor).to_owned();
        let mut count = 0;
        for id in op.node_ids.iter().copied().map(NodeId) {
            let node = self.state.node(id).cloned();
            let Some(node) = node.filter(|node| self.state.is_prunable(node, &rule, self.now()))
            else {
                continue;
            };
            match rule.caller {
                Some(_) if self.state.awaits_deletion(id) => continue,
                Some(_) if self.work.is_spent() => self.revoke_entities(&[Entity::Node(id)])?,
                Some(_) => self.delete_node_row(&node),
                None => self.delete_inactive(id),
            }
            let entry = AuditEntry {
                actor: actor.clone(),
                replica_id: op.replica_id,
                action: "node.delete".to_owned(),
                target: format!("node {id} ({})", node.given_name),
                count: 1,
                ..AuditEntry::default()
            };
            let record = AuditRow { changes: describe_deletion(&node), ..AuditRow::default() };
            self.append_record(entry, record)?;
            count += 1;
            // The job of the leader proposes the rest.
            if rule.caller.is_none() && self.work.is_spent() {
                break;
            }
        }
        Ok(done(count))
    }

    /// Extends the newest observed period, or starts one. If no node is connected, the cluster may
    /// be unreachable, and the time does not count.
    pub(crate) fn observe_nodes(&mut self, _: &ObserveNodes) -> OpResult {
        if !self.state.has_open_stream() {
            return Ok(done(0));
        }
        let now = self.now();
        let now_ms = self.now().unix_ms();
        self.with_tailnet(|tailnet| {
            let periods = &mut tailnet.observed;
            let newest = periods.pop_if(|period| continues(period, now));
            periods.push(ObservedPeriod {
                from_ms: newest.map_or(now_ms, |period| period.from_ms),
                until_ms: now_ms,
            });
            periods.drain(..periods.len().saturating_sub(PERIODS_MAX));
        })?;
        Ok(done(0))
    }

    /// Ends the observed periods at the time to which the clock is set back.
    pub(crate) fn forget_observation_after(&mut self, to: Timestamp) -> Result<(), Refusal> {
        self.with_tailnet(|tailnet| {
            tailnet.observed.retain_mut(|period| {
                period.until_ms = period.until_ms.min(to.unix_ms());
                period.from_ms <= period.until_ms
            });
        })
    }
}

#[cfg(test)]
mod tests;
