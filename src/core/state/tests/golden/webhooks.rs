//! Scenario of the recorded log of webhooks.

use hydrascale_proto::state::v1;

use crate::testing::webhooks::{DAY_MS, EVERYTHING};
use crate::testing::{Tailnet, op};

/// Queues, delivers and drops events.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let [all, id] = [EVERYTHING, "nodeCreated"].map(|names| net.add_webhook(names));
    let node = net.add_node(1);
    net.fail_to_route(node, "10.0.0.0/8");
    net.expire_in(node, 2 * DAY_MS);
    net.tick_after(DAY_MS);
    net.tick_after(DAY_MS);
    net.take_events(all);
    net.ok(v1::UpdateWebhook {
        id,
        subscriptions: vec!["nodeDeleted".into(); 2],
        encrypted_secret: "other".into(),
    });
    net.ok(op::delete_node(node.0));
    net.ok(v1::SetPolicy::default());
    net.ok(v1::TestWebhook { id });
    net.ok(v1::DequeueEvents { webhook_id: id, last_number: 2, dropped: true });
    net.ok(v1::DeleteWebhook { id });
    net.add_node(2);
    net
}
