//! Nodes that Tailnet Lock locks out. They stay peers, so that `tailscale lock status` lists them,
//! but packet filters and SSH policies do not admit them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{Change, State};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{FilterRule, SshPolicy};
use ipnet::IpNet;

use crate::filter::source_sets::{exclude, parse};
use crate::sets::address_set::AddressSet;

/// Maximum number of entries that one filter gains because its ranges are split. The cost limit of a
/// filter does not count them.
const ADDED_ENTRIES_MAX: usize = 100_000;

/// The locked-out nodes of a state, with their addresses.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LockedOut {
    nodes: BTreeMap<NodeId, AddressSet>,
    pub(crate) addresses: AddressSet,
}

impl LockedOut {
    /// Finds the locked-out nodes of a state.
    pub fn of(state: &State) -> Self {
        if state.lock().enabled().is_none() {
            return Self::default();
        }
        Self::among(state, state.nodes().map(|node| node.id))
    }

    /// Returns the value for a later state; the same `Arc` if it is equal.
    pub fn follow(self: &Arc<Self>, state: &State, change: &Change) -> Arc<Self> {
        let differs = |id: &NodeId| locked_addresses(state, *id).as_ref() != self.nodes.get(id);
        let next = if change.signatures {
            Self::of(state)
        } else if state.lock().enabled().is_some() && change.nodes.keys().any(differs) {
            Self::among(state, self.nodes.keys().chain(change.nodes.keys()).copied())
        } else {
            return Arc::clone(self);
        };
        if next == **self { Arc::clone(self) } else { Arc::new(next) }
    }

    fn among(state: &State, ids: impl Iterator<Item = NodeId>) -> Self {
        let nodes =
            BTreeMap::from_iter(ids.filter_map(|id| Some((id, locked_addresses(state, id)?))));
        Self { addresses: AddressSet::union_of(nodes.values()), nodes }
    }

    /// Returns these nodes and the other nodes of their owners. A rule for `autogroup:self` can have
    /// no effect on them, although it has one on the rest of their cohort.
    pub fn with_siblings(&self, state: &State) -> BTreeSet<NodeId> {
        let owners =
            BTreeSet::from_iter(self.nodes.keys().filter_map(|id| state.node(*id)?.user_id));
        let siblings = owners.into_iter().flat_map(|owner| state.nodes_by_user(owner));
        siblings.map(|node| node.id).chain(self.nodes.keys().copied()).collect()
    }

    /// Removes the nodes from the sources of a filter. If the filter would grow too much, the wider
    /// ranges of its last rules stay whole. Clients have no tunnel to an unsigned node anyway, whereas
    /// dropping those ranges would let anyone who can register nodes cut off the signed ones.
    pub fn exclude_from_filter(&self, filter: &mut Vec<FilterRule>) {
        if self.addresses.is_empty() {
            return;
        }
        let mut room = ADDED_ENTRIES_MAX;
        filter.retain_mut(|rule| {
            let sources = &mut rule.src_ips;
            sources.retain(|text| parse(text).is_none_or(|set| !self.addresses.covers(&set)));
            if room > 0 {
                let count = sources.len();
                exclude(sources, &self.addresses);
                room = room.saturating_sub(sources.len().saturating_sub(count));
            }
            !sources.is_empty()
        });
    }

    /// Returns true if a filter has one of the nodes among its sources.
    pub fn is_admitted_by(&self, filter: &[FilterRule]) -> bool {
        let mut sources =
            filter.iter().flat_map(|rule| &rule.src_ips).filter_map(|text| parse(text));
        !self.addresses.is_empty()
            && sources.any(|set| set.ranges().any(|range| self.addresses.overlaps_range(range)))
    }

    /// Removes the nodes from the principals of an SSH policy, and the rules that have none left.
    pub fn exclude_from_ssh_policy(&self, policy: &mut SshPolicy) {
        if self.addresses.is_empty() {
            return;
        }
        let is_locked_out =
            |text: &str| text.parse::<IpAddr>().is_ok_and(|ip| self.addresses.contains(ip));
        policy.rules.retain_mut(|rule| {
            rule.principals.retain(|principal| !is_locked_out(&principal.node_ip));
            !rule.principals.is_empty()
        });
    }
}

/// Returns the addresses of a node if it is locked out.
fn locked_addresses(state: &State, id: NodeId) -> Option<AddressSet> {
    let node = state.node(id).filter(|node| state.lock().locks_out(node))?;
    let addresses = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
    Some(AddressSet::of(addresses.into_iter().flatten().map(IpNet::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_limit_ranges_stay_whole_and_single_addresses_are_still_removed() {
        let scattered = (0..250_u8).map(|third| IpNet::from(IpAddr::from([100, 64, third, 1])));
        let locked_out = LockedOut { addresses: AddressSet::of(scattered), ..LockedOut::default() };
        let rule =
            |source: &str| FilterRule { src_ips: vec![source.to_owned()], ..FilterRule::default() };
        // Each rule gains 250 entries.
        let mut filter = vec![rule("100.64.0.0/16"); 401];
        filter.push(rule("100.64.0.1"));
        locked_out.exclude_from_filter(&mut filter);
        let (split, whole) = filter.split_at(400);
        assert_eq!(whole, [rule("100.64.0.0/16")]);
        assert!(!locked_out.is_admitted_by(split) && locked_out.is_admitted_by(whole));
    }
}
