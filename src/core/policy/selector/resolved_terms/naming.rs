//! The nodes that a selector names by their owner or their tags. `autogroup:self` differs from node to
//! node, and names none here.

use hydrascale_types::UserId;

use crate::document::Names;
use crate::node_table::NodeTable;
use crate::node_table::policy_node::PolicyNode;
use crate::node_table::policy_users::PolicyUsers;
use crate::selector::owner::Owner;
use crate::selector::{Autogroup, Selector};
use crate::sets::node_set::NodeSet;
use crate::sets::ranges::tailnet_addresses;

/// Returns the nodes for which [`names_node`] is true. Only a selector for a kind of node reads all nodes.
pub(super) fn named_nodes(selector: &Selector, names: &Names, table: &NodeTable) -> NodeSet {
    if let Selector::Tag(tag) = selector {
        return NodeSet::of(table.tagged(tag).iter().copied());
    }
    if let Selector::Any | Selector::Auto(Autogroup::Member | Autogroup::Tagged) = selector {
        let named = table.iter().filter(|(_, node)| names_node(selector, node, names, table));
        return NodeSet::of(named.map(|(index, _)| index));
    }
    let users = named_users(selector, names, &table.users).into_iter();
    NodeSet::of(users.flat_map(|user| table.owned(user)).copied())
}

/// Returns true if a selector names a node.
pub(super) fn names_node(
    selector: &Selector,
    node: &PolicyNode,
    names: &Names,
    table: &NodeTable,
) -> bool {
    let users = &table.users;
    match selector {
        Selector::Any => is_outside(node) && !table.is_guest(node),
        Selector::Tag(tag) => node.tags.contains(tag),
        Selector::Auto(Autogroup::Member) => !node.is_tagged() && !table.is_guest(node),
        Selector::Auto(Autogroup::Tagged) => node.is_tagged(),
        Selector::User(_) | Selector::Domain(_) | Selector::Group(_) | Selector::Auto(_) => {
            let user = node.owner.and_then(|owner| users.user(owner));
            user.is_some_and(|user| Owner::User(user).matches_now(selector, names, users))
        }
        Selector::Host(_) | Selector::Service(_) | Selector::IpSet(_) | Selector::Prefix(_) => {
            false
        }
    }
}

/// Returns true if a node has an address outside Tailscale's ranges: `*` includes such nodes.
fn is_outside(node: &PolicyNode) -> bool {
    let mut addresses = node.addresses.iter();
    addresses.any(|address| !tailnet_addresses().contains(*address))
}

/// Returns the users that a selector names. A name that matches no user or several users is
/// ignored.
pub(crate) fn named_users(selector: &Selector, names: &Names, users: &PolicyUsers) -> Vec<UserId> {
    let named = |token: &str| users.only_named(token);
    match selector {
        Selector::User(token) => named(token).into_iter().collect(),
        Selector::Domain(domain) => users.of_domain(domain).map(|user| user.id).collect(),
        Selector::Group(name) => {
            if let Some(group) = names.provider_group(name) {
                return users.of_group(group).map(|user| user.id).collect();
            }
            let group = names.groups.get(name).into_iter().flatten();
            let temporary = users.of_temporary_group(name).map(|user| user.id);
            let listed = group.filter_map(|user| named(&user.text));
            listed.chain(temporary).collect()
        }
        Selector::Auto(Autogroup::Role(role)) => users.of_role(*role).map(|user| user.id).collect(),
        Selector::Any
        | Selector::Tag(_)
        | Selector::Auto(_)
        | Selector::Host(_)
        | Selector::Service(_)
        | Selector::IpSet(_)
        | Selector::Prefix(_) => Vec::new(),
    }
}
