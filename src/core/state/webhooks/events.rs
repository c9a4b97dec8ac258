//! Events for webhooks. They follow from the difference between the states before and after an
//! operation, so no operation has code for them.

mod access;
mod services;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::EventKind::{self, *};
use hydrascale_proto::state::v1::{EventRow, NodeMarksRow, WebhookRow};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::event_types::is_subscribed;
use crate::State;
use crate::apply::txn::Txn;
use crate::apply::work::OPERATION_STEPS_MAX;
use crate::webhooks::EXPIRY_WARNING;

impl Txn<'_> {
    /// Queues the events of the current change. `before` is the state without it.
    pub(crate) fn queue_events(&mut self, before: &State, actor: &str) {
        if self.state.webhooks.rows.is_empty() {
            return;
        }
        // One change, such as enabling Tailnet Lock, can have an event for every node and webhook.
        let limit = self.work.usage() + OPERATION_STEPS_MAX;
        let mut dropped = BTreeMap::<u64, usize>::new();
        for mut event in self.derive_events(before) {
            if !actor.is_empty() {
                event.actor = actor.to_owned();
            }
            // An import announces the key expiries of the past, too.
            let expires_after = |since| event.expires_at_ms.is_none_or(|at| at >= since);
            let webhooks = self.state.webhooks.iter();
            let ids: Vec<u64> = webhooks
                .filter(|webhook| {
                    is_subscribed(webhook, event.kind()) && expires_after(webhook.created_at_ms)
                })
                .map(|webhook| webhook.id)
                .collect();
            if self.work.is_spent() && self.work.usage() > limit {
                for id in ids {
                    *dropped.entry(id).or_default() += 1;
                }
            } else {
                self.enqueue(&event, &ids);
            }
        }
        for (id, count) in dropped {
            self.count_dropped_events(id, count);
        }
    }

    /// Queues an event that no difference between two states shows.
    pub(crate) fn queue_event(&mut self, event: &EventRow) {
        let webhooks = self.state.webhooks.iter().filter(|row| is_subscribed(row, event.kind()));
        let ids = Vec::from_iter(webhooks.map(|webhook| webhook.id));
        self.enqueue(event, &ids);
    }

    fn derive_events(&self, before: &State) -> Vec<EventRow> {
        let after = &self.state;
        let mut events = webhook_events(before, after);
        if let Some(policy) = after.policy().filter(|_| self.change.policy) {
            events.push(EventRow {
                actor: policy.author.clone(),
                ..event(PolicyUpdate, policy.version)
            });
        }
        if self.change.services {
            events.extend(services::service_events(before, after));
        }
        for id in &self.change.users {
            events.extend(user_events(before, after, *id));
            events.extend(access::access_events(before, after, *id));
        }
        let mut nodes: Vec<NodeId> = self.change.nodes.keys().copied().collect();
        if self.change.signatures {
            let all = after.nodes.keys();
            nodes.extend(all.filter(|id| !self.change.nodes.contains_key(id)));
        }
        for id in nodes {
            events.extend(node_events(before, after, id, self.now()));
        }
        events
    }

    /// Marks that the last day of the node's key has begun.
    pub(crate) fn warn_of_expiry(&mut self, id: NodeId) {
        let expiry = self.state.node(id).and_then(|node| node.expires_at);
        self.put(NodeMarksRow {
            warned_expiry_ms: expiry.map(Timestamp::unix_ms),
            ..self.state.webhooks.marks_of(id)
        });
    }

    /// Lets webhooks get the expiries and warnings that lie ahead again after the time was set back.
    pub(crate) fn move_webhooks_back(&mut self, to: Timestamp) {
        let webhooks = self.state.webhooks.clone();
        for webhook in webhooks.iter().filter(|webhook| webhook.created_at_ms > to.unix_ms()) {
            self.put(WebhookRow { created_at_ms: to.unix_ms(), ..webhook.clone() });
        }
        let last_warned_ms = to.saturating_add(EXPIRY_WARNING).unix_ms();
        for marks in webhooks.marks.values() {
            if marks.warned_expiry_ms > Some(last_warned_ms) {
                self.put(NodeMarksRow { warned_expiry_ms: None, ..*marks });
            }
        }
    }

    pub(crate) fn set_ip_forwarding_off(&mut self, id: NodeId, ip_forwarding_off: bool) {
        self.put(NodeMarksRow { ip_forwarding_off, ..self.state.webhooks.marks_of(id) });
    }

    pub(crate) fn delete_marks(&mut self, id: NodeId) {
        if self.state.webhooks.marks.contains_key(&id) {
            self.delete::<NodeMarksRow>(id);
        }
    }
}

