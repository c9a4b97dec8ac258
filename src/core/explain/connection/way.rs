//! The nodes through which a connection leads, or would lead if nothing stood in its way.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use hydrascale_netmap::NodeContext;
use hydrascale_policy::explain::{Connection, Endpoint, Finding};
use hydrascale_state::{Node, Service};
use ipnet::IpNet;

use super::delivery::{
    Hop, Packet, delivers, forwards, next_hop, refuses_logins, reported_exit_node,
};

/// Maximum number of routes to a source whose routers are tried as the sender to another router or
/// to a service. Each try reads a whole netmap.
const SENDERS_MAX: usize = 32;

/// A route that a node advertises, or that is approved for it.
#[derive(Clone, Copy)]
pub(super) struct Offer<'a> {
    pub(super) node: &'a Node,
    pub(super) route: IpNet,
    pub(super) is_advertised: bool,
    pub(super) is_approved: bool,
}

/// The node that sends or receives the packets of an end.
#[derive(Clone, Copy)]
pub(super) enum Carrier<'a> {
    /// The end is this node.
    Own(&'a Node),
    /// The end is an address behind this router; `None` if no node offers a route.
    Router(IpAddr, Option<Offer<'a>>),
    /// The end is a service at this host; `None` if no node advertises it.
    Host(&'a Service, Option<&'a Node>),
}

/// Way of a connection.
pub(super) struct Way<'a> {
    pub(super) context: NodeContext<'a>,
    pub(super) src: &'a Endpoint,
    pub(super) dst: &'a Endpoint,
    pub(super) connection: Connection,
    pub(super) sender: Carrier<'a>,
    pub(super) receiver: Carrier<'a>,
    /// All routes to the destination, that of the receiver first.
    pub(super) offers: Vec<Offer<'a>>,
    /// Addresses of the destination that a packet reaches.
    pub(super) reached: Vec<IpAddr>,
    /// True if the question leaves the protocol open, and only UDP arrives.
    pub(super) is_udp_only: bool,
    /// True if Tailscale SSH answers the connection, and accepts no login from the source.
    pub(super) is_login_refused: bool,
    /// A group that the user of the source could request to be allowed.
    pub(super) requestable: Option<String>,
    /// True if the real sender may be a router beyond [`SENDERS_MAX`].
    pub(super) has_untried_senders: bool,
}

impl<'a> Way<'a> {
    /// Follows a connection. Returns `None` if it does not leave the node that sends it.
    pub(super) fn of(
        context: NodeContext<'a>,
        src: &'a Endpoint,
        dst: &'a Endpoint,
        connection: Connection,
        finding: &Finding<'_>,
    ) -> Option<Self> {
        let mut way = Self {
            context,
            src,
            dst,
            connection,
            sender: Carrier::of(context, src)?,
            receiver: Carrier::of(context, dst)?,
            offers: Vec::new(),
            reached: Vec::new(),
            is_udp_only: false,
            is_login_refused: false,
            requestable: None,
            has_untried_senders: false,
        };
        if let Carrier::Router(address, offer) = &mut way.sender {
            (*offer, way.has_untried_senders) = primary_offer(context, *address, way.receiver);
        }
        if let Carrier::Router(address, _) = way.receiver {
            way.offers = offers(context, address);
        }
        if src == dst || way.is_local() {
            return None;
        }
        if let Carrier::Own(node) = way.receiver {
            way.is_login_refused =
                connection.is_ssh_port() && refuses_logins(context, node, &src.addresses);
        }
        way.sort_offers(finding);
        let hop = way.send();
        way.choose_receiver(hop);
        Some(way)
    }

    /// Returns true if the sender is the destination, or its nearest router, or answers for it.
    fn is_local(&self) -> bool {
        let Some(sender) = self.sender.node() else {
            return false;
        };
        match self.receiver {
            Carrier::Own(node) => node.id == sender.id,
            Carrier::Host(service, _) => self.context.input.services.serves(sender.id, service),
            Carrier::Router(..) => {
                let longest = self.offers.iter().map(|offer| offer.route.prefix_len()).max();
                let is_alone = self.offers.iter().all(|offer| offer.node.id == sender.id);
                self.offers.iter().any(|offer| {
                    let is_nearest = offer.is_approved && Some(offer.route.prefix_len()) == longest;
                    offer.node.id == sender.id && offer.is_advertised && (is_nearest || is_alone)
                })
            }
        }
    }

