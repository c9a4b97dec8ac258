//! How long a tailnet keeps old pre-auth keys and audit records.

use std::time::Duration;

use hydrascale_proto::state::v1::Quota;
use hydrascale_state::State;

use super::{AuditRetention, Config};

/// Maximum age of an audit record in an additional tailnet.
const AUDIT_AGE_MAX: Duration = Duration::from_hours(365 * 24);
/// Time for which an additional tailnet keeps a pre-auth key that no longer works.
const KEY_RETENTION: Duration = Duration::from_hours(30 * 24);
/// That time once the keys use half of their quota. A program may create a key for each login.
const KEY_RETENTION_MIN: Duration = Duration::from_mins(10);

/// Limits beyond which the leader deletes a tailnet's old rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Time for which revoked pre-auth keys are kept; absent = for ever.
    pub revoked_keys: Option<Duration>,
    /// The same for pre-auth keys that are used or expired.
    pub expired_keys: Option<Duration>,
    /// Limits of the audit log.
    pub audit: AuditRetention,
}

impl Config {
    /// Returns the retention of a tailnet: from the file for the first one, else from its quotas.
    pub fn retention(&self, state: &State) -> Retention {
        let Some(bytes_max) = state.quota(Quota::AuditBytes) else {
            return Retention {
                revoked_keys: self.tailnet.revoked_retention,
                expired_keys: self.tailnet.expired_retention,
                audit: self.audit.retention,
            };
        };
        let is_crowded = state.usage(Quota::Keys) > state.quota(Quota::Keys).map(|max| max / 2);
        let keys = Some(if is_crowded { KEY_RETENTION_MIN } else { KEY_RETENTION });
        let audit = AuditRetention { age_max: AUDIT_AGE_MAX, bytes_max };
        Retention { revoked_keys: keys, expired_keys: keys, audit }
    }
}
