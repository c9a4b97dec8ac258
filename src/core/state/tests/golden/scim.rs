//! Scenario of the recorded log of SCIM.

use crate::testing::Tailnet;
use crate::testing::scim::{Status, delete_group, group, login, new_group, user};

/// Links users by name and by subject, and changes their groups and status.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    net.ok(login("a", "ann", &["ops", "all"]));
    net.ok(user(1, 0, "", "ann", Status::Active));
    net.ok(user(2, 0, "b", "bob", Status::Inactive));
    net.apply(user(3, 0, "", "bob", Status::Active));
    net.ok(new_group(1, "ops", &[2, 3]));
    net.ok(login("c", "bob", &[]));
    net.ok(login("b", "robert", &[]));
    net.pass(1);
    net.ok(user(2, 1, "b", "bob", Status::Active));
    net.ok(group(1, "Dev", &[1, 2]));
    net.ok(user(1, 1, "", "ann", Status::Deleted));
    net.ok(user(4, 0, "", "ann", Status::Active));
    net.ok(login("a", "ann", &["Dev"]));
    net.ok(delete_group(1));
    net
}
