//! States of the past, in the order of time. They have only what the access report reads.

mod causes;
mod rewind;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_proto::state::v1::{AccessChange, OverridesRow};
use hydrascale_types::{LimitExceeded, NodeId, TailnetId, Timestamp, UserId};

pub use self::causes::ReplayCause;
use self::rewind::{Inputs, rewind};
use super::{TRACKS, inputs};
use crate::tables::Storage;
use crate::{
    Change, ExtraRecords, Node, NodeChange, PolicyVersion, Service, Settings, State, Tailnet, User,
};

/// Position in the history.
pub struct Replay {
    state: State,
    inputs: Inputs,
    at: Timestamp,
    until: Timestamp,
    /// Later changes with their new values, the next one last.
    changes: Vec<(Timestamp, AccessChange)>,
    /// Times at which the effect of an input changes without a command.
    timers: BTreeSet<(Timestamp, Timed)>,
    /// The creation of a node before this time may be missing in the history.
    evicted_until: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timed {
    User(UserId),
    Node(NodeId),
}

/// Everything that has happened at one instant.
pub struct ReplayStep {
    /// Difference to the previous state.
    pub change: Change,
    /// Changed inputs, in the order of the log.
    pub causes: Vec<ReplayCause>,
}

impl State {
    /// Returns the tailnet as it was at `since`, from where it can advance up to `until`.
    ///
    /// # Errors
    /// The versions of the policy in that period are too large.
    pub fn replay(&self, since: Timestamp, until: Timestamp) -> Result<Replay, LimitExceeded> {
        let (inputs, changes) = rewind(self, since, until)?;
        let evicted = TRACKS.iter().filter_map(|track| self.access_history.evicted_until(*track));
        let mut replay = Replay {
            state: Self::default(),
            at: since,
            until,
            changes,
            timers: BTreeSet::new(),
            evicted_until: evicted.max(),
            inputs,
        };
        let base_domain = self.base_domain().to_owned();
        replay.state.extra_records =
            Some(Arc::new(ExtraRecords { base_domain, ..Default::default() }));
        let mut all = Change { policy: true, services: true, settings: true, ..Change::default() };
        replay.write(&mut all);
        Ok(replay)
    }
}

impl Replay {
    /// Returns the state at [`Self::at`].
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Returns the time of the last step.
    pub const fn at(&self) -> Timestamp {
        self.at
    }

    /// Goes to the next instant at which something has changed.
    pub fn advance(&mut self) -> Option<ReplayStep> {
        let next = [self.changes.last().map(|next| next.0), self.timers.first().map(|next| next.0)];
        self.at = next.into_iter().flatten().min()?;
        let mut step = ReplayStep { change: Change::default(), causes: Vec::new() };
        while let Some((_, timed)) = self.timers.first().copied().filter(|next| next.0 == self.at) {
            self.timers.pop_first();
            self.note_timer(timed, &mut step);
        }
        while let Some((_, mut change)) = self.changes.pop_if(|next| next.0 == self.at) {
            self.inputs.swap(&mut change);
            step.causes.extend(causes::describe(&change, &self.inputs));
            step.change.users.extend(change.users.iter().map(|user| UserId(user.id)));
            step.change.nodes.extend(change.nodes.iter().map(|node| (NodeId(node.id), CHANGED)));
            step.change.policy |= change.policy.is_some();
            step.change.services |= !change.services.is_empty();
            step.change.settings |= change.tailnet.is_some();
        }
        self.write(&mut step.change);
        Some(step)
    }

    /// Adds what has expired now. A later change may have made the timer obsolete.
    fn note_timer(&self, timed: Timed, step: &mut ReplayStep) {
        let now_ms = self.at.unix_ms();
        match timed {
            Timed::User(id) => {
                let requests = self.inputs.users.get(&id).into_iter().flat_map(|user| &user.access);
                for request in requests.filter(|request| request.until_ms == now_ms) {
                    let text = format!("temporary access to {} expired", request.group);
                    step.causes.push(ReplayCause { user: Some(id), text, ..Default::default() });
                    step.change.users.insert(id);
                }
            }
            Timed::Node(id) => {
                let Some(node) = self.inputs.nodes.get(&id) else { return };
                let text = match node.expires_at_ms {
                    Some(ms) if ms == now_ms => format!("node {} expired", node.name),
                    _ if node.created_at_ms == now_ms => format!("node {} added", node.name),
                    _ => return,
                };
                let user = node.user_id.map(UserId);
                step.causes.push(ReplayCause { user, node: Some(id), text, ..Default::default() });
                step.change.nodes.insert(id, CHANGED);
            }
        }
    }

