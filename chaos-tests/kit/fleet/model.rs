//! Netmaps that the nodes of a fleet must have, computed from their requests and the policy.
//!
//! Only the addresses come from the server: peers must see those that a node was given itself.

use std::collections::HashMap;
use std::net::IpAddr;

use anyhow::{Context as _, Result, bail, ensure};
use ipnet::IpNet;

use super::message::{Digest, Peer};
use super::netmap::Netmap;
use super::policy::Policy;
use crate::noise::StandardNode;

/// Expected data of all nodes while all are online. Nodes outside the fleet are ignored.
pub(super) struct Model {
    policy: Policy,
    /// Each node as its peers must see it, without an ID.
    nodes: Vec<Peer>,
    /// Number of the node with each node key.
    numbers: HashMap<Digest, usize>,
    /// Addresses of each node.
    addresses: Vec<Vec<IpAddr>>,
    /// All addresses in ascending order, with the number of their node.
    owners: Vec<(IpAddr, usize)>,
}

impl Model {
    /// Creates the model from each node and its addresses, in the order of the nodes' numbers.
    pub(super) fn new(policy: Policy, fleet: &[(StandardNode, Vec<String>)]) -> Result<Self> {
        let mut nodes = Vec::new();
        let mut addresses = Vec::new();
        let mut owners = Vec::new();
        for (number, (node, prefixes)) in fleet.iter().enumerate() {
            ensure!(!prefixes.is_empty(), "node {number} has no address");
            let parsed = prefixes
                .iter()
                .map(|text| Ok(text.parse::<IpNet>()?.addr()))
                .collect::<Result<Vec<IpAddr>>>()
                .with_context(|| format!("addresses of node {number}"))?;
            owners.extend(parsed.iter().map(|address| (*address, number)));
            addresses.push(parsed);
            nodes.push(as_peer(node, prefixes));
        }
        owners.sort_unstable();
        if let Some(pair) = owners.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            bail!("two nodes have the address {}", pair[0].0);
        }
        Ok(Self {
            policy,
            numbers: nodes.iter().map(|node| node.key).zip(0..).collect(),
            nodes,
            addresses,
            owners,
        })
    }

    /// Compares the netmap of node `viewer` with the model.
    pub(super) fn check(&self, viewer: usize, netmap: &Netmap) -> Result<()> {
        let own = netmap.node.as_ref().context("it has no full map")?;
        let expected = &self.nodes[viewer];
        ensure!(
            (own.key, Digest::of_set(&own.addresses)) == (expected.key, expected.addresses),
            "its own key or addresses are wrong"
        );
        self.check_peers(viewer, netmap)?;
        self.check_filter(viewer, netmap)
    }

    fn check_peers(&self, viewer: usize, netmap: &Netmap) -> Result<()> {
        let mut seen = Vec::with_capacity(netmap.peers.len());
        for peer in &netmap.peers {
            let Some(&number) = self.numbers.get(&peer.key) else {
                continue;
            };
            if let Some(field) = differing_field(peer, &self.nodes[number]) {
                bail!("{field} of peer {number} is wrong");
            }
            seen.push(number);
        }
        seen.sort_unstable();
        compare("peer", &seen, &self.policy.peers(viewer, self.nodes.len()))
    }

    fn check_filter(&self, viewer: usize, netmap: &Netmap) -> Result<()> {
        let mut accepted = Vec::new();
        for range in netmap.sources() {
            let first = self.owners.partition_point(|(address, _)| address < range.start());
            let inside =
                self.owners[first..].iter().take_while(|(address, _)| address <= range.end());
            let others = inside.filter(|(_, owner)| *owner != viewer);
            accepted.extend(others.map(|(address, _)| *address));
        }
        accepted.sort_unstable();
        accepted.dedup();
        let sources = self.policy.sources(viewer, self.nodes.len());
        let mut expected: Vec<IpAddr> =
            sources.into_iter().flat_map(|node| &self.addresses[node]).copied().collect();
        expected.sort_unstable();
        compare("filter source", &accepted, &expected)
    }
}

fn as_peer(node: &StandardNode, addresses: &[String]) -> Peer {
    Peer {
        id: 0,
        key: Digest::of(&node.identity.node_key()),
        name: Digest::of(&node.hostname),
        addresses: Digest::of_set(addresses),
        endpoints: Digest::of_set(&node.endpoints()),
        disco_key: Digest::of(&node.identity.disco_key()),
        home_derp: node.home_derp,
        online: Some(true),
    }
}

