//! Quotas of an additional tailnet. The first tailnet has none.

use hydrascale_proto::state::v1::{Quota, TailnetEntry};

use crate::State;

/// Each quota with its name and its default.
pub const QUOTAS: [(Quota, &str, u64); 9] = [
    (Quota::Nodes, "nodes", 10_000),
    (Quota::Users, "users", 10_000),
    (Quota::Keys, "keys", 10_000),
    (Quota::PolicyBytes, "policy_bytes", 1_000_000),
    (Quota::AuditBytes, "audit_bytes", 4 << 20),
    (Quota::ChangesPerSecond, "changes_per_second", 100),
    (Quota::RelayedBytesPerSecond, "relayed_bytes_per_second", 12_500_000),
    (Quota::StoredBytes, "stored_bytes", 256 << 20),
    (Quota::ArchiveBytes, "archive_bytes", 1 << 30),
];

/// Number of users and groups of SCIM that count as one user. SCIM also keeps deleted users.
const SCIM_ROWS_PER_USER: usize = 4;

/// Returns the name of a quota, such as `policy_bytes`.
pub const fn quota_name(quota: Quota) -> &'static str {
    QUOTAS[quota as usize].1
}

/// Returns the value of a quota of a tailnet.
pub fn quota_of(entry: &TailnetEntry, quota: Quota) -> u64 {
    let set = entry.quotas.iter().find(|limit| limit.quota() == quota);
    set.map_or_else(|| default_quota(entry, quota), |limit| limit.max)
}

/// The default of `stored_bytes` grows in proportion to the highest quota of objects, so that
/// raising `nodes` is enough to make room for more nodes.
fn default_quota(entry: &TailnetEntry, quota: Quota) -> u64 {
    let base = QUOTAS[quota as usize].2;
    if quota != Quota::StoredBytes {
        return base;
    }
    let scaled =
        |objects: Quota| base.saturating_mul(quota_of(entry, objects)) / QUOTAS[objects as usize].2;
    [Quota::Nodes, Quota::Users, Quota::Keys].into_iter().map(scaled).fold(base, u64::max)
}

impl State {
    /// Returns the value of a quota; `None` in the first tailnet.
    pub fn quota(&self, quota: Quota) -> Option<u64> {
        Some(quota_of(self.entry()?, quota))
    }

    /// Returns the amount that counts towards a quota; `None` for a rate, for the archive, which
    /// is outside the state, and for the audit log, whose oldest records are deleted instead.
    pub fn usage(&self, quota: Quota) -> Option<u64> {
        let amount = match quota {
            Quota::Nodes => self.nodes.len(),
            Quota::Users => {
                let directories = self.scim().iter();
                let rows: usize = directories
                    .map(|(_, directory)| directory.users.len() + directory.groups.len())
                    .sum();
                self.users.rows.len().max(rows.div_ceil(SCIM_ROWS_PER_USER))
            }
            Quota::Keys => {
                self.pre_auth_keys.len() + self.api_keys.len() + self.oauth_clients.len()
            }
            Quota::PolicyBytes => self.policy().map_or(0, |policy| policy.text.len()),
            Quota::StoredBytes => return Some(self.stored.usage()),
            Quota::ArchiveBytes
            | Quota::AuditBytes
            | Quota::ChangesPerSecond
            | Quota::RelayedBytesPerSecond => {
                return None;
            }
        };
        Some(amount as u64)
    }
}
