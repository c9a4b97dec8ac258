//! Webhooks in tests.

use hydrascale_proto::state::v1;
use hydrascale_types::NodeId;

use super::{Tailnet, done_id, op};
use crate::event_name;

pub(crate) const DAY_MS: i64 = 86_400_000;
pub(crate) const EVERYTHING: &str = "categoryTailnetManagement categoryDeviceMisconfigurations";

/// Returns the command for a webhook with these subscriptions, separated by spaces.
pub(crate) fn webhook(subscriptions: &str) -> v1::CreateWebhook {
    v1::CreateWebhook {
        encrypted_url: "url".into(),
        encrypted_secret: "secret".into(),
        subscriptions: subscriptions.split(' ').map(String::from).collect(),
        ..Default::default()
    }
}

impl Tailnet {
    pub(crate) fn add_webhook(&mut self, subscriptions: &str) -> u64 {
        done_id(&self.ok(webhook(subscriptions)))
    }

    /// Empties a queue and returns the types of its events, separated by spaces.
    pub(crate) fn take_events(&mut self, webhook_id: u64) -> String {
        let queue = self.state.webhooks.queue(webhook_id);
        let names: Vec<_> = queue.map(|event| event_name(event.kind())).collect();
        self.ok(v1::DequeueEvents { webhook_id, last_number: u64::MAX, dropped: false });
        names.join(" ")
    }

    pub(crate) fn expire_in(&mut self, node: NodeId, ms: i64) {
        self.ok(op::set_expiry(node.0, Some(self.now.unix_ms() + ms)));
    }

    /// Reports that the node advertises this route, with IP forwarding off.
    pub(crate) fn fail_to_route(&mut self, node: NodeId, route: &str) {
        self.ok(v1::UpdateNode {
            node_id: node.0,
            hostinfo_json: format!(r#"{{"RoutableIPs":["{route}"]}}"#).into(),
            ip_forwarding_off: self.state.webhooks.ip_forwarding_update(node, true),
            ..Default::default()
        });
    }
}
