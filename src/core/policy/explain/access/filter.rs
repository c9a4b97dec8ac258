//! Selection of the entries that concern a name or a port.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_state::State;
use hydrascale_types::UserId;

use super::entries::{Entries, Entry};
use super::region::{Hosts, Owners};
use super::report::includes_everyone;
use crate::engine::Engine;
use crate::explain::reference::matching_users;
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::selector::resolved_terms::named_users;
use crate::sets::node_set::NodeSet;

/// The part of all access that a list has.
#[derive(Clone, Debug, Default)]
pub struct AccessFilter {
    /// Node, user, group or tag at either end. Any other text selects the selectors that contain it.
    pub name: Option<String>,
    /// Port that is open.
    pub port: Option<u16>,
    /// True to include the rules that connect nothing at present.
    pub includes_idle: bool,
}

impl AccessFilter {
    pub(super) fn apply(
        &self,
        entries: &mut Entries,
        engine: &Engine,
        state: &State,
        active: &NodeSet,
    ) {
        entries.lists_idle = self.includes_idle;
        if let Some(port) = self.port {
            entries.list.retain(|entry| entry.region.services.has_port(port));
        }
        let Some(name) = self.name.as_deref().map(str::trim) else { return };
        match Subject::find(name, engine, state, active) {
            Some(mut subject) => entries.list.retain_mut(|entry| subject.is_concerned_by(entry)),
            None => {
                let part = name.to_lowercase();
                entries.list.retain(|Entry { origin, .. }| {
                    [&origin.src, &origin.dst].iter().any(|end| end.to_lowercase().contains(&part))
                });
            }
        }
    }
}

/// What a name stands for.
struct Subject<'a> {
    engine: &'a Engine,
    state: &'a State,
    /// The name, if it is a group or a tag.
    selector: Option<Selector>,
    /// Active nodes.
    nodes: NodeSet,
    /// Users without an active node, who count where their next node would.
    absent: BTreeSet<UserId>,
    /// Groups that its users can request.
    requestable: BTreeSet<&'a str>,
    /// Whether each selector that was seen names the subject apart from its nodes.
    named_by: BTreeMap<Arc<str>, bool>,
}

impl<'a> Subject<'a> {
    /// Returns `None` if nothing has this name.
    fn find(name: &str, engine: &'a Engine, state: &'a State, active: &NodeSet) -> Option<Self> {
        let (table, names) = (&engine.table, &engine.document().names);
        let selector = names.parse_selector(name).ok().filter(|selector| {
            matches!(selector, Selector::Tag(tag) if names.tag_owners.contains_key(tag) || !table.tagged(tag).is_empty())
                || matches!(selector, Selector::Group(group) if names.groups.contains_key(group) || group.contains('@'))
        });
        let mut users = match &selector {
            Some(group) => named_users(group, names, &table.users),
            None => matching_users(&format!("name:{name}"), state.users())
                .iter()
                .map(|user| user.id)
                .collect(),
        };
        let by_address = || state.node_by_ip(name.parse().ok()?);
        let node = state.node_by_given_name(&name.to_lowercase()).or_else(by_address);
        if selector.is_none() && users.is_empty() && node.is_none() {
            return None;
        }
        users.retain(|user| !state.is_suspended(Some(*user)));
        let tagged = if let Some(Selector::Tag(tag)) = &selector { table.tagged(tag) } else { &[] };
        let listed = users.iter().flat_map(|user| table.owned(*user)).chain(tagged).copied();
        let nodes = NodeSet::of(listed.chain(node.and_then(|node| table.index(node.id))))
            .intersection(active);
        let is_absent =
            |user: &UserId| !table.owned(*user).iter().any(|index| active.contains(*index));
        let absent = BTreeSet::from_iter(users.into_iter().filter(is_absent));
        let people = BTreeSet::from_iter(
            table.nodes_at(&nodes).filter_map(|node| node.owner).chain(absent.iter().copied()),
        );
        let requestable = (people.into_iter().filter_map(|id| state.user(id)))
            .flat_map(|user| engine.requestable_by(state, user))
            .collect();
        Some(Self {
            engine,
            state,
            selector,
            nodes,
            absent,
            requestable,
            named_by: BTreeMap::new(),
        })
    }

    fn is_concerned_by(&mut self, Entry { origin, region }: &mut Entry) -> bool {
        // All nodes are destinations of `autogroup:self`, but only for the sources of their owner.
        let is_direct = self.is_at(&origin.src, &region.src)
            || region.owners != Owners::Same && self.is_at(&origin.dst, &region.dst);
        origin.needs_request = !is_direct && self.requestable.contains(&*origin.src);
        is_direct || origin.needs_request
    }

    fn is_at(&mut self, end: &Arc<str>, hosts: &Hosts) -> bool {
        let is_named = self.named_by.get(end).copied().unwrap_or_else(|| self.is_named_by(end));
        self.named_by.insert(Arc::clone(end), is_named);
        is_named || hosts.nodes.intersects(&self.nodes)
    }

    fn is_named_by(&self, end: &str) -> bool {
        let (names, users) = (&self.engine.document().names, &self.engine.table.users);
        let Ok(selector) = names.parse_selector(end) else { return false };
        if let Some(Selector::Tag(tag)) = &self.selector {
            let owner = Owner::Tags(std::slice::from_ref(tag));
            return selector == Selector::Any || owner.matches(&selector, names, users);
        }
        self.selector.as_ref() == Some(&selector)
            || self.absent.iter().any(|id| users.user(*id).is_none_or(|user| !user.is_guest()))
                && includes_everyone(&selector, names, self.state)
            || named_users(&selector, names, users).iter().any(|user| self.absent.contains(user))
    }
}
