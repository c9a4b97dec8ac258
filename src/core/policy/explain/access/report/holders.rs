//! The people and nodes that a source of a rule includes, now or after an approved request.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::State;
use hydrascale_types::{LimitExceeded, Meter, NodeId, UserId};

use super::super::permits::{LOOKUP_STEPS, named_term};
use super::super::region::Hosts;
use super::REPORT;
use super::selection::Selection;
use crate::document::Names;
use crate::engine::Engine;
use crate::node_table::NodeTable;
use crate::node_table::policy_users::PolicyUsers;
use crate::plan::term::{Term, TermNo};
use crate::requestable::user_of_party;
use crate::selector::resolved_terms::{named_users, resolve};
use crate::selector::{Autogroup, Selector};
use crate::services::names_address;
use crate::sets::node_set::NodeSet;

/// Steps for one grant in the copy of the state, which also limit the memory of the copy.
const GRANT_STEPS: usize = 256;

/// A holder of access.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    Group,
    User(UserId),
    Node(NodeId),
    Subnets(String),
}

/// How a source includes a holder.
#[derive(Default)]
pub(super) struct Membership {
    /// Indexes of the holder's nodes that the source includes.
    pub(super) nodes: Vec<usize>,
    /// True if it includes the holder only after an approved request.
    pub(super) needs_request: bool,
}

/// Finds the selected holders in the sources of rules.
pub(super) struct Holders<'a> {
    engine: &'a Engine,
    state: &'a State,
    selection: &'a Selection,
    steps: &'a Meter,
    /// Selected nodes that are active.
    nodes: NodeSet,
    /// Selected users who are not suspended.
    users: BTreeSet<UserId>,
    /// The node table of a copy of the state, in which all possible requests were granted.
    granted: NodeTable,
}

