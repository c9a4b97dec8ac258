//! Selection of the DNS profiles of a node by its groups or tags.

use std::collections::BTreeSet;

use hydrascale_policy::Engine;
use hydrascale_proto::state::v1::DnsProfile;
use hydrascale_state::{Change, Node, State, User};
use hydrascale_types::UserId;

/// Returns the profiles of a node, the one that takes precedence first.
pub fn profiles_of<'a>(state: &'a State, engine: &Engine, node: &Node) -> Vec<&'a DnsProfile> {
    let profiles = state.dns_profiles().iter();
    profiles
        .filter(|it| engine.is_member(node, &it.target))
        .collect()
}

/// Returns the users who may have other profiles under the same policy: the changed users, and those
/// who share a name with one, because a member of a group that matches two users matches none.
pub(crate) fn regrouped_users(before: &State, after: &State, change: &Change) -> BTreeSet<UserId> {
    if change.users.is_empty() || after.dns_profiles().is_empty() {
        return BTreeSet::new();
    }
    let changed = change.users.iter();
    let changed = changed
        .flat_map(|id| [before.user(*id), after.user(*id)])
        .flatten();
    let changed: BTreeSet<&String> = changed.flat_map(|user| names(user)).collect();
    let namesakes = after
        .users()
        .filter(|user| names(user).any(|it| changed.contains(it)));
    let namesakes = namesakes.map(|user| user.id);
    namesakes.chain(change.users.iter().copied()).collect()
}

fn names(user: &User) -> impl Iterator<Item = &String> {
    let names = [&user.provider_id, &user.email, &user.name];
    names.into_iter().filter(|it| !it.is_empty())
}
