//! Permissions of node owners under the policy in force: tags that they may assign, ranges for
//! their addresses, and routes that are approved automatically. Computed from the file, the users
//! and one node; no rules are compiled.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_proto::state::v1::{AddressPools, NodesOfPools, TagGrant};
use hydrascale_state::{Node, Service, State, UserRole};
use ipnet::IpNet;

use super::document::Document;
use super::funnel::IngressTags;
use super::owner::Owner;
use super::policy_users::{PolicyUsers, local_name};
use super::selector::{LocatedSelector, Selector};
use super::services::HostApproval;

/// Tag and route permissions of the policy in force.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    version: u64,
    document: Arc<Document>,
    users: Arc<PolicyUsers>,
}

impl Permissions {
    /// Creates the permissions that a version of the policy gives to these users.
    pub const fn new(version: u64, document: Arc<Document>, users: Arc<PolicyUsers>) -> Self {
        Self {
            version,
            document,
            users,
        }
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
        TagGrant {
            tags: granted.cloned().collect(),
            policy_version: self.version,
        }
    }

    /// Returns the ranges for the IPv4 address of a new node: those of the first entry of
    /// `nodeAttrs` that has an `ipPool` and targets the owner. `None` if the policy has no pools.
    pub fn address_pools(&self, owner: Owner<'_>) -> Option<AddressPools> {
        let entries = self.document.node_attrs.iter();
        let mut entries = entries.filter(|attr| !attr.ip_pool.is_empty());
        let all: BTreeSet<&IpNet> = entries.clone().flat_map(|attr| &attr.ip_pool).collect();
        let is_any = |it: &LocatedSelector| it.selector == Selector::Any;
        let own = entries.find(|it| it.target.iter().any(is_any) || self.names(owner, &it.target));
        let own = own.map_or(&[][..], |attr| &attr.ip_pool);
        let others = all.iter().filter(|pool| !own.contains(pool));
        (!all.is_empty()).then(|| AddressPools {
            own: own.iter().map(ToString::to_string).collect(),
            others: others.map(ToString::to_string).collect(),
            policy_version: self.version,
        })
    }

    /// Returns the nodes without an IPv4 address, grouped by their [`Self::address_pools`].
    pub fn backfill_pools(&self, state: &State) -> Vec<NodesOfPools> {
        let mut groups: Vec<NodesOfPools> = Vec::new();
        for node in state.nodes().filter(|node| node.ipv4.is_none()) {
            let user = node.user_id.and_then(|id| self.users.user(id));
            let pools = self.address_pools(Owner::of(user, &node.tags));
            match groups.iter_mut().find(|group| group.pools == pools) {
                Some(group) => group.node_ids.push(node.id.0),
                None => groups.push(NodesOfPools {
                    pools,
                    node_ids: vec![node.id.0],
                }),
            }
        }
        groups.retain(|group| group.pools.is_some());
        groups
    }

    /// Returns true if the policy names a user by this name or e-mail address.
    pub fn names_user(&self, name: &str) -> bool {
        let is_name = |token: &str| !name.is_empty() && local_name(token) == name;
        let mut members = self.document.names.groups.values().flatten();
        let is_user = |it: &Selector| matches!(it, Selector::User(token) if is_name(token));
        members.any(|member| is_name(&member.text)) || self.document.selectors().any(is_user)
    }

    /// Returns true if a rule names this service, and `autoApprovers.services` does not give it by
    /// name to one of the tags.
    pub fn reserves_service(&self, name: &str, tags: &[String]) -> bool {
        let is_service = |it: &Selector| matches!(it, Selector::Service(it) if it == name);
        let mut entries = self.document.auto_approvers.services.iter();
        self.document.selectors().any(is_service)
            && !entries.any(|(key, hosts)| key == name && self.names(Owner::Tags(tags), hosts))
    }

    /// Returns true if an address, range, host or ipset of the policy contains only one of the two
    /// addresses.
    pub fn distinguishes(&self, one: IpAddr, other: IpAddr) -> bool {
        let names = &self.document.names;
        let separates = |net: &IpNet| net.contains(&one) != net.contains(&other);
        let is_range = |it: &Selector| matches!(it, Selector::Prefix(net) if separates(net));
        let mut ipsets = names.ipsets.values();
        names.hosts.values().any(separates)
            || ipsets.any(|set| set.contains(one) != set.contains(other))
            || self.document.selectors().any(is_range)
    }

