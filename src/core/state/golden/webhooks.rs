//! Scenario of the recorded log of webhooks.

use hydrascale_proto::state::v1;

use crate::testing::webhooks::{DAY_MS, EVERYTHING};
use crate::testing::{Tailnet, op};

/// Queues, delivers and drops events.
pub(super) fn scenario() -> Tailnet {
    let mut world = Tailnet::new();
    let [all, id] = [EVERYTHING, "nodeCreated"].map(|names| world.add_webhook(names));
    let node = world.add_node(1);
    world.fail_to_route(node, "10.0.0.0/8");
    world.expire_in(node, 2 * DAY_MS);
    world.tick_after(DAY_MS);
    world.tick_after(DAY_MS);
    world.take_events(all);
    world.ok(v1::UpdateWebhook {
        id,
        subscriptions: vec!["nodeDeleted".into(); 2],
        encrypted_secret: "other".into(),
    });
    world.ok(op::delete_node(node.0));
    world.ok(v1::SetPolicy::default());
    world.ok(v1::TestWebhook { id });
    world.ok(v1::DequeueEvents {
        webhook_id: id,
        last_number: 2,
        dropped: true,
    });
    world.ok(v1::DeleteWebhook { id });
    world.add_node(2);
    world
}
