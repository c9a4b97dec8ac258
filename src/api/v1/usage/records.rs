//! Uses that the audit log has recorded, and the time for which it is complete.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::AuditRow;
use hydrascale_state::{AuditChain, State, User};
use hydrascale_types::Timestamp;

use crate::v1::actor::{account_in, accounts_of, user_of};

/// Summary of the audit log, made in one pass.
#[derive(Default)]
pub(super) struct Records<'a> {
    /// Newest action of each actor, by the actor without the name in parentheses.
    actors: BTreeMap<&'a str, Timestamp>,
    /// Newest action or use of an API key, by the ID of the user.
    users: BTreeMap<u64, Timestamp>,
    /// Last time at which each user lost a node whose last connection is not recorded.
    lost_nodes: BTreeMap<u64, Timestamp>,
    /// No deleted record of an action is newer than this.
    trimmed_until: Option<Timestamp>,
    /// No import is newer than this.
    imported_until: Option<Timestamp>,
}

impl<'a> Records<'a> {
    pub(super) fn of(state: &'a State, now: Timestamp) -> Self {
        let mut records = Self::default();
        let mut chains = BTreeSet::new();
        let mut next_id = None;
        let mut gap_end = None;
        for row in state.audit_log().after(0) {
            let at = Timestamp::from_unix_ms(row.at_ms);
            // Deleted records leave gaps in the IDs, so they are older than the end of the last gap.
            if next_id.replace(row.id + 1) != Some(row.id) {
                gap_end = Some(at);
            }
            records.imported_until.get_or_insert(at);
            let Some(entry) = row.entry.as_ref().filter(|entry| entry.refusal.is_none()) else {
                continue;
            };
            if chains.insert(AuditChain::of(row)) && !row.previous_hash.is_empty() {
                records.trimmed_until = records.trimmed_until.max(gap_end);
            }
            if entry.action.contains("import") {
                records.imported_until = Some(at);
            }
            records.actors.insert(account_in(&entry.actor).unwrap_or(&entry.actor), at);
            records.add_use(user_of(&entry.actor), Some(at));
            records.add_lost_nodes(row, at);
        }
        records.imported_until.get_or_insert(now);
        for key in state.api_keys() {
            let signed_in = key.is_session.then_some(key.created_at);
            records.add_use(key.user_id.map(|id| id.0), key.last_used_at.max(signed_in));
        }
        records
    }

    fn add_use(&mut self, user: Option<u64>, at: Option<Timestamp>) {
        if let Some((user, at)) = user.zip(at) {
            let newest = self.users.entry(user).or_insert(at);
            *newest = at.max(*newest);
        }
    }

    /// A node that is deleted or gets another owner takes the time of its last connection along.
    fn add_lost_nodes(&mut self, row: &AuditRow, at: Timestamp) {
        let of_nodes = || row.changes.iter().filter(|change| change.object.starts_with("node "));
        for change in of_nodes().filter(|change| change.field == "user") {
            let Ok(user) = change.before.parse() else { continue };
            let seen = of_nodes()
                .find(|other| other.object == change.object && other.field == "last seen");
            match seen.and_then(|other| other.before.parse().ok()) {
                Some(last_seen) => self.add_use(Some(user), Some(last_seen)),
                None => self.lost_nodes.extend([(user, at)]),
            }
        }
    }

    pub(super) fn last_of_actor(&self, actor: &str) -> Option<Timestamp> {
        self.actors.get(actor).copied()
    }

    pub(super) fn last_of_user(&self, user: &User) -> Option<Timestamp> {
        let signed_in = accounts_of(user).filter_map(|account| self.last_of_actor(account));
        signed_in.chain(self.users.get(&user.id.0).copied()).max()
    }

    pub(super) fn last_lost_node(&self, user: &User) -> Option<Timestamp> {
        self.lost_nodes.get(&user.id.0).copied()
    }

    /// Returns the time before which an object was used on another server.
    pub(super) fn import_time(&self, is_imported: bool) -> Option<Timestamp> {
        self.imported_until.filter(|_| is_imported)
    }

    /// Returns the time before which the log may lack the actions of an object.
    pub(super) fn unknown_before(
        &self,
        created_at: Timestamp,
        is_imported: bool,
    ) -> Option<Timestamp> {
        self.trimmed_until.filter(|at| *at >= created_at).max(self.import_time(is_imported))
    }
}
