//! Evaluation of one rule for one pair: whether the rule allows the connection, and if not, which
//! condition fails.
//!
//! The result must equal the result of the packet filter of the destination (`filter`). It is
//! computed without that filter; tests compare the two.

use std::net::IpAddr;

use hydrascale_types::tailcfg::PortRange;

use super::endpoint::Endpoint;
use super::question::Connection;
use super::rules::{Destination, OpenPorts, Rule, RuleSelector};
use crate::address_scope::AddressScope;
use crate::filter::{concerns, routes_to};
use crate::node_table::NodeTable;
use crate::policy_node::PolicyNode;
use crate::ports::{DEFAULT_PROTOCOLS, SCTP, TCP, UDP};
use crate::selector::{Autogroup, Selector};

/// Result of a rule, the closest to a match first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RuleMatch {
    /// The rule allows the connection.
    Allows,
    /// The rule allows it on a router that the source does not use.
    NotRouted,
    /// Only the port does not match.
    OtherPort,
    /// Only the protocol does not match.
    OtherProtocol,
    /// Both ends match, but the rule only grants capabilities.
    OnlyCapabilities,
    /// Both ends match, but not in the same address family.
    OtherFamily,
    /// Only the postures are not met by the source.
    OtherPosture,
    /// Only the source does not match.
    OtherSource,
    /// The rule applies to certain routers, and this is not one of them.
    OtherRouter,
    /// Only the destination does not match.
    OtherDestination,
    /// The rule does not match the connection.
    Unrelated,
}

/// Address families as bits.
pub(super) type Families = u8;
pub(super) const V4: Families = 1;
pub(super) const V6: Families = 2;

/// Result of a rule, and the entries of the rule that led to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) result: RuleMatch,
    /// Index of the matching source in the rule.
    pub(super) src: usize,
    /// Index of the destination in the rule.
    pub(super) dst: usize,
    /// Address families in which the connection is allowed.
    pub(super) families: Families,
}

impl Outcome {
    pub(super) const UNRELATED: Self = Self {
        result: RuleMatch::Unrelated,
        src: 0,
        dst: 0,
        families: 0,
    };

    /// Returns the result that is closer to a match, with the allowed families of both.
    pub(super) fn or(self, other: Self) -> Self {
        let families = self.families | other.families;
        let closer = if other.result < self.result {
            other
        } else {
            self
        };
        Self { families, ..closer }
    }
}

/// A pair of ends. `receiver` is the index of the node whose packet filter applies.
#[derive(Clone, Copy)]
pub(super) struct EndpointPair<'a> {
    pub(super) src: &'a Endpoint,
    pub(super) dst: &'a Endpoint,
    pub(super) receiver: usize,
}

/// Matches of a rule with the ends of a connection.
struct EndpointMatches {
    /// Index of the matching source in the rule.
    src: usize,
    from: Families,
    to: Families,
}

/// Evaluator of rules for a connection.
#[derive(Clone, Copy)]
pub(super) struct RuleEvaluator<'a> {
    pub(super) table: &'a NodeTable,
    pub(super) connection: Connection,
}

