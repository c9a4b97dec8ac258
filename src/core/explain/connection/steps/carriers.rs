//! Steps for the router of an address, and for the host of a service.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hydrascale_policy::HostApproval;
use hydrascale_state::{Node, Service, VIA_RANGE};
use ipnet::IpNet;

use super::{Subject, Walk};
use crate::connection::delivery::{drops_forwarded, forwards, reported_exit_node, unserved_port};
use crate::connection::remedy::Remedy;
use crate::connection::report::Stage;
use crate::connection::way::Offer;

/// Text of a step, and the remedy if it is an obstacle.
type Check = (String, Option<Remedy>);

impl Walk<'_> {
    /// Adds the steps for the route to an address.
    pub(super) fn route(
        &mut self,
        address: IpAddr,
        offer: Option<Offer<'_>>,
        router: Subject<'_>,
        receives: bool,
    ) {
        let (text, remedy) = match offer {
            Some(offer) => self.check_offer(&offer, receives),
            None => {
                let route = address.into();
                let text = self.no_route(address);
                (text, Some(Remedy::AdvertiseRoute { route }))
            }
        };
        self.add(Stage::Route, router, text, remedy);
        if let Some(node) = router.node
            && drops_forwarded(self.way.context, node, address)
        {
            let doubt = forwarding_doubt(node, address);
            let text = format!("{} reports that IP forwarding is off{doubt}", router.name);
            self.add(Stage::Route, router, text, Some(Remedy::EnableForwarding));
        }
    }

    fn check_offer(&self, offer: &Offer<'_>, receives: bool) -> Check {
        let name = &offer.node.given_name;
        let route = offer.route;
        let what = match offer.is_exit() {
            true => format!("the exit node {name}"),
            false => format!("the route {route} of {name}"),
        };
        let via = self.finding.allowing.first().map_or(&[][..], |rule| rule.via);
        let sender = self.way.sender.node();
        // Without a rule or without access, no node gets a route.
        let is_due = !self.finding.allowing.is_empty()
            && offer.node.is_authorized()
            && sender.is_some_and(Node::is_authorized);
        let exit_node = sender.and_then(reported_exit_node);
        let is_selected = exit_node.is_none_or(|id| id == Some(offer.node.id));
        let (text, remedy) = if !offer.is_advertised {
            let text = format!("{what} is approved, but not advertised");
            (text, Remedy::AdvertiseRoute { route })
        } else if !offer.is_approved {
            let text = format!("{what} is waiting for approval");
            (text, Remedy::ApproveRoute { route })
        } else if !receives || !self.way.reached.is_empty() {
            return (format!("{what} is approved and in use"), None);
        } else if !offer.fits_via(self.finding) {
            let tags = via.join(" or ");
            let tag = via.first().cloned();
            let text = format!("the rule applies via {tags}, but the traffic goes through {name}");
            (text, Remedy::TagNode { tag })
        } else if is_due && offer.is_exit() && !self.way.gets_route(offer) {
            let text = format!("no rule lets the source use {what}");
            (text, Remedy::AllowInternet)
        } else if offer.is_exit() && !is_selected {
            let text = format!("the source has not selected {what}");
            (text, Remedy::SelectExitNode)
        } else {
            return (format!("{what} is approved"), None);
        };
        (text, Some(remedy))
    }

    /// Returns the text for an address to which no node offers a route.
    fn no_route(&self, address: IpAddr) -> String {
        let state = &self.way.context.input.state;
        let text = format!("no node has the address {address}, and none advertises a route to it");
        if let Some(other) = state.subnets().into_iter().find_map(|subnet| via6(subnet, address)) {
            return format!("{text}; a 4via6 route maps it to {other}");
        }
        let mut routes = state.nodes().flat_map(|node| node.active_routes());
        match routes.any(|route| route.prefix_len() == 0 && route.contains(&address)) {
            true if !forwards(IpNet::new_assert(address, 0), address) => {
                format!("{text}; exit nodes do not forward to private addresses")
            }
            true | false => text,
        }
    }

    /// Adds the step for the host of a service.
    pub(super) fn host(&mut self, service: &Service, host: Subject<'_>) {
        let (text, remedy) = match host.node {
            Some(node) => self.check_host(service, node),
            None => {
                let service = service.name.clone();
                let text = format!("no node advertises {service}");
                (text, Some(Remedy::AdvertiseService { service }))
            }
        };
        self.add(Stage::Service, host, text, remedy);
    }

    fn check_host(&self, definition: &Service, node: &Node) -> Check {
        let context = self.way.context;
        let service = definition.name.clone();
        let what = format!("the host {} of {service}", node.given_name);
        let advertised = context.input.state.services().advertised(node.id, &service);
        let required = advertised.and_then(|advertised| definition.missing_port(advertised));
        let asked = || unserved_port(context, node, &service, self.way.connection);
        let port = required.map(str::to_owned).or_else(asked);
        let approve = |service| Remedy::ApproveHost { service };
        let (text, remedy) = match (context.input.engine.host_approval(definition, node), port) {
            (HostApproval::Untagged, _) => {
                let text = format!("{what} belongs to a user, but a host needs a tag");
                (text, Remedy::TagNode { tag: None })
            }
            (HostApproval::Pending, _) => {
                (format!("{what} is waiting for approval"), approve(service))
            }
            (HostApproval::Refused | HostApproval::Ingress, _) => {
                (format!("{what} was refused"), approve(service))
            }
            _ if advertised.is_none_or(|advertised| !advertised.active) => {
                let text = format!("{what} is drained");
                (text, Remedy::AdvertiseService { service })
            }
            (_, Some(port)) => {
                let text = format!("{what} does not serve {port}");
                (text, Remedy::ServePort { service, port })
            }
            (_, None) => return (format!("{what} is approved and serving"), None),
        };
        (text, Some(remedy))
    }
}

/// Returns the address under which a 4via6 route leads to an IPv4 address: the last 32 bits of such
/// a route are an IPv4 prefix.
fn via6(route: IpNet, address: IpAddr) -> Option<Ipv6Addr> {
    let (IpNet::V6(net), IpAddr::V4(address)) = (route, address) else {
        return None;
    };
    let site = net.addr().to_bits() & !u128::from(Ipv4Addr::BROADCAST.to_bits());
    let mapped = Ipv6Addr::from_bits(site | u128::from(address.to_bits()));
    (VIA_RANGE.contains(&route) && net.contains(&mapped)).then_some(mapped)
}

/// Qualifies a router's warning about IP forwarding, which is one flag for both address families.
fn forwarding_doubt(router: &Node, address: IpAddr) -> &'static str {
    let mut routes = router.hostinfo.routable_ips.iter();
    if routes.all(|route| route.addr().is_ipv4() == address.is_ipv4()) {
        ""
    } else if address.is_ipv4() {
        "; if it is off only for IPv6, this IPv4 connection is not affected"
    } else {
        "; if it is off only for IPv4, this IPv6 connection is not affected"
    }
}
