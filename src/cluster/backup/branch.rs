//! Compares the histories of two states that descend from the same cluster.

use hydrascale_proto::state::v1::AuditRow;
use hydrascale_raft::Ancestor;
use hydrascale_state::{State, is_user_change};
use hydrascale_types::Timestamp;

use super::SavedState;

/// Part of a state's history that another state lacks.
pub struct Branch {
    /// Time of the last change that both have.
    pub forked_at: Timestamp,
    /// True if a drill created the branch.
    pub is_drill: bool,
    /// Changes that users made on the branch, according to the audit logs.
    pub changes: Vec<String>,
}

impl SavedState {
    /// Returns the history that `other` lacks, if there is any.
    pub fn branch_from(&self, other: &Self) -> Option<Branch> {
        let common = self.history().find_map(|own| {
            let theirs = other.history().find(|theirs| theirs.cluster_id == own.cluster_id)?;
            Some((own.state_at_ms.min(theirs.state_at_ms), own.via_drill))
        });
        // Restores by version 0.1.0 did not record the fork.
        let (fork_ms, is_drill) = common.unwrap_or((other.version.now_ms, false));
        let mut changes = Vec::new();
        for state in self.tailnets.iter() {
            let known = other.tailnets.get(state.id());
            let missing = state.audit_log().after(0).filter(|record| {
                record.at_ms >= fork_ms
                    && is_user_change(record)
                    && known.is_none_or(|tailnet| !has_record(tailnet, record))
            });
            changes.extend(missing.filter_map(|record| describe(state, record)));
        }
        let forked_at = Timestamp::from_unix_ms(fork_ms);
        (self.version.now_ms > fork_ms || !changes.is_empty()).then_some(Branch {
            forked_at,
            is_drill,
            changes,
        })
    }

    /// Returns this cluster, followed by its ancestors.
    fn history(&self) -> impl Iterator<Item = Ancestor> {
        let own = Ancestor {
            cluster_id: self.version.cluster_id.clone(),
            state_at_ms: self.version.now_ms,
            copied_at_ms: self.version.now_ms,
            via_drill: false,
        };
        std::iter::once(own).chain(self.ancestors.iter().cloned())
    }
}

fn has_record(state: &State, record: &AuditRow) -> bool {
    state.audit_log().after(record.id.saturating_sub(1)).next() == Some(record)
}

fn describe(state: &State, record: &AuditRow) -> Option<String> {
    let entry = record.entry.as_ref()?;
    let time = Timestamp::from_unix_ms(record.at_ms);
    let place =
        state.entry().map(|tailnet| format!(" in tailnet {}", tailnet.name)).unwrap_or_default();
    let text = format!("{time}{place}: {} {}, by {}", entry.action, entry.target, entry.actor);
    Some(text.replace(char::is_control, " "))
}
