//! Nodes of a replica's region: its own relay, and other relays that stand in for it.
//!
//! A client dials the nodes of a region in order, until one accepts the connection. It reconnects
//! when the definition of the region changes (`derphttp.Client.dialRegion`, `magicsock.Conn.SetDERPMap`).

use std::iter;

use hydrascale_types::RegionId;
use hydrascale_types::tailcfg::DerpNode;

use super::is_avoided;
use crate::{Relay, Replica, State};

/// Maximum number of relays in a region. It bounds the size of the map, and the number of regions
/// that change when one replica fails.
const RELAYS_MAX: usize = 3;
/// Last letters of the names of a region's nodes.
const LETTERS: &str = "abcde";
/// Number of times that the first relay's STUN address is repeated before the other relays. A client
/// sends its first three STUN requests to the first three nodes (`netcheck.makeProbePlanInitial`).
const STUN_REPEATS: usize = 2;
/// Value of `DERPNode.STUNPort` for a node without STUN.
const NO_STUN: i32 = -1;

impl State {
    /// Returns the replicas whose relays stand in for each other: those with an address that no other
    /// relay has, if there are at least two. Relays with equal addresses are behind a load balancer.
    pub fn replicas_with_own_relay(&self) -> Vec<&Replica> {
        let relays =
            || self.replicas().filter_map(|replica| Some((&**replica, replica.relay.as_ref()?)));
        let is_own =
            |relay| relays().filter(|(_, other)| has_same_address(relay, other)).count() == 1;
        let own: Vec<_> =
            relays().filter(|(_, relay)| is_own(relay)).map(|(replica, _)| replica).collect();
        if own.len() < 2 { Vec::new() } else { own }
    }
}

fn has_same_address(one: &Relay, other: &Relay) -> bool {
    one.hostname.eq_ignore_ascii_case(&other.hostname)
        && (&one.ipv4, &one.ipv6, one.derp_port) == (&other.ipv4, &other.ipv6, other.derp_port)
}

/// Returns the replicas whose relays the region of `owner` lists, in the order in which clients dial
/// them: `owner`, then its successors in `ring`.
///
/// A silent relay moves to the end, where clients still find it if it is the last one that runs. The
/// planned stop of a relay changes no region whose own relay works.
pub(super) fn dial_order<'a>(owner: &'a Replica, ring: &[&'a Replica]) -> Vec<&'a Replica> {
    let Some(position) = ring.iter().position(|replica| replica.id == owner.id) else {
        return vec![owner];
    };
    let has_failed = |replica: &Replica| replica.relay_silent || replica.down_since.is_some();
    let mut order = ring.to_vec();
    order.rotate_left(position);
    match has_failed(owner) {
        true => order.sort_by_key(|replica| (has_failed(replica), is_avoided(replica))),
        false => order.sort_by_key(|replica| replica.relay_silent),
    }
    order.truncate(RELAYS_MAX);
    order
}

/// Returns the nodes of a region. Only `first` answers STUN: an answer of another relay would count
/// as the latency of this region, and would keep clients at a region whose relay is frozen.
pub(super) fn nodes<'a>(
    region: RegionId,
    first: &Relay,
    others: impl Iterator<Item = &'a Relay>,
) -> Vec<DerpNode> {
    let others: Vec<_> =
        others.map(|relay| DerpNode { stun_port: NO_STUN, ..node(region, relay) }).collect();
    let stun = DerpNode { stun_only: true, cert_name: String::new(), ..node(region, first) };
    let repeats = iter::repeat_n(stun, if others.is_empty() { 0 } else { STUN_REPEATS });
    let all = iter::once(node(region, first)).chain(repeats).chain(others);
    let named = all.zip(node_names(region));
    named.map(|(node, name)| DerpNode { name, ..node }).collect()
}

/// Returns the names that the nodes of a replica's region can have.
pub(super) fn node_names(region: RegionId) -> impl Iterator<Item = String> {
    LETTERS.chars().map(move |letter| format!("{region}{letter}"))
}

