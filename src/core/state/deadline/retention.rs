//! Rows whose retention depends on the configuration. Apply cannot read it, so the leader proposes
//! their deletion.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::TrimAudit;
use hydrascale_types::{ReplicaId, Timestamp};

use crate::{AUDIT_TRIM_ACTION, AuditLog, PreAuthKey, RunningTime, State};

/// Time by which audit records can exceed the maximum age.
const AGE_TOLERANCE: Duration = Duration::from_secs(3600);
/// Number of audit records that stay at any age, so that a quiet tailnet keeps some history.
const RECORDS_MIN: usize = 100;

impl State {
    /// Returns the keys that were revoked before the one time, or ended otherwise before the other.
    /// The key of an ephemeral node stays: an export to headscale needs it to mark the node as
    /// ephemeral.
    pub fn pre_auth_keys_to_delete(
        &self,
        revoked: Option<Timestamp>,
        expired: Option<Timestamp>,
    ) -> Vec<u64> {
        let ephemeral = self.nodes().filter(|node| node.ephemeral);
        let needed: BTreeSet<u64> = ephemeral.filter_map(|node| node.pre_auth_key_id).collect();
        let is_due = |key: &PreAuthKey| match key.revoked {
            // A revocation from an old backup may have no time.
            true => key.revoked_at.or(key.expires_at) < revoked,
            false => Some(key.ends_at()) < expired && !needed.contains(&key.id),
        };
        let keys = self.pre_auth_keys().filter(|key| is_due(key));
        keys.map(|key| key.id).collect()
    }
}

impl AuditLog {
    /// Returns the command with which this replica deletes records, if the log exceeds a limit.
    pub fn trim_command(
        &self,
        age_max: Duration,
        bytes_max: u64,
        replica: ReplicaId,
        running_time: &RunningTime,
        now: Timestamp,
    ) -> Option<TrimAudit> {
        let limits = |age, bytes_max| TrimAudit {
            before_ms: 0,
            before_id: running_time
                .cutoff(age)
                .and_then(|at| self.first_kept(at, now))
                .unwrap_or(0),
            bytes_max,
            replica_id: replica.0,
        };
        // Each deletion adds a record, so it waits until it can delete many.
        let due = limits(age_max.saturating_add(AGE_TOLERANCE), bytes_max);
        let is_due = self.excess(&due).next().is_some();
        is_due.then(|| limits(age_max, bytes_max / 10 * 9))
    }

    /// Returns the ID of the first record that stays if those before `cutoff` are deleted; `None` if
    /// all stay.
    fn first_kept(&self, cutoff: Timestamp, now: Timestamp) -> Option<u64> {
        // Deletions do not count, or their own records would displace all others.
        let mut newest = self.before(u64::MAX).filter(|record| {
            record.entry.as_ref().is_none_or(|entry| entry.action != AUDIT_TRIM_ACTION)
        });
        // A record from a clock that was ahead is deleted together with the next one.
        let dated = self.after(0).filter(|record| record.at_ms <= now.unix_ms());
        let last_old = dated.take_while(|record| record.at_ms < cutoff.unix_ms()).last()?;
        Some(newest.nth(RECORDS_MIN - 1)?.id.min(last_old.id + 1))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{AuditEntry, RecordAudit, RecordRunningTime, ResetTime};

    use super::*;
    use crate::testing::Tailnet;

    const DAY: Duration = Duration::from_hours(24);
    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn old_audit_records_are_deleted_down_to_the_minimum_even_if_some_are_dated_ahead() {
        let records = |count| RecordAudit { entries: vec![AuditEntry::default(); count] };
        let mut net = Tailnet::new();
        let time_ms = net.now.unix_ms();
        net.pass(730 * DAY_MS);
        net.ok(records(1));
        net.ok(ResetTime { time_ms });
        net.ok(records(120));
        for _ in 0..2 {
            net.pass(2 * DAY_MS);
            net.ok(RecordRunningTime { from_ms: time_ms, elapsed_ms: u64::MAX });
            let running_time = net.state.running_time();
            let log = net.state.audit_log();
            if let Some(op) = log.trim_command(DAY, u64::MAX, ReplicaId(1), &running_time, net.now)
            {
                net.ok(op);
            }
            assert_eq!(net.state.audit_log().after(0).next().unwrap().id, 22);
        }
    }
}
