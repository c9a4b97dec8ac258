//! Routes that overlap the addresses of the tailnet itself.
//!
//! A client accepts packets from every address that it routes to a peer. No subnet route may
//! therefore carry the address of a node or a service, whoever approved it. A route is split into
//! the prefixes that it *carries*, and netmaps, filters and explanations know only those.

use std::collections::BTreeSet;
use std::iter::successors;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hydrascale_types::NodeId;
use ipnet::IpNet;

use crate::tables::difference::differing;
use crate::{Change, Node, State};

/// Maximum number of addresses of nodes and services that a route is split around. A route with more
/// carries nothing, because each address adds prefixes to the netmaps of all viewers.
pub const ROUTE_GAPS_MAX: usize = 16;

/// The ranges that clients treat as Tailscale's, whatever prefixes are configured.
const CLIENT_RANGES: [IpNet; 2] = [
    v4(Ipv4Addr::new(100, 64, 0, 0), 10),
    v6(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0), 48),
];

/// The range of 4via6 routes, from which no node and no service gets an address.
pub const VIA_RANGE: IpNet = v6(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0xb1a, 0, 0, 0, 0), 64);

/// Addresses that no route carries: those of the client's own resolver, and the IPv4-mapped ones,
/// which a client attributes to the node with the IPv4 address.
const NEVER_CARRIED: [IpNet; 3] = [
    v4(Ipv4Addr::new(100, 100, 100, 100), 32),
    v6(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0x53), 128),
    v6(Ipv4Addr::UNSPECIFIED.to_ipv6_mapped(), 96),
];

const fn v4(address: Ipv4Addr, length: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(address), length)
}

const fn v6(address: Ipv6Addr, length: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(address), length)
}

/// Approved subnet route that contains the address of a node or a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteConflict {
    /// Node for which the route is approved.
    pub router: NodeId,
    /// The route, as it is approved.
    pub route: IpNet,
    /// One of the addresses that the route contains and does not carry.
    pub address: IpAddr,
    /// True if the route still carries other addresses.
    pub carries_others: bool,
}

impl State {
    /// Returns true if a route lies inside the tailnet's prefixes and is not a 4via6 route. The
    /// prefixes are the configured ones and the ranges that clients treat as Tailscale's.
    pub fn is_tailnet_route(&self, route: IpNet) -> bool {
        self.prefixes().any(|prefix| prefix.contains(&route)) && !VIA_RANGE.contains(&route)
    }

    /// Returns the prefixes that a route carries, sorted: the route without the addresses of nodes
    /// and services, and without each prefix of the tailnet that is smaller than the route. An exit
    /// route stays whole.
    pub fn carried_by(&self, route: IpNet) -> Vec<IpNet> {
        if route.prefix_len() == 0 || self.is_outside_tailnet(route) {
            return vec![route];
        }
        let is_smaller = |prefix: &IpNet| *prefix != route && route.contains(prefix);
        let gaps: Vec<IpNet> = self.prefixes().filter(is_smaller).collect();
        let mut addresses =
            split(route, &gaps).into_iter().flat_map(|part| self.addresses_in(part));
        let taken: Vec<IpAddr> = addresses.by_ref().take(ROUTE_GAPS_MAX).collect();
        if addresses.next().is_some() {
            return Vec::new();
        }
        let taken = taken.into_iter().map(IpNet::from);
        split(route, &Vec::from_iter(gaps.into_iter().chain(taken).chain(NEVER_CARRIED)))
    }

    /// Returns the prefixes that the active subnet routes of a node carry, sorted.
    pub fn carried_subnets(&self, node: &Node) -> Vec<IpNet> {
        let carried = node.subnets().flat_map(|route| self.carried_by(route));
        Vec::from_iter(BTreeSet::from_iter(carried))
    }

