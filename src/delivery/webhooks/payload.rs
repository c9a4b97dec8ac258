//! Bodies and signatures of requests: version 1 of Tailscale's payload, or a chat message.

use std::time::Duration;

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::EventKind::{self, *};
use hydrascale_proto::state::v1::{EventRow, WebhookProvider, WebhookRow};
use hydrascale_state::rights::Area;
use hydrascale_state::{State, UserRole, event_name, lifetime_text};
use hydrascale_types::Timestamp;
use serde_json::{Value, json};

use crate::feed::Size;

/// Maximum size of a body with several events, in bytes. Web frameworks accept 100 KB by default.
const BATCH_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of a chat message, in bytes. Discord has the lowest limit.
const CHAT_BYTES_MAX: usize = 2000;

/// Names of the cluster in events.
#[derive(Clone)]
pub(crate) struct Names {
    pub(crate) server_url: String,
    pub(crate) base_domain: Reloadable<String>,
}

/// Oldest events of a queue, as the body of one request.
pub(super) struct Batch {
    pub(super) body: String,
    pub(super) count: usize,
    pub(super) last_number: u64,
}

/// Object of an event.
#[derive(Clone, Copy)]
enum Object {
    None,
    Gap,
    Webhook,
    Policy,
    Node,
    User,
    Service,
    ServiceHost,
    Access,
    Review,
}

/// Returns the object of an event and the end of its message.
const fn describe(kind: EventKind) -> (Object, &'static str) {
    match kind {
        Test => (Object::None, "This is a test event"),
        EventsDropped => (Object::Gap, "Events dropped before they could be delivered:"),
        WebhookUpdated => (Object::Webhook, "updated"),
        WebhookDeleted => (Object::Webhook, "deleted"),
        PolicyUpdate => (Object::Policy, "Tailnet policy file updated"),
        NodeCreated => (Object::Node, "created"),
        NodeNeedsApproval => (Object::Node, "needs approval"),
        NodeApproved => (Object::Node, "approved"),
        NodeNeedsSignature => (Object::Node, "needs a signature"),
        NodeSigned => (Object::Node, "signed"),
        NodeKeyExpiring => (Object::Node, "key expiring in less than one day"),
        NodeKeyExpired => (Object::Node, "key recently expired"),
        NodeDeleted => (Object::Node, "deleted"),
        SubnetForwardingOff => (Object::Node, "is a subnet router without IP forwarding"),
        ExitForwardingOff => (Object::Node, "is an exit node without IP forwarding"),
        UserCreated => (Object::User, "created"),
        UserSuspended => (Object::User, "suspended"),
        UserRestored => (Object::User, "restored"),
        UserRoleUpdated => (Object::User, "role changed"),
        UserDeleted => (Object::User, "deleted"),
        ServiceCreated => (Object::Service, "created"),
        ServiceUpdated => (Object::Service, "updated"),
        ServiceDeleted => (Object::Service, "deleted"),
        ServiceHostAdvertised => (Object::ServiceHost, "advertises"),
        ServiceHostApproved => (Object::ServiceHost, "approved as a host of"),
        ServiceHostRefused => (Object::ServiceHost, "refused as a host of"),
        AccessRequested => (Object::Access, "requested"),
        AccessApproved => (Object::Access, "was granted"),
        AccessDenied => (Object::Access, "was denied"),
        AccessEnded => (Object::Access, "no longer has access to, or a pending request for,"),
        AccessReviewOverdue => (Object::Review, "is overdue"),
    }
}

/// Returns the area of which an event reveals data.
pub const fn revealed_area(kind: EventKind) -> Area {
    match describe(kind).0 {
        Object::None | Object::Gap | Object::Webhook => Area::Webhooks,
        Object::Policy | Object::Access | Object::Review => Area::Policy,
        Object::Node => Area::Devices,
        Object::User => Area::Users,
        Object::Service | Object::ServiceHost => Area::Services,
    }
}

