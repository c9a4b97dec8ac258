//! Scans of the archive, and the filters that they share.

mod connections;
mod recordings;
mod usage;

use std::net::IpAddr;

use hydrascale_api_types::archive as api;
use hydrascale_peer_proto::archive::v1::{Block, Party, Usage};
use hydrascale_policy::explain::{ExplainErrorReason, Reference, only_node, only_user};
use hydrascale_state::State;

pub use self::connections::ConnectionFilter;
pub use self::recordings::RecordingFilter;
pub(crate) use self::recordings::{audit_record, audit_target, render_recording};
use crate::Error;
use crate::segment::user_entry;

/// A node or a tag, as the records have it. The node may have been renamed or deleted.
#[derive(Clone, Debug)]
pub struct NodeFilter {
    id: Option<u64>,
    /// Name or tag.
    name: Option<String>,
    /// The text, if nothing has that name at present.
    unknown: Option<String>,
}

impl NodeFilter {
    /// Reads a name, a DNS name, an ID, the present address of a node, or a tag.
    ///
    /// # Errors
    /// The text can mean several nodes.
    pub fn new(state: &State, text: &str) -> Result<Self, Error> {
        let text = text.trim().to_lowercase();
        let suffix = format!(".{}", state.base_domain());
        let label = text.trim_end_matches('.').strip_suffix(&suffix).unwrap_or(&text);
        let by_address = label.parse::<IpAddr>().ok().and_then(|address| state.node_by_ip(address));
        let node = only_node(label, state)?.or(by_address);
        let is_known =
            node.is_some() || state.nodes().any(|node| node.tags.iter().any(|tag| tag == label));
        let reference = Reference::of(label);
        Ok(Self {
            id: node.map(|node| node.id.0).or_else(|| reference.number()),
            name: reference.name.map(str::to_owned),
            unknown: (!is_known).then(|| text.clone()),
        })
    }

    fn matches(&self, party: &Party) -> bool {
        party.node_id != 0 && self.id == Some(party.node_id)
            || self
                .name
                .as_ref()
                .is_some_and(|name| *name == party.node || party.tags.contains(name))
    }

    /// Returns true if a node has ever reported under this name or tag.
    fn has_named(&self, usage: &Usage) -> bool {
        self.name.as_ref().is_some_and(|name| usage.names.contains(name))
    }

    fn may_be_in(&self, block: &Block) -> bool {
        self.id == Some(block.node_id)
            || self.name.as_ref().is_some_and(|name| block.names.contains(name))
    }
}

/// A person, and everybody who had the same name at the time of a record.
#[derive(Clone, Debug)]
pub struct UserFilter {
    id: Option<u64>,
    /// Absent if the person is given by an ID.
    name: Option<String>,
    /// The text, if nobody has that name at present.
    unknown: Option<String>,
}

impl UserFilter {
    /// Reads a name, an email address or an ID.
    ///
    /// # Errors
    /// The text can mean several users.
    pub fn new(state: &State, text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let user = only_user(text, state.users())?;
        let number = Reference::of(text).number();
        let typed = || text.trim_start_matches("name:").trim_end_matches('@').to_owned();
        Ok(Self {
            id: user.map(|user| user.id.0).or(number),
            name: number.is_none().then(|| user.map_or_else(typed, |user| user.login_name())),
            unknown: user.is_none().then(|| text.to_owned()),
        })
    }

    fn matches(&self, party: &Party) -> bool {
        let is_named = |name: &String| party.user.eq_ignore_ascii_case(name);
        party.user_id != 0
            && (self.id == Some(party.user_id) || self.name.as_ref().is_some_and(is_named))
    }

    fn may_be_in(&self, block: &Block) -> bool {
        self.id.is_some_and(|id| block.user_ids.contains(&id))
            || self.name.as_ref().is_some_and(|name| block.names.contains(&user_entry(name)))
    }

    fn warning(&self) -> Option<String> {
        let name = self.unknown.as_ref().filter(|_| self.name.is_some())?;
        Some(format!(
            "no user is named {name:?} now; the user's ID also finds records under other names"
        ))
    }
}

/// Refuses an empty result for a name that nothing has, so that a typing error does not look like
/// proof that nobody has connected.
fn check_names<'a>(
    user: Option<&UserFilter>,
    nodes: impl IntoIterator<Item = &'a NodeFilter>,
) -> Result<(), Error> {
    let no_user = user.and_then(|user| user.unknown.clone()).map(ExplainErrorReason::NoUser);
    let no_node =
        || nodes.into_iter().find_map(|node| node.unknown.clone()).map(ExplainErrorReason::Unknown);
    no_user.or_else(no_node).map_or(Ok(()), |reason| Err(reason.into()))
}

fn render_party(party: &Party) -> api::Party {
    let id = |id: u64| if id == 0 { String::new() } else { id.to_string() };
    api::Party {
        node_id: id(party.node_id),
        node: party.node.clone(),
        user_id: id(party.user_id),
        user: party.user.clone(),
        tags: party.tags.clone(),
    }
}
