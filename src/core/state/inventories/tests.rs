//! Ownership of serial numbers, and synchronisations.

use hydrascale_proto::state::v1::{ConfirmSerialNumbers, DeleteInventory, ReportSerialNumbers};

use super::*;
use crate::testing::{Tailnet, is_refused, op};

const VALID_MS: i64 = 60_000;

/// Returns a tailnet in which node N of `ann` has the serial number `SN-0N`.
fn tailnet(count: u8) -> Tailnet {
    let collect = op::change_setting("posture.collect_serial_numbers", Some(1));
    let mut net = Tailnet::builder().user("ann").nodes(count).with(collect).build();
    for id in 1..=count.into() {
        report(&mut net, id, &number(id));
    }
    net
}

fn number(id: u64) -> String {
    format!("SN-{id:02}")
}

fn report(net: &mut Tailnet, node_id: u64, number: &str) {
    net.ok(ReportSerialNumbers { node_id, numbers: vec![number.to_owned()], is_disabled: false });
}

fn device(serial_number: String, complies: bool) -> Device {
    let attributes = [("mdm:complies".to_owned(), complies.into())].into();
    Device { serial_number, users: Vec::new(), attributes }
}

fn complying(ids: impl IntoIterator<Item = u64>) -> Vec<Device> {
    ids.into_iter().map(|id| device(number(id), true)).collect()
}

fn sync(net: &mut Tailnet, devices: Vec<Device>, accepted: usize) -> SyncPlan {
    let inventory = Inventory::new("mdm", devices);
    let plan = inventory.plan(&net.state, accepted);
    for command in inventory.commands(&plan, &Bytes::new(), Some(VALID_MS.unsigned_abs())) {
        net.ok(command);
    }
    plan
}

/// Returns the IDs of the nodes that comply.
fn compliant(net: &Tailnet) -> Vec<u64> {
    let complies =
        |node: &&Arc<Node>| node.synced_attributes("mdm").any(|attribute| attribute.json == "true");
    net.state.nodes().filter(complies).map(|node| node.id.0).collect()
}

#[test]
fn spellings_of_a_number_are_equal_and_placeholders_are_no_numbers() {
    assert_eq!(serial_key(" c02 ab1\u{feff}"), serial_key("C02AB1"));
    for text in [
        "",
        "0",
        "To be filled by O.E.M.",
        "Default string",
        "System Serial Number",
        "000000",
        "N/A",
    ] {
        assert_eq!(serial_key(text), None, "{text}");
    }
}

#[test]
fn a_second_device_with_a_number_gains_nothing_until_it_is_confirmed() {
    let mut net = tailnet(1);
    net.ok(op::register(9, "ann"));
    report(&mut net, 2, "sn-01");
    sync(&mut net, complying([1]), 0);
    assert_eq!(compliant(&net), [1]);
    assert_eq!(
        net.state.serial_flag(net.state.node(NodeId(2)).unwrap()),
        Some(SerialStatus::Duplicate)
    );

    net.ok(ConfirmSerialNumbers { node_id: 2, numbers: vec!["sn-01".to_owned()] });
    assert_eq!(compliant(&net), [2]);
    sync(&mut net, complying([1]), 0);
    assert_eq!(compliant(&net), [2]);
}

#[test]
fn a_listed_number_stays_with_a_deleted_device() {
    let mut net = tailnet(1);
    sync(&mut net, complying([1]), 0);
    net.delete(NodeId(1));
    net.ok(op::register(9, "ann"));
    report(&mut net, 2, &number(1));
    sync(&mut net, complying([1]), 0);
    assert_eq!(compliant(&net), [0; 0]);
}

#[test]
fn a_node_cannot_change_to_the_number_of_a_device_that_has_not_joined() {
    let mut net = tailnet(2);
    sync(&mut net, complying([1, 2, 7]), 0);
    report(&mut net, 2, &number(7));
    assert_eq!(compliant(&net), [1]);
    sync(&mut net, complying([1, 2, 7]), 0);
    assert_eq!(compliant(&net), [1]);
}

#[test]
fn the_assigned_user_must_own_the_node_and_contradicting_entries_give_nothing() {
    let mut net = tailnet(3);
    let assigned =
        |id, user: &str| Device { users: vec![user.to_owned()], ..device(number(id), true) };
    let devices = vec![
        assigned(1, "Ann"),
        assigned(2, "bob"),
        device(number(3), true),
        device(number(3), false),
    ];
    let mismatches = Inventory::new("mdm", devices.clone()).mismatches(&net.state);
    assert_eq!(
        mismatches,
        [(1, Mismatch::OtherUser(NodeId(2))), (2, Mismatch::Conflict), (3, Mismatch::Conflict)]
    );
    sync(&mut net, devices, 0);
    assert_eq!(compliant(&net), [1]);
}

#[test]
fn one_device_loses_at_once_but_a_mass_removal_waits() {
    let mut net = tailnet(8);
    sync(&mut net, complying(1..=8), 0);
    assert_eq!(sync(&mut net, complying(1..=8), 0).updates, []);
    assert_eq!(sync(&mut net, complying(1..=7), 0).updates.len(), 1);
    assert!(sync(&mut net, Vec::new(), 0).is_held);
    assert_eq!(compliant(&net), [1, 2, 3, 4, 5, 6, 7]);

    // A held removal does not shield a device that the inventory says has failed.
    let short = || vec![device(number(1), true), device(number(2), false)];
    assert!(sync(&mut net, short(), 4).is_held);
    assert_eq!(compliant(&net), [1, 3, 4, 5, 6, 7]);
    sync(&mut net, short(), 5);
    assert_eq!(compliant(&net), [1]);
}

#[test]
fn attributes_end_with_their_validity_and_with_their_inventory() {
    let mut net = tailnet(2);
    sync(&mut net, complying(1..=2), 0);
    net.tick_after(VALID_MS - 1);
    assert_eq!(compliant(&net), [1, 2]);
    net.tick_after(1);
    assert_eq!(compliant(&net), [0; 0]);
    sync(&mut net, complying(1..=2), 0);
    net.ok(DeleteInventory { name: "mdm".to_owned() });
    assert_eq!(compliant(&net), [0; 0]);
}

#[test]
fn an_inventory_sets_only_attributes_of_its_own_namespace() {
    let mut net = tailnet(1);
    for (name, attribute) in
        [("mdm", "intune:isEncrypted"), ("node", "node:os"), ("custom", "custom:a")]
    {
        let attributes = [(attribute.to_owned(), true.into())].into();
        let inventory =
            Inventory::new(name, vec![Device { attributes, ..device(number(1), true) }]);
        let commands =
            inventory.commands(&inventory.plan(&net.state, 0), &Bytes::new(), Some(1000));
        assert!(is_refused(&net.apply(commands[0].clone())), "{attribute}");
    }
}