impl RuleEvaluator<'_> {
    /// Returns the closest result over all destinations of a rule.
    pub(super) fn outcome(&self, rule: &Rule<'_>, pair: EndpointPair<'_>) -> Outcome {
        let Some(receiver) = self.table.node(pair.receiver) else {
            return Outcome::UNRELATED;
        };
        let mut best = Outcome::UNRELATED;
        for (number, destination) in rule.dst.iter().enumerate() {
            let ends = self.ends(rule, destination, pair, receiver, true);
            let mut result = self.combine(rule, destination, pair, &ends);
            if result == RuleMatch::OtherSource && rule.conforming.is_some() {
                let named = self.ends(rule, destination, pair, receiver, false);
                if named.from & named.to != 0 {
                    result = RuleMatch::OtherPosture;
                }
            }
            let is_allowed = result == RuleMatch::Allows;
            best = best.or(Outcome {
                result,
                src: ends.src,
                dst: number,
                families: if is_allowed { ends.from & ends.to } else { 0 },
            });
        }
        best
    }

    /// Matches a rule and one of its destinations with the ends. If `conforming` is true, only
    /// sources that meet the postures count.
    fn ends(
        &self,
        rule: &Rule<'_>,
        destination: &Destination<'_>,
        pair: EndpointPair<'_>,
        receiver: &PolicyNode,
        conforming: bool,
    ) -> EndpointMatches {
        if destination.is_self() {
            return self.self_ends(rule, pair, receiver, conforming);
        }
        let (src, from) = self.source(rule, pair, conforming);
        let to = self.destination(rule, destination, pair, receiver);
        EndpointMatches { src, from, to }
    }

    /// Combines the matches of the ends with the open ports.
    fn combine(
        &self,
        rule: &Rule<'_>,
        destination: &Destination<'_>,
        pair: EndpointPair<'_>,
        ends: &EndpointMatches,
    ) -> RuleMatch {
        let ports = destination.match_ports(self.connection);
        if ends.from & ends.to != 0 {
            return ports;
        }
        if ports != RuleMatch::Allows {
            return RuleMatch::Unrelated;
        }
        let is_named = |ip| includes(&destination.named.scope, pair.dst.index, ip);
        let misses_router = || !rule.via.is_empty() && families(&pair.dst.addresses, is_named) != 0;
        match (ends.from != 0, ends.to != 0) {
            (true, true) => RuleMatch::OtherFamily,
            (false, true) => RuleMatch::OtherSource,
            (true, false) if misses_router() => RuleMatch::OtherRouter,
            (true, false) => RuleMatch::OtherDestination,
            (false, false) => RuleMatch::Unrelated,
        }
    }

    /// Returns the first matching source, and the address families in which any source matches.
    fn source(
        &self,
        rule: &Rule<'_>,
        pair: EndpointPair<'_>,
        conforming: bool,
    ) -> (usize, Families) {
        // If a rule with `via` has `*` as a source, its other sources are ignored.
        let only_any = !rule.via.is_empty() && rule.src.iter().any(RuleSelector::is_any);
        let mut found = (None, 0);
        for (number, named) in rule.src.iter().enumerate() {
            if only_any && !named.is_any() {
                continue;
            }
            let matching = families(&pair.src.addresses, |ip| {
                self.is_source(rule, named, pair.src.index, ip, conforming)
            });
            if matching != 0 {
                found.0 = found.0.or(Some(number));
                found.1 |= matching;
            }
        }
        (found.0.unwrap_or(0), found.1)
    }

    /// Returns true if a source matches an address. `*` includes addresses behind subnet routers.
    fn is_source(
        &self,
        rule: &Rule<'_>,
        named: &RuleSelector<'_>,
        index: Option<usize>,
        ip: IpAddr,
        conforming: bool,
    ) -> bool {
        let nodes = rule.conforming.as_ref().filter(|_| conforming);
        let conforms = || match (nodes, index) {
            (Some(nodes), Some(index)) => nodes.contains(index),
            (None, _) | (_, None) => true,
        };
        let routed = || {
            let mut subnets = self.table.approved_routes.subnet_routes();
            named.is_any() && subnets.any(|route| route.contains(&ip))
        };
        let scope = if conforming {
            &named.conforming
        } else {
            &named.scope
        };
        includes(scope, index, ip) || (routed() && conforms())
    }

    /// Matches a rule with `autogroup:self`: a source that matches by one of its addresses matches
    /// by all.
    fn self_ends(
        &self,
        rule: &Rule<'_>,
        pair: EndpointPair<'_>,
        receiver: &PolicyNode,
        conforming: bool,
    ) -> EndpointMatches {
        let source = pair.src.index.and_then(|n| self.table.node(n));
        let is_source = |named: &RuleSelector<'_>| {
            let mut addresses = source.into_iter().flat_map(|node| &node.addresses);
            addresses.any(|ip| self.is_source(rule, named, pair.src.index, *ip, conforming))
        };
        let src = rule.src.iter().position(is_source);
        let owner = source.and_then(|node| node.owner);
        let is_own = owner.is_some() && owner == receiver.owner && rule.via.is_empty();
        let is_own_address = |ip| is_own && receiver.addresses.contains(&ip);
        EndpointMatches {
            src: src.unwrap_or(0),
            from: src.map_or(0, |_| families(&pair.src.addresses, |_| true)),
            to: families(&pair.dst.addresses, is_own_address),
        }
    }

    /// Returns the address families in which the receiver's filter includes the destination.
    fn destination(
        &self,
        rule: &Rule<'_>,
        destination: &Destination<'_>,
        pair: EndpointPair<'_>,
        receiver: &PolicyNode,
    ) -> Families {
        let scope = &destination.named.scope;
        if pair.dst.service.is_some() {
            let is_named = |ip| destination.named.is_any() || scope.addresses.contains(ip);
            return families(&pair.dst.addresses, |ip| {
                rule.via.is_empty() && is_named(ip)
            });
        }
        if !rule.via.is_empty() {
            let is_routed_to =
                |other: &Destination<'_>| Self::has_route_to(receiver, &other.named.scope);
            if !receiver.has_tag(rule.via) || !rule.dst.iter().any(is_routed_to) {
                return 0;
            }
            return families(&pair.dst.addresses, |ip| {
                Self::is_in_via_filter(receiver, scope, ip)
            });
        }
        if destination.named.is_any() {
            return families(&pair.dst.addresses, |_| true);
        }
        families(&pair.dst.addresses, |ip| {
            Self::is_in_filter(receiver, pair.receiver, scope, ip)
        })
    }

    /// Returns true if a router's routes lead to a destination.
    fn has_route_to(receiver: &PolicyNode, scope: &AddressScope) -> bool {
        let mut subnets = receiver.subnets.iter();
        subnets.any(|route| scope.addresses.overlaps(route))
            || (!receiver.exits.is_empty() && scope.is_internet)
    }

    /// Returns true if the filter of a node includes an address because of this destination.
    /// Addresses of other nodes are not considered: their packets go to those nodes.
    fn is_in_filter(receiver: &PolicyNode, index: usize, scope: &AddressScope, ip: IpAddr) -> bool {
        let range = scope.addresses.range_with(ip);
        range.is_some_and(|range| concerns(receiver, scope, range))
            || (scope.nodes.contains(index) && receiver.addresses.contains(&ip))
    }

    /// Same as [`Self::is_in_filter`], for a grant with `via` on this node.
    fn is_in_via_filter(receiver: &PolicyNode, scope: &AddressScope, ip: IpAddr) -> bool {
        let exits = !receiver.exits.is_empty() && scope.is_internet;
        let range = scope.addresses.range_with(ip);
        range.is_some_and(|range| routes_to(receiver, range) || exits)
    }
}