/// Returns the value of `Tailscale-Webhook-Signature`.
pub(super) fn sign(secret: &str, now: Timestamp, body: &str) -> String {
    let seconds = now.unix_ms() / 1000;
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let tag = hmac::sign(&key, format!("{seconds}.{body}").as_bytes());
    format!("t={seconds},v1={}", HEXLOWER.encode(tag.as_ref()))
}

impl Names {
    /// Returns the next request for a webhook; `None` if its queue is empty.
    pub(super) fn batch(&self, state: &State, webhook: &WebhookRow, size: Size) -> Option<Batch> {
        let mut parts = Vec::new();
        let mut bytes = 0;
        let mut last_number = None;
        for event in state.webhooks().queue(webhook.id) {
            let (part, bytes_max) = if webhook.provider() == WebhookProvider::Generic {
                (self.json(state, event, size).to_string(), BATCH_BYTES_MAX)
            } else {
                (self.chat_line(event), CHAT_BYTES_MAX)
            };
            bytes += part.len() + 1;
            if !parts.is_empty() && (bytes >= bytes_max || parts.len() >= size.items_max) {
                break;
            }
            parts.push(part);
            last_number = Some(event.number);
            // The next report of a gap may still change.
            if event.kind() == EventsDropped {
                break;
            }
        }
        let body = match webhook.provider() {
            WebhookProvider::Generic => format!("[{}]", parts.join(",")),
            WebhookProvider::Slack | WebhookProvider::Mattermost | WebhookProvider::GoogleChat => {
                json!({ "text": parts.join("\n") }).to_string()
            }
            WebhookProvider::Discord => {
                let mentions = json!({ "parse": [] });
                json!({ "content": parts.join("\n"), "allowed_mentions": mentions }).to_string()
            }
        };
        Some(Batch { body, count: parts.len(), last_number: last_number? })
    }

    /// A brief event has no policy texts.
    fn json(&self, state: &State, event: &EventRow, size: Size) -> Value {
        let mut data = self.data(event);
        if event.kind() == PolicyUpdate && !size.is_brief {
            for (key, age) in [("newPolicy", 0), ("oldPolicy", 1)] {
                if let Some(policy) = state.policy_version(event.object_id.saturating_sub(age)) {
                    data[key] = json!(policy.text);
                }
            }
        }
        json!({
            "id": event_id(event),
            "timestamp": Timestamp::from_unix_ms(event.at_ms),
            "version": 1,
            "type": event_name(event.kind()),
            "tailnet": *self.base_domain.get(),
            "message": self.message(event, str::to_owned),
            "data": data,
        })
    }

    fn data(&self, event: &EventRow) -> Value {
        let mut id = event.object_id.to_string();
        let (path, mut data) = match describe(event.kind()).0 {
            Object::None => return Value::Null,
            Object::Gap => return json!({ "count": event.object_id }),
            Object::Webhook => ("v2/webhooks", json!({ "endpointId": id })),
            Object::Policy => ("v1/policy/history", json!({})),
            Object::Review => ("v1/access/review", json!({ "reviewID": id, "review": event.name })),
            Object::User => ("v2/users", json!({ "userID": id, "user": event.name })),
            Object::Node => {
                let name = self.node_name(event);
                let data = json!({ "nodeID": id, "deviceName": name, "managedBy": owner(event) });
                ("v2/device", data)
            }
            Object::Service => {
                id.clone_from(&event.service);
                ("v2/tailnet/-/services", json!({ "service": id }))
            }
            Object::Access => {
                let request = event.access.clone().unwrap_or_default();
                let data = json!({
                    "requestID": id,
                    "user": event.name,
                    "group": request.group,
                    "reason": request.reason,
                    "durationSeconds": request.duration_ms / 1000,
                });
                ("v1/access/request", data)
            }
            Object::ServiceHost => {
                let name = self.node_name(event);
                let data = json!({ "service": event.service, "nodeID": id, "deviceName": name });
                ("v2/device", data)
            }
        };
        data["url"] = json!(format!("{}/api/{path}/{id}", self.server_url));
        data["actor"] = json!(actor(event));
        if let Some(at) = event.expires_at_ms {
            data["expiration"] = json!(Timestamp::from_unix_ms(at));
        }
        if event.kind() == UserRoleUpdated {
            data["oldRoles"] = roles(event.old_role);
            data["newRoles"] = roles(event.new_role);
        }
        data
    }

