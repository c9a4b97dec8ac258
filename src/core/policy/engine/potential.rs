//! Queries about access that no node has yet: who can obtain a group, a tag or a role as a host, and
//! what a node would then reach.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{State, User};
use hydrascale_types::{Meter, NodeId, UserId};
use ipnet::IpNet;

use super::Engine;
use crate::node_table::policy_node::PolicyNode;
use crate::requestable::user_of_party;
use crate::selector::resolved_terms::named_users;
use crate::selector::{Autogroup, LocatedSelector, Selector};
use crate::sets::node_set::NodeSet;

/// Steps that it takes to find and keep one holder.
const HOLDER_STEPS: usize = 48;
/// Steps that it takes to follow one link in a chain of tags that own each other.
const LINK_STEPS: usize = 256;

/// Something that can be obtained without a change of the policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Opening {
    /// Temporary membership in a group.
    Request(String),
    /// The decision about requests for a group.
    Approval(String),
    /// Automatic approval of routes within a prefix; a default route stands for exit nodes.
    Route(IpNet),
    /// Automatic approval as a host of a service, or of the services with a tag.
    Service(String),
    /// Every tag, by the role of a user.
    AllTags,
    /// A tag, by `tagOwners`.
    Tag(String),
}

/// User or tagged nodes that can use an [`Opening`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// A user who is not suspended, and is no guest.
    User(UserId),
    /// A tag, or `autogroup:tagged`.
    Tag(String),
}

/// Node that does not exist.
#[derive(Clone, Debug)]
pub struct StandIn {
    /// Its owner.
    pub identity: Identity,
    /// Addresses that no other node has.
    pub addresses: Vec<IpAddr>,
    /// True if it meets every posture. Otherwise it has no posture attributes.
    pub conforms: bool,
}

/// Owner of a [`StandIn`].
#[derive(Clone, Debug)]
pub enum Identity {
    /// An existing user.
    User(UserId),
    /// A member whom the policy does not name, perhaps with temporary access to a group.
    Member(Option<String>),
    /// A tag.
    Tag(String),
}

impl Engine {
    /// Returns all openings with their holders. Holders are missing if the meter is exceeded.
    pub fn openings(&self, state: &State, meter: &Meter) -> BTreeMap<Opening, BTreeSet<Holder>> {
        let (names, approvers) = (&self.document.names, &self.document.auto_approvers);
        let named = |list: &[LocatedSelector]| {
            Vec::from_iter(
                list.iter().flat_map(|entry| self.holders(&entry.selector, state, meter)),
            )
        };
        let party = |text: &String| match (user_of_party(text), names.parse_selector(text)) {
            (Some(user), _) => vec![Holder::User(user)],
            (None, Ok(selector)) => self.holders(&selector, state, meter),
            (None, Err(_)) => Vec::new(),
        };
        let is_active = |holder: &Holder| match holder {
            Holder::User(id) => {
                state.user(*id).is_some_and(|user| !user.is_suspended() && !user.is_guest())
            }
            Holder::Tag(_) => true,
        };
        let mut all: BTreeMap<Opening, BTreeSet<Holder>> = BTreeMap::new();
        let mut add = |opening: Opening, holders: Vec<Holder>| {
            all.entry(opening).or_default().extend(holders.into_iter().filter(is_active));
        };
        for group in state.requestable_groups() {
            let name = || group.name.clone();
            add(Opening::Request(name()), group.requesters.iter().flat_map(party).collect());
            add(Opening::Approval(name()), group.approvers.iter().flat_map(party).collect());
        }
        for (prefix, list) in &approvers.routes {
            // An entry for a default route approves every subnet, but no exit node.
            for part in prefix.subnets(prefix.prefix_len().max(1)).into_iter().flatten() {
                add(Opening::Route(part), named(list));
            }
        }
        add(Opening::Route(IpNet::default()), named(&approvers.exit_node));
        for (service, list) in &approvers.services {
            add(Opening::Service(service.clone()), named(list));
        }
        let managers = state.users().filter(|user| user.owns_all_tags());
        add(Opening::AllTags, managers.map(|user| Holder::User(user.id)).collect());
        for tag in names.tag_owners.keys() {
            add(Opening::Tag(tag.clone()), self.tag_holders(tag, state, meter));
        }
        all
    }

    /// Returns the owners of a tag, the owners of the tags among those, and so on.
    fn tag_holders(&self, tag: &str, state: &State, meter: &Meter) -> Vec<Holder> {
        let mut holders = Vec::new();
        let mut seen = BTreeSet::from([tag]);
        let mut pending = vec![tag];
        while let Some(next) = pending.pop().filter(|_| !meter.is_exceeded()) {
            meter.add(LINK_STEPS);
            for owner in self.document.names.tag_owners.get(next).into_iter().flatten() {
                holders.extend(self.holders(&owner.selector, state, meter));
                if let Selector::Tag(parent) = &owner.selector
                    && seen.insert(parent.as_str())
                {
                    pending.push(parent.as_str());
                }
            }
        }
        holders
    }

    fn holders(&self, selector: &Selector, state: &State, meter: &Meter) -> Vec<Holder> {
        let names = &self.document.names;
        if let Selector::Group(group) = selector {
            meter.add(names.groups.get(group).map_or(0, Vec::len) * HOLDER_STEPS);
        }
        let holders = if meter.is_exceeded() {
            Vec::new()
        } else if let Selector::Tag(tag) = selector {
            vec![Holder::Tag(tag.clone())]
        } else if *selector == Selector::Auto(Autogroup::Tagged) {
            vec![Holder::Tag("autogroup:tagged".to_owned())]
        } else if *selector == Selector::Auto(Autogroup::Member) {
            state.users().map(|user| Holder::User(user.id)).collect()
        } else {
            named_users(selector, names, &self.table.users).into_iter().map(Holder::User).collect()
        };
        meter.add((1 + holders.len()) * HOLDER_STEPS);
        holders
    }

    /// Returns an engine with additional nodes, whose IDs must be above all real ones. It must not
    /// compute netmaps for clients.
    pub fn with_stand_ins(&self, stand_ins: &BTreeMap<NodeId, StandIn>) -> Self {
        let mut users = self.table.users.clone();
        let mut nodes = Vec::new();
        for (id, stand_in) in stand_ins {
            let (owner, tags) = match &stand_in.identity {
                Identity::User(user) => (Some(*user), Vec::new()),
                Identity::Tag(tag) => (None, vec![tag.clone()]),
                Identity::Member(group) => {
                    let user = UserId(id.0);
                    users.all.set(user, Some(Arc::new(member(user, group.as_deref()))));
                    (Some(user), Vec::new())
                }
            };
            nodes.push(PolicyNode::stand_in(*id, owner, tags, stand_in.addresses.clone()));
        }
        let mut table = self.table.extended(nodes, users);
        let conforming = stand_ins.iter().filter(|(_, stand_in)| stand_in.conforms);
        table.assumed_conforming = NodeSet::of(conforming.filter_map(|(id, _)| table.index(*id)));
        Self::compile_with(Arc::clone(&self.document), table, self.services().cloned().collect())
    }
}

fn member(id: UserId, group: Option<&str>) -> User {
    User { id, ..User::default() }.assuming_groups(group.as_slice())
}