/// Properties of a node whose changes are events. All are false if the node does not exist.
#[derive(Default)]
struct NodeFacts {
    exists: bool,
    awaits_approval: bool,
    is_locked_out: bool,
    is_signed: bool,
    warned_expiry_ms: Option<i64>,
    is_expired: bool,
    subnet_fails: bool,
    exit_fails: bool,
}

impl NodeFacts {
    fn of(state: &State, id: NodeId) -> Self {
        let Some(node) = state.node(id) else {
            return Self::default();
        };
        let marks = state.webhooks.marks_of(id);
        let routes = || node.hostinfo.routable_ips.iter();
        Self {
            exists: true,
            awaits_approval: node.awaits_approval,
            is_locked_out: state.lock.locks_out(node),
            is_signed: state.lock.signature(node).is_some(),
            warned_expiry_ms: marks.warned_expiry_ms,
            // By the stored time of announced expiries, which passes each expiry once.
            is_expired: node.is_expired(state.effective_now(Timestamp::default())),
            subnet_fails: marks.ip_forwarding_off && routes().any(|route| route.prefix_len() > 0),
            exit_fails: marks.ip_forwarding_off && routes().any(|route| route.prefix_len() == 0),
        }
    }
}

fn node_events(before: &State, after: &State, id: NodeId, now: Timestamp) -> Vec<EventRow> {
    let (old, new) = (NodeFacts::of(before, id), NodeFacts::of(after, id));
    let state = if new.exists { after } else { before };
    let Some(node) = state.node(id) else {
        return Vec::new();
    };
    let is_approved = new.exists && !new.awaits_approval;
    let is_warned = new.warned_expiry_ms.is_some() && new.warned_expiry_ms != old.warned_expiry_ms;
    let kinds = occurred([
        (NodeCreated, !old.exists),
        (NodeNeedsApproval, !old.awaits_approval && new.awaits_approval),
        (NodeApproved, old.awaits_approval && is_approved),
        (NodeNeedsSignature, !old.is_locked_out && new.is_locked_out),
        (NodeSigned, old.is_locked_out && new.is_signed),
        (NodeKeyExpiring, is_warned && !node.is_expired(now)),
        (NodeKeyExpired, !old.is_expired && new.is_expired),
        (SubnetForwardingOff, !old.subnet_fails && new.subnet_fails),
        (ExitForwardingOff, !old.exit_fails && new.exit_fails),
        (NodeDeleted, !new.exists),
    ]);
    let owner = node.user_id.and_then(|id| state.user(id));
    let expiry = node.expires_at.map(Timestamp::unix_ms);
    let events = kinds.map(|kind| EventRow {
        name: node.given_name.clone(),
        owner: owner.map(|user| user.login_name()).unwrap_or_default(),
        expires_at_ms: expiry.filter(|_| matches!(kind, NodeKeyExpiring | NodeKeyExpired)),
        ..event(kind, id.0)
    });
    events.collect()
}

fn user_events(before: &State, after: &State, id: UserId) -> Vec<EventRow> {
    let (old, new) = (before.user(id), after.user(id));
    let Some(user) = new.or(old) else {
        return Vec::new();
    };
    let was_suspended = old.is_some_and(|old| old.is_suspended());
    let old_role = old.unwrap_or(user).role;
    let kinds = occurred([
        (UserCreated, old.is_none()),
        (UserSuspended, !was_suspended && user.is_suspended()),
        (UserRestored, was_suspended && !user.is_suspended()),
        (UserRoleUpdated, old_role != user.role),
        (UserDeleted, new.is_none()),
    ]);
    let events = kinds.map(|kind| EventRow {
        name: user.login_name(),
        old_role: old_role.into(),
        new_role: user.role.into(),
        ..event(kind, id.0)
    });
    events.collect()
}

fn webhook_events(before: &State, after: &State) -> Vec<EventRow> {
    let events = before.webhooks.iter().filter_map(|old| {
        let Some(new) = after.webhooks.get(old.id) else {
            return Some(event(WebhookDeleted, old.id));
        };
        let differs =
            old.subscriptions != new.subscriptions || old.encrypted_secret != new.encrypted_secret;
        differs.then(|| event(WebhookUpdated, old.id))
    });
    events.collect()
}

fn occurred<const N: usize>(kinds: [(EventKind, bool); N]) -> impl Iterator<Item = EventKind> {
    kinds.into_iter().filter_map(|kind| kind.1.then_some(kind.0))
}

fn event(kind: EventKind, object_id: u64) -> EventRow {
    EventRow { kind: kind.into(), object_id, ..EventRow::default() }
}
