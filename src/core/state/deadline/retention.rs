//! Rows whose retention depends on the configuration. Apply cannot read it, so the leader proposes
//! their deletion.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_proto::state::v1::TrimAudit;
use hydrascale_types::{ReplicaId, Timestamp};

use crate::{AuditLog, PreAuthKey, State};

/// Time by which audit records can exceed the maximum age.
const AGE_TOLERANCE: Duration = Duration::from_secs(3600);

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
        now: Timestamp,
    ) -> Option<TrimAudit> {
        let limits = |age, bytes_max| TrimAudit {
            before_ms: now.saturating_sub(age).unix_ms(),
            bytes_max,
            replica_id: replica.0,
        };
        // Each deletion adds a record, so it waits until it can delete many.
        let due = limits(age_max.saturating_add(AGE_TOLERANCE), bytes_max);
        let is_due = self.excess(&due).next().is_some();
        is_due.then(|| limits(age_max, bytes_max / 10 * 9))
    }
}
