//! Scenario of the recorded log of SCIM.

use crate::testing::Tailnet;
use crate::testing::scim::{Status, delete_group, group, login, new_group, user};

/// Links users by name and by subject, and changes their groups and status.
pub(super) fn scenario() -> Tailnet {
    let mut world = Tailnet::new();
    world.add_node(1);
    world.ok(login("a", "ann", &["ops", "all"]));
    world.ok(user((1, 0), "", "ann", Status::Active));
    world.ok(user((2, 0), "b", "bob", Status::Inactive));
    world.apply(user((3, 0), "", "bob", Status::Active));
    world.ok(new_group(1, "ops", &[2, 3]));
    world.ok(login("c", "bob", &[]));
    world.ok(login("b", "robert", &[]));
    world.pass(1);
    world.ok(user((2, 1), "b", "bob", Status::Active));
    world.ok(group(1, "Dev", &[1, 2]));
    world.ok(user((1, 1), "", "ann", Status::Deleted));
    world.ok(user((4, 0), "", "ann", Status::Active));
    world.ok(login("a", "ann", &["Dev"]));
    world.ok(delete_group(1));
    world
}
