//! Changed fields of a dry run as lines for people, with names instead of IDs.

use hydrascale_api_types::audit::FieldChange;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Authority, State};
use hydrascale_types::{NodeId, UserId};

/// Describes changes between two states to one caller.
pub(super) struct Summary<'a> {
    pub(super) reader: &'a Authority,
    pub(super) states: [&'a State; 2],
}

impl Summary<'_> {
    pub(super) fn lines(&self, changes: &[FieldChange]) -> Vec<String> {
        let mut lines = Vec::from_iter(changes.iter().filter_map(|change| self.line(change)));
        lines.dedup();
        lines
    }

    /// Returns `None` for a node that comes or goes, which the effects report.
    fn line(&self, change: &FieldChange) -> Option<String> {
        let FieldChange { object, before, .. } = change;
        let id_after = |kind: &str| object.strip_prefix(kind)?.parse::<u64>().ok();
        let mut subject = object.clone();
        if let Some(id) = id_after("node ").map(NodeId) {
            let (node, _) = self.states[0].node(id).zip(self.states[1].node(id))?;
            if self.reads(Area::Devices) {
                subject = format!("node {}", node.given_name);
            }
        } else if let Some(id) = id_after("user ").map(UserId) {
            subject = format!("user {}", self.user_name(id));
            if self.states[1].user(id).is_none() {
                return Some(format!("{subject} is deleted"));
            }
        }
        if let Some(id) = id_after("tailnet ") {
            let mut entries =
                self.states.iter().flat_map(|state| state.additional_tailnets().iter());
            subject = format!("tailnet {}", entries.find(|entry| entry.id == id)?.name);
        }
        let [old, new] = change.values(|id| self.user_name(UserId(id)));
        let values = if before.is_empty() { new } else { format!("{old} -> {new}") };
        Some(format!("{subject}, {}: {values}", change.label()))
    }

    fn user_name(&self, id: UserId) -> String {
        let is_known = self.reads(Area::Users) || self.reader.person() == Some(id);
        let users = self.states.iter().filter_map(|state| state.user(id)).filter(|_| is_known);
        let name = users
            .flat_map(|user| [&user.name, &user.email, &user.display_name])
            .find(|name| !name.is_empty());
        name.map_or_else(|| id.to_string(), String::clone)
    }

    fn reads(&self, area: Area) -> bool {
        !self.reader.is_limited() && self.reader.rights.covers(Rights::read(area))
    }
}