    /// Puts the route first that needs the least to carry the connection.
    fn sort_offers(&mut self, finding: &Finding<'_>) {
        let input = self.context.input;
        let sender = self.sender.node();
        let exit_node = sender.and_then(reported_exit_node).flatten();
        let mut offers = std::mem::take(&mut self.offers);
        offers.retain(|offer| sender.is_none_or(|sender| sender.id != offer.node.id));
        let via = via_tags(finding);
        let mut routed = BTreeSet::new();
        for of_node in offers.chunk_by(|one, next| one.node.id == next.node.id) {
            let routes =
                of_node.first().map(|offer| self.routes_through(offer.node)).unwrap_or_default();
            let used = of_node.iter().filter(|offer| self.is_among(offer, &routes));
            routed.extend(used.map(|offer| (offer.node.id, offer.route)));
        }
        offers.sort_by_cached_key(|offer| {
            let flaws = [
                !offer.is_advertised,
                !offer.has_tag(via.as_ref()),
                offer.is_exit(),
                offer.is_exit() && exit_node != Some(offer.node.id),
                !offer.is_approved,
                !routed.contains(&(offer.node.id, offer.route)),
                input.primary(offer.node.id).binary_search(&offer.route).is_err(),
            ];
            let availability = input.state.availability(offer.node.id);
            (flaws, availability, Reverse(offer.route.prefix_len()))
        });
        self.offers = offers;
    }

    /// Returns true if the netmap of the sender has a route.
    pub(super) fn gets_route(&self, offer: &Offer<'_>) -> bool {
        self.is_among(offer, &self.routes_through(offer.node))
    }

    fn routes_through(&self, router: &Node) -> BTreeSet<IpNet> {
        let input = self.context.input;
        let sender = self.sender.node().filter(|sender| input.engine.sees(sender.id, router.id));
        sender.map(|sender| input.routes(sender.id, router.id)).unwrap_or_default()
    }

    fn is_among(&self, offer: &Offer<'_>, routes: &BTreeSet<IpNet>) -> bool {
        self.context.input.state.carried_by(offer.route).iter().any(|route| routes.contains(route))
    }

    /// Sends a packet of each address family. Returns the peer that gets them.
    fn send(&mut self) -> Option<Hop<'a>> {
        let sender = self.sender.node()?;
        let best_exit_node = || self.offers.iter().find(|offer| offer.is_exit());
        let exit_node = reported_exit_node(sender)
            .unwrap_or_else(|| best_exit_node().map(|offer| offer.node.id));
        let sources = &self.src.addresses;
        let connection = self.connection;
        let mut used = None;
        let mut has_tcp = false;
        for &dst in &self.dst.addresses {
            let Some(hop) = next_hop(self.context, sender, dst, exit_node) else {
                continue;
            };
            let src = sources.iter().find(|src| src.is_ipv4() == dst.is_ipv4());
            let delivers = |connection: Connection| {
                src.is_some_and(|&src| {
                    delivers(self.context, sender, hop, Packet { src, dst, connection })
                })
            };
            let arrives = !self.is_login_refused && delivers(connection);
            has_tcp = has_tcp || (arrives && connection.over_tcp().is_none_or(delivers));
            self.reached.extend(arrives.then_some(dst));
            // An exit node gets all packets without a route, also those that are not meant for it.
            if arrives || hop.route.prefix_len() > 0 {
                used = Some(hop);
            }
        }
        self.is_udp_only = !self.reached.is_empty() && !has_tcp;
        used
    }

    /// Sets the receiver to the peer that gets the packets, or else to the best candidate.
    fn choose_receiver(&mut self, hop: Option<Hop<'a>>) {
        self.receiver = match self.receiver {
            Carrier::Own(node) => Carrier::Own(node),
            Carrier::Host(service, _) => {
                let host = hop.map(|hop| hop.node).or_else(|| self.best_host(service));
                Carrier::Host(service, host)
            }
            Carrier::Router(address, _) => {
                if let Some(hop) = hop {
                    self.offers.retain(|offer| offer.node.id != hop.node.id);
                    self.offers.insert(0, Offer::of(hop));
                }
                Carrier::Router(address, self.offers.first().copied())
            }
        };
    }

    /// Returns the node that needs the least to host a service for the sender.
    fn best_host(&self, service: &Service) -> Option<&'a Node> {
        let input = self.context.input;
        let services = input.state.services();
        let sender = self.sender.node();
        let others = services
            .advertisers(&service.name)
            .filter(|id| sender.is_none_or(|sender| sender.id != *id));
        let nodes = others.filter_map(|id| input.state.node(id).map(|node| &**node));
        nodes.min_by_key(|node| {
            let advertised = services.advertised(node.id, &service.name);
            let flaws = [
                !input.services.serves(node.id, service),
                node.tags.is_empty(),
                !input.engine.host_approval(service, node).is_approved(),
                !advertised.is_some_and(|advertised| advertised.active),
            ];
            (flaws, input.state.availability(node.id))
        })
    }
}

