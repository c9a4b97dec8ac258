//! Audit records of changes that people or their programs made to a tailnet, as opposed to those
//! that a cluster makes while nobody uses it.

use hydrascale_proto::state::v1::AuditRow;

use super::chain::Kind;
use super::{AuditChain, AuditLog};

/// Prefixes of the actors of the cluster's own jobs and deadlines.
const AUTOMATIC_ACTORS: [&str; 6] = [
    "grace period",
    "identity provider ",
    "node.ephemeral.reuse_names",
    "node.prune_after",
    "retention",
    "time limit",
];
/// Prefixes of the actions that maintain replicas, or that clients report by themselves.
const IGNORED_ACTIONS: [&str; 8] = [
    super::AUDIT_SKIP_ACTION,
    "config.",
    "join_token.",
    "policy.load",
    "replica.",
    "service.advertise",
    "ssh.record",
    "tailnet.enter",
];
/// Actions that change a tailnet, although only their request is recorded.
const BULK_ACTIONS: [&str; 2] = ["tailnet.import", "tailnet.restore"];
/// Changes that users make with their clients, outside the chain of administrative changes.
const CLIENT_ACTIONS: [&str; 3] = ["lock.sign", "node.login", "node.logout"];

/// Returns true for the record of an administrative change, or of a node's login or logout.
pub fn is_user_change(record: &AuditRow) -> bool {
    let Some(entry) = &record.entry else {
        return false;
    };
    match AuditChain::of(record).kind {
        Kind::Changes if entry.requested => BULK_ACTIONS.contains(&entry.action.as_str()),
        Kind::Changes => {
            !AUTOMATIC_ACTORS.iter().any(|actor| entry.actor.starts_with(actor))
                && !IGNORED_ACTIONS.iter().any(|action| entry.action.starts_with(action))
        }
        Kind::Logins | Kind::Joins => CLIENT_ACTIONS.contains(&entry.action.as_str()),
        Kind::Refusals | Kind::Anonymous => false,
    }
}

impl AuditLog {
    /// Returns the newest record for which [`is_user_change`] is true.
    pub fn last_user_change(&self) -> Option<&AuditRow> {
        let id = self.chains.values().filter_map(|members| members.last_user_change).max()?;
        self.records.get(&id).map(|record| &**record)
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::AuditEntry;

    use super::*;
    use crate::State;
    use crate::tables::Storage;

    fn entry(actor: &str, action: &str) -> AuditEntry {
        AuditEntry { actor: actor.to_owned(), action: action.to_owned(), ..AuditEntry::default() }
    }

    #[test]
    fn jobs_sessions_refusals_and_maintenance_are_not_user_changes() {
        let mut state = State::default();
        for entry in [
            entry("ann", "policy.set"),
            entry("ann", "node.delete"),
            entry("ann", "node.login"),
            entry("node.prune_after", "node.delete"),
            entry("identity provider default", "user.suspend"),
            entry("ann", "session.create"),
            entry("ann", "replica.drain"),
            AuditEntry { requested: true, ..entry("ann", "cluster.backup") },
            AuditEntry { refusal: Some("no".to_owned()), ..entry("ann", "node.delete") },
        ] {
            let record = state.audit.link(AuditRow { entry: Some(entry), ..AuditRow::default() });
            AuditRow::store(&mut state, record.id, Some(record));
        }
        assert_eq!(state.audit.last_user_change().unwrap().id, 3);
        AuditRow::store(&mut state, 3, None);
        assert_eq!(state.audit.last_user_change().unwrap().id, 2);
        AuditRow::store(&mut state, 2, None);
        assert_eq!(state.audit.last_user_change().unwrap().id, 1);
    }
}
