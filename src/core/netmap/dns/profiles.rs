//! Selection of the DNS profiles of a node by its groups or tags.

use std::collections::BTreeSet;

use hydrascale_policy::Engine;
use hydrascale_proto::state::v1::DnsProfile;
use hydrascale_state::{Change, Node, State};
use hydrascale_types::UserId;

use crate::NetmapInput;

/// Maximum number of users whose profiles are compared for one delta. Each comparison reads the members
/// of all groups that have a profile.
const COMPARED_USERS_MAX: usize = 256;

/// Returns the profiles of a node, the one that takes precedence first.
pub fn profiles_of<'a>(state: &'a State, engine: &Engine, node: &Node) -> Vec<&'a DnsProfile> {
    let profiles = state.dns_profiles().iter();
    profiles.filter(|profile| engine.is_member(node, &profile.target)).collect()
}

/// Returns the users whose nodes may have other profiles because they are in other groups.
pub(crate) fn regrouped_users(
    before: &NetmapInput,
    after: &NetmapInput,
    change: &Change,
) -> BTreeSet<UserId> {
    let state = &after.state;
    if state.dns_profiles().is_empty() {
        return BTreeSet::new();
    }
    let mut users = state.indexed_users().renamed_since(before.state.indexed_users());
    for profile in state.dns_profiles().iter().filter(|_| change.policy) {
        users.extend(before.engine.changed_members(&after.engine, &profile.target));
    }
    if users.len() > COMPARED_USERS_MAX {
        return users;
    }
    users.retain(|user| {
        let node = state.nodes_by_user(*user).find(|node| !node.is_tagged());
        node.is_some_and(|node| {
            profiles_of(state, &before.engine, node) != profiles_of(state, &after.engine, node)
        })
    });
    users
}