fn differing_field(peer: &Peer, expected: &Peer) -> Option<&'static str> {
    let fields = [
        ("Name", peer.name == expected.name),
        ("Addresses", peer.addresses == expected.addresses),
        ("Endpoints", peer.endpoints == expected.endpoints),
        ("DiscoKey", peer.disco_key == expected.disco_key),
        ("HomeDERP", peer.home_derp == expected.home_derp),
        ("Online", peer.online == expected.online),
    ];
    fields.into_iter().find_map(|(name, equal)| (!equal).then_some(name))
}

/// Compares two sorted lists, and names the first item that only one of them has.
fn compare<T: Ord + std::fmt::Display>(what: &str, found: &[T], expected: &[T]) -> Result<()> {
    let common = found.iter().zip(expected).take_while(|(a, b)| a == b).count();
    match (found.get(common), expected.get(common)) {
        (None, None) => Ok(()),
        (Some(extra), None) => bail!("{what} {extra} is unexpected"),
        (Some(extra), Some(next)) if extra < next => bail!("{what} {extra} is unexpected"),
        (_, Some(missing)) => bail!("{what} {missing} is missing"),
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::StdRng};
    use serde_json::{Value, json};

    use super::*;
    use crate::noise::Identity;

    /// Twenty servers, five nodes of one user, and two of another.
    const SIZE: u32 = 27;
    const VIEWER: u32 = 25;

    #[test]
    fn a_correct_netmap_passes_also_with_nodes_outside_the_fleet() {
        assert_eq!(verdict(json!({})), "");
        assert_eq!(verdict(json!({"PeersChanged": [{"ID": 99, "Key": "other"}]})), "");
    }

    #[test]
    fn every_wrong_field_of_a_peer_is_named() {
        for (field, value) in [
            ("Name", json!("other.tail.test.")),
            ("Addresses", json!(["100.64.0.99/32"])),
            ("Endpoints", json!(node(3).endpoints()[..2])),
            ("DiscoKey", json!("other")),
            ("HomeDERP", json!(9)),
            ("Online", json!(false)),
        ] {
            let mut peer = wire_node(3);
            peer[field] = value;
            let expected = format!("{field} of peer 3 is wrong");
            assert_eq!(verdict(json!({"PeersChanged": [peer]})), expected);
        }
    }

    #[test]
    fn a_missing_or_forbidden_peer_is_named() {
        assert_eq!(verdict(json!({"PeersRemoved": [26]})), "peer 26 is missing");
        let changed = |number| json!({"PeersChanged": [wire_node(number)]});
        assert_eq!(verdict(changed(24)), "peer 24 is unexpected");
        assert_eq!(verdict(changed(VIEWER)), "peer 25 is unexpected");
        assert_eq!(verdict(json!({"Node": wire_node(1)})), "its own key or addresses are wrong");
    }

    #[test]
    fn a_filter_that_accepts_too_much_or_too_little_is_named() {
        let with = |source| verdict(json!({"PacketFilter": filter(source)}));
        assert_eq!(with("100.64.0.25"), "filter source 100.64.0.26 is missing");
        assert_eq!(with("100.64.0.24/30"), "filter source 100.64.0.24 is unexpected");
        assert_eq!(with("*"), "filter source 100.64.0.0 is unexpected");
    }

    #[test]
    fn two_nodes_with_one_address_are_an_error() {
        let fleet = [(node(0), addresses(0)), (node(1), addresses(0))];
        assert!(Model::new(Policy::AllowAll, &fleet).is_err());
    }

    /// Returns the difference from the model after a correct full map and `delta`.
    fn verdict(delta: Value) -> String {
        let fleet: Vec<_> = (0..SIZE).map(|number| (node(number), addresses(number))).collect();
        let model = Model::new(Policy::Isolated, &fleet).unwrap();
        let full_map = json!({
            "Node": wire_node(VIEWER),
            "Peers": (0..20).chain([26]).map(wire_node).collect::<Vec<_>>(),
            "PacketFilter": filter("100.64.0.25-100.64.0.26"),
        });
        let checked = model.check(VIEWER as usize, &Netmap::after(&[full_map, delta]));
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    fn node(number: u32) -> StandardNode {
        let identity = Identity::generate(&mut StdRng::seed_from_u64(number.into()));
        StandardNode::new(identity, format!("n{number}"), number)
    }

    fn addresses(number: u32) -> Vec<String> {
        vec![format!("100.64.0.{number}/32")]
    }

    fn wire_node(number: u32) -> Value {
        let node = node(number);
        json!({
            "ID": number,
            "Key": node.identity.node_key(),
            "Name": format!("{}.tail.test.", node.hostname),
            "Addresses": addresses(number),
            "Endpoints": node.endpoints(),
            "DiscoKey": node.identity.disco_key(),
            "HomeDERP": node.home_derp,
            "Online": true,
        })
    }

    fn filter(source: &str) -> Value {
        json!([{"SrcIPs": [source], "DstPorts": [{}]}])
    }
}
