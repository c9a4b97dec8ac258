use hydrascale_proto::state::v1::{
    ApproveLogin, BackfillAddresses, NodesOfPools, PutService, RegisterNode, ServiceDefinition,
    Settings, UpdateSettings,
};
use hydrascale_types::{NodeId, UserId};

use super::*;
use crate::testing::{Key, Tailnet, done_id, op, refusal, registration, settings};

struct Allocator {
    net: Tailnet,
    user: UserId,
    key: Key,
    devices: u8,
}

impl Allocator {
    fn new(prefix: &str) -> Self {
        let mut net = Tailnet::new();
        let user = net.create_user("ann");
        let key = net.auth_key(user);
        let mut allocator = Self { net, user, key, devices: 0 };
        allocator.set_prefix(prefix);
        allocator
    }

    fn set_prefix(&mut self, prefix: &str) {
        let settings = Some(Settings { ipv4_prefix: prefix.into(), ..settings() });
        self.net.ok(UpdateSettings { settings });
    }

    fn registration(&self, device: u8, own: &[&str], others: &[&str]) -> RegisterNode {
        RegisterNode {
            address_pools: Some(pools(own, others)),
            ..registration(device, device, &self.key)
        }
    }

    fn address(&self, node: u64) -> String {
        let node = self.net.state.node(NodeId(node)).unwrap();
        node.ipv4.unwrap().to_string()
    }

    /// Registers this many nodes; returns their addresses in ascending order.
    fn join(&mut self, count: usize, own: &[&str], others: &[&str]) -> Vec<String> {
        let mut addresses = Vec::new();
        for _ in 0..count {
            self.devices += 1;
            let op = self.registration(self.devices, own, others);
            let id = done_id(&self.net.ok(op));
            addresses.push(self.address(id));
        }
        addresses.sort();
        addresses
    }

    fn refused(&mut self, own: &[&str], others: &[&str]) -> String {
        let op = self.registration(self.devices + 1, own, others);
        refusal(&self.net.apply(op)).1
    }
}

fn pools(own: &[&str], others: &[&str]) -> AddressPools {
    let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    AddressPools { own: texts(own), others: texts(others), policy_version: 0 }
}

#[test]
fn pools_are_used_in_their_order_and_named_when_they_are_full() {
    let mut allocator = Allocator::new("100.64.0.0/10");
    let own = ["100.81.0.0/30", "100.80.0.7/32", "100.82.0.0/31"];
    assert_eq!(allocator.join(2, &own, &[]), ["100.81.0.1", "100.81.0.2"]);
    assert_eq!(allocator.join(1, &own, &[]), ["100.80.0.7"]);
    assert_eq!(allocator.join(2, &own, &[]), ["100.82.0.0", "100.82.0.1"]);
    let text = allocator.refused(&own, &[]);
    assert!(text.contains(&format!("ipPool {} is full", own.join(", "))));
    assert_eq!(allocator.join(1, &[], &own), ["100.64.0.1"]);
}

#[test]
fn other_nodes_get_no_address_of_a_pool() {
    let mut allocator = Allocator::new("100.64.0.0/28");
    let others = ["100.64.0.2/31", "100.64.0.0/29", "100.64.0.10/31", "100.64.0.12/30"];
    assert_eq!(allocator.join(2, &[], &others), ["100.64.0.8", "100.64.0.9"]);
    assert!(allocator.refused(&[], &others).contains("is full apart from"));
    let own = ["100.64.0.0/29"];
    let others = ["100.64.0.0/30", "100.64.0.0/28", "100.64.0.5/32"];
    assert_eq!(allocator.join(2, &own, &others), ["100.64.0.4", "100.64.0.6"]);
    assert!(allocator.refused(&own, &others).contains("is full"));
}

#[test]
fn only_the_part_of_a_pool_inside_the_prefix_is_used() {
    let mut allocator = Allocator::new("100.64.0.0/30");
    let text = allocator.refused(&["100.81.0.0/16"], &[]);
    assert!(text.contains("outside prefixes.v4 (100.64.0.0/30)"), "{text}");
    let own = ["100.81.0.0/16", "100.64.0.0/16"];
    assert_eq!(allocator.join(2, &own, &[]), ["100.64.0.1", "100.64.0.2"]);
    assert!(allocator.refused(&["::/0"], &[]).contains("not an IPv4 network"));
}

#[test]
fn pools_of_an_earlier_policy_refuse_only_a_node_that_needs_an_address() {
    let mut allocator = Allocator::new("100.64.0.0/10");
    allocator.join(1, &[], &[]);
    allocator.net.ok(op::set_policy("{}"));
    assert!(allocator.refused(&[], &[]).contains("the policy was changed"));
    let again = RegisterNode {
        node_key: vec![99; 32].into(),
        ..allocator.registration(1, &["100.81.0.0/16"], &[])
    };
    allocator.net.ok(again);
    assert_eq!(allocator.address(1), "100.64.0.1");
}

#[test]
fn an_approved_login_and_a_backfill_use_the_pools() {
    let mut allocator = Allocator::new("");
    allocator.net.ok(allocator.registration(1, &["100.81.0.0/16"], &[]));
    allocator.set_prefix("100.64.0.0/10");
    allocator.net.ok(BackfillAddresses {
        entropy: 1,
        pools: vec![NodesOfPools {
            pools: Some(pools(&["100.81.0.1/32"], &[])),
            node_ids: vec![1],
        }],
    });
    let auth_id = allocator.net.start_login(2, 2);
    allocator.net.ok(ApproveLogin {
        address_pools: Some(pools(&["100.81.0.2/32"], &[])),
        ..allocator.net.approve(&auth_id, allocator.user)
    });
    assert_eq!([1, 2].map(|id| allocator.address(id)), ["100.81.0.1", "100.81.0.2"]);
}

#[test]
fn a_pool_does_not_give_out_the_address_of_a_service() {
    let mut allocator = Allocator::new("100.64.0.0/10");
    allocator.net.ok(PutService {
        definition: Some(ServiceDefinition {
            name: "svc:web".to_owned(),
            addresses: vec!["100.81.0.1".to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    });
    assert_eq!(allocator.join(1, &["100.81.0.0/30"], &[]), ["100.81.0.2"]);
    let one_more = allocator.registration(9, &["100.81.0.0/30", "100.81.0.1/32"], &[]);
    let applied = allocator.net.apply(one_more);
    assert!(format!("{applied:?}").contains("is full"));
}
