//! The audience of a delta: the viewers that may need a message.
//!
//! It is computed from the changed nodes, users and rules, and not by asking each viewer. When in doubt,
//! a viewer belongs to it.

use std::collections::BTreeSet;

use hydrascale_policy::Difference;
use hydrascale_state::{NodeChange, State};
use hydrascale_types::{Meter, NodeId, UserId};

use super::candidates::Candidates;
use super::{Delta, changes_dns_settings};

/// Number of viewers of a node that are always listed.
const LISTED_MIN: usize = 32;
/// Beyond that number, the audience is everyone if at most one node in so many is no viewer.
const NODES_PER_OTHER: usize = 8;
/// Maximum number of steps for one delta, which waits for them. A step is about one test of a rule. The
/// remaining viewers are woken, and compare their results themselves.
const STEPS_MAX: u64 = 20_000_000;

/// Viewers that may need a message, or other warnings, after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Audience {
    /// All viewers: the change concerns them all, or its audience has no cheap bound.
    Everyone,
    /// These nodes, in ID order.
    Nodes(Vec<NodeId>),
}

impl Audience {
    /// Returns a meter with the work limit for computing one audience.
    pub const fn meter() -> Meter {
        Meter::new("audience_steps", STEPS_MAX)
    }

    /// Returns true if the viewer may need a message.
    pub fn contains(&self, viewer: NodeId) -> bool {
        match self {
            Self::Everyone => true,
            Self::Nodes(nodes) => nodes.binary_search(&viewer).is_ok(),
        }
    }
}

impl Delta {
    /// Computes the audience. The netmap of every other viewer is equal in both inputs.
    pub fn audience(&self) -> Audience {
        self.audience_within(&Audience::meter())
    }

    /// Like [`Self::audience`]. If `meter` is exceeded, the result has more viewers than necessary.
    pub fn audience_within(&self, meter: &Meter) -> Audience {
        if self.is_in_all_maps() {
            return Audience::Everyone;
        }
        let shown = self.nodes_that_differ_for_peers();
        if shown.iter().any(|id| self.is_seen_by_most(*id)) {
            return Audience::Everyone;
        }
        let mut nodes = self.after.engine.viewers(&shown);
        if self.difference.is_some() {
            nodes.extend(self.before.engine.viewers(&shown));
        }
        nodes.extend(shown);
        nodes.extend(self.change.nodes.keys());
        nodes.extend(self.nodes_of(&self.changed_accounts()));
        nodes.extend(self.nodes_of(&self.regrouped));
        nodes.extend(self.before.rerouted_viewers(&self.after, meter));
        // The parts are sorted already, which the stable sort uses.
        nodes.sort();
        nodes.dedup();
        let Some(by_policy) = self.audience_of_policy(&nodes, meter) else {
            return Audience::Everyone;
        };
        nodes.extend(by_policy);
        nodes.sort();
        Audience::Nodes(nodes)
    }

    /// Returns true if a list of the node's viewers would cost more than it saves.
    fn is_seen_by_most(&self, id: NodeId) -> bool {
        let viewers = self.after.engine.class_peers_max(id);
        let all = self.after.state.node_count();
        viewers > LISTED_MIN && viewers >= all - all / NODES_PER_OTHER
    }

    fn is_in_all_maps(&self) -> bool {
        let change = &self.change;
        change.signatures
            || change.derp_map
            || change.duplicates
            || change.policy
                && [&self.before, &self.after].iter().any(|input| input.engine.has_posture_alerts())
            || self.changes_lockout
            || self.has_new_lock_head()
            || changes_dns_settings(&self.before, &self.after, change)
    }

    /// Returns the viewers, beside the sorted `known` ones, for which a result of the policy may differ;
    /// `None` for all nodes.
    fn audience_of_policy(&self, known: &[NodeId], meter: &Meter) -> Option<Vec<NodeId>> {
        let Some(difference) = &self.difference else {
            return Some(Vec::new());
        };
        let (before, after) = (&self.before.engine, &self.after.engine);
        let mut viewers = difference.audience(before, after)?;
        let connectors = self.changed_connectors(difference);
        if !connectors.is_empty() {
            viewers.extend(after.viewers(&connectors));
            viewers.extend(connectors);
            viewers.sort();
            viewers.dedup();
        }
        viewers.retain(|id| known.binary_search(id).is_err());
        Some(Candidates::new(self, difference, meter).select(viewers, known.len()))
    }

    /// Returns the app connectors that other viewers may get as resolvers.
    fn changed_connectors(&self, difference: &Difference) -> BTreeSet<NodeId> {
        let (old, new) = (&self.before.connectors, &self.after.connectors);
        let mut nodes = BTreeSet::from_iter(old.nodes().chain(new.nodes()));
        if old == new {
            // The filter of a connector lists these viewers. A changed viewer is in the audience already.
            let has_other_rules = self.change.policy || !self.change.users.is_empty();
            let engine = &self.after.engine;
            nodes.retain(|id| has_other_rules && difference.may_change_filter(engine, *id));
        }
        nodes
    }

    /// Returns the nodes of which peers may get other fields, another owner's profile, other regional
    /// routes, or other DNS routes.
    fn nodes_that_differ_for_peers(&self) -> BTreeSet<NodeId> {
        let (before, after, change) = (&self.before, &self.after, &self.change);
        let changed = change
            .nodes
            .iter()
            .filter(|(id, node_change)| is_shown(node_change, after.state.is_online(**id)));
        let mut nodes = BTreeSet::from_iter(changed.map(|(id, _)| *id));
        nodes.extend(self.nodes_of(&self.profiles));
        if self.difference.is_none() && before.connectors != after.connectors {
            nodes.extend(before.connectors.nodes().chain(after.connectors.nodes()));
        }
        if let Some(difference) = &self.difference {
            nodes.extend(difference.changed_for_peers());
        }
        if !before.has_same_regional_routes(after) {
            nodes.extend(before.regional().routers().chain(after.regional().routers()));
        }
        nodes
    }

    /// Returns the users whose nodes may show another warning about their account.
    fn changed_accounts(&self) -> BTreeSet<UserId> {
        let account = |state: &State, id: UserId| {
            let user = state.user(id).filter(|_| !state.is_closed())?;
            Some((
                user.suspension_reason(),
                user.is_signed_out(),
                user.must_log_in_by(),
                user.announced_end(),
            ))
        };
        let (before, after) = (&self.before.state, &self.after.state);
        let users = self.change.users.iter().copied();
        // Groups decide which postures a user's devices must meet.
        let has_alerts = self.after.engine.has_posture_alerts();
        let changed = users.filter(|id| has_alerts || account(before, *id) != account(after, *id));
        changed
            .flat_map(|id| [Some(id), before.sponsor_of(id), after.sponsor_of(id)])
            .flatten()
            .collect()
    }

    fn nodes_of<'a>(&'a self, users: &'a BTreeSet<UserId>) -> impl Iterator<Item = NodeId> {
        let nodes = users.iter().map(|id| self.after.state.nodes_by_user(*id));
        nodes.flatten().map(|node| node.id)
    }
}

/// Returns true if peers may get a field of this change. The policy engine reports the effects of attributes.
fn is_shown(change: &NodeChange, is_online: bool) -> bool {
    let shown = NodeChange {
        details: false,
        marks: false,
        attributes: false,
        last_seen: change.last_seen && !is_online,
        ..*change
    };
    shown != NodeChange::default()
}