    fn chat_line(&self, event: &EventRow) -> String {
        let message = self.message(event, code_span);
        let actor = code_span(actor(event));
        let at = Timestamp::from_unix_ms(event.at_ms);
        format!("{message} (by {actor} at {at}, event {})", event_id(event))
    }

    fn message(&self, event: &EventRow, quote: fn(&str) -> String) -> String {
        match describe(event.kind()) {
            (Object::None | Object::Policy, text) => text.to_owned(),
            (Object::Gap, text) => format!("{text} {}", event.object_id),
            (Object::Webhook, text) => format!("Webhook {} {text}", event.object_id),
            (Object::Node, text) => format!("Node {} {text}", quote(&self.node_name(event))),
            (Object::User, text) => format!("User {} {text}", quote(&event.name)),
            (Object::Review, text) => format!("Access review {} {text}", quote(&event.name)),
            (Object::Service, text) => format!("Service {} {text}", quote(&event.service)),
            (Object::Access, text) => self.access_message(event, text, quote),
            (Object::ServiceHost, text) => {
                let node = quote(&self.node_name(event));
                format!("Node {node} {text} {}", quote(&event.service))
            }
        }
    }

    fn access_message(&self, event: &EventRow, text: &str, quote: fn(&str) -> String) -> String {
        let request = event.access.clone().unwrap_or_default();
        let start = format!("User {} {text} {}", quote(&event.name), quote(&request.group));
        if matches!(event.kind(), AccessDenied | AccessEnded) {
            return start;
        }
        let time = lifetime_text(Duration::from_millis(request.duration_ms));
        let message = format!("{start} for {time}: {}", quote(&request.reason));
        match event.kind() == AccessRequested {
            true => format!("{message}. Review the request at {}/console#/access", self.server_url),
            false => message,
        }
    }

    fn node_name(&self, event: &EventRow) -> String {
        let name = format!("{}.{}", event.name, self.base_domain.get());
        name.trim_end_matches('.').to_owned()
    }
}

/// Returns the ID of an event. It contains the time, because a restored backup reuses numbers.
fn event_id(event: &EventRow) -> String {
    format!("{}-{}", event.at_ms, event.number)
}

fn owner(event: &EventRow) -> &str {
    match event.owner.as_str() {
        "" => "tagged-devices",
        owner => owner,
    }
}

fn actor(event: &EventRow) -> &str {
    match (event.actor.as_str(), event.kind()) {
        ("", NodeKeyExpiring | NodeKeyExpired) => "expiring-node-key-marker",
        ("", NodeCreated | NodeNeedsApproval) => owner(event),
        ("", _) => "hydrascale",
        (actor, _) => actor,
    }
}

fn roles(role: i32) -> Value {
    let name = match UserRole::try_from(role).unwrap_or_default() {
        UserRole::Member => return json!(["Member"]),
        UserRole::Owner => "Owner",
        UserRole::Admin => "Admin",
        UserRole::NetworkAdmin => "Network admin",
        UserRole::ItAdmin => "IT admin",
        UserRole::BillingAdmin => "Billing admin",
        UserRole::Auditor => "Auditor",
    };
    json!(["Member", name])
}

/// Quotes a name that a user chose, so that it cannot add a mention, a link or a line.
fn code_span(name: &str) -> String {
    let name = name.replace(|c: char| c.is_control() || "`<>&".contains(c), "_");
    format!("`{name:.200}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_adds_no_markup_to_a_chat_message() {
        assert_eq!(code_span("`\n<b> @all"), "`___b_ @all`");
    }
}