    /// Returns the tags that list this owner, the tags that list one of those tags as owner, and so
    /// on. Tags own themselves. Users who manage the network own all tags.
    pub fn owned_tags(&self, owner: Owner<'_>) -> BTreeSet<&str> {
        let tag_owners = &self.document.names.tag_owners;
        let is_direct = |tag: &String, selectors: &[LocatedSelector]| match owner {
            Owner::User(user) if manages_network(user.role) => true,
            Owner::User(_) => self.names(owner, selectors),
            Owner::Tags(tags) => tags.contains(tag) || self.names(owner, selectors),
        };
        let direct = tag_owners
            .iter()
            .filter(|(tag, selectors)| is_direct(tag, selectors));
        let mut owned: BTreeSet<&str> = direct.map(|(tag, _)| tag.as_str()).collect();
        loop {
            let is_owned = |selector: &Selector| matches!(selector, Selector::Tag(tag) if owned.contains(tag.as_str()));
            let through = |located: &LocatedSelector| is_owned(&located.selector);
            let more = tag_owners.iter().filter(|(tag, selectors)| {
                !owned.contains(tag.as_str()) && selectors.iter().any(through)
            });
            let more: Vec<&str> = more.map(|(tag, _)| tag.as_str()).collect();
            if more.is_empty() {
                return owned;
            }
            owned.extend(more);
        }
    }

    fn names(&self, owner: Owner<'_>, selectors: &[LocatedSelector]) -> bool {
        is_one_of(&self.document, &self.users, owner, selectors)
    }

    /// Returns whether a node may host a service.
    pub fn host_approval(&self, service: &Service, node: &Node) -> HostApproval {
        HostApproval::of(&self.document, service, node)
    }

    /// Returns the routes that a node advertises, that are not approved yet, and that the policy
    /// approves, sorted. Returns none if an administrator has set the node's routes under this
    /// version of the policy, or if the node is an ingress of Funnel, which cannot route.
    pub fn open_routes(&self, state: &State, node: &Node) -> Vec<IpNet> {
        let advertised = &node.hostinfo.routable_ips;
        let open = advertised.iter().copied();
        let open: Vec<IpNet> = open
            .filter(|route| *route == route.trunc() && !node.approved_routes.contains(route))
            .filter(|route| !state.carried_by(*route).is_empty())
            .collect();
        if open.is_empty() || node.routes_set_under == self.version {
            return Vec::new();
        }
        if IngressTags::of(&self.document).matches(node) {
            return Vec::new();
        }
        let owner = match node.user_id.and_then(|id| self.users.user(id)) {
            Some(user) => Owner::User(user),
            None => Owner::Tags(&node.tags),
        };
        approved_routes(state, &self.document, &self.users, owner, &open)
    }
}

/// Returns true for roles that may change nodes as their owners may.
fn manages_network(role: UserRole) -> bool {
    match role {
        UserRole::Owner | UserRole::Admin | UserRole::NetworkAdmin => true,
        UserRole::Member | UserRole::ItAdmin | UserRole::BillingAdmin | UserRole::Auditor => false,
    }
}

fn is_one_of(
    document: &Document,
    users: &PolicyUsers,
    owner: Owner<'_>,
    selectors: &[LocatedSelector],
) -> bool {
    let mut selectors = selectors.iter().map(|located| &located.selector);
    selectors.any(|selector| owner.matches(selector, &document.names, users))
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
    let approves = |selectors: &[LocatedSelector]| is_one_of(document, users, owner, selectors);
    let is_approved = |route: &IpNet| {
        if route.prefix_len() == 0 {
            return approves(&approvers.exit_node);
        }
        let is_inside = state.is_tailnet_route(*route);
        let covers =
            |key: &IpNet| key.contains(route) && (!is_inside || state.is_tailnet_route(*key));
        let mut keys = approvers.routes.iter();
        keys.any(|(key, selectors)| covers(key) && approves(selectors))
    };
    let mut routes: Vec<IpNet> = wanted.iter().copied().filter(is_approved).collect();
    routes.sort_unstable();
    routes.dedup();
    routes
}

#[cfg(test)]
mod tests;