impl<'a> Holders<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        state: &'a State,
        selection: &'a Selection,
        active: NodeSet,
        steps: &'a Meter,
    ) -> Self {
        let one = selection.user.map(|user| BTreeSet::from([Holder::User(user)]));
        let (mut users, nodes) = match selection.only.as_ref().or(one.as_ref()) {
            _ if selection.omits_members => (BTreeSet::new(), NodeSet::default()),
            Some(holders) => users_and_nodes(holders, &engine.table, &active),
            None => (state.users().map(|user| user.id).collect(), active),
        };
        let nodes = if selection.ignores_devices { NodeSet::default() } else { nodes };
        users.retain(|user| match selection.ignores_devices {
            true => !state.has_left(*user),
            false => state.user(*user).is_some() && !state.is_suspended(Some(*user)),
        });
        Self { engine, state, selection, steps, nodes, users, granted: engine.table.clone() }
    }

    /// Grants each requestable group among the sources to all of its requesters, in a copy of the state.
    pub(super) fn grant_requests(
        &mut self,
        sources: impl Iterator<Item = TermNo>,
    ) -> Result<(), LimitExceeded> {
        let (engine, state) = (self.engine, self.state);
        let mut selectors = BTreeSet::new();
        selectors.extend(sources.filter_map(|term| Some(named_term(engine, term)?.0)));
        let mut grants: BTreeMap<UserId, Vec<&str>> = BTreeMap::new();
        for group in state.requestable_groups() {
            if !selectors.contains(&Selector::Group(group.name.clone())) {
                continue;
            }
            let requesters = BTreeSet::from_iter(
                group.requesters.iter().flat_map(|party| self.requesters(party)),
            );
            self.steps.charge(GRANT_STEPS * requesters.len(), REPORT)?;
            for user in requesters {
                grants.entry(user).or_default().push(&group.name);
            }
        }
        let users = PolicyUsers::of(&state.assuming_groups(&grants));
        self.granted = engine.table.extended(Vec::new(), users);
        Ok(())
    }

    /// Returns the holders in a source, whose present hosts are `hosts`.
    pub(super) fn of_source(&self, term: TermNo, hosts: &Hosts) -> BTreeMap<Holder, Membership> {
        let Some((selector, postures)) = named_term(self.engine, term) else {
            return BTreeMap::new();
        };
        let mut holders = self.members(selector, &hosts.nodes, &self.engine.table);
        if !self.selection.is_brief
            && matches!(selector, Selector::Group(name) if self.state.requestable_group(name).is_some())
        {
            let names = &self.engine.document().names;
            let defined = postures.iter().filter_map(|name| names.postures.get(name));
            let conditions: usize = defined.map(|posture| posture.conditions.len()).sum();
            self.steps.add(self.granted.size() * (1 + conditions));
            let after =
                resolve(Term::Named(selector.clone(), postures.to_vec()), names, &self.granted);
            for (holder, Membership { nodes, .. }) in
                self.members(selector, &after.scope.nodes, &self.granted)
            {
                holders.entry(holder).or_insert(Membership { nodes, needs_request: true });
            }
        }
        if self.selection.only.is_some() {
            return holders;
        }
        if self.selection.group.is_some() {
            holders.insert(Holder::Group, Membership::default());
        } else if self.selection.user.is_none() && !hosts.addresses.is_empty() {
            let subnets = hosts.addresses.texts().join(", ");
            self.steps.add(subnets.len());
            holders.insert(Holder::Subnets(subnets), Membership::default());
        }
        holders
    }

    /// Groups the nodes of a selector by their holders, and adds its users who have no active node.
    fn members(
        &self,
        selector: &Selector,
        nodes: &NodeSet,
        table: &NodeTable,
    ) -> BTreeMap<Holder, Membership> {
        let selected = nodes.intersection(&self.nodes);
        self.steps.add(nodes.words().len() + LOOKUP_STEPS * (1 + selected.len()));
        let mut members: BTreeMap<Holder, Membership> = BTreeMap::new();
        for (index, node) in selected.iter().filter_map(|index| Some((index, table.node(index)?))) {
            let holder = node.owner.map_or(Holder::Node(node.id), Holder::User);
            members.entry(holder).or_default().nodes.push(index);
        }
        for user in self.people(selector, &table.users) {
            if !table.owned(user).iter().any(|index| self.nodes.contains(*index)) {
                members.insert(Holder::User(user), Membership::default());
            }
        }
        members
    }

    /// Returns the selected users in one entry of the requesters of a group.
    fn requesters(&self, party: &str) -> Vec<UserId> {
        if let Some(user) = user_of_party(party) {
            let user = self.users.get(&user).filter(|id| !is_guest(&self.engine.table.users, **id));
            return Vec::from_iter(user.copied());
        }
        let selector = self.engine.document().names.parse_selector(party);
        let users = &self.engine.table.users;
        let mut people = selector.map(|selector| self.people(&selector, users)).unwrap_or_default();
        people.retain(|id| !is_guest(users, *id));
        people
    }

    /// Returns the selected users whose next node a selector would include.
    fn people(&self, selector: &Selector, users: &PolicyUsers) -> Vec<UserId> {
        let names = &self.engine.document().names;
        let mut people = match includes_everyone(selector, names, self.state) {
            true => Vec::from_iter(self.users.iter().copied().filter(|id| !is_guest(users, *id))),
            false => named_users(selector, names, users),
        };
        // Names that match no user are looked up too.
        let listed =
            if let Selector::Group(name) = selector { names.groups.get(name) } else { None };
        self.steps.add(4 * (people.len() + listed.map_or(0, Vec::len)));
        people.retain(|user| self.users.contains(user));
        people
    }
}

/// Returns the users among some holders, and the active nodes of all of them.
fn users_and_nodes(
    holders: &BTreeSet<Holder>,
    table: &NodeTable,
    active: &NodeSet,
) -> (BTreeSet<UserId>, NodeSet) {
    let (mut users, mut nodes) = (BTreeSet::new(), Vec::new());
    for holder in holders {
        match holder {
            Holder::User(id) => {
                users.insert(*id);
                nodes.extend_from_slice(table.owned(*id));
            }
            Holder::Node(id) => {
                let is_tagged =
                    |index: &usize| table.node(*index).is_some_and(|node| node.is_tagged());
                nodes.extend(table.index(*id).filter(is_tagged));
            }
            Holder::Group | Holder::Subnets(_) => {}
        }
    }
    (users, NodeSet::of(nodes).intersection(active))
}

fn is_guest(users: &PolicyUsers, id: UserId) -> bool {
    users.user(id).is_some_and(|user| user.is_guest())
}

/// Returns true if a selector would include the next node of every user who is no guest.
pub(crate) fn includes_everyone(selector: &Selector, names: &Names, state: &State) -> bool {
    let pool = state.tailnet().and_then(|tailnet| tailnet.settings.ipv4_prefix);
    let covers_pool = pool.is_some_and(|pool| {
        let mut ends = [pool.network(), pool.broadcast()].into_iter();
        ends.all(|end| names_address(selector, end.into(), names))
    });
    covers_pool
        || matches!(
            selector,
            Selector::Any | Selector::Auto(Autogroup::Member | Autogroup::DangerAll)
        )
}
