//! List of the additional tailnets, which only the first tailnet has.

pub(crate) mod apply;
pub(crate) mod reserved_names;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::TailnetEntry;
use hydrascale_types::{TailnetId, Timestamp};
use imbl::{OrdMap, OrdSet};

use crate::State;
use crate::deadline::Deadline;

/// Name of the first tailnet in URLs and on the command line.
pub const FIRST_TAILNET_NAME: &str = "default";

/// Running time for which a deleted tailnet can be brought back.
const DELETION_DELAY: Duration = Duration::from_hours(7 * 24);

/// Entries of the additional tailnets, with their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AdditionalTailnets {
    pub(crate) rows: OrdMap<TailnetId, Arc<TailnetEntry>>,
    /// Also has the former names.
    by_name: OrdMap<String, TailnetId>,
    /// The keys come from [`path_of`], so a domain is followed by those inside it.
    by_domain: OrdMap<String, TailnetId>,
    deleted: OrdSet<TailnetId>,
}

impl AdditionalTailnets {
    /// Returns the entries in the order of their IDs, including those of deleted tailnets.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TailnetEntry>> {
        self.rows.values()
    }

    /// Returns the entry with this ID.
    pub fn get(&self, id: TailnetId) -> Option<&Arc<TailnetEntry>> {
        self.rows.get(&id)
    }

    /// Returns true if the cluster has only one tailnet.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the tailnet with this name, former name, base domain or ID, in any case.
    pub fn find(&self, text: &str) -> Option<&Arc<TailnetEntry>> {
        let text = text.to_ascii_lowercase();
        let named = self.by_name.get(&text);
        let id = named.or_else(|| self.by_domain.get(&path_of(&text)));
        self.get(id.copied().or_else(|| text.parse().ok())?)
    }

    /// Returns a tailnet whose base domain is this one, contains it, or lies inside it.
    pub fn overlapping(&self, domain: &str) -> Option<&Arc<TailnetEntry>> {
        let path = path_of(domain);
        let mut ancestors = path.match_indices('.').map(|(at, _)| &path[..=at]);
        let next = self.by_domain.range(path.clone()..).next();
        let inner = next.filter(|(other, _)| other.starts_with(&path));
        let outer = ancestors.find_map(|ancestor| self.by_domain.get(ancestor));
        self.get(*outer.or_else(|| inner.map(|(_, id)| id))?)
    }
}

/// Returns the labels of a domain from the root, each followed by a dot.
fn path_of(domain: &str) -> String {
    domain.rsplit('.').flat_map(|label| [label, "."]).collect()
}

/// Returns true if a name is a domain, or lies inside it.
pub fn is_in_domain(name: &str, domain: &str) -> bool {
    path_of(name).starts_with(&path_of(domain))
}

/// Returns the earliest time at which the rows of a deleted tailnet are removed.
pub fn removal_time(entry: &TailnetEntry) -> Option<Timestamp> {
    let deleted_at = Timestamp::from_unix_ms(entry.deleted_at_ms?);
    Some(deleted_at.saturating_add(DELETION_DELAY))
}

impl State {
    /// Returns the additional tailnets; none unless this is the first tailnet.
    pub const fn additional_tailnets(&self) -> &AdditionalTailnets {
        &self.additional_tailnets
    }

    /// Returns true if the cluster has ever had more than one tailnet.
    pub fn is_multi_tenant(&self) -> bool {
        !self.is_first() || self.tailnet().is_some_and(|tailnet| tailnet.last_tailnet_id != 0)
    }

    /// Returns true if every additional tailnet that was ever created still exists. It is false after
    /// a restore, which skips IDs. Only the first tailnet knows this.
    pub fn has_all_created_tailnets(&self) -> bool {
        let last_id = TailnetId::FIRST.0 + self.additional_tailnets.rows.len() as u64;
        self.tailnet().is_some_and(|tailnet| tailnet.last_tailnet_id <= last_id)
    }

    pub(crate) fn index_tailnet_entry(
        &mut self,
        id: &TailnetId,
        old: Option<&TailnetEntry>,
        new: Option<&TailnetEntry>,
    ) {
        let AdditionalTailnets { by_name, by_domain, deleted, .. } = &mut self.additional_tailnets;
        if let Some(old) = old {
            for name in old.former_names.iter().chain([&old.name]) {
                by_name.remove(name);
            }
            by_domain.remove(&path_of(&old.base_domain));
        }
        if let Some(new) = new {
            for name in new.former_names.iter().chain([&new.name]) {
                by_name.insert(name.clone(), *id);
            }
            by_domain.insert(path_of(&new.base_domain), *id);
        }
        if new.is_some_and(|entry| entry.deleted_at_ms.is_some()) {
            deleted.insert(*id);
        } else {
            deleted.remove(id);
        }
        self.refresh_removal_deadline(*id);
    }

    /// Recomputes the deadlines of the deleted tailnets after the running time has changed.
    pub(crate) fn refresh_removal_deadlines(&mut self) {
        for id in self.additional_tailnets.deleted.clone() {
            self.refresh_removal_deadline(id);
        }
    }

    /// Once the cluster records its running time, a tailnet has no deadline until it is due.
    fn refresh_removal_deadline(&mut self, id: TailnetId) {
        let entry = self.additional_tailnets.get(id).filter(|entry| {
            let deleted_at = entry.deleted_at_ms.map(Timestamp::from_unix_ms);
            self.running_time.is_none() || deleted_at <= self.running_time().cutoff(DELETION_DELAY)
        });
        let at = entry.and_then(|entry| removal_time(entry));
        self.index.deadlines.set(Deadline::Tailnet(id), at);
    }
}
