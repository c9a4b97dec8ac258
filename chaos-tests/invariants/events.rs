//! Each subscribed event is queued once, and stays until it is delivered or dropped.
//!
//! The two events about IP forwarding are only checked to stay: no reader can see their cause.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hydrascale_proto::state::v1::EventKind::{self, *};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AccessState, EventRow, WebhookRow};
use hydrascale_state::{Node, Service, State, event_name};
use hydrascale_types::Timestamp;

use crate::Invariant::Events;
use crate::Violation;
use crate::bounds::{QUEUED_EVENTS_MAX, has_backlog};
use crate::operation::Operation;
use crate::violation::require;

const DAY: Duration = Duration::from_hours(24);

/// Kind of an event and ID of its object.
type Event = (EventKind, u64);

/// Checks the queues after an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    if operation.after.webhooks().iter().next().is_none() {
        return;
    }
    let occurred = [
        node_events(operation),
        user_events(operation),
        access_events(operation),
        service_events(operation),
        other_events(operation),
    ]
    .concat();
    for webhook in operation.after.webhooks().iter() {
        let id = webhook.id;
        let mut added = added_events(operation, id, found);
        let test = matches!(operation.op, Op::TestWebhook(op) if op.id == id).then_some((Test, 0));
        for event in occurred.iter().chain(&test).filter(|event| is_subscribed(webhook, event.0)) {
            let place = added.iter().position(|other| other == event);
            require!(found, Events, place.is_some(), "webhook {id} did not get {event:?}");
            if let Some(place) = place {
                added.remove(place);
            }
        }
        for event in added {
            // These also occur if a command changes an expiry, subscribes, or reports Hostinfo.
            let has_other_causes = matches!(
                event.0,
                NodeKeyExpiring | NodeKeyExpired | SubnetForwardingOff | ExitForwardingOff
            );
            let is_possible = has_other_causes && is_subscribed(webhook, event.0);
            require!(found, Events, is_possible, "webhook {id} got {event:?} without a cause");
        }
    }
}

/// Returns the new events of a queue, and checks that it has lost none.
fn added_events(operation: &Operation<'_>, id: u64, found: &mut Vec<Violation>) -> Vec<Event> {
    let (old, new) = (operation.before.webhooks(), operation.after.webhooks());
    let is_ordinary = |event: &&EventRow| event.kind() != EventsDropped;
    let mut queue = new.queue(id).filter(is_ordinary).peekable();
    let mut lost = 0;
    for event in old.queue(id).filter(is_ordinary) {
        let is_same = |kept: &&EventRow| std::ptr::eq(*kept, event) || *kept == event;
        let is_dequeued = matches!(operation.op, Op::DequeueEvents(op)
            if op.webhook_id == id && event.number <= op.last_number);
        lost += u64::from(queue.next_if(is_same).is_none() && !is_dequeued);
    }
    let dropped = new.dropped_events().saturating_sub(old.dropped_events());
    let is_allowed = lost == 0 || new.queue_len(id) >= QUEUED_EVENTS_MAX && lost <= dropped;
    require!(found, Events, is_allowed, "webhook {id} lost {lost} events that were not delivered");
    queue.map(|event| (event.kind(), event.object_id)).collect()
}

fn is_subscribed(webhook: &WebhookRow, kind: EventKind) -> bool {
    if matches!(kind, Test | WebhookUpdated | WebhookDeleted) {
        return true;
    }
    let category = match matches!(kind, SubnetForwardingOff | ExitForwardingOff) {
        true => "categoryDeviceMisconfigurations",
        false => "categoryTailnetManagement",
    };
    webhook.subscriptions.iter().any(|name| name == category || name == event_name(kind))
}

fn occurred<const N: usize>(id: u64, kinds: [(EventKind, bool); N]) -> impl Iterator<Item = Event> {
    kinds.into_iter().filter_map(move |(kind, has_occurred)| has_occurred.then_some((kind, id)))
}

fn node_events(operation: &Operation<'_>) -> Vec<Event> {
    let (before, after) = (&operation.before, &operation.after);
    let deleted = before.nodes().filter(|node| after.node(node.id).is_none());
    let mut events: Vec<Event> = deleted.map(|node| (NodeDeleted, node.id.0)).collect();
    let is_in_time = !has_backlog(before, operation.earlier) && !has_backlog(after, operation.now);
    for new in after.nodes() {
        let old = before.node(new.id).map(|old| &**old);
        let waited = old.is_some_and(|old| old.awaits_approval);
        let was_locked_out = old.is_some_and(|old| before.lock().locks_out(old));
        let was_valid = is_in_time && old.is_some_and(|old| !old.is_expired(operation.earlier));
        let is_import = matches!(operation.op, Op::ImportRows(_));
        let is_expired = new.is_expired(operation.now);
        events.extend(occurred(
            new.id.0,
            [
                (NodeCreated, old.is_none()),
                (NodeNeedsApproval, !waited && new.awaits_approval),
                (NodeApproved, waited && !new.awaits_approval),
                (NodeNeedsSignature, !was_locked_out && after.lock().locks_out(new)),
                (NodeSigned, was_locked_out && after.lock().signature(new).is_some()),
                // An import brings expiries of the past, which are no events.
                (NodeKeyExpired, was_valid && is_expired && !is_import),
                (
                    NodeKeyExpiring,
                    was_valid
                        && !is_expired
                        && old.is_some_and(|old| begins_last_day(operation, old, new)),
                ),
            ],
        ));
    }
    events
}

