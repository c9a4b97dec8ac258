use hydrascale_proto::state::v1::{
    ApproveLogin, BackfillAddresses, NodesOfPools, PutService, RegisterNode, ServiceDefinition,
    Settings, UpdateSettings,
};
use hydrascale_types::{NodeId, UserId};

use super::*;
use crate::testing::{Key, Tailnet, done_id, op, refusal, registration, settings};

struct Site {
    world: Tailnet,
    user: UserId,
    key: Key,
    devices: u8,
}

impl Site {
    fn new(prefix: &str) -> Self {
        let mut world = Tailnet::new();
        let user = world.create_user("ann");
        let key = world.auth_key(user);
        let mut site = Self {
            world,
            user,
            key,
            devices: 0,
        };
        site.set_prefix(prefix);
        site
    }

    fn set_prefix(&mut self, prefix: &str) {
        let settings = Some(Settings {
            ipv4_prefix: prefix.into(),
            ..settings()
        });
        self.world.ok(UpdateSettings { settings });
    }

    fn registration(&self, device: u8, own: &[&str], others: &[&str]) -> RegisterNode {
        RegisterNode {
            address_pools: Some(pools(own, others)),
            ..registration(device, device, &self.key)
        }
    }

    fn address(&self, node: u64) -> String {
        let node = self.world.state.node(NodeId(node)).unwrap();
        node.ipv4.unwrap().to_string()
    }

    /// Registers this many nodes; returns their addresses in ascending order.
    fn join(&mut self, count: usize, own: &[&str], others: &[&str]) -> Vec<String> {
        let mut addresses = Vec::new();
        for _ in 0..count {
            self.devices += 1;
            let op = self.registration(self.devices, own, others);
            let id = done_id(&self.world.ok(op));
            addresses.push(self.address(id));
        }
        addresses.sort();
        addresses
    }

    fn refused(&mut self, own: &[&str], others: &[&str]) -> String {
        let op = self.registration(self.devices + 1, own, others);
        refusal(&self.world.apply(op)).1
    }
}

fn pools(own: &[&str], others: &[&str]) -> AddressPools {
    let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    AddressPools {
        own: texts(own),
        others: texts(others),
        policy_version: 0,
    }
}

#[test]
fn pools_are_used_in_their_order_and_named_when_they_are_full() {
    let mut site = Site::new("100.64.0.0/10");
    let own = ["100.81.0.0/30", "100.80.0.7/32", "100.82.0.0/31"];
    assert_eq!(site.join(2, &own, &[]), ["100.81.0.1", "100.81.0.2"]);
    assert_eq!(site.join(1, &own, &[]), ["100.80.0.7"]);
    assert_eq!(site.join(2, &own, &[]), ["100.82.0.0", "100.82.0.1"]);
    let text = site.refused(&own, &[]);
    assert!(text.contains(&format!("ipPool {} is full", own.join(", "))));
    assert_eq!(site.join(1, &[], &own), ["100.64.0.1"]);
}

#[test]
fn other_nodes_get_no_address_of_a_pool() {
    let mut site = Site::new("100.64.0.0/28");
    let others = [
        "100.64.0.2/31",
        "100.64.0.0/29",
        "100.64.0.10/31",
        "100.64.0.12/30",
    ];
    assert_eq!(site.join(2, &[], &others), ["100.64.0.8", "100.64.0.9"]);
    assert!(site.refused(&[], &others).contains("is full apart from"));
    let (own, others) = (
        ["100.64.0.0/29"],
        ["100.64.0.0/30", "100.64.0.0/28", "100.64.0.5/32"],
    );
    assert_eq!(site.join(2, &own, &others), ["100.64.0.4", "100.64.0.6"]);
    assert!(site.refused(&own, &others).contains("is full"));
}

#[test]
fn only_the_part_of_a_pool_inside_the_prefix_is_used() {
    let mut site = Site::new("100.64.0.0/30");
    let text = site.refused(&["100.81.0.0/16"], &[]);
    assert!(
        text.contains("outside prefixes.v4 (100.64.0.0/30)"),
        "{text}"
    );
    let own = ["100.81.0.0/16", "100.64.0.0/16"];
    assert_eq!(site.join(2, &own, &[]), ["100.64.0.1", "100.64.0.2"]);
    assert!(site.refused(&["::/0"], &[]).contains("not an IPv4 network"));
}

#[test]
fn pools_of_an_earlier_policy_refuse_only_a_node_that_needs_an_address() {
    let mut site = Site::new("100.64.0.0/10");
    site.join(1, &[], &[]);
    site.world.ok(op::set_policy("{}"));
    assert!(site.refused(&[], &[]).contains("the policy was changed"));
    let again = RegisterNode {
        node_key: vec![99; 32].into(),
        ..site.registration(1, &["100.81.0.0/16"], &[])
    };
    site.world.ok(again);
    assert_eq!(site.address(1), "100.64.0.1");
}

#[test]
fn an_approved_login_and_a_backfill_use_the_pools() {
    let mut site = Site::new("");
    site.world.ok(site.registration(1, &["100.81.0.0/16"], &[]));
    site.set_prefix("100.64.0.0/10");
    site.world.ok(BackfillAddresses {
        entropy: 1,
        pools: vec![NodesOfPools {
            pools: Some(pools(&["100.81.0.1/32"], &[])),
            node_ids: vec![1],
        }],
    });
    let auth_id = site.world.start_login(2, 2);
    site.world.ok(ApproveLogin {
        address_pools: Some(pools(&["100.81.0.2/32"], &[])),
        ..site.world.approve(&auth_id, site.user)
    });
    assert_eq!(
        [1, 2].map(|id| site.address(id)),
        ["100.81.0.1", "100.81.0.2"]
    );
}

#[test]
fn a_pool_does_not_give_out_the_address_of_a_service() {
    let mut site = Site::new("100.64.0.0/10");
    site.world.ok(PutService {
        definition: Some(ServiceDefinition {
            name: "svc:web".to_owned(),
            addresses: vec!["100.81.0.1".to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    });
    assert_eq!(site.join(1, &["100.81.0.0/30"], &[]), ["100.81.0.2"]);
    let one_more = site.registration(9, &["100.81.0.0/30", "100.81.0.1/32"], &[]);
    let applied = site.world.apply(one_more);
    assert!(format!("{applied:?}").contains("is full"));
}