impl RuleSelector<'_> {
    pub(super) fn is_any(&self) -> bool {
        *self.selector == Selector::Any
    }
}

impl Destination<'_> {
    pub(super) fn is_self(&self) -> bool {
        *self.named.selector == Selector::Auto(Autogroup::SelfNodes)
    }

    /// Compares the open ports and protocols with the port and protocol of the connection.
    fn match_ports(&self, connection: Connection) -> RuleMatch {
        if self.open_ports.is_empty() {
            return RuleMatch::OnlyCapabilities;
        }
        if connection.is_icmp() {
            return RuleMatch::Allows;
        }
        let mut result = RuleMatch::OtherProtocol;
        for open in self
            .open_ports
            .iter()
            .filter(|open| open.has_protocol(connection))
        {
            if open.has_port(connection) {
                return RuleMatch::Allows;
            }
            result = RuleMatch::OtherPort;
        }
        result
    }
}

impl OpenPorts<'_> {
    /// Returns true if a protocol of the connection is included.
    pub(super) fn has_protocol(&self, connection: Connection) -> bool {
        match (self.protocol, connection.protocol) {
            (None, Some(wanted)) => DEFAULT_PROTOCOLS.contains(&wanted.into()),
            (Some(own), Some(wanted)) => own == wanted,
            // A port without a protocol means TCP or UDP.
            (Some(own), None) => connection.port.is_none() || [TCP, UDP].contains(&own),
            (None, None) => true,
        }
    }

    /// Returns true if the port of the connection is included. Clients accept protocols without
    /// ports only if all ports are open.
    fn has_port(&self, connection: Connection) -> bool {
        let has_ports = |protocol: u8| [TCP, UDP, SCTP].contains(&protocol);
        match (connection.port, connection.protocol.or(self.protocol)) {
            (Some(port), _) => {
                let mut ports = self.ports.iter();
                ports.any(|range| (range.first..=range.last).contains(&port))
            }
            (None, Some(protocol)) if !has_ports(protocol) => self.ports.contains(&PortRange::ANY),
            (None, _) => !self.ports.is_empty(),
        }
    }
}

/// Returns true if a scope includes an address, directly or through its node.
pub(super) fn includes(scope: &AddressScope, index: Option<usize>, ip: IpAddr) -> bool {
    index.is_some_and(|index| scope.nodes.contains(index)) || scope.addresses.contains(ip)
}

/// Returns the families of the addresses for which `is_so` returns true.
pub(super) fn families(addresses: &[IpAddr], is_so: impl Fn(IpAddr) -> bool) -> Families {
    let found = addresses.iter().filter(|ip| is_so(**ip));
    found.fold(0, |bits, ip| bits | if ip.is_ipv4() { V4 } else { V6 })
}