fn service_events(operation: &Operation<'_>) -> Vec<Event> {
    let (before, after) = (operation.before.services(), operation.after.services());
    let deleted = before.iter().filter(|old| after.get(&old.name).is_none());
    let mut events: Vec<Event> = deleted.map(|_| (ServiceDeleted, 0)).collect();
    for new in after.iter() {
        let old = before.get(&new.name);
        let is_redefined = old.is_some_and(|old| {
            Service { decisions: new.decisions.clone(), ..Service::clone(old) } != **new
        });
        let is_put = is_redefined
            && operation.parts().iter().any(|op| matches!(op, Op::PutService(_) | Op::Undo(_)));
        let kinds = [(ServiceCreated, old.is_none()), (ServiceUpdated, old.is_some() && is_put)];
        events.extend(occurred(0, kinds));
        for node in operation.after.nodes() {
            let decision = new.decisions.get(&node.id);
            let is_decided = old.is_some_and(|old| decision != old.decisions.get(&node.id));
            let [advertised, advertises] =
                [before, after].map(|services| services.advertised(node.id, &new.name).is_some());
            let kinds = [
                (ServiceHostApproved, is_decided && decision == Some(&true)),
                (ServiceHostRefused, is_decided && decision == Some(&false)),
                (ServiceHostAdvertised, !advertised && advertises && !node.tags.is_empty()),
            ];
            events.extend(occurred(node.id.0, kinds));
        }
    }
    events
}

fn begins_last_day(operation: &Operation<'_>, old: &Node, new: &Node) -> bool {
    let begins = |at: Timestamp| operation.earlier < at && at <= operation.now;
    old.expires_at == new.expires_at
        && new.expires_at.is_some_and(|at| begins(at.saturating_sub(DAY)))
}

fn user_events(operation: &Operation<'_>) -> Vec<Event> {
    let deleted = operation.before.users().filter(|user| operation.after.user(user.id).is_none());
    let mut events: Vec<Event> = deleted.map(|user| (UserDeleted, user.id.0)).collect();
    for new in operation.after.users() {
        let old = operation.before.user(new.id);
        let was_suspended = old.is_some_and(|old| old.is_suspended());
        events.extend(occurred(
            new.id.0,
            [
                (UserCreated, old.is_none()),
                (UserSuspended, !was_suspended && new.is_suspended()),
                (UserRestored, was_suspended && !new.is_suspended()),
                (UserRoleUpdated, old.is_some_and(|old| old.role != new.role)),
            ],
        ));
    }
    events
}

fn access_events(operation: &Operation<'_>) -> Vec<Event> {
    let states = |state: &State| {
        let requests = state.users().flat_map(|user| &user.access);
        BTreeMap::from_iter(requests.map(|request| (request.id, request.state())))
    };
    let (old, new) = (states(&operation.before), states(&operation.after));
    let ids = BTreeSet::from_iter(old.keys().chain(new.keys()));
    let event = |id: &u64| {
        let kind = match (old.get(id), new.get(id)) {
            (old, new) if old == new => return None,
            (Some(AccessState::Denied | AccessState::Ended), None) => return None,
            (_, Some(AccessState::Waiting)) => AccessRequested,
            (_, Some(AccessState::Active)) => AccessApproved,
            (_, Some(AccessState::Denied)) => AccessDenied,
            (_, Some(AccessState::Ended) | None) => AccessEnded,
        };
        Some((kind, *id))
    };
    ids.into_iter().filter_map(event).collect()
}

fn other_events(operation: &Operation<'_>) -> Vec<Event> {
    let [old, new] = [&operation.before, &operation.after].map(State::current_policy_version);
    let mut events: Vec<Event> = occurred(new, [(PolicyUpdate, old != new)]).collect();
    if let Op::ObserveReview(op) = operation.op {
        let mut overdue = operation.before.reviews().overdue(operation.now);
        let is_new = overdue.any(|review| review.id == op.id && !review.is_announced_overdue);
        events.extend(occurred(op.id, [(AccessReviewOverdue, is_new)]));
    }
    for old in operation.before.webhooks().iter() {
        let new = operation.after.webhooks().get(old.id);
        let differs = |new: &WebhookRow| {
            (&old.subscriptions, &old.encrypted_secret)
                != (&new.subscriptions, &new.encrypted_secret)
        };
        let kinds = [(WebhookDeleted, new.is_none()), (WebhookUpdated, new.is_some_and(differs))];
        events.extend(occurred(old.id, kinds));
    }
    events
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{CreateWebhook, DequeueEvents, TestWebhook};
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    fn tailnet() -> Monitored {
        Monitored::new().with(Op::CreateWebhook(CreateWebhook {
            subscriptions: vec!["userCreated".into()],
            ..CreateWebhook::default()
        }))
    }

    #[test]
    fn an_event_that_is_missing_or_has_no_cause_is_reported() {
        let found = tailnet().forge(op::create_user("bob"), |after, _| {
            *after = edited(after, "events", |row: &mut EventRow| row.object_id = 9);
        });
        assert_eq!(found, [Events]);
        let tick = op::tick();
        let test = Op::TestWebhook(TestWebhook { id: 1 });
        assert_eq!(tailnet().pretend(test.clone(), tick.clone()), [Events]);
        assert_eq!(tailnet().pretend(tick, test), [Events]);
    }

    #[test]
    fn an_event_that_leaves_its_queue_undelivered_is_reported() {
        let mut net = tailnet().with(op::create_user("bob")).with(op::create_user("eve"));
        let dequeue = |last_number| {
            Op::DequeueEvents(DequeueEvents { webhook_id: 1, last_number, dropped: false })
        };
        net.clone().apply(dequeue(1));
        assert_eq!(net.pretend(dequeue(1), dequeue(2)), [Events]);
    }
}
