//! Evaluation of one rule for one pair: whether the rule allows the connection, and if not, which
//! condition fails.

use std::net::IpAddr;

use hydrascale_types::tailcfg::PortRange;

use super::endpoint::Endpoint;
use super::question::Connection;
use super::rules::{Destination, Rule, RuleSelector};
use crate::node_table::NodeTable;
use crate::selector::{Autogroup, Selector};
use crate::sets::address_scope::AddressScope;

/// Result of a rule, the closest to a match first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RuleMatch {
    /// The rule allows the connection.
    Allows,
    /// Only the postures are not met by the source.
    OtherPosture,
    /// The rule has `via`, and the destination is not behind a router.
    NotRouted,
    /// Both ends match, but not in the same address family.
    OtherFamily,
    /// Only the port does not match.
    OtherPort,
    /// Only the protocol does not match.
    OtherProtocol,
    /// Both ends match, but the rule only grants capabilities.
    OnlyCapabilities,
    /// Only the source does not match.
    OtherSource,
    /// Only the destination does not match.
    OtherDestination,
    /// The rule does not match the connection.
    Unrelated,
}

/// Address families as bits.
type Families = u8;

/// Result of a rule, and the entries of the rule that led to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) result: RuleMatch,
    /// Distance of the port from the far end of the nearest port range: a rule for this port is
    /// nearer than one for all ports.
    distance: u16,
    /// Index of the matching source in the rule.
    pub(super) src: usize,
    /// Index of the destination in the rule.
    pub(super) dst: usize,
    /// Address families in which the connection is allowed.
    pub(super) families: Families,
}

impl Outcome {
    const UNRELATED: Self =
        Self { result: RuleMatch::Unrelated, distance: u16::MAX, src: 0, dst: 0, families: 0 };

    /// Returns a key that is smaller for a nearer rule.
    pub(super) const fn rank(self) -> (RuleMatch, u16) {
        (self.result, self.distance)
    }

    /// Returns the nearer result, with the allowed families of both.
    fn or(self, other: Self) -> Self {
        let families = self.families | other.families;
        let nearer = std::cmp::min_by_key(self, other, |candidate| candidate.rank());
        Self { families, ..nearer }
    }
}

/// An end with the index of its node.
#[derive(Clone, Copy)]
struct End<'a> {
    index: Option<usize>,
    addresses: &'a [IpAddr],
}

/// Evaluator of rules for a connection.
pub(super) struct RuleEvaluator<'a> {
    table: &'a NodeTable,
    src: End<'a>,
    dst: End<'a>,
    /// True if the destination is neither a node nor a service.
    is_routed: bool,
    connection: Connection,
}

impl<'a> RuleEvaluator<'a> {
    pub(super) fn new(
        table: &'a NodeTable,
        src: &'a Endpoint,
        dst: &'a Endpoint,
        connection: Connection,
    ) -> Self {
        let end = |end: &'a Endpoint| End { index: end.index(table), addresses: &end.addresses };
        Self {
            table,
            src: end(src),
            dst: end(dst),
            is_routed: dst.node.is_none() && dst.service.is_none(),
            connection,
        }
    }

    /// Returns the nearest result over all destinations of a rule.
    pub(super) fn outcome(&self, rule: &Rule<'_>) -> Outcome {
        let mut best = Outcome::UNRELATED;
        for (number, destination) in rule.dst.iter().enumerate() {
            let (src, from) = self.source(rule, destination, true);
            let to = self.destination(rule, destination);
            let ports = destination.match_ports(self.connection);
            let result = match (from, to) {
                _ if from & to != 0 && !rule.via.is_empty() && !self.is_routed => {
                    ports.max(RuleMatch::NotRouted)
                }
                _ if from & to != 0 => ports,
                _ if ports != RuleMatch::Allows => RuleMatch::Unrelated,
                _ if self.source(rule, destination, false).1 & to != 0 => RuleMatch::OtherPosture,
                (0, 0) => RuleMatch::Unrelated,
                (0, _) => RuleMatch::OtherSource,
                (_, 0) => RuleMatch::OtherDestination,
                (_, _) => RuleMatch::OtherFamily,
            };
            let is_allowed = result == RuleMatch::Allows;
            best = best.or(Outcome {
                result,
                distance: destination.distance(self.connection),
                src,
                dst: number,
                families: if is_allowed { from & to } else { 0 },
            });
        }
        best
    }

