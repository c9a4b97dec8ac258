//! Access that could be gained. Both states get a stand-in for each requestable group, each tag and
//! each user without a node, and the access of the stand-ins is compared like that of real nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hydrascale_policy::inbound::Services;
use hydrascale_policy::{Holder, Identity, Opening, StandIn};
use hydrascale_types::{Meter, NodeId};
use ipnet::Ipv4Net;

use super::access::{AccessDiff, Direction, Group, Row};
use super::cohorts::{CohortNo, Cohorts};
use super::parts::Parts;
use super::side::Side;

/// ID of the first stand-in, above the IDs of all tailnets.
const FIRST_ID: u64 = u64::MAX - (1 << 32);
/// Stand-ins get the highest free addresses of this range, which rules are least likely to name.
const RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
/// Their IPv6 addresses are this one plus the IPv4 address.
const IPV6_BASE: Ipv6Addr = Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0xffff, 0, 0, 0, 0);
/// Steps that it takes to compile one stand-in, beside one for each rule.
const STAND_IN_STEPS: usize = 2000;

/// What can be obtained only after a change.
#[derive(Default)]
pub(super) struct PotentialDiff {
    pub(super) cohorts: Cohorts,
    pub(super) offers: Vec<Offer>,
}

pub(super) struct Offer {
    /// `None` for the first node of a user.
    pub(super) opening: Option<Opening>,
    pub(super) holders: Vec<Holder>,
    pub(super) cause: Cause,
    /// Destinations that the holders would gain.
    pub(super) reach: BTreeMap<Services, Group>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The opening had no holders.
    Opened,
    /// The holders join others.
    Joined,
    /// The holders had the opening, but it leads to more.
    Widened,
}

impl PotentialDiff {
    pub(super) fn of(sides: &[Side; 2], meter: &Meter) -> Self {
        let mut offers = offers(sides, meter);
        let member = [const { Some(Identity::Member(None)) }; 2];
        let identities =
            Vec::from_iter([member].into_iter().chain(offers.iter().map(Offer::identities)));
        let rules = sides[0].input.engine.rule_count() + sides[1].input.engine.rule_count();
        meter.add(offers.len() * (STAND_IN_STEPS + rules));
        if offers.is_empty() || meter.is_exceeded() {
            return Self::default();
        }
        let extended = with_stand_ins(sides, &identities);
        let access = AccessDiff::of(&extended, NodeId(FIRST_ID), &mut Parts::default(), meter);
        let mut gains: BTreeMap<CohortNo, BTreeSet<usize>> = BTreeMap::new();
        for (index, row) in access.rows.iter().enumerate() {
            let is_gain = row.direction == Direction::Gained;
            for source in row.from.cohorts.iter().filter(|_| is_gain) {
                gains.entry(*source).or_default().insert(index);
            }
        }
        let gains_of = |id: NodeId| gains.get(&access.cohorts.number(id)?);
        for (offer, number) in offers.iter_mut().zip(1..).take_while(|_| !meter.is_exceeded()) {
            let mut rows: BTreeSet<usize> = BTreeSet::new();
            for conforms in [false, true] {
                // What every member gains needs no group and no tag.
                let common = gains_of(id_of(0, conforms)).filter(|_| offer.opening.is_some());
                let own = gains_of(id_of(number, conforms)).into_iter().flatten().copied();
                rows.extend(own.filter(|row| {
                    common.is_none_or(|common| !is_covered(*row, common, &access.rows, meter))
                }));
            }
            offer.reach = reach(rows.iter().filter_map(|index| access.rows.get(*index)), meter);
        }
        Self { offers: merged(offers), cohorts: access.cohorts }
    }
}

impl Offer {
    /// Returns the owner of its stand-in in each state.
    fn identities(&self) -> [Option<Identity>; 2] {
        let (without, with) = match (&self.opening, self.holders.first()) {
            (Some(Opening::Request(group)), _) => {
                (Some(Identity::Member(None)), Identity::Member(Some(group.clone())))
            }
            (Some(Opening::Tag(tag)), _) => (None, Identity::Tag(tag.clone())),
            (None, Some(Holder::User(user))) => (None, Identity::User(*user)),
            _ => return [None, None],
        };
        [if self.cause == Cause::Widened { Some(with.clone()) } else { without }, Some(with)]
    }
}

