//! What a caller may read, and the names under which it knows nodes and users.

use std::collections::BTreeSet;

use hydrascale_policy::Holder;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Authority, Node, State};
use hydrascale_types::{NodeId, UserId};

/// Caller who reads a comparison.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) caller: &'a Authority,
    pub(super) states: [&'a State; 2],
}

impl<'a> Reader<'a> {
    /// Returns true if the caller may read all objects of an area.
    pub(super) fn reads(self, area: Area) -> bool {
        !self.caller.is_limited() && self.caller.rights.covers(Rights::read(area))
    }

    /// Returns true if the caller may read a node in each state that has it.
    pub(super) fn sees(self, id: NodeId) -> bool {
        let has_scope = self.caller.rights.covers(Rights::read(Area::Devices));
        self.states.iter().filter_map(|state| state.node(id)).all(|node| {
            let is_own = node.user_id.is_some() && node.user_id == self.caller.person();
            (is_own && !node.is_tagged())
                || (has_scope && self.caller.includes(node.user_id, &node.tags))
        })
    }

    /// Returns a node as it is in the state `side`, or else in the other one.
    pub(super) fn node(self, id: NodeId, side: usize) -> Option<&'a Node> {
        self.states[side].node(id).or_else(|| self.states[1 - side].node(id)).map(|node| &**node)
    }

    /// Returns the name of a node. Those who read only the policy know nodes by their IDs.
    pub(super) fn node_name(self, id: NodeId) -> String {
        let node = self.node(id, 0).filter(|_| self.sees(id));
        node.map_or_else(|| format!("node {id}"), |node| node.given_name.clone())
    }

    /// Returns the users and tags of the readable nodes among these, sorted.
    pub(super) fn owners(self, nodes: &[NodeId], side: usize) -> Vec<String> {
        let mut users: BTreeSet<UserId> = BTreeSet::new();
        let mut tags: BTreeSet<&String> = BTreeSet::new();
        for node in nodes.iter().filter(|id| self.sees(**id)).filter_map(|id| self.node(*id, side))
        {
            users.extend(node.user_id.filter(|_| !node.is_tagged()));
            tags.extend(&node.tags);
        }
        let mut names = Vec::from_iter(users.into_iter().map(|id| self.user_name(id)));
        names.sort_unstable();
        names.extend(tags.into_iter().cloned());
        names
    }

    /// Returns the names of the holders that the caller may read.
    pub(super) fn holders(self, holders: &[Holder]) -> Vec<String> {
        let names = holders.iter().filter_map(|holder| match holder {
            Holder::User(id) => self.reads(Area::Users).then(|| self.user_name(*id)),
            Holder::Tag(tag) => Some(tag.clone()),
        });
        names.collect()
    }

    pub(super) fn user_name(self, id: UserId) -> String {
        let users = self.states.iter().filter_map(|state| state.user(id));
        let name = users.flat_map(|user| [&user.name, &user.email]).find(|name| !name.is_empty());
        name.map_or_else(|| format!("user {id}"), String::clone)
    }
}
