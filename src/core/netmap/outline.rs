//! Outline of a change: the peers and users that a delta contains, before encoding.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_machine::{Bug, is_planted};
use ipnet::IpNet;

use super::Basis;
use super::visible_peers_diff::VisiblePeersDiff;
use crate::policy::Difference;
use crate::state::{Change, Node, NodeChange, State};
use crate::types::{NodeId, UserId};

/// Maximum number of peers that a delta contains because the policy made them visible or changed
/// them. Beyond it a full map costs less, because its pages are shared.
const POLICY_CHANGES_MAX: usize = 64;
/// Maximum number of new nodes in a delta. It is higher, because during a storm of joins every
/// stream would otherwise get all of its peers again with each delta.
const NEW_NODES_MAX: usize = 512;

/// Number of patches in one part of an outline. A viewer that is patched itself needs its own
/// encoding of only one part.
const PATCHES_PER_PART: usize = 32;

/// Content of a delta for the peers of a viewer, with all values on which its bytes depend: viewers
/// with equal outlines get the same bytes. The viewer itself can be in its outline, because other
/// viewers of its class see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Outline {
    /// True if so many peers differ that a full map is better; then only [`Self::removed`] is set.
    pub(super) is_too_long: bool,
    /// Changed users who own a visible node.
    pub(super) users: BTreeSet<UserId>,
    /// Peers sent as full nodes, with the routes that the viewer can use through them.
    pub(super) full: BTreeMap<NodeId, BTreeSet<IpNet>>,
    /// Peers sent as patches.
    pub(super) patched: BTreeSet<NodeId>,
    /// Peers that are no longer visible.
    pub(super) removed: BTreeSet<NodeId>,
    /// True for every part after the first. Data that belongs to no peer is in the first part.
    pub(super) is_continuation: bool,
}

impl Outline {
    /// Computes the outline for all viewers that are in the classes of `viewer` before and after
    /// the change.
    pub(super) fn of(
        (before, after): (&Basis, &Basis),
        change: &Change,
        difference: Option<&Difference>,
        viewer: NodeId,
    ) -> Self {
        let visible =
            difference.map(|difference| VisiblePeersDiff::of(before, after, difference, viewer));
        let visible = visible.unwrap_or_default();
        let is_new = |id: &&NodeId| change.nodes.get(*id).is_some_and(|change| change.added);
        let new = visible.added.iter().filter(is_new).count();
        let by_policy = visible.added.len() - new + visible.changed.len();
        if by_policy > POLICY_CHANGES_MAX || new > NEW_NODES_MAX || change.signatures {
            return Self {
                is_too_long: true,
                removed: visible.removed,
                ..Self::default()
            };
        }
        let users = change.users.iter().copied();
        let mut outline = Self {
            users: users
                .filter(|user| sees_user(after, viewer, *user))
                .collect(),
            ..Self::default()
        };
        for (id, change) in candidates((before, after), change, viewer) {
            let known = before.engine.sees(viewer, *id);
            let as_patch = known && !visible.changed.contains(id);
            outline.add(after, viewer, *id, change, (known, as_patch));
        }
        let is_other = |id: &&NodeId| !change.nodes.contains_key(*id);
        for id in visible.added.union(&visible.changed).filter(is_other) {
            outline.full.insert(*id, after.routes(viewer, *id));
        }
        if !is_planted(Bug::RemovalOmitted) {
            let removed = visible.removed.iter().filter(is_other);
            outline.removed.extend(removed);
        }
        outline
    }

    /// Adds a changed node. `known` is true if the node was visible before, `as_patch` if a patch
    /// can be sufficient.
    fn add(
        &mut self,
        after: &Basis,
        viewer: NodeId,
        id: NodeId,
        change: &NodeChange,
        (known, as_patch): (bool, bool),
    ) {
        let seen = after.engine.sees(viewer, id);
        let Some(node) = after.state.node(id).filter(|_| seen) else {
            self.removed.extend(known.then_some(id));
            return;
        };
        if !as_patch || needs_full_node(&after.state, node, change) {
            self.full.insert(id, after.routes(viewer, id));
        } else {
            self.patched.insert(id);
        }
    }

    /// Returns true if the viewer gets a full map instead.
    pub const fn is_too_long(&self) -> bool {
        self.is_too_long
    }

    /// Splits the outline into parts with few patches each, to be sent in order.
    pub(super) fn parts(&self) -> Vec<Self> {
        let patched: Vec<NodeId> = self.patched.iter().copied().collect();
        let mut chunks = patched.chunks(PATCHES_PER_PART);
        let collect = |ids: Option<&[NodeId]>| ids.unwrap_or_default().iter().copied().collect();
        let first = Self {
            // A viewer would otherwise encode many full nodes to leave out its own patch.
            patched: collect(
                (self.full.len() <= PATCHES_PER_PART)
                    .then(|| chunks.next())
                    .flatten(),
            ),
            ..self.clone()
        };
        let others = chunks.map(|ids| Self {
            patched: collect(Some(ids)),
            is_continuation: true,
            ..Self::default()
        });
        [first].into_iter().chain(others).collect()
    }

    /// Returns the outline without the viewer itself.
    pub(super) fn without(&self, viewer: NodeId) -> Self {
        let mut outline = self.clone();
        outline.full.remove(&viewer);
        outline.patched.remove(&viewer);
        outline.removed.remove(&viewer);
        outline
    }
}

/// Returns changed nodes, among them all that the class of `viewer` sees before or after the change.
/// It searches the shorter list: when thousands of nodes come online, most classes see few of them.
fn candidates<'a>(
    (before, after): (&Basis, &Basis),
    change: &'a Change,
    viewer: NodeId,
) -> Vec<(&'a NodeId, &'a NodeChange)> {
    let engines = [&before.engine, &after.engine];
    let peers: usize = engines
        .iter()
        .map(|engine| engine.class_peers_max(viewer))
        .sum();
    if change.nodes.len() <= peers {
        return change.nodes.iter().collect();
    }
    let peers = engines
        .into_iter()
        .flat_map(|engine| engine.class_peers(viewer));
    let changed: BTreeMap<_, _> = peers
        .filter_map(|id| change.nodes.get_key_value(&id))
        .collect();
    changed.into_iter().collect()
}

/// Returns true if the class of `viewer` gets the profile of a user, because it sees a node of that
/// user.
fn sees_user(after: &Basis, viewer: NodeId, user: UserId) -> bool {
    let mut nodes = after.state.nodes_by_user(user);
    nodes.any(|node| after.engine.sees(viewer, node.id))
}

/// Returns true if peers must get the full node because a patch cannot contain the change, or
/// because clients would handle the patch wrongly.
fn needs_full_node(state: &State, node: &Node, change: &NodeChange) -> bool {
    // The map of a client may show the node as expired, without endpoints and home region. A new
    // expiry must therefore be sent together with all fields that depend on it.
    //
    // Clients discard a patch with a disco key if it also marks the node offline since a time that
    // they already know, to protect disco keys that they learned from the peer itself.
    let went_offline = (change.online || change.last_seen) && !state.is_online(node.id);
    // A patch cannot remove the signature of the previous node key.
    let is_signed_anew = change.node_key && state.lock().enabled().is_some();
    change.needs_full_node() || change.expiry || is_signed_anew || change.disco_key && went_offline
}