impl<'a> Carrier<'a> {
    /// Returns the kind of an end, without a router or host.
    fn of(context: NodeContext<'a>, end: &Endpoint) -> Option<Self> {
        let state = &context.input.state;
        Some(match (end.node, &end.service) {
            (Some(id), _) => Self::Own(state.node(id)?),
            (None, Some(name)) => Self::Host(state.services().get(name)?, None),
            (None, None) => Self::Router(*end.addresses.first()?, None),
        })
    }

    pub(super) fn node(self) -> Option<&'a Node> {
        match self {
            Self::Own(node) => Some(node),
            Self::Router(_, offer) => offer.map(|offer| offer.node),
            Self::Host(_, host) => host,
        }
    }
}

impl<'a> Offer<'a> {
    const fn of(hop: Hop<'a>) -> Self {
        Self { node: hop.node, route: hop.route, is_advertised: true, is_approved: true }
    }

    pub(super) fn is_exit(&self) -> bool {
        self.route.prefix_len() == 0
    }

    /// Returns false if all rules that allow the connection have `via` with other tags.
    pub(super) fn fits_via(&self, finding: &Finding<'_>) -> bool {
        self.has_tag(via_tags(finding).as_ref())
    }

    fn has_tag(&self, via: Option<&BTreeSet<&String>>) -> bool {
        via.is_none_or(|via| self.node.tags.iter().any(|tag| via.contains(tag)))
    }
}

/// Returns the tags of which a router needs one; `None` if the rules accept any router.
fn via_tags<'a>(finding: &Finding<'a>) -> Option<BTreeSet<&'a String>> {
    let rules = &finding.allowing;
    let is_required = !rules.is_empty() && rules.iter().all(|rule| !rule.via.is_empty());
    is_required.then(|| rules.iter().flat_map(|rule| rule.via).collect())
}

/// Returns the routes that can carry an address, in the order of their nodes.
fn offers(context: NodeContext<'_>, address: IpAddr) -> Vec<Offer<'_>> {
    let (state, engine) = (&context.input.state, &context.input.engine);
    let carries = |route: &&IpNet| {
        let has_address = |part: &IpNet| part.contains(&address);
        forwards(**route, address) && state.carried_by(**route).iter().any(has_address)
    };
    let mut offers = Vec::new();
    for node in state.nodes() {
        let advertised = &node.hostinfo.routable_ips;
        let approved = &node.approved_routes;
        let routes = BTreeSet::from_iter(advertised.iter().chain(approved).filter(carries));
        offers.extend(routes.into_iter().map(|route| Offer {
            node,
            route: *route,
            is_advertised: advertised.contains(route),
            is_approved: approved.contains(route),
        }));
    }
    offers.retain(|offer| !engine.is_ingress(offer.node.id));
    offers
}

/// Returns the subnet route by which packets from an address enter the tailnet, or the best
/// candidate. Of several regional primaries, a receiver accepts packets only from its own.
/// The flag is true if none was accepted and some were not tried.
fn primary_offer<'a>(
    context: NodeContext<'a>,
    address: IpAddr,
    receiver: Carrier<'_>,
) -> (Option<Offer<'a>>, bool) {
    let mut way_back = BTreeMap::new();
    let mut is_accepted = |sender: &Node| {
        let receiver = match receiver {
            Carrier::Own(node) => Some(node),
            Carrier::Router(dst, _) => next_hop(context, sender, dst, None).map(|hop| hop.node),
            Carrier::Host(service, _) => {
                let mut addresses = service.addresses.iter();
                addresses.find_map(|dst| next_hop(context, sender, *dst, None)).map(|hop| hop.node)
            }
        };
        let back = receiver.and_then(|node| {
            *way_back
                .entry(node.id)
                .or_insert_with(|| next_hop(context, node, address, None).map(|hop| hop.node.id))
        });
        back == Some(sender.id)
    };
    let input = context.input;
    let mut subnets = offers(context, address);
    subnets.retain(|offer| !offer.is_exit());
    subnets.sort_by_cached_key(|offer| {
        let is_primary = input.state.primary_router(offer.route) == Some(offer.node.id);
        ([!is_primary, !offer.is_advertised, !offer.is_approved], Reverse(offer.route.prefix_len()))
    });
    let best = subnets.first().copied();
    if !input.state.routes_regionally() {
        return (best, false);
    }
    let is_truncated = subnets.len() > SENDERS_MAX && !matches!(receiver, Carrier::Own(_));
    if is_truncated {
        subnets.sort_by_key(|offer| input.primary(offer.node.id).is_empty());
        subnets.truncate(SENDERS_MAX);
    }
    let accepted = subnets.into_iter().find(|offer| is_accepted(offer.node));
    (accepted.or(best), is_truncated && accepted.is_none())
}
