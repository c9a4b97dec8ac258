//! Selection of the DNS profiles of a node by its groups or tags.

use std::collections::BTreeSet;

use hydrascale_policy::Engine;
use hydrascale_proto::state::v1::DnsProfile;
use hydrascale_state::{Node, State};
use hydrascale_types::UserId;

/// Returns the profiles of a node, the one that takes precedence first.
pub fn profiles_of<'a>(state: &'a State, engine: &Engine, node: &Node) -> Vec<&'a DnsProfile> {
    let profiles = state.dns_profiles().iter();
    profiles.filter(|profile| engine.is_member(node, &profile.target)).collect()
}

/// Returns the users who may have other profiles under the same policy.
pub(crate) fn regrouped_users(before: &State, after: &State) -> BTreeSet<UserId> {
    if after.dns_profiles().is_empty() {
        return BTreeSet::new();
    }
    after.indexed_users().renamed_since(before.indexed_users())
}