fn node(region: RegionId, relay: &Relay) -> DerpNode {
    DerpNode {
        region_id: region,
        host_name: relay.hostname.clone(),
        cert_name: relay.cert_name.clone(),
        ipv4: relay.ipv4.clone(),
        ipv6: relay.ipv6.clone(),
        stun_port: relay.stun_port,
        derp_port: relay.derp_port,
        insecure_for_tests: relay.insecure_for_tests,
        can_port_80: relay.can_port_80,
        ..DerpNode::default()
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{DrainReplica, ReplicaStopping, SetRelaySilent};
    use hydrascale_types::tailcfg::DerpMap;

    use super::*;
    use crate::testing::{Tailnet, replica};

    fn cluster(size: u64) -> Tailnet {
        let mut net = Tailnet::new();
        for id in 1..=size {
            let mut up = replica(id, 1);
            up.relay.as_mut().unwrap().cert_name = format!("sha256-raw:{id}");
            net.ok(up);
        }
        net
    }

    fn set_silent(net: &mut Tailnet, replica_id: u64, silent: bool) -> bool {
        let applied = net.ok(SetRelaySilent { replica_id, silent });
        applied.change.derp_map
    }

    /// Returns for each region the ids of the replicas that clients dial, such as "123 231 312".
    fn orders_in(map: DerpMap) -> String {
        let order = |nodes: Vec<DerpNode>| {
            let relays = nodes.into_iter().filter(|node| !node.stun_only);
            relays.map(|node| node.ipv4.replace("192.0.2.", "")).collect()
        };
        let regions = map.regions.unwrap().into_values();
        let orders: Vec<String> = regions.map(|region| order(region.nodes)).collect();
        orders.join(" ")
    }

    fn orders(net: &Tailnet) -> String {
        orders_in(net.state.derp_map())
    }

    #[test]
    fn other_relays_have_their_own_pins_and_do_not_answer_for_the_latency_of_a_region() {
        let regions = cluster(3).state.derp_map().regions.unwrap();
        let nodes = regions[&RegionId(901)].nodes.iter();
        let text = |node: &DerpNode| {
            format!(
                "{} {} {} {} {}",
                node.name, node.ipv4, node.stun_port, node.stun_only, node.cert_name
            )
        };
        let expected = [
            "901a 192.0.2.2 3478 false sha256-raw:2",
            "901b 192.0.2.2 3478 true ",
            "901c 192.0.2.2 3478 true ",
            "901d 192.0.2.3 -1 false sha256-raw:3",
            "901e 192.0.2.1 -1 false sha256-raw:1",
        ];
        assert_eq!(nodes.map(text).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_silent_relay_is_the_last_of_every_region_also_after_a_restart() {
        let mut net = cluster(3);
        assert_eq!(orders(&net), "123 231 312");
        assert!(set_silent(&mut net, 2, true));
        assert_eq!(orders(&net), "132 312 312");
        assert!(!set_silent(&mut net, 2, true), "repeated command");
        let regions = net.state.derp_map().regions;
        net.replica_down(2, 1);
        assert_eq!(net.state.derp_map().regions, regions, "no second reconnect");
        net.replica_up(2, 2);
        assert_eq!(orders(&net), "132 312 312");
        assert!(set_silent(&mut net, 2, false));
        assert_eq!(orders(&net), "123 231 312");
    }

    /// Starts a replica. Returns the regions that clients redial.
    fn start(net: &mut Tailnet, id: u64, incarnation: u64) -> Vec<u16> {
        let before = net.state.derp_map().regions.unwrap();
        net.ok(replica(id, incarnation));
        let after = net.state.derp_map().regions.unwrap();
        before.keys().filter(|id| before[*id] != after[*id]).map(|id| id.0).collect()
    }

    #[test]
    fn clients_leave_the_stand_in_once_after_a_short_restart() {
        let mut net = Tailnet::new();
        for id in 1..=3 {
            start(&mut net, id, 1);
        }
        assert_eq!(start(&mut net, 3, 2), [902]);
        assert!(start(&mut net, 3, 2).is_empty(), "announced again");
        set_silent(&mut net, 3, true);
        assert!(start(&mut net, 3, 3).is_empty(), "not steady yet");
    }

    #[test]
    fn the_last_relay_is_never_dropped() {
        let mut net = cluster(3);
        for id in 1..=3 {
            set_silent(&mut net, id, true);
        }
        assert_eq!(orders(&net), "123 231 312");
    }

    #[test]
    fn a_failure_in_a_large_cluster_changes_three_regions() {
        let mut net = cluster(6);
        assert_eq!(orders(&net), "123 234 345 456 561 612");
        set_silent(&mut net, 3, true);
        assert_eq!(orders(&net), "124 245 456 456 561 612");
    }

    #[test]
    fn maintenance_changes_no_other_region_and_a_drained_relay_does_not_stand_in_first() {
        let mut net = cluster(3);
        net.ok(DrainReplica { replica_id: 2, drained: true });
        set_silent(&mut net, 1, true);
        assert_eq!(orders(&net), "321 231 321");
        set_silent(&mut net, 1, false);
        net.ok(ReplicaStopping { replica_id: 2, incarnation: 1 });
        assert_eq!(orders(&net), "123 231 312");
        net.replica_down(2, 1);
        assert_eq!(orders(&net), "123 312 312");
    }

    #[test]
    fn relays_behind_a_balancer_do_not_stand_in() {
        let mut net = cluster(2);
        for id in 3..=4 {
            let mut up = replica(id, 1);
            up.relay = replica(9, 1).relay;
            net.ok(up);
        }
        assert_eq!(orders(&net), "12 21 9 9");
        let map = net.state.derp_map();
        set_silent(&mut net, 3, true);
        assert_eq!(net.state.derp_map(), map);
    }

    #[test]
    fn the_relay_of_a_region_that_the_policy_replaces_does_not_stand_in() {
        let map = cluster(3).state.derp_map_hiding(|id| id == RegionId(901));
        assert_eq!(orders_in(map), "13 2 31");
    }
}
