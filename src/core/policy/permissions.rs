//! Permissions of node owners under the policy in force: tags that they may assign, ranges for
//! their addresses, and routes that are approved automatically. Computed from the file, the users
//! and one node; no rules are compiled.

mod matcher;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use hydrascale_proto::state::v1::{
    AddressPools, NodesOfPools, RequestableGroup, SetLearnedRoutes, TagGrant,
};
use hydrascale_state::{AttributeKind, Authority, Node, Service, State, User};
use hydrascale_syntax::Position;
use ipnet::IpNet;
use serde_json::Value;

use self::matcher::OwnerMatcher;
use super::applications::{APP_CONNECTORS, Application, Served};
use super::document::Document;
use super::funnel::IngressTags;
use super::requestable::{InvalidParty, lasting_uses, matched_parties, stored_party};
use super::selector::{LocatedSelector, Selector};
use super::services::{HostApproval, names_address};
use crate::node_table::policy_users::{PolicyUsers, local_name};
use crate::selector::owner::Owner;

/// Tag and route permissions of the policy in force.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    version: u64,
    document: Arc<Document>,
    users: PolicyUsers,
    /// Applications of each entry of `nodeAttrs`, decoded on first use.
    applications: OnceLock<Arc<[Vec<Application>]>>,
}

impl Permissions {
    /// Creates the permissions that a version of the policy gives to these users.
    pub const fn new(version: u64, document: Arc<Document>, users: PolicyUsers) -> Self {
        Self { version, document, users, applications: OnceLock::new() }
    }

    /// Returns the version of the policy; 0 if none is set.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns true if an administrator may set this tag: the policy lists it in `tagOwners`, with
    /// or without owners. In headscale's old policies tags need no entry.
    pub fn defines(&self, tag: &str) -> bool {
        self.document.is_legacy || self.document.names.tag_owners.contains_key(tag)
    }

    /// Returns the wanted tags that an owner may assign to their nodes.
    pub fn grant(&self, owner: Owner<'_>, wanted: &[String]) -> TagGrant {
        let owned = self.owned_tags(owner);
        let granted = wanted.iter().filter(|tag| owned.contains(tag.as_str()));
        TagGrant { tags: granted.cloned().collect(), policy_version: self.version }
    }

    /// Returns the ranges for the IPv4 address of a new node: those of the first entry of
    /// `nodeAttrs` that has an `ipPool` and targets the owner. `None` if the policy has no pools.
    pub fn address_pools(&self, owner: Owner<'_>) -> Option<AddressPools> {
        self.pools_with(self.own_pools(owner))
    }

    fn own_pools(&self, owner: Owner<'_>) -> &[IpNet] {
        let mut entries = self.document.node_attrs.iter().filter(|attr| !attr.ip_pool.is_empty());
        let is_any = |located: &LocatedSelector| located.selector == Selector::Any;
        let mut matcher = self.matcher(owner);
        entries
            .find(|entry| entry.target.iter().any(is_any) || matcher.is_in(&entry.target))
            .map_or(&[][..], |attr| &attr.ip_pool)
    }

    fn pools_with(&self, own: &[IpNet]) -> Option<AddressPools> {
        let all =
            BTreeSet::from_iter(self.document.node_attrs.iter().flat_map(|attr| &attr.ip_pool));
        let excluded = BTreeSet::from_iter(own);
        let others = all.difference(&excluded);
        (!all.is_empty()).then(|| AddressPools {
            own: own.iter().map(ToString::to_string).collect(),
            others: others.map(ToString::to_string).collect(),
            policy_version: self.version,
        })
    }

    /// Returns the nodes without an IPv4 address, grouped by their [`Self::address_pools`].
    pub fn backfill_pools(&self, state: &State) -> Vec<NodesOfPools> {
        let mut by_owner = BTreeMap::new();
        let mut by_pools: BTreeMap<&[IpNet], Vec<u64>> = BTreeMap::new();
        for node in state.nodes().filter(|node| node.ipv4.is_none()) {
            let own = by_owner
                .entry((node.user_id, &node.tags))
                .or_insert_with(|| self.own_pools(self.owner_of(node)));
            by_pools.entry(*own).or_default().push(node.id.0);
        }
        by_pools
            .into_iter()
            .map(|(own, node_ids)| NodesOfPools { pools: self.pools_with(own), node_ids })
            .filter(|group| group.pools.is_some())
            .collect()
    }

    /// Returns true if the file defines a group.
    pub fn has_group(&self, name: &str) -> bool {
        self.document.names.groups.contains_key(name)
    }