    /// Returns the first matching source, and the address families in which any source matches. If
    /// `conforming` is true, only sources that meet the postures count.
    fn source(&self, rule: &Rule<'_>, to: &Destination<'_>, conforming: bool) -> (usize, Families) {
        // If a rule with `via` has `*` as a source, its other sources are ignored.
        let only_any = !rule.via.is_empty() && rule.src.iter().any(RuleSelector::is_any);
        let mut found = (None, 0);
        for (number, named) in rule.src.iter().enumerate() {
            let matching = families(self.src.addresses, |ip| {
                (named.is_any() || !only_any) && self.is_source(named, ip, conforming)
            });
            if matching != 0 {
                found.0 = found.0.or(Some(number));
                found.1 |= matching;
            }
        }
        // With `autogroup:self`, a source that matches by one of its addresses matches by all.
        if to.is_self() && found.0.is_some() {
            found.1 = families(self.src.addresses, |_| true);
        }
        (found.0.unwrap_or(0), found.1)
    }

    /// Returns true if a source matches an address. `*` includes addresses behind subnet routers.
    fn is_source(&self, named: &RuleSelector<'_>, ip: IpAddr, conforming: bool) -> bool {
        let scope = match conforming {
            true => &named.conforming,
            false => &named.scope,
        };
        includes(scope, self.src.index, ip) || (named.is_any() && self.src.index.is_none())
    }

    /// Returns the address families in which a destination of a rule matches.
    fn destination(&self, rule: &Rule<'_>, destination: &Destination<'_>) -> Families {
        let owner = |end: End<'_>| self.table.node(end.index?)?.owner;
        let is_own = || owner(self.src).is_some() && owner(self.src) == owner(self.dst);
        let is_guest = self.dst.index.is_some_and(|index| self.table.guests.contains(index));
        // With `via`, `*` stands for the addresses of the tailnet only.
        let is_all = (destination.named.is_any() && rule.via.is_empty() && !is_guest)
            || (destination.is_self() && is_own());
        families(self.dst.addresses, |ip| {
            is_all || includes(&destination.named.scope, self.dst.index, ip)
        })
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
        let results = self.open_ports.iter().map(|open| {
            if connection.is_within(open.protocol, open.ports) {
                RuleMatch::Allows
            } else if connection.has_protocol(open.protocol) {
                RuleMatch::OtherPort
            } else {
                RuleMatch::OtherProtocol
            }
        });
        results.min().unwrap_or(RuleMatch::OnlyCapabilities)
    }

    /// Returns [`Outcome::distance`]; 0 if the connection has no port.
    fn distance(&self, connection: Connection) -> u16 {
        let ranges = self.open_ports.iter().flat_map(|open| open.ports);
        let from = |port: u16| {
            let far = |range: &PortRange| port.abs_diff(range.first).max(port.abs_diff(range.last));
            ranges.map(far).min()
        };
        connection.port.and_then(from).unwrap_or(0)
    }
}

/// Returns true if a scope includes an address, directly or through its node.
fn includes(scope: &AddressScope, index: Option<usize>, ip: IpAddr) -> bool {
    index.is_some_and(|index| scope.nodes.contains(index)) || scope.addresses.contains(ip)
}

/// Returns the families of the addresses for which `is_so` returns true.
fn families(addresses: &[IpAddr], is_so: impl Fn(IpAddr) -> bool) -> Families {
    let found = addresses.iter().filter(|ip| is_so(**ip));
    found.fold(0, |bits, ip| bits | family(*ip))
}

pub(super) const fn has_family(families: Families, ip: IpAddr) -> bool {
    families & family(ip) != 0
}

const fn family(ip: IpAddr) -> Families {
    if ip.is_ipv4() { 1 } else { 2 }
}