/// Returns the offers that can be new, without their reach.
fn offers(sides: &[Side; 2], meter: &Meter) -> Vec<Offer> {
    let [before, after] = sides.each_ref().map(|side| &side.input.state);
    let [mut old, new] =
        sides.each_ref().map(|side| side.input.engine.openings(&side.input.state, meter));
    let used_tags = BTreeSet::from_iter(after.nodes().flat_map(|node| &node.tags));
    let mut offers = Vec::new();
    let mut add = |opening, holders, cause| {
        offers.push(Offer { opening, holders, cause, reach: BTreeMap::new() });
    };
    for (opening, holders) in new {
        let earlier = old.remove(&opening).unwrap_or_default();
        let (kept, added): (Vec<_>, Vec<_>) =
            holders.into_iter().partition(|holder| earlier.contains(holder));
        // Administrators need not be holders. The gains of a tag in use show at its nodes.
        let is_for_administrators =
            added.is_empty() && !matches!(&opening, Opening::Tag(tag) if used_tags.contains(tag));
        let gives_access = matches!(opening, Opening::Request(_) | Opening::Tag(_));
        if gives_access && (!kept.is_empty() || is_for_administrators) {
            add(Some(opening.clone()), kept, Cause::Widened);
        }
        if !added.is_empty() {
            add(
                Some(opening),
                added,
                if earlier.is_empty() { Cause::Opened } else { Cause::Joined },
            );
        }
    }
    let usable = sides[1].devices.values().filter(|device| !device.addresses.is_empty());
    let owners = BTreeSet::from_iter(usable.filter_map(|device| device.owner));
    for user in after.users().filter(|user| !user.is_suspended() && !owners.contains(&user.id)) {
        let was_active = before.user(user.id).is_some_and(|old| !old.is_suspended());
        add(
            None,
            vec![Holder::User(user.id)],
            if was_active { Cause::Widened } else { Cause::Joined },
        );
    }
    offers
}

fn id_of(number: u64, conforms: bool) -> NodeId {
    NodeId(FIRST_ID + 2 * number + u64::from(conforms))
}

/// Adds a stand-in for each identity, and if there are postures another one that meets them.
fn with_stand_ins(sides: &[Side; 2], identities: &[[Option<Identity>; 2]]) -> [Side; 2] {
    let has_postures =
        sides.iter().any(|side| !side.input.engine.document().names.postures.is_empty());
    let is_free = |address: IpAddr| {
        let mut states = sides.iter().map(|side| &side.input.state);
        states.all(|state| {
            state.node_by_ip(address).is_none() && state.services().with_address(address).is_none()
        })
    };
    let free = RANGE.hosts().rev().filter(|address| is_free(IpAddr::V4(*address)));
    let wanted = (identities.iter().zip(0..))
        .flat_map(|(both, number)| [false, true].map(|conforms| (both, number, conforms)))
        .filter(|(_, _, conforms)| has_postures || !conforms);
    let mut stand_ins = [BTreeMap::new(), BTreeMap::new()];
    for ((both, number, conforms), ipv4) in wanted.zip(free) {
        let ipv6 = Ipv6Addr::from_bits(IPV6_BASE.to_bits() | u128::from(ipv4.to_bits()));
        for (all, identity) in stand_ins.iter_mut().zip(both.clone()) {
            if let Some(identity) = identity {
                let addresses = vec![IpAddr::V4(ipv4), IpAddr::V6(ipv6)];
                all.insert(id_of(number, conforms), StandIn { identity, addresses, conforms });
            }
        }
    }
    [sides[0].with_stand_ins(&stand_ins[0]), sides[1].with_stand_ins(&stand_ins[1])]
}

/// Returns true if the rows at `others` together give all that the row at `index` gives.
fn is_covered(index: usize, others: &BTreeSet<usize>, rows: &[Row], meter: &Meter) -> bool {
    let Some(row) = rows.get(index).filter(|_| !others.contains(&index) && !meter.is_exceeded())
    else {
        return true;
    };
    let Group { cohorts, networks } = &row.to;
    let wider =
        Vec::from_iter(others.iter().filter_map(|other| rows.get(*other)).filter(|other| {
            meter.add(
                8 * (row.services.ranges() + cohorts.len())
                    + networks.len() * other.to.networks.len(),
            );
            row.services.beyond(&other.services).is_none()
        }));
    cohorts
        .iter()
        .all(|cohort| wider.iter().any(|other| other.to.cohorts.binary_search(cohort).is_ok()))
        && networks
            .iter()
            .all(|network| wider.iter().any(|other| other.to.networks.contains(network)))
}

/// Returns the destinations of some rows, by their services.
fn reach<'a>(rows: impl Iterator<Item = &'a Row>, meter: &Meter) -> BTreeMap<Services, Group> {
    let mut reach: BTreeMap<Services, Group> = BTreeMap::new();
    for Row { to, services, .. } in rows {
        meter.add(8 * (to.cohorts.len() + services.ranges()) + 64 * to.networks.len());
        let group = reach.entry(services.clone()).or_default();
        group.cohorts.extend(&to.cohorts);
        group.networks.extend_from_slice(&to.networks);
    }
    for group in reach.values_mut() {
        group.cohorts.sort_unstable();
        group.cohorts.dedup();
        group.networks.sort_unstable();
        group.networks.dedup();
    }
    reach
}

/// Drops the offers in which nothing is new, and joins the users whose first nodes gain the same.
fn merged(offers: Vec<Offer>) -> Vec<Offer> {
    let mut kept = Vec::new();
    let mut users: BTreeMap<_, Vec<Holder>> = BTreeMap::new();
    for offer in offers {
        let has_reach = !offer.reach.is_empty();
        if offer.opening.is_some() && (has_reach || offer.cause != Cause::Widened) {
            kept.push(offer);
        } else if has_reach {
            users.entry(offer.reach).or_default().extend(offer.holders);
        }
    }
    let first_nodes = users.into_iter();
    kept.extend(first_nodes.map(|(reach, holders)| Offer {
        opening: None,
        holders,
        cause: Cause::Widened,
        reach,
    }));
    kept
}
