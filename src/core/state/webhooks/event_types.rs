//! Tailscale's names of events, and the subscriptions that select them.

use hydrascale_proto::state::v1::EventKind::{self, *};
use hydrascale_proto::state::v1::WebhookRow;

const MANAGEMENT: &str = "categoryTailnetManagement";
const MISCONFIGURATIONS: &str = "categoryDeviceMisconfigurations";

/// Valid subscriptions that select no event, because users never wait for approval.
const USER_APPROVAL: [&str; 2] = ["userNeedsApproval", "userApproved"];

/// Kind, name and category. Every webhook gets the events without a category.
#[rustfmt::skip]
const TYPES: [(EventKind, &str, Option<&str>); 31] = [
    (Test, "test", None),
    (EventsDropped, "eventsDropped", None),
    (WebhookUpdated, "webhookUpdated", None),
    (WebhookDeleted, "webhookDeleted", None),
    (PolicyUpdate, "policyUpdate", Some(MANAGEMENT)),
    (NodeCreated, "nodeCreated", Some(MANAGEMENT)),
    (NodeNeedsApproval, "nodeNeedsApproval", Some(MANAGEMENT)),
    (NodeApproved, "nodeApproved", Some(MANAGEMENT)),
    (NodeNeedsSignature, "nodeNeedsSignature", Some(MANAGEMENT)),
    (NodeSigned, "nodeSigned", Some(MANAGEMENT)),
    (NodeKeyExpiring, "nodeKeyExpiringInOneDay", Some(MANAGEMENT)),
    (NodeKeyExpired, "nodeKeyExpired", Some(MANAGEMENT)),
    (NodeDeleted, "nodeDeleted", Some(MANAGEMENT)),
    (SubnetForwardingOff, "subnetIPForwardingNotEnabled", Some(MISCONFIGURATIONS)),
    (ExitForwardingOff, "exitNodeIPForwardingNotEnabled", Some(MISCONFIGURATIONS)),
    (UserCreated, "userCreated", Some(MANAGEMENT)),
    (UserSuspended, "userSuspended", Some(MANAGEMENT)),
    (UserRestored, "userRestored", Some(MANAGEMENT)),
    (UserRoleUpdated, "userRoleUpdated", Some(MANAGEMENT)),
    (UserDeleted, "userDeleted", Some(MANAGEMENT)),
    (ServiceCreated, "serviceCreated", Some(MANAGEMENT)),
    (ServiceUpdated, "serviceUpdated", Some(MANAGEMENT)),
    (ServiceDeleted, "serviceDeleted", Some(MANAGEMENT)),
    (ServiceHostAdvertised, "serviceHostAdvertised", Some(MANAGEMENT)),
    (ServiceHostApproved, "serviceHostApproved", Some(MANAGEMENT)),
    (ServiceHostRefused, "serviceHostRefused", Some(MANAGEMENT)),
    (AccessRequested, "accessRequested", Some(MANAGEMENT)),
    (AccessApproved, "accessApproved", Some(MANAGEMENT)),
    (AccessDenied, "accessDenied", Some(MANAGEMENT)),
    (AccessEnded, "accessEnded", Some(MANAGEMENT)),
    (AccessReviewOverdue, "accessReviewOverdue", Some(MANAGEMENT)),
];

/// Returns the `type` of an event in Tailscale's payload.
pub fn event_name(kind: EventKind) -> &'static str {
    TYPES.iter().find(|event_type| event_type.0 == kind).map_or("", |event_type| event_type.1)
}

/// Returns the valid subscriptions.
pub fn subscription_names() -> impl Iterator<Item = &'static str> {
    let types = TYPES.iter().filter_map(|event_type| event_type.2.and(Some(event_type.1)));
    let categories = [MANAGEMENT, MISCONFIGURATIONS].into_iter();
    categories.chain(types).chain(USER_APPROVAL)
}

/// Returns the kinds of events that a webhook with these subscriptions gets.
pub fn subscribed_kinds(subscriptions: &[String]) -> impl Iterator<Item = EventKind> {
    let is_listed = |name: &str| subscriptions.iter().any(|subscription| subscription == name);
    let types = TYPES.iter();
    types
        .filter(move |(_, name, category)| category.is_none_or(is_listed) || is_listed(name))
        .map(|(kind, ..)| *kind)
}

pub(crate) fn is_subscribed(webhook: &WebhookRow, kind: EventKind) -> bool {
    subscribed_kinds(&webhook.subscriptions).any(|subscribed| subscribed == kind)
}
