//! Names, owners and addresses that nodes have had, for records that arrive late.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use hydrascale_proto::state::v1::{AccessChange, HistoryTrack, NodeInputs};
use hydrascale_types::{NodeId, Timestamp, UserId};
use ipnet::IpNet;
use prost::Message;

use super::inputs;
use crate::State;

/// Versions of the nodes since some time.
pub struct PastNodes<'a> {
    state: &'a State,
    since: Timestamp,
    /// Replaced versions with the time of their end, the oldest first.
    replaced: BTreeMap<NodeId, Vec<(i64, Option<NodeInputs>)>>,
    former_holders: BTreeMap<IpAddr, BTreeSet<NodeId>>,
}

/// A node at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastNode {
    /// ID of the node.
    pub id: NodeId,
    /// Given name.
    pub name: String,
    /// Owner, unless the node has tags.
    pub user: Option<UserId>,
    /// Tags.
    pub tags: Vec<String>,
    /// Addresses in the tailnet.
    pub addresses: Vec<IpAddr>,
    /// Routes that are approved and advertised.
    pub routes: Vec<IpNet>,
}

impl State {
    /// Reads the history back to `since`.
    pub fn past_nodes(&self, since: Timestamp) -> PastNodes<'_> {
        let tracks = [HistoryTrack::Tagged, HistoryTrack::Personal, HistoryTrack::Ephemeral];
        let mut changes =
            Vec::from_iter(tracks.into_iter().flat_map(|track| self.changes_since(track, since)));
        changes.sort_by_key(|(id, ..)| *id);
        let mut past = PastNodes {
            state: self,
            since,
            replaced: BTreeMap::new(),
            former_holders: BTreeMap::new(),
        };
        for (_, at_ms, change) in changes {
            for version in change.nodes {
                let id = NodeId(version.id);
                for address in version.inputs.iter().flat_map(addresses) {
                    past.former_holders.entry(address).or_default().insert(id);
                }
                past.replaced.entry(id).or_default().push((at_ms, version.inputs));
            }
        }
        past
    }

    /// Returns changes with their IDs and times, the newest first.
    fn changes_since(
        &self,
        track: HistoryTrack,
        since: Timestamp,
    ) -> impl Iterator<Item = (u64, i64, AccessChange)> {
        let rows = self.access_history.track(track).rev();
        rows.take_while(move |row| row.at_ms >= since.unix_ms()).map(|row| {
            (row.id, row.at_ms, AccessChange::decode(row.change.clone()).unwrap_or_default())
        })
    }
}

impl PastNodes<'_> {
    /// Returns the version of a node that is nearest to a time, which may come from another clock.
    pub fn node(&self, id: NodeId, at: Timestamp) -> Option<PastNode> {
        self.versions(id, at).min_by_key(|(distance, _)| *distance).map(|(_, node)| node)
    }

    /// Returns every version of a node.
    pub fn all(&self, id: NodeId) -> impl Iterator<Item = PastNode> {
        self.versions(id, self.since).map(|(_, node)| node)
    }

    /// Returns the node that had an address at a time. `claimed` wins if it ever had the address,
    /// because a node can take over an address faster than clocks agree.
    pub fn holder(
        &self,
        address: IpAddr,
        claimed: Option<NodeId>,
        at: Timestamp,
    ) -> Option<PastNode> {
        let nearest = |id: NodeId| {
            let holding =
                self.versions(id, at).filter(|(_, node)| node.addresses.contains(&address));
            holding.min_by_key(|(distance, _)| *distance)
        };
        let by_time = || {
            let former = self.former_holders.get(&address).into_iter().flatten().copied();
            let present = self.state.node_by_ip(address).map(|node| node.id);
            former.chain(present).filter_map(nearest).find(|(distance, _)| *distance == 0)
        };
        claimed.and_then(nearest).or_else(by_time).map(|(_, node)| node)
    }

    /// Returns the login name of a user, who may have been deleted.
    pub fn user_name(&self, id: UserId) -> String {
        let deleted = || {
            let changes = self.state.changes_since(HistoryTrack::Rules, self.since);
            let mut versions = changes.flat_map(|(.., change)| change.users);
            let last = versions.find(|version| version.id == id.0)?.inputs?;
            Some(inputs::user(id, &last, self.since, false).login_name())
        };
        let present = self.state.user(id).map(|user| user.login_name());
        present.or_else(deleted).unwrap_or_else(|| format!("user {id}"))
    }

    /// Returns the versions of a node, with the milliseconds between their lifetimes and `at`.
    fn versions(&self, id: NodeId, at: Timestamp) -> impl Iterator<Item = (i64, PastNode)> {
        let present = self.state.node(id).map(|node| inputs::of_node(node, self.state));
        let replaced = self.replaced.get(&id).into_iter().flatten().cloned();
        let mut next_start = i64::MIN;
        replaced.chain([(i64::MAX, present)]).filter_map(move |(end, inputs)| {
            let start = std::mem::replace(&mut next_start, end);
            let node = inputs?;
            let early = start.max(node.created_at_ms).saturating_sub(at.unix_ms());
            let late = at.unix_ms().saturating_sub(end).saturating_add(1);
            Some((early.max(late).max(0), PastNode::new(id, node)))
        })
    }
}

impl PastNode {
    fn new(id: NodeId, node: NodeInputs) -> Self {
        Self {
            id,
            user: node.user_id.filter(|_| node.tags.is_empty()).map(UserId),
            addresses: addresses(&node).collect(),
            routes: node.routes.iter().filter_map(|route| route.parse().ok()).collect(),
            name: node.name,
            tags: node.tags,
        }
    }
}

fn addresses(node: &NodeInputs) -> impl Iterator<Item = IpAddr> + use<> {
    let (ipv4, ipv6) = inputs::addresses(node);
    ipv4.map(IpAddr::from).into_iter().chain(ipv6.map(IpAddr::from))
}