    /// Writes the inputs that `change` names to the state, and adds their consequences to it.
    fn write(&mut self, change: &mut Change) {
        // While a copy exists, each write copies a path in every index.
        let before = self.can_resplit_routes(change).then(|| self.state.clone());
        if change.settings {
            self.write_tailnet();
            change.users.extend(self.inputs.users.keys());
            change.nodes.extend(self.inputs.nodes.keys().map(|id| (*id, CHANGED)));
        }
        if change.policy {
            self.write_policy();
        }
        if change.services {
            self.write_services();
        }
        for id in &change.users {
            let was_suspended = self.state.is_suspended(Some(*id));
            self.write_user(*id);
            if self.state.is_suspended(Some(*id)) != was_suspended {
                change.nodes.extend(self.state.nodes_by_user(*id).map(|node| (node.id, CHANGED)));
            }
        }
        // One node can take the name or the address of another.
        if change.nodes.len() > 1 {
            change.nodes.keys().for_each(|id| Node::store(&mut self.state, *id, None));
        }
        change.nodes.keys().for_each(|id| self.write_node(*id));
        let resplit = before.map(|before| self.state.resplit_routers(&before, change));
        change.nodes.extend(resplit.into_iter().flatten().map(|id| (id, CHANGED)));
    }

    /// Returns false if no address that a change moves is within a subnet route.
    fn can_resplit_routes(&self, change: &Change) -> bool {
        let is_routed = |id: &NodeId| {
            let old = self.state.node(*id).map(|node| (node.ipv4, node.ipv6));
            let new = self.inputs.nodes.get(id).map(inputs::addresses);
            let moved = old.into_iter().chain(new).filter(|_| old != new);
            let both = moved.flat_map(|(v4, v6)| [v4.map(IpAddr::from), v6.map(IpAddr::from)]);
            both.flatten()
                .any(|ip| self.state.subnet_routers().any(|(route, _)| route.contains(&ip)))
        };
        change.settings || change.services || change.nodes.keys().any(is_routed)
    }

    fn write_tailnet(&mut self) {
        let inputs = &self.inputs.tailnet;
        let settings = Settings {
            ipv4_prefix: inputs.ipv4_prefix.parse().ok(),
            ipv6_prefix: inputs.ipv6_prefix.parse().ok(),
            ..Settings::default()
        };
        Tailnet::store(
            &mut self.state,
            (),
            Some(Tailnet::new(TailnetId::FIRST, settings, [0; 32])),
        );
        let requestable_groups = inputs.requestable_groups.clone();
        let overrides = OverridesRow { requestable_groups, ..OverridesRow::default() };
        OverridesRow::store(&mut self.state, (), Some(overrides));
    }

    fn write_policy(&mut self) {
        let inputs = &self.inputs.policy;
        self.state.policies.clear();
        if inputs.version != 0 {
            let policy = PolicyVersion {
                version: inputs.version,
                text: String::from_utf8_lossy(self.inputs.policy_text()).into_owned(),
                ignores_email_case: inputs.ignores_email_case,
                ..PolicyVersion::default()
            };
            self.state.policies.insert(policy.version, Arc::new(policy));
        }
    }

    fn write_services(&mut self) {
        for name in self.state.services.rows.clone().keys() {
            Service::store(&mut self.state, name.clone(), None);
        }
        for (name, definition) in &self.inputs.services {
            Service::store(
                &mut self.state,
                name.clone(),
                Service::from_definition(definition).ok(),
            );
        }
    }

    fn write_user(&mut self, id: UserId) {
        let is_closed = self.inputs.tailnet.is_closed;
        let user =
            self.inputs.users.get(&id).map(|user| inputs::user(id, user, self.at, is_closed));
        let end = user.as_ref().and_then(User::next_request_change);
        self.set_timer(end, Timed::User(id));
        User::store(&mut self.state, id, user);
    }

    fn write_node(&mut self, id: NodeId) {
        let mut node = self.inputs.nodes.get(&id).map(|node| {
            let owner = node.user_id.map(UserId);
            inputs::node(id, node, self.inputs.tailnet.is_closed || self.state.is_suspended(owner))
        });
        if let Some(node) = &mut node {
            self.set_timer(node.expires_at, Timed::Node(id));
            if self.at < node.created_at && Some(node.created_at) <= self.evicted_until {
                node.awaits_approval = true;
                self.set_timer(Some(node.created_at), Timed::Node(id));
            }
        }
        Node::store(&mut self.state, id, node);
    }

    fn set_timer(&mut self, at: Option<Timestamp>, timed: Timed) {
        self.timers
            .extend(at.filter(|at| self.at < *at && *at <= self.until).map(|at| (at, timed)));
    }
}

/// The engine compares the versions of a node itself.
const CHANGED: NodeChange = NodeChange { full: true, ..NodeChange::EXPIRY };