    /// Returns the places where the policy names a user, in file order.
    pub fn mentions(&self, user: &User) -> Vec<String> {
        let names = [&user.name, &user.email, &user.provider_id];
        let members = self.document.names.groups.values().flatten();
        let named = self.document.located_selectors().filter_map(|located| {
            let Selector::User(token) = &located.selector else {
                return None;
            };
            Some((located.at, token))
        });
        let tokens = members.map(|member| (member.at, &member.text)).chain(named);
        let is_own = |token: &str| {
            names.iter().any(|name| !name.is_empty() && *name == local_name(token))
                || self.users.only_named(token) == Some(user.id)
        };
        let own = BTreeSet::from_iter(tokens.filter(|(_, token)| is_own(token)));
        let place = |(at, token): (Position, _)| {
            format!("line {}, column {}: {token:?}", at.line, at.column)
        };
        own.into_iter().map(place).collect()
    }

    /// Returns the stored form of a requester or an approver of a requestable group.
    ///
    /// # Errors
    /// The text names no people.
    pub fn stored_party(&self, text: &str) -> Result<String, InvalidParty> {
        stored_party(&self.document, &self.users, text)
    }

    /// Returns the requesters and approvers of a requestable group that match a user.
    pub fn matched_parties(&self, group: &RequestableGroup, user: &User) -> Vec<String> {
        matched_parties(&self.document, &self.users, group, user)
    }

    /// Returns the reason for which a group cannot be requestable under this policy.
    pub fn obstacle_to_requests(&self, name: &str) -> Option<String> {
        if !self.document.names.groups.contains_key(name) {
            return Some(format!(
                "the policy does not define {name:?}: add it to `groups`, even if it has no members"
            ));
        }
        let uses = lasting_uses(&self.document, name);
        uses.first().map(ToString::to_string)
    }

    /// Returns the tags that an authority may give, if it cannot give all: its own with those that
    /// they own, and for the key of a user no more than that user owns.
    pub fn tags_of(&self, authority: &Authority) -> Vec<String> {
        let own = Vec::from_iter(authority.tags().into_iter().flatten().cloned());
        let mut tags = self.owned_tags(Owner::Tags(&own));
        tags.retain(|_| !own.is_empty());
        tags.extend(own.iter().map(String::as_str));
        let user = authority.user().and_then(|id| self.users.user(id));
        if let Some(user) = user.filter(|user| !user.owns_all_tags()) {
            let of_user = self.owned_tags(Owner::User(user));
            tags = if authority.is_limited() { &tags & &of_user } else { of_user };
        }
        tags.into_iter().map(str::to_owned).collect()
    }

    /// Returns the tags that list this owner, the tags that list one of those tags as owner, and so
    /// on. Tags own themselves. Users who manage the network own all tags.
    pub fn owned_tags(&self, owner: Owner<'_>) -> BTreeSet<&str> {
        let tag_owners = &self.document.names.tag_owners;
        let mut matcher = self.matcher(owner);
        let mut pending = Vec::new();
        let mut by_owner: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (tag, owners) in tag_owners {
            let is_own = match owner {
                Owner::User(user) => user.owns_all_tags(),
                Owner::Tags(tags) => tags.contains(tag),
            };
            if is_own || matcher.is_in(owners) {
                pending.push(tag.as_str());
                continue;
            }
            for located in owners {
                if let Selector::Tag(parent) = &located.selector {
                    by_owner.entry(parent.as_str()).or_default().push(tag.as_str());
                }
            }
        }
        let mut owned = BTreeSet::new();
        while let Some(tag) = pending.pop() {
            owned.insert(tag);
            pending.extend(by_owner.remove(tag).unwrap_or_default());
        }
        owned
    }

    fn matcher<'a>(&'a self, owner: Owner<'a>) -> OwnerMatcher<'a> {
        OwnerMatcher::new(owner, &self.document.names, &self.users)
    }

    /// Returns whether a node may host a service.
    pub fn host_approval(&self, service: &Service, node: &Node) -> HostApproval {
        HostApproval::of(&self.document, service, node)
    }

    /// Returns the routes that a node advertises, that are not approved yet, and that the policy
    /// approves, sorted and without the withdrawn ones. Returns none if an administrator has set the
    /// node's routes under this version of the policy, or if the node is an ingress of Funnel,
    /// which cannot route.
    pub fn open_routes(&self, state: &State, node: &Node) -> Vec<IpNet> {
        if node.routes_set_under == self.version || state.is_rolled_back_to(node.routes_set_under) {
            return Vec::new();
        }
        let advertised = &node.hostinfo.routable_ips;
        let served = self.served_by(state, node);
        let is_withdrawn = node.withdrawal_test();
        let open: Vec<IpNet> = advertised
            .iter()
            .copied()
            .filter(|route| {
                *route == route.trunc() && node.approved_routes.binary_search(route).is_err()
            })
            .filter(|route| !served.has_ended(node, route) && !is_withdrawn(route))
            .collect();
        if open.is_empty() {
            return Vec::new();
        }
        if IngressTags::of(&self.document).matches(node) {
            return Vec::new();
        }
        let mut routes =
            approved_routes(state, &self.document, &self.users, self.owner_of(node), &open);
        // The most expensive test comes last: unapproved routes are checked again on every pass.
        routes.retain(|route| !state.carried_by(*route).is_empty());
        routes
    }