    /// Returns the approved subnet routes that contain the address of a node or a service, in the
    /// order of their routers. Routes that are not advertised are included.
    pub fn route_conflicts(&self) -> impl Iterator<Item = RouteConflict> {
        self.nodes().flat_map(move |node| {
            let subnets = node.approved_routes.iter().filter(|route| route.prefix_len() > 0);
            subnets.filter_map(move |route| {
                Some(RouteConflict {
                    router: node.id,
                    route: *route,
                    address: self.addresses_in(*route).next()?,
                    carries_others: !self.carried_by(*route).is_empty(),
                })
            })
        })
    }

    /// Returns the widest approved route that contains an address and is smaller than the configured
    /// prefix of that address. A node with the address would hide a host of that subnet.
    pub(crate) fn subnet_around(&self, address: IpAddr) -> Option<IpNet> {
        let routes = &self.index.nodes_by_approved_route;
        let settings = self.settings().filter(|_| routes.len() > 0)?;
        let length = match address {
            IpAddr::V4(_) => settings.ipv4_prefix?.prefix_len(),
            IpAddr::V6(_) => settings.ipv6_prefix?.prefix_len(),
        };
        let around = (length + 1..=128).map_while(|bits| IpNet::new(address, bits).ok());
        around.map(|prefix| prefix.trunc()).find(|prefix| routes.contains_key(*prefix))
    }

    /// Returns the routers with a route that carries other prefixes than before a change.
    pub(crate) fn resplit_routers(&self, before: &Self, change: &Change) -> Vec<NodeId> {
        let routes = if change.settings && !self.prefixes().eq(before.prefixes()) {
            self.subnets()
        } else {
            self.subnets_around_moved_addresses(before, change)
        };
        let differs = |route: &IpNet| before.carried_by(*route) != self.carried_by(*route);
        let routes = routes.into_iter().filter(differs);
        routes.flat_map(|route| self.routers_of(route)).collect()
    }

    /// Returns the active subnet routes that contain an address which a node or a service has
    /// gained or lost.
    fn subnets_around_moved_addresses(&self, before: &Self, change: &Change) -> BTreeSet<IpNet> {
        let routers = &self.index.routers_by_subnet;
        if routers.len() == 0 {
            return BTreeSet::new();
        }
        let changed = change.nodes.iter().filter(|(_, node_change)| {
            node_change.added || node_change.removed || node_change.full
        });
        let versions =
            changed.flat_map(|(id, _)| before.node(*id).into_iter().chain(self.node(*id)));
        let of_services =
            differing(&before.services.by_address, &self.services.by_address, |_, _| true);
        let addresses =
            versions.flat_map(|node| crate::tables::index::addresses(node)).chain(of_services);
        let around = addresses.flat_map(|ip| successors(Some(IpNet::from(ip)), IpNet::supernet));
        around.filter(|route| routers.contains_key(*route)).collect()
    }

    /// Returns true if a route overlaps nothing that it could be split around.
    fn is_outside_tailnet(&self, route: IpNet) -> bool {
        let overlaps = |prefix: IpNet| prefix.contains(&route) || route.contains(&prefix);
        !self.prefixes().chain(NEVER_CARRIED).any(overlaps)
            && self.addresses_in(route).next().is_none()
    }

    fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        let configured = self.settings().into_iter().flat_map(|settings| {
            let ipv4 = settings.ipv4_prefix.map(IpNet::V4);
            ipv4.into_iter().chain(settings.ipv6_prefix.map(IpNet::V6))
        });
        configured.chain(CLIENT_RANGES)
    }

    /// Returns the addresses of nodes and services inside a prefix.
    fn addresses_in(&self, prefix: IpNet) -> impl Iterator<Item = IpAddr> {
        let range = prefix.network()..=prefix.broadcast();
        let of_nodes = self.index.node_by_ip.range(range.clone()).map(|(ip, _)| *ip);
        of_nodes.chain(self.services.by_address.range(range).map(|(ip, _)| *ip))
    }
}

/// Returns the fewest prefixes that cover a route without the gaps, sorted.
fn split(route: IpNet, gaps: &[IpNet]) -> Vec<IpNet> {
    let mut parts = Vec::new();
    let mut open = vec![route];
    while let Some(part) = open.pop() {
        if gaps.iter().any(|gap| gap.contains(&part)) {
            continue;
        }
        if gaps.iter().any(|gap| part.contains(gap)) {
            open.extend(part.subnets(part.prefix_len() + 1).into_iter().flatten());
        } else {
            parts.push(part);
        }
    }
    parts.reverse();
    parts
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{PutService, ServiceDefinition, SetNodeIpv4};

    use super::*;
    use crate::RouteTable;
    use crate::testing::{Tailnet, op, refusal};

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    fn text(prefixes: &[IpNet]) -> String {
        Vec::from_iter(prefixes.iter().map(ToString::to_string)).join(" ")
    }

    fn serve(tailnet: &mut Tailnet, router: NodeId, route: &str) {
        tailnet.report(router, &format!(r#"{{"RoutableIPs":["{route}"]}}"#));
        tailnet.set_routes(router, &[route]);
    }

    #[test]
    fn routes_inside_the_ranges_of_clients_are_tailnet_routes_except_4via6() {
        let state = Tailnet::builder().ipv4_only().build().state;
        for (route, expected) in [
            ("100.64.0.0/10", true),
            ("100.99.0.0/24", true),
            ("fd7a:115c:a1e0::5/128", true),
            ("fd7a:115c:a1e0:b1a::/63", true),
            ("fd7a:115c:a1e0:b1a:0:7:a01:0/120", false),
            ("100.0.0.0/8", false),
            ("10.0.0.0/8", false),
        ] {
            assert_eq!(state.is_tailnet_route(net(route)), expected, "{route}");
        }
    }

    #[test]
    fn no_route_carries_the_address_of_a_node_or_a_service() {
        let mut tailnet = Tailnet::new();
        tailnet.add_node(1);
        tailnet.put_service(&[]);
        let via = "fd7a:115c:a1e0:b1a:0:7:6440:1/128";
        for (route, carried) in [
            ("100.64.0.1/32", ""),
            ("100.64.0.2/32", ""),
            ("fd7a:115c:a1e0::1/128", ""),
            ("::ffff:100.64.0.1/128", ""),
            ("100.100.100.100/32", ""),
            ("100.64.0.0/29", "100.64.0.0/32 100.64.0.3/32 100.64.0.4/30"),
            ("100.0.0.0/8", "100.0.0.0/10 100.128.0.0/9"),
            ("100.99.0.0/24", "100.99.0.0/24"),
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("0.0.0.0/0", "0.0.0.0/0"),
            (via, via),
        ] {
            assert_eq!(text(&tailnet.state.carried_by(net(route))), carried, "{route}");
        }
    }

    #[test]
    fn many_addresses_end_a_route_inside_the_prefixes_but_not_a_wider_one() {
        let mut tailnet = Tailnet::new();
        let carries = |tailnet: &Tailnet| {
            ["100.64.0.0/10", "0.0.0.0/1"]
                .map(|prefix| !tailnet.state.carried_by(net(prefix)).is_empty())
        };
        for device in (1..).take(ROUTE_GAPS_MAX) {
            tailnet.add_node(device);
        }
        assert_eq!(carries(&tailnet), [true, true]);
        tailnet.add_node(100);
        assert_eq!(carries(&tailnet), [false, true]);
    }

    #[test]
    fn a_router_is_announced_only_when_its_route_gains_or_loses_an_address() {
        let mut tailnet = Tailnet::new();
        let [inside, wide] = [1, 2].map(|device| tailnet.add_node(device));
        serve(&mut tailnet, inside, "100.64.0.4/30");
        serve(&mut tailnet, wide, "100.0.0.0/8");
        let set_ip =
            |last| SetNodeIpv4 { node_id: 3, address: u32::from_be_bytes([100, 64, 0, last]) };
        let mut announces = |step: &dyn Fn(&mut Tailnet)| {
            tailnet.take_change();
            step(&mut tailnet);
            let change = tailnet.take_change();
            assert!(!change.nodes.contains_key(&wide));
            change.nodes.get(&inside).is_some_and(|node_change| node_change.routes)
        };
        assert!(!announces(&|copy| assert_eq!(copy.add_node(3), NodeId(3))));
        assert!(announces(&|copy| drop(copy.ok(set_ip(7)))));
        assert!(announces(&|copy| drop(copy.ok(set_ip(99)))));
        assert!(announces(&|copy| drop(copy.ok(set_ip(6)))));
        assert!(announces(&|copy| copy.delete(NodeId(3))));
        let service = PutService {
            definition: Some(ServiceDefinition {
                name: "svc:web".to_owned(),
                addresses: op::owned(&["100.64.0.4"]),
                ..Default::default()
            }),
            ..Default::default()
        };
        assert!(announces(&|copy| drop(copy.ok(service.clone()))));
    }

    #[test]
    fn new_addresses_lie_outside_approved_subnets_while_there_are_others() {
        let mut tailnet = Tailnet::new();
        let router = tailnet.add_node(1);
        let mut join = |device, routes: &[&str]| {
            tailnet.set_routes(router, routes);
            let id = tailnet.add_node(device);
            let node = tailnet.state.node(id).unwrap();
            format!("{} {}", node.ipv4.unwrap(), node.ipv6.unwrap())
        };
        let subnets = ["100.64.0.0/24", "100.64.1.0/30", "fd7a:115c:a1e0::/120"];
        assert_eq!(join(2, &subnets), "100.64.1.4 fd7a:115c:a1e0::100");
        let wider = ["100.64.0.0/10", "0.0.0.0/0"];
        assert_eq!(join(3, &wider), "100.64.1.5 fd7a:115c:a1e0::101");
        let halves = ["100.64.0.0/11", "100.96.0.0/11"];
        assert_eq!(join(4, &halves), "100.64.1.6 fd7a:115c:a1e0::102");
    }

    #[test]
    fn an_address_in_an_approved_subnet_needs_the_right_to_change_the_policy() {
        let mut tailnet = Tailnet::builder().user("ann").nodes(2).build();
        tailnet.set_routes(NodeId(1), &["100.99.0.0/24"]);
        tailnet.ok(op::api_key(1, None, &["devices:core"]));
        let set_ip = || SetNodeIpv4 { node_id: 2, address: u32::from_be_bytes([100, 99, 0, 5]) };
        let (_, text) = refusal(&tailnet.apply(op::with_key(1, set_ip())));
        assert!(text.contains("approved subnet 100.99.0.0/24"), "{text}");
        tailnet.ok(set_ip());
    }

    #[test]
    fn a_prefix_of_two_split_routes_goes_to_the_more_specific_route() {
        let mut tailnet = Tailnet::new();
        let [narrow, wide] = [1, 2].map(|device| tailnet.add_node(device));
        serve(&mut tailnet, narrow, "100.64.0.0/30");
        serve(&mut tailnet, wide, "100.64.0.0/29");
        let table = RouteTable::of(&tailnet.state);
        assert_eq!(text(table.primary(narrow)), "100.64.0.0/32 100.64.0.3/32");
        assert_eq!(text(table.primary(wide)), "100.64.0.4/30");
    }

    #[test]
    fn approved_routes_with_the_address_of_a_node_are_listed() {
        let mut tailnet = Tailnet::new();
        let router = tailnet.add_node(1);
        let routes = ["0.0.0.0/0", "10.0.0.0/8", "100.0.0.0/8", "100.64.0.1/32"];
        tailnet.set_routes(router, &routes);
        let conflict = |route, carries_others| RouteConflict {
            router,
            route: net(route),
            address: [100, 64, 0, 1].into(),
            carries_others,
        };
        let expected = [conflict("100.0.0.0/8", true), conflict("100.64.0.1/32", false)];
        assert_eq!(Vec::from_iter(tailnet.state.route_conflicts()), expected);
    }
}