    /// Returns the routes of a node that an earlier policy has approved automatically, and that
    /// this one would not approve, sorted and with the version of that policy.
    pub fn outdated_approvals(&self, state: &State, node: &Node) -> Vec<(IpNet, u64)> {
        let mut earlier = node.auto_approved.clone();
        earlier.retain(|_, version| *version != self.version);
        if !earlier.is_empty() {
            let routes = Vec::from_iter(earlier.keys().copied());
            let owner = self.owner_of(node);
            for route in approved_routes(state, &self.document, &self.users, owner, &routes) {
                earlier.remove(&route);
            }
        }
        Vec::from_iter(earlier)
    }

    /// Returns the command that updates the routes which a node has learned as an app connector;
    /// `None` if they are current.
    pub fn learned_routes_update(&self, state: &State, node: &Node) -> Option<SetLearnedRoutes> {
        if node.learned.is_none() && node.hostinfo.app_connector != Some(true) {
            return None;
        }
        self.served_by(state, node).update(node, self.version)
    }

    /// Returns what a node serves as an app connector. As in its netmap, the node's own attribute
    /// replaces those of the policy.
    fn served_by(&self, state: &State, node: &Node) -> Served {
        if node.hostinfo.app_connector != Some(true) {
            return Served::default();
        }
        let mut own = node.attributes.of_kind(AttributeKind::Capability);
        if let Some((_, Value::Array(values))) = own.find(|(name, _)| *name == APP_CONNECTORS) {
            return Served::of(state, node, &Vec::from_iter(Application::all(&values)));
        }
        let mut matcher = self.matcher(self.owner_of(node));
        let entries = self.document.node_attrs.iter();
        let decoded = self.applications.get_or_init(|| {
            let lists = entries.clone().map(|entry| entry.app.get(APP_CONNECTORS));
            lists
                .map(|values| Vec::from_iter(Application::all(values.into_iter().flatten())))
                .collect()
        });
        let lists = entries.zip(decoded.iter()).filter_map(|(entry, applications)| {
            let is_target = !applications.is_empty()
                && (self.has_address_of(node, &entry.target) || matcher.is_in(&entry.target));
            is_target.then_some(applications)
        });
        Served::of(state, node, lists.flatten())
    }

    /// Returns true if one of the selectors names an address of a node.
    fn has_address_of(&self, node: &Node, selectors: &[LocatedSelector]) -> bool {
        let own = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
        let has_address = |located: &LocatedSelector| {
            let mut addresses = own.into_iter().flatten();
            addresses.any(|ip| names_address(&located.selector, ip, &self.document.names))
        };
        let mut each = selectors.iter();
        each.any(|located| located.selector == Selector::Any || has_address(located))
    }

    fn owner_of<'a>(&'a self, node: &'a Node) -> Owner<'a> {
        Owner::of(node.user_id.and_then(|id| self.users.user(id)), &node.tags)
    }
}

/// Returns the wanted routes that are approved automatically for nodes of this owner, sorted. A
/// route inside the tailnet's prefixes needs an entry that itself lies inside them.
pub(super) fn approved_routes(
    state: &State,
    document: &Document,
    users: &PolicyUsers,
    owner: Owner<'_>,
    wanted: &[IpNet],
) -> Vec<IpNet> {
    let approvers = &document.auto_approvers;
    let mut matcher = OwnerMatcher::new(owner, &document.names, users);
    let approves_exit = matcher.is_in(&approvers.exit_node);
    let approved: BTreeSet<IpNet> = approvers
        .routes
        .iter()
        .filter_map(|(key, selectors)| matcher.is_in(selectors).then_some(*key))
        .collect();
    let lengths: BTreeSet<u8> = approved.iter().map(IpNet::prefix_len).collect();
    let is_approved = |route: &IpNet| {
        if route.prefix_len() == 0 {
            return approves_exit;
        }
        lengths
            .iter()
            .take_while(|length| **length <= route.prefix_len())
            .filter_map(|length| Some(IpNet::new(route.addr(), *length).ok()?.trunc()))
            .filter(|key| approved.contains(key))
            .any(|key| !state.is_tailnet_route(*route) || state.is_tailnet_route(key))
    };
    let mut routes: Vec<IpNet> = wanted.iter().copied().filter(is_approved).collect();
    routes.sort_unstable();
    routes.dedup();
    routes
}

#[cfg(test)]
mod tests;
